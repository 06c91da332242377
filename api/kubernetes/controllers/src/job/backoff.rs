//! Delay before the next pod of a Job, which grows with its failures since the last success.

use std::sync::Arc;

use rustc_hash::FxHashSet;

use crate::config::Config;
use crate::view::{Phase, Pod, Seconds};

/// The recent failures of one Job. They outlast the failed pods, but not the process.
#[derive(Clone, Debug)]
pub(super) struct Backoff {
    /// Delay after the first failure and longest delay, in milliseconds.
    first: u128,
    longest: u128,
    failures: u32,
    last_failure: Seconds,
    /// Uids of the finished pods that were counted here and still have the tracking finalizer.
    seen: FxHashSet<Arc<str>>,
}

impl Backoff {
    pub(super) fn new(config: &Config) -> Backoff {
        Backoff {
            first: config.job_pod_failure_backoff.as_millis(),
            longest: config.job_max_pod_failure_backoff.as_millis(),
            failures: 0,
            last_failure: 0,
            seen: FxHashSet::default(),
        }
    }

    /// Records the pods that have succeeded or count as failed, and still have the tracking finalizer.
    pub(super) fn observe(&mut self, finished: &[&Arc<Pod>]) {
        let new = || finished.iter().filter(|pod| !self.seen.contains(&pod.metadata.uid));
        let success = new().filter(|pod| pod.phase == Phase::Succeeded).map(|pod| finished_time(pod)).max();
        let failed = new().filter(|pod| pod.phase != Phase::Succeeded).map(|pod| finished_time(pod));
        let failures: Vec<Seconds> = failed.filter(|at| success.is_none_or(|success| *at > success)).collect();
        if success.is_some() {
            self.failures = 0;
        }
        if let Some(last) = failures.iter().max() {
            self.failures = self.failures.saturating_add(u32::try_from(failures.len()).unwrap_or(u32::MAX));
            self.last_failure = *last;
        }
        self.seen = finished.iter().map(|pod| pod.metadata.uid.clone()).collect();
    }

    /// Returns the remaining delay of the Job in seconds. It is over if that is not positive.
    pub(super) fn remaining(&self, now: Seconds) -> i64 {
        self.remaining_after(self.failures, self.last_failure, now)
    }

    /// Returns the remaining delay in seconds after a number of failures, the last of them at `last`.
    pub(super) fn remaining_after(&self, failures: u32, last: Seconds, now: Seconds) -> i64 {
        let Some(doublings) = failures.checked_sub(1) else { return 0 };
        let delay = (self.first << doublings.min(32)).min(self.longest) / 1000;
        last.saturating_add(i64::try_from(delay).unwrap_or(i64::MAX)) - now
    }
}

/// Returns the time at which a pod finished, or the best estimate.
pub(super) fn finished_time(pod: &Pod) -> Seconds {
    let not_ready = if pod.ready { 0 } else { pod.ready_since };
    let deletion = pod.deleted.saturating_sub(pod.metadata.deletion_grace_period_seconds.unwrap_or(0));
    [pod.finished, not_ready, deletion].into_iter().find(|at| *at > 0).unwrap_or(pod.created)
}
