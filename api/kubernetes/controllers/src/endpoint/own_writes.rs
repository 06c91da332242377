//! Recognises the events of a Service's last writes. A run for them would find nothing to change.

use kelson_wire::kube::work_queue::Key;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

/// Digests of the objects that the last run for each Service has written, until their events arrive.
#[derive(Default)]
pub(super) struct OwnWrites(Mutex<FxHashMap<Key, Vec<u64>>>);

impl OwnWrites {
    /// Call this before a run reads the caches. They may lack earlier writes, whose events must then cause a run.
    pub(super) fn clear(&self, key: &str) {
        self.0.lock().remove(key);
    }

    /// Call this before the write.
    pub(super) fn expect(&self, key: &Key, digest: u64) {
        self.0.lock().entry(key.clone()).or_default().push(digest);
    }

    /// Whether an event shows an expected object. Each write matches once.
    pub(super) fn observe(&self, key: &str, digest: u64) -> bool {
        let mut writes = self.0.lock();
        let Some(expected) = writes.get_mut(key) else { return false };
        let Some(at) = expected.iter().position(|each| *each == digest) else { return false };
        expected.swap_remove(at);
        if expected.is_empty() {
            writes.remove(key);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_event_of_a_write_of_the_last_run_is_expected() {
        let writes = OwnWrites::default();
        let key = Key::from("n/a");
        writes.expect(&key, 1);
        writes.clear(&key);
        writes.expect(&key, 2);
        writes.expect(&key, 3);
        assert!(!writes.observe("n/b", 2));
        assert_eq!([1, 3, 3, 2].map(|digest| writes.observe(&key, digest)), [false, true, false, true]);
        assert!(writes.0.lock().is_empty());
    }
}
