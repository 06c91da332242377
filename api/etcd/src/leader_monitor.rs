//! Ends the streams that require a leader when there is none. One task checks for all streams: an API server has one
//! for each resource, and a timer for each would wake the connection threads all the time.

use std::pin::Pin;
use std::time::Duration;

use tokio::sync::watch;

/// Time between two checks for a leader.
const INTERVAL: Duration = Duration::from_millis(500);

/// Completes when the cluster has lost its leader.
pub(crate) type LeaderLost = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Reports each check that finds no leader.
#[derive(Default)]
pub(crate) struct LeaderMonitor(watch::Sender<()>);

impl LeaderMonitor {
    /// Returns a future that completes at the next check without a leader.
    pub(crate) fn subscribe(&self) -> LeaderLost {
        let mut losses = self.0.subscribe();
        // An error means that the server has stopped.
        Box::pin(async move { _ = losses.changed().await })
    }

    /// Checks until the future is dropped.
    pub(crate) async fn run(&self, has_leader: impl Fn() -> bool) {
        loop {
            if !has_leader() {
                self.0.send_replace(());
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_check_without_a_leader_ends_the_streams_that_began_before_it() {
        let monitor = LeaderMonitor::default();
        let check = |has_leader| assert!(monitor.run(move || has_leader).now_or_never().is_none());
        let (mut first, second) = (monitor.subscribe(), monitor.subscribe());
        check(true);
        assert!(first.as_mut().now_or_never().is_none());
        check(false);
        assert!(first.now_or_never().is_some() && second.now_or_never().is_some());
        assert!(monitor.subscribe().now_or_never().is_none());
    }
}
