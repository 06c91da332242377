//! How long a response may wait for its client.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Sleep};

/// An extension of a response that replaces the server's default. When it is exceeded, the server resets the stream
/// (HTTP/2) or the connection (HTTP/1.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SendLimit {
    /// The response waits for the client until this time at most.
    Deadline(Instant),
    /// Longest time in which the client takes none of the waiting bytes.
    Stall(Duration),
    Unlimited,
}

/// The timer of a sender. It exists only while the sender is blocked, so most responses have none.
#[derive(Default)]
pub(crate) struct SendTimer(Option<Pin<Box<Sleep>>>);

impl SendTimer {
    /// Ready when the limit is exceeded. The first call after [`SendTimer::clear`] starts the timer.
    pub fn poll_expired(&mut self, context: &mut Context<'_>, limit: SendLimit) -> Poll<()> {
        let end = match limit {
            SendLimit::Deadline(deadline) => Some(deadline),
            SendLimit::Stall(timeout) => Instant::now().checked_add(timeout),
            SendLimit::Unlimited => None,
        };
        let Some(end) = end else { return Poll::Pending };

        self.0.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(end))).as_mut().poll(context)
    }

    /// Stops the timer after the client has taken bytes.
    pub fn clear(&mut self) {
        self.0 = None;
    }
}
