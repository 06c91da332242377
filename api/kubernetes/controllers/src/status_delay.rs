//! Combines the status writes of an object that is on its way to the desired state.
//!
//! A workload passes several states within a fraction of a second after a change. Each write of one is stored, and
//! reaches all watchers.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::clock::Instant;
use kelson_wire::kube::work_queue::Key;
use kelson_wire::pacer::Pacer;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

/// Longest delay of an intermediate status.
const MAX_DELAY: Duration = Duration::from_millis(250);
/// The same under load, where each step of a workload waits for the next batch of a watch.
const BUSY_DELAY: Duration = Duration::from_millis(500);
/// Delayed statuses per second above which a controller is under load, after the burst of a [`Pacer`].
const QUIET_RATE: u16 = 2;

/// The delayed statuses of one controller, with at most one entry for each existing object.
#[derive(Default)]
pub(crate) struct StatusDelay {
    /// Times at which delayed statuses are due.
    delayed: Mutex<FxHashMap<Key, Instant>>,
    /// Counts the delays. `None` if load does not extend them.
    load: Option<Mutex<Load>>,
}

struct Load {
    pacer: Pacer,
    /// The same moment in the cluster's time and in the type of time that the pacer takes.
    origin: (Instant, tokio::time::Instant),
}

impl StatusDelay {
    /// For statuses that no other controller needs for its next step.
    pub(crate) fn longer_under_load() -> StatusDelay {
        let origin = (Instant::now(), tokio::time::Instant::now());
        let load = Load { pacer: Pacer::new(QUIET_RATE, origin.1), origin };
        StatusDelay { load: Some(Mutex::new(load)), ..StatusDelay::default() }
    }

    /// Returns the time after which the key must run again, or `None` if a changed status is written now.
    /// `is_intermediate`: whether the status has changed, in a way that can wait.
    pub(crate) fn remaining(&self, key: &Key, is_intermediate: bool) -> Option<Duration> {
        self.remaining_at(key, is_intermediate, Instant::now())
    }

    fn remaining_at(&self, key: &Key, is_intermediate: bool, now: Instant) -> Option<Duration> {
        let mut delayed = self.delayed.lock();
        let due = delayed.remove(key);
        if !is_intermediate {
            return None;
        }
        let due = due.unwrap_or_else(|| now + self.new_delay(now));
        (due > now).then(|| {
            delayed.insert(key.clone(), due);
            due - now
        })
    }

    fn new_delay(&self, now: Instant) -> Duration {
        let Some(load) = &self.load else { return MAX_DELAY };
        let mut load = load.lock();
        let now = load.origin.1 + (now - load.origin.0);
        load.pacer.count(1, now);
        if load.pacer.is_busy(now) { BUSY_DELAY } else { MAX_DELAY }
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
        let delay = UnobservedWrites::default();
        let key = Key::from("n/a");
        let before = Instant::now();
        let waits = |cached, now| delay.until_observed_at(&key, cached, now).is_some();
        delay.written(&key, &"1".into());
        assert!(waits("1", before) && waits("1", before) && !waits("2", before));
        delay.written(&key, &"2".into());
        assert!(!waits("2", Instant::now() + MAX_DELAY));
        assert!(delay.writes.lock().is_empty());
    }

    #[test]
    fn only_load_extends_a_delay() {
        let fixed = StatusDelay::default();
        let extended = StatusDelay::longer_under_load();
        let now = Instant::now();
        let delays = |number: usize, at| {
            let key = Key::from(number.to_string());
            [&fixed, &extended].map(|delay| delay.remaining_at(&key, true, at).unwrap())
        };
        let all: Vec<_> = (0..300).map(|number| delays(number, now)).collect();
        assert_eq!((all[0], all[299]), ([MAX_DELAY; 2], [MAX_DELAY, BUSY_DELAY]));
        assert_eq!(delays(300, now + Duration::from_secs(2)), [MAX_DELAY; 2]);
    }

    #[test]
    fn further_changes_do_not_extend_a_delay() {
        let delay = StatusDelay::default();
        let key = Key::from("n/a");
        let start = Instant::now();
        let at = |millis, is_intermediate| {
            let remaining = delay.remaining_at(&key, is_intermediate, start + Duration::from_millis(millis));
            remaining.map(|remaining| remaining.as_millis())
        };
        assert_eq!([at(0, true), at(200, true), at(250, true)], [Some(250), Some(50), None]);
        assert_eq!([at(300, true), at(310, false), at(320, true)], [Some(250), None, Some(250)]);
    }
}
