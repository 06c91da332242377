//! Combines the status writes of an object that is on its way to the desired state.
//!
//! A workload passes several states within a fraction of a second after a change. Each write of one is stored, and
//! reaches all watchers.

use std::time::Duration;

use kelson_wire::kube::work_queue::Key;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use tokio::time::Instant;

/// Longest delay of an intermediate status.
const MAX_DELAY: Duration = Duration::from_millis(250);

/// The objects with a delayed status, each with the time at which it is due.
#[derive(Default)]
pub(crate) struct StatusDelay(Mutex<FxHashMap<Key, Instant>>);

impl StatusDelay {
    /// Returns the time after which the key must run again, or `None` if a changed status is written now.
    /// `is_intermediate`: whether the status has changed, in a way that can wait.
    pub(crate) fn remaining(&self, key: &Key, is_intermediate: bool) -> Option<Duration> {
        self.remaining_at(key, is_intermediate, Instant::now())
    }

    fn remaining_at(&self, key: &Key, is_intermediate: bool, now: Instant) -> Option<Duration> {
        let mut delayed = self.0.lock();
        let due = delayed.remove(key).unwrap_or(now + MAX_DELAY);
        (is_intermediate && due > now).then(|| {
            delayed.insert(key.clone(), due);
            due - now
        })
    }

    /// Removes a deleted object.
    pub(crate) fn forget(&self, key: &str) {
        self.0.lock().remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
