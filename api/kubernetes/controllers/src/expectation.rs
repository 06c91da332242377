//! Expected changes: writes of a controller that its cache does not show yet.
//!
//! While a key has unmet expectations, its cached pods are outdated and the controller neither creates nor deletes
//! pods. So an outdated cache never leads to too many pods. Expectations that are never met, because an event was lost
//! between two lists, expire after five minutes as in kube-controller-manager.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::clock::Instant;
use kelson_wire::kube::Delta;
use kelson_wire::kube::work_queue::Key;
use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::view::Pod;

/// Time after which unmet expectations expire.
const EXPIRY: Duration = Duration::from_secs(300);

/// Expectations by key, with one entry for each key with unmet expectations.
#[derive(Default)]
pub(crate) struct Expectations {
    pending: Mutex<FxHashMap<Key, Pending>>,
}

struct Pending {
    creations: i64,
    /// Expected deletions by uid. A deletion causes two events, at its start and at its end.
    deletions: FxHashSet<Arc<str>>,
    since: Instant,
}

impl Expectations {
    /// Whether all expected changes were observed.
    pub(crate) fn satisfied(&self, key: &str) -> bool {
        self.satisfied_at(key, Instant::now())
    }

    fn satisfied_at(&self, key: &str, now: Instant) -> bool {
        let mut pending = self.pending.lock();
        let Some(entry) = pending.get(key) else { return true };
        let met = entry.creations <= 0 && entry.deletions.is_empty();
        if met || now.saturating_duration_since(entry.since) > EXPIRY {
            pending.remove(key);
            return true;
        }
        false
    }

    /// Adds expectations. Call this before the writes.
    pub(crate) fn expect(&self, key: &Key, creations: usize, deletions: impl IntoIterator<Item = Arc<str>>) {
        let entry = Pending {
            creations: i64::try_from(creations).unwrap_or(i64::MAX),
            deletions: deletions.into_iter().collect(),
            since: Instant::now(),
        };
        self.pending.lock().insert(key.clone(), entry);
    }

    /// Records `count` creations that were observed or have failed.
    pub(crate) fn created(&self, key: &str, count: usize) {
        if let Some(entry) = self.pending.lock().get_mut(key) {
            entry.creations -= i64::try_from(count).unwrap_or(i64::MAX);
        }
    }

    /// Records the event of a pod. A terminating pod counts as deleted.
    pub(crate) fn observe(&self, key: &str, delta: &Delta<Pod>) {
        if delta.old.is_none() {
            self.created(key, 1);
        }
        if delta.new.as_ref().is_none_or(|new| new.deleted != 0) {
            self.deleted(key, &delta.latest().metadata.uid);
        }
    }

    /// Records a deletion that was observed or has failed.
    pub(crate) fn deleted(&self, key: &str, uid: &str) {
        if let Some(entry) = self.pending.lock().get_mut(key) {
            entry.deletions.remove(uid);
        }
    }

    /// Removes all expectations of a key.
    pub(crate) fn forget(&self, key: &str) {
        self.pending.lock().remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unmet_until_seen_or_expired() {
        let expectations = Expectations::default();
        let key: Key = "a/b".into();
        assert!(expectations.satisfied(&key));
        expectations.expect(&key, 2, ["u1".into()]);
        expectations.created(&key, 1);
        assert!(!expectations.satisfied(&key));
        expectations.created(&key, 1);
        assert!(!expectations.satisfied(&key), "a deletion is still to be seen");
        expectations.deleted(&key, "other");
        assert!(!expectations.satisfied(&key));
        expectations.deleted(&key, "u1");
        assert!(expectations.satisfied(&key));
        expectations.expect(&key, 1, []);
        assert!(!expectations.satisfied_at(&key, Instant::now() + EXPIRY / 2));
        assert!(expectations.satisfied_at(&key, Instant::now() + EXPIRY + Duration::from_secs(1)));
    }
}
