//! Ends the streams that require a leader when there has been none for a while. One task checks for all streams: an API
//! server has one for each resource, and a timer for each would wake the connection threads all the time.

use std::pin::Pin;
use std::time::Duration;

use tokio::sync::watch;

/// Checks per election timeout while there is a leader, and while there is none. The short interval sees the leaders
/// between changes that follow each other.
const CHECKS_WITH_LEADER: u32 = 2;
const CHECKS_WITHOUT_LEADER: u32 = 10;
/// Consecutive checks without a leader at which streams end: about three election timeouts after the loss, as in etcd.
/// Checks are counted instead of time, because a paused process hears no leader.
const MAX_MISSES: u32 = 25;

/// Completes when the cluster has lost its leader.
pub(crate) type LeaderLost = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Reports a lasting loss of the leader.
#[derive(Default)]
pub(crate) struct LeaderMonitor(watch::Sender<()>);

impl LeaderMonitor {
    /// Returns a future that completes at the next report.
    pub(crate) fn subscribe(&self) -> LeaderLost {
        let mut losses = self.0.subscribe();
        // An error means that the server has stopped.
        Box::pin(async move { _ = losses.changed().await })
    }

    /// Checks until the future is dropped.
    pub(crate) async fn run(&self, election_timeout: Duration, has_leader: impl Fn() -> bool) {
        let mut misses = 0;
        loop {
            let checks = self.check(&mut misses, has_leader());
            tokio::time::sleep(election_timeout / checks).await;
        }
    }

    /// Counts one check. Returns the number of checks per election timeout from now on.
    fn check(&self, misses: &mut u32, has_leader: bool) -> u32 {
        *misses = if has_leader { 0 } else { misses.saturating_add(1) };
        if *misses >= MAX_MISSES {
            self.0.send_replace(());
        }
        if has_leader { CHECKS_WITH_LEADER } else { CHECKS_WITHOUT_LEADER }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn only_a_lasting_loss_of_the_leader_ends_the_streams_that_began_before_it() {
        let monitor = LeaderMonitor::default();
        let mut misses = 0;
        let mut first = monitor.subscribe();
        let second = monitor.subscribe();

        // Each election takes two election timeouts.
        for _ in 0..10 {
            monitor.check(&mut misses, true);
            (0..2 * CHECKS_WITHOUT_LEADER).for_each(|_| _ = monitor.check(&mut misses, false));
            assert!(first.as_mut().now_or_never().is_none());
        }

        (0..CHECKS_WITHOUT_LEADER).for_each(|_| _ = monitor.check(&mut misses, false));
        assert!(first.now_or_never().is_some() && second.now_or_never().is_some());
        assert!(monitor.subscribe().now_or_never().is_none());
    }
}
