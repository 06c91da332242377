//! A priority level that requests share, and the seats of one request.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::queue_set::{Arrival, QueueSet};
use super::retry_after::RetryAfter;
use super::statistics::Rejection;

pub(super) struct Level {
    pub state: Mutex<LevelState>,
}

pub(super) struct LevelState {
    pub queues: QueueSet,
    /// Whether its object is gone. The level stays until its last request has ended.
    pub is_deleted: bool,
    retry_after: RetryAfter,
}

/// A request that gets no seat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rejected {
    /// Seconds after which the client may try again.
    pub retry_after: u32,
}

impl Level {
    pub fn new(now: Instant) -> Level {
        let state = LevelState { queues: QueueSet::new(now), is_deleted: false, retry_after: RetryAfter::new(now) };
        Level { state: Mutex::new(state) }
    }

    /// Changes the level, and starts the requests that fit afterwards.
    pub fn change<R>(&self, now: Instant, change: impl FnOnce(&mut LevelState) -> R) -> R {
        let mut state = self.state.lock();
        state.queues.advance(now);
        let result = change(&mut state);
        state.queues.dispatch();
        result
    }

    pub fn enter(self: &Arc<Level>, arrival: Arrival) -> Result<Seat, Rejected> {
        let now = Instant::now();
        self.change(now, |state| match state.queues.arrive(arrival) {
            Some((id, signal)) => Ok(Seat { level: self.clone(), id, signal }),
            None => Err(Rejected { retry_after: state.retry_after.reject(now) }),
        })
    }
}

/// The seats of a request, or its place in a queue. Dropping it frees them.
pub struct Seat {
    level: Arc<Level>,
    id: u64,
    /// `None` if the request has started.
    signal: Option<oneshot::Receiver<()>>,
}

impl Seat {
    /// Whether the request may run only after [`Seat::wait`].
    pub fn must_wait(&self) -> bool {
        self.signal.is_some()
    }

    /// Waits until the request may run.
    ///
    /// # Errors
    /// If that takes longer than `patience`.
    pub async fn wait(&mut self, patience: Duration) -> Result<(), Rejected> {
        let Some(signal) = self.signal.take() else { return Ok(()) };
        if tokio::time::timeout(patience, signal).await.is_ok() {
            return Ok(());
        }
        let now = Instant::now();
        self.level.change(now, |state| match state.queues.give_up(self.id, Rejection::TimeOut) {
            true => Err(Rejected { retry_after: state.retry_after.reject(now) }),
            false => Ok(()),
        })
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let id = self.id;
        let lingering = self.level.change(Instant::now(), |state| {
            state.queues.give_up(id, Rejection::Cancelled);
            let linger = Some(state.queues.finish(id)?.linger).filter(|linger| !linger.is_zero());
            let lingering = linger.and_then(|linger| Some((linger, Handle::try_current().ok()?)));
            if lingering.is_none() {
                state.queues.release(id);
            }
            lingering
        });
        if let Some((linger, runtime)) = lingering {
            let level = self.level.clone();
            runtime.spawn(async move {
                tokio::time::sleep(linger).await;
                level.change(Instant::now(), |state| state.queues.release(id));
            });
        }
    }
}
