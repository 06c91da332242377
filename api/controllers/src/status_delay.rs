//! Combines the status writes of an object that is on its way to the desired state.
//!
//! A workload passes several states within a fraction of a second after a change. Each write of one is stored, and
//! reaches all watchers.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::work_queue::Key;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use tokio::time::Instant;

/// Longest delay of an intermediate status.
const MAX_DELAY: Duration = Duration::from_millis(250);

/// The delayed statuses of one controller, with at most one entry for each existing object.
#[derive(Default)]
pub(crate) struct StatusDelay {
    /// Times at which delayed statuses are due.
    delayed: Mutex<FxHashMap<Key, Instant>>,
}

impl StatusDelay {
    /// Returns the time after which the key must run again, or `None` if a changed status is written now.
    /// `is_intermediate`: whether the status has changed, in a way that can wait.
    pub(crate) fn remaining(&self, key: &Key, is_intermediate: bool) -> Option<Duration> {
        self.remaining_at(key, is_intermediate, Instant::now())
    }

    fn remaining_at(&self, key: &Key, is_intermediate: bool, now: Instant) -> Option<Duration> {
        let mut delayed = self.delayed.lock();
        let due = delayed.remove(key).unwrap_or(now + MAX_DELAY);
        (is_intermediate && due > now).then(|| {
            delayed.insert(key.clone(), due);
            due - now
        })
    }

    /// Removes a deleted object.
    pub(crate) fn forget(&self, key: &str) {
        self.delayed.lock().remove(key);
    }
}

/// The last write of one kind for each object, until the cache shows it.
#[derive(Default)]
pub(crate) struct UnobservedWrites {
    /// What the write was based on, and the end of the wait for its event.
    writes: Mutex<FxHashMap<Key, (Arc<str>, Instant)>>,
}

impl UnobservedWrites {
    /// Records a write. `basis` is what a run with an outdated cache finds again, such as a resource version.
    pub(crate) fn written(&self, key: &Key, basis: &Arc<str>) {
        self.writes.lock().insert(key.clone(), (basis.clone(), Instant::now() + MAX_DELAY));
    }

    /// Returns the time to wait if the cache precedes the last write, which a run would only repeat. The event of that
    /// write normally starts the next run earlier; a write that changed nothing has none.
    pub(crate) fn until_observed(&self, key: &Key, cached: &str) -> Option<Duration> {
        self.until_observed_at(key, cached, Instant::now())
    }

    fn until_observed_at(&self, key: &Key, cached: &str, now: Instant) -> Option<Duration> {
        let mut writes = self.writes.lock();
        let (basis, until) = writes.remove(key)?;
        (*basis == *cached && until > now).then(|| {
            writes.insert(key.clone(), (basis, until));
            until - now
        })
    }

    /// Removes a deleted object.
    pub(crate) fn forget(&self, key: &str) {
        self.writes.lock().remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_waits_for_the_last_write_but_not_for_ever() {
        let (delay, key, before) = (UnobservedWrites::default(), Key::from("n/a"), Instant::now());
        let waits = |cached, now| delay.until_observed_at(&key, cached, now).is_some();
        delay.written(&key, &"1".into());
        assert!(waits("1", before) && waits("1", before) && !waits("2", before));
        delay.written(&key, &"2".into());
        assert!(!waits("2", Instant::now() + MAX_DELAY));
        assert!(delay.writes.lock().is_empty());
    }

    #[test]
    fn further_changes_do_not_extend_a_delay() {
        let (delay, key, start) = (StatusDelay::default(), Key::from("n/a"), Instant::now());
        let at = |millis, is_intermediate| {
            let remaining = delay.remaining_at(&key, is_intermediate, start + Duration::from_millis(millis));
            remaining.map(|remaining| remaining.as_millis())
        };
        assert_eq!([at(0, true), at(200, true), at(250, true)], [Some(250), Some(50), None]);
        assert_eq!([at(300, true), at(310, false), at(320, true)], [Some(250), None, Some(250)]);
    }
}
