//! Suspends the batches of all watches after an isolated deletion. Time is passed in.
//!
//! A client that deletes a pod often goes on to wait until its Deployment is complete. It must not find the old status
//! only because the watches of the controllers are still busy with an earlier load.

use std::time::Duration;

use kelson_wire::pacer::TICK;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// A deletion is isolated after so long without another. A load with steady deletions keeps its batches.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// Long enough for a change to pass several controllers.
const URGENT_TIME: Duration = TICK.saturating_mul(2);

#[derive(Default)]
pub struct Urgency {
    times: Mutex<Times>,
    begun: Notify,
}

#[derive(Default)]
struct Times {
    last_deletion: Option<Instant>,
    urgent_until: Option<Instant>,
}

impl Urgency {
    pub fn note_deletion(&self, now: Instant) {
        let mut times = self.times.lock();
        if times.last_deletion.replace(now).is_none_or(|last| now >= last + QUIET_TIME) {
            times.urgent_until = Some(now + URGENT_TIME);
            drop(times);
            self.begun.notify_waiters();
        }
    }

    /// Returns at once if changes are urgent at `now`, and otherwise when they become so.
    pub async fn wait(&self, now: Instant) {
        let begun = self.begun.notified();
        if self.times.lock().urgent_until <= Some(now) {
            begun.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn only_an_isolated_deletion_ends_pauses_and_only_for_a_while() {
        let urgency = Urgency::default();
        let is_urgent = |now| urgency.wait(now).now_or_never().is_some();
        let mut now = Instant::now();
        let mut paused = Box::pin(urgency.wait(now));
        assert!(paused.as_mut().now_or_never().is_none());
        urgency.note_deletion(now);
        assert!(paused.now_or_never().is_some());
        assert!(is_urgent(now + TICK) && !is_urgent(now + URGENT_TIME));

        for _ in 0..5 {
            now += QUIET_TIME / 2;
            urgency.note_deletion(now);
            assert!(!is_urgent(now));
        }
        urgency.note_deletion(now + QUIET_TIME);
        assert!(is_urgent(now + QUIET_TIME));
    }
}
