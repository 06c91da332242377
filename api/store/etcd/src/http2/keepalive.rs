//! Pings idle clients, and detects lost ones.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Sleep};

/// Payload of the ping.
pub(super) const PING: [u8; 8] = *b"alive?  ";

/// Sends pings and waits for answers.
pub(super) struct KeepAlive {
    clock: Pin<Box<Sleep>>,
    /// Idle time before a ping.
    interval: Duration,
    /// Maximum time for the answer.
    timeout: Duration,
    is_pinged: bool,
    /// Whether data arrived since the timer was set.
    is_active: bool,
}

/// Action that is due.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Due {
    /// Send a ping.
    Ping,
    /// Close the connection: the client did not answer.
    Lost,
}

impl KeepAlive {
    pub(super) fn new(interval: Duration, timeout: Duration) -> Self {
        Self { clock: Box::pin(tokio::time::sleep(interval)), interval, timeout, is_pinged: false, is_active: false }
    }

    /// Records data from the client. Any data counts as an answer.
    pub(super) fn record_activity(&mut self) {
        self.is_active = true;
    }

    /// Ready when an action is due; otherwise the task is woken then.
    pub(super) fn poll(&mut self, task: &mut Context<'_>) -> Poll<Due> {
        while self.clock.as_mut().poll(task).is_ready() {
            let is_active = std::mem::take(&mut self.is_active);
            if self.is_pinged && !is_active {
                return Poll::Ready(Due::Lost);
            }
            self.is_pinged = !is_active;
            let pause = if self.is_pinged { self.timeout } else { self.interval };
            // Durations beyond the range of the clock become one year.
            let now = Instant::now();
            self.clock.as_mut().reset(now.checked_add(pause).unwrap_or(now + Duration::from_secs(86_400 * 365)));
            if self.is_pinged {
                return Poll::Ready(Due::Ping);
            }
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn next(keep_alive: &mut KeepAlive) -> Due {
        std::future::poll_fn(|task| keep_alive.poll(task)).await
    }

    #[tokio::test]
    async fn a_silent_client_is_pinged_and_then_closed() {
        let began = Instant::now();
        let interval = Duration::from_millis(30);
        let timeout = Duration::from_millis(20);
        let mut keep_alive = KeepAlive::new(interval, timeout);
        keep_alive.record_activity();
        assert_eq!(next(&mut keep_alive).await, Due::Ping);
        assert!(began.elapsed() >= 2 * interval, "what was heard gives another interval");
        keep_alive.record_activity();
        assert_eq!(next(&mut keep_alive).await, Due::Ping);
        assert!(began.elapsed() >= 3 * interval + timeout, "an answer too");
        assert_eq!(next(&mut keep_alive).await, Due::Lost);
        assert!(began.elapsed() >= 3 * interval + 2 * timeout);
    }
}
