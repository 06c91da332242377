//! When an operator has settled. Waits are in idle time, and a pause is measured in real time, which is longer.
//!
//! An operator shows no sign that it is done, so each rule waits for one kind of work that may be pending. A run in
//! which none is pending waits for one quiet period.

use std::time::Duration;

use crate::faults::{Fault, TracedRequest};

/// A run that does not know the expected state waits for so many quiet periods.
pub(super) const CAUTION: u32 = 4;
/// A cluster that still makes progress after so many times the patience counts as one that always does.
const MAX_PROBE: u32 = 3;
/// The default of the long wait. kopf repeats a failed handler after 60 s, and many operators requeue after a minute.
const LONG_WAIT: Duration = Duration::from_secs(65);
/// A patience below the default says that the operator retries soon. The long wait is then this multiple of it.
const SHORT_PATIENCE: Duration = Duration::from_secs(12);
const LONG_WAIT_FACTOR: u32 = 3;

pub(super) fn default_long_wait(patience: Duration) -> Duration {
    if patience < SHORT_PATIENCE { LONG_WAIT_FACTOR * patience } else { LONG_WAIT.max(patience) }
}

/// What is known of the present state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It is that of the clean runs.
    Expected,
    /// It is not compared in full, or has a finding that is confirmed already.
    Uncertain,
    Different,
    /// A clean run looks for late work.
    Probing,
}

/// The times since the last signs of work.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Signs {
    pub since_change: Duration,
    /// Since a change of more than a time.
    pub since_progress: Duration,
    /// Since the operator last had a request under way.
    pub since_request: Duration,
    /// Since the newest request that a fault has failed, and that the operator has not repeated.
    pub since_failure: Option<Duration>,
    /// Since the wait began.
    pub waited: Duration,
    /// Whether a fault has occurred since the operator last settled.
    pub is_recovering: bool,
}

/// The waits of one step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waits {
    pub quiet_period: Duration,
    pub patience: Duration,
    /// The longest time without progress after which a clean run has gone on.
    pub pause: Duration,
}

impl Waits {
    pub fn cautious(&self) -> Duration {
        CAUTION * self.quiet_period
    }

    /// The known pause with a margin.
    fn after_pause(&self) -> Duration {
        self.pause + self.pause / 4 + self.quiet_period
    }

    /// The same for a run that does not know the final state. The cluster's own work shortens a pause by varying times.
    fn well_after_pause(&self) -> Duration {
        self.pause + self.pause / 4 + self.cautious()
    }

    /// Whether a clean run may have ended the step before work that has followed this pause in another one.
    pub fn would_miss(&self, pause: Duration) -> bool {
        pause + self.cautious() / 2 >= self.well_after_pause()
    }

    pub fn has_settled(&self, verdict: Verdict, signs: &Signs) -> bool {
        let has_paused = signs.since_progress >= self.after_pause();
        let is_patient = signs.since_progress >= self.patience;
        let is_calm = signs.since_change >= self.cautious();
        let is_past_pause = signs.since_progress >= self.well_after_pause();

        // An operator that polls is never silent.
        let has_recovered =
            !signs.is_recovering || has_paused && (signs.since_request >= self.quiet_period || is_patient);
        let has_retried = signs.since_failure.is_none_or(|time| time >= self.patience);
        let has_lasted = match verdict {
            Verdict::Expected => true,
            Verdict::Uncertain => is_calm && is_past_pause,
            Verdict::Different => is_patient && has_paused,
            Verdict::Probing => is_calm && (is_patient && is_past_pause || self.is_endless(signs)),
        };
        signs.since_change >= self.quiet_period && has_recovered && has_retried && has_lasted
    }

    /// Whether a probe gives up.
    pub fn is_endless(&self, signs: &Signs) -> bool {
        signs.waited >= MAX_PROBE * self.patience && signs.since_progress < self.patience
    }
}

/// The requests that a fault has failed, until the operator repeats them. Each fault of a run fails one.
#[derive(Default)]
pub(super) struct FailedRequests(Vec<(TracedRequest, Duration)>);

impl FailedRequests {
    /// Takes the operator's requests in the order of their ends. Returns whether this one is a repetition.
    pub fn follow(&mut self, request: TracedRequest, now: Duration) -> bool {
        let repeated = self.0.extract_if(.., |(failed, _)| is_repetition(&request, failed)).count();
        if matches!(request.fault, Some(Fault::Error | Fault::LostResponse | Fault::Throttle | Fault::Conflict)) {
            self.0.push((request, now));
        }
        repeated > 0
    }

    /// When the newest one failed.
    pub fn newest(&self) -> Option<Duration> {
        self.0.last().map(|(_, at)| *at)
    }

    /// Returns whether there were any.
    pub fn forget(&mut self) -> bool {
        !std::mem::take(&mut self.0).is_empty()
    }
}

fn is_repetition(request: &TracedRequest, failed: &TracedRequest) -> bool {
    fn target(request: &TracedRequest) -> [&str; 4] {
        [&request.verb, &request.resource, &request.subresource, &request.namespace]
    }
    fn prefix(request: &TracedRequest) -> Option<&str> {
        request.write.as_ref().filter(|write| write.is_generated).map(|write| &*write.name)
    }

    // A creation that was refused at once has no generated name yet.
    let has_name = failed.name.is_empty()
        || request.name == failed.name
        || prefix(failed).is_some_and(|start| prefix(request) == Some(start));
    has_name && target(request) == target(failed)
}
