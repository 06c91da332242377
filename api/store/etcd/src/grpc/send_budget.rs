//! Bounds the memory of large responses that are being sent. Permits are granted in the order of the requests.
//!
//! A response keeps its permit until it is sent. While other requests wait for one, a response without progress is
//! aborted.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use http_body_util::BodyExt;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

use crate::rpc_errors;

/// Number of checks per stall timeout.
pub(crate) const CHECKS_PER_TIMEOUT: u32 = 8;

/// A bounded number of units for all large responses.
pub(crate) struct SendBudget {
    shared: Arc<Shared>,
    units: u32,
    /// Maximum time that a request waits for a permit.
    max_wait: Duration,
    /// Bounds the units of waiting responses that are already in memory.
    ready: Semaphore,
}

struct Shared {
    free: Arc<Semaphore>,
    /// Number of requests that wait for a permit.
    waiting: AtomicUsize,
    /// Time without progress after which a response is aborted, if other requests wait.
    stall_timeout: Duration,
}

impl SendBudget {
    /// `units`: total number of units. `max_wait`: maximum time that a request waits. `stall_timeout`: time without
    /// progress after which a response is aborted while others wait.
    pub(crate) fn new(units: usize, max_wait: Duration, stall_timeout: Duration) -> Self {
        let units = u32::try_from(units).unwrap_or(u32::MAX).clamp(1, u32::MAX >> 3);
        let free = Arc::new(Semaphore::new(units as usize));
        let shared = Arc::new(Shared { free, waiting: AtomicUsize::new(0), stall_timeout });
        Self { shared, units, max_wait, ready: Semaphore::new(units as usize) }
    }

    /// Waits for a permit. A response larger than the whole budget waits until it is the only one.
    ///
    /// # Errors
    /// `etcdserver: too many requests` after the maximum time.
    pub(crate) async fn acquire(&self, units: usize) -> Result<Arc<SendPermit>, Status> {
        let units = self.acquire_units(units).await?;
        let permit = self.empty_permit();
        *permit.units.lock() = Some(units);
        Ok(permit)
    }

    /// [`SendBudget::acquire`] for a response that is already in memory. At most as many units wait as the budget has;
    /// further responses are refused immediately.
    pub(crate) async fn acquire_for_buffered(&self, units: usize) -> Result<Arc<SendPermit>, Status> {
        let permit = self.empty_permit();
        self.resize(&permit, units).await?;
        Ok(permit)
    }

    /// Permit for a response that is created in parts of different sizes. It has no units until [`SendBudget::resize`].
    pub(crate) fn empty_permit(&self) -> Arc<SendPermit> {
        Arc::new(SendPermit { shared: self.shared.clone(), units: Mutex::new(None), pieces: AtomicU64::new(0) })
    }

    /// Changes the units of a permit for the next part, which is already in memory (see
    /// [`SendBudget::acquire_for_buffered`]).
    pub(crate) async fn resize(&self, permit: &SendPermit, units: usize) -> Result<(), Status> {
        *permit.units.lock() = None;
        if units > 0 {
            let waits = self.ready.try_acquire_many(self.count(units));
            let _waits = waits.map_err(|_| Status::unknown(rpc_errors::TOO_MANY_REQUESTS))?;
            let units = self.acquire_units(units).await?;
            *permit.units.lock() = Some(units);
        }
        Ok(())
    }

    async fn acquire_units(&self, units: usize) -> Result<OwnedSemaphorePermit, Status> {
        let units = self.count(units);
        let free = self.shared.free.clone();
        if let Ok(units) = free.clone().try_acquire_many_owned(units) {
            return Ok(units);
        }
        let _waiting = Waiting::new(&self.shared);
        match tokio::time::timeout(self.max_wait, free.acquire_many_owned(units)).await {
            Ok(Ok(units)) => Ok(units),
            _ => Err(Status::unknown(rpc_errors::TOO_MANY_REQUESTS)),
        }
    }

    fn count(&self, units: usize) -> u32 {
        u32::try_from(units).unwrap_or(u32::MAX).clamp(1, self.units)
    }
}

/// Counts one request in [`Shared::waiting`] until it is dropped.
struct Waiting<'a>(&'a Shared);

impl<'a> Waiting<'a> {
    fn new(shared: &'a Shared) -> Self {
        shared.waiting.fetch_add(1, Relaxed);
        Self(shared)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Relaxed);
    }
}

/// Permit of one response. All parts of the response share it; dropping the last one releases the units.
pub(crate) struct SendPermit {
    shared: Arc<Shared>,
    units: Mutex<Option<OwnedSemaphorePermit>>,
    /// Number of pieces that the connection has taken from the response.
    pieces: AtomicU64,
}

impl SendPermit {
    /// Counts a piece that the connection has taken.
    pub(crate) fn count_piece(&self) {
        self.pieces.fetch_add(1, Relaxed);
    }

    /// Keeps the permit for as long as `body` exists.
    pub(crate) fn hold_with(self: Arc<Self>, body: Body) -> Body {
        Body::new(body.map_frame(move |frame| {
            self.count_piece();
            frame
        }))
    }

    pub(crate) fn pieces(&self) -> u64 {
        self.pieces.load(Relaxed)
    }
}

/// Progress of a response on its connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SendProgress {
    /// Two counters. One of them changes whenever a part of the response is written to the socket.
    pub(crate) taken: (u64, usize),
    /// Whether flow control blocks a part of the response.
    pub(crate) held_back: bool,
    /// Bytes that the connection has sent or queued.
    pub(crate) queued: u64,
    /// Bytes that the client's TCP stack has acknowledged.
    pub(crate) acknowledged: u64,
}

/// Detects a client that does not read a response with a permit.
pub(crate) struct StallDetector {
    permit: Weak<SendPermit>,
    taken: (u64, usize),
    /// Position in the connection's output up to which the response was written.
    end: u64,
    acknowledged: u64,
    last_progress: Instant,
}

/// State of a response.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SendState {
    /// The response makes progress, or no request waits for a permit.
    Active,
    /// The response has to be aborted.
    Stalled,
    /// The response has released its permit.
    Done,
}

impl StallDetector {
    /// Returns the detector and the interval of its checks.
    pub(crate) fn new(permit: &Arc<SendPermit>) -> (Self, Duration) {
        let last_progress = Instant::now();
        let detector = Self { permit: Arc::downgrade(permit), taken: (0, 0), end: 0, acknowledged: 0, last_progress };
        (detector, (permit.shared.stall_timeout / CHECKS_PER_TIMEOUT).max(Duration::from_millis(1)))
    }

    /// The permit, unless it was released.
    pub(crate) fn permit(&self) -> Option<Arc<SendPermit>> {
        self.permit.upgrade()
    }

    pub(crate) fn check(&mut self, progress: SendProgress, now: Instant) -> SendState {
        let Some(permit) = self.permit() else { return SendState::Done };
        // Acknowledgements count only until everything written of this response is acknowledged; later ones belong to
        // other responses.
        let on_its_way = self.acknowledged < self.end;
        let mut moved = on_its_way && progress.acknowledged != self.acknowledged;
        if progress.taken != self.taken {
            (self.taken, self.end, moved) = (progress.taken, progress.queued, true);
        }
        self.acknowledged = progress.acknowledged;
        // Otherwise the server itself has nothing to send yet.
        let waits_for_client = progress.held_back || self.acknowledged < self.end;
        if moved || !waits_for_client {
            self.last_progress = now;
        }
        let stalled =
            now.duration_since(self.last_progress) >= permit.shared.stall_timeout && permit.units.lock().is_some();
        if stalled && permit.shared.waiting.load(Relaxed) > 0 { SendState::Stalled } else { SendState::Active }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STALL: Duration = Duration::from_secs(5);

    /// A response that uses the whole budget, and a request that waits.
    async fn contended() -> (Arc<SendPermit>, Arc<SendBudget>, tokio::task::JoinHandle<Result<Arc<SendPermit>, Status>>)
    {
        let budget = Arc::new(SendBudget::new(2, Duration::from_secs(3600), STALL));
        let permit = budget.acquire(5).await.unwrap();
        let waiting = tokio::spawn({
            let budget = budget.clone();
            async move { budget.acquire(1).await }
        });
        while budget.shared.waiting.load(Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        (permit, budget, waiting)
    }

    #[tokio::test]
    async fn a_response_without_progress_is_aborted_only_while_requests_wait() {
        let budget = SendBudget::new(2, Duration::ZERO, STALL);
        let permit = budget.acquire(1).await.unwrap();
        let (mut detector, _) = StallDetector::new(&permit);
        let stuck = SendProgress { taken: (1, 10), held_back: true, ..SendProgress::default() };
        let start = Instant::now();
        assert_eq!(detector.check(stuck, start), SendState::Active);
        assert_eq!(detector.check(stuck, start + 100 * STALL), SendState::Active, "nobody waits");
        let (permit, _budget, waiting) = contended().await;
        let (mut detector, every) = StallDetector::new(&permit);
        assert!(every < STALL);
        assert_eq!(detector.check(stuck, start), SendState::Active);
        assert_eq!(detector.check(stuck, start + STALL - every), SendState::Active, "not yet");
        assert_eq!(detector.check(stuck, start + STALL), SendState::Stalled);
        drop(permit);
        assert_eq!(detector.check(stuck, start + STALL), SendState::Done);
        assert!(waiting.await.unwrap().is_ok());
    }

    #[tokio::test]
    async fn every_kind_of_progress_counts() {
        let (permit, _budget, waiting) = contended().await;
        let (mut detector, _) = StallDetector::new(&permit);
        let mut now = Instant::now();
        let mut seen = SendProgress { taken: (3, 100), held_back: true, queued: 1000, acknowledged: 10 };
        let mut look = |seen| {
            now += STALL;
            detector.check(seen, now)
        };
        assert_eq!(look(seen), SendState::Active);
        // A slow network: data is acknowledged slowly.
        for _ in 0..99 {
            seen.acknowledged += 10;
            assert_eq!(look(seen), SendState::Active);
        }
        // A slow reader: its flow-control windows open slowly.
        for _ in 0..50 {
            seen.taken.1 -= 1;
            assert_eq!(look(seen), SendState::Active);
        }
        // Everything was received, and only other responses make progress.
        seen.acknowledged = 2000;
        look(seen);
        seen.acknowledged = 3000;
        assert_eq!(look(seen), SendState::Stalled);
        // The server itself is slow.
        seen.held_back = false;
        assert_eq!(look(seen), SendState::Active);
        waiting.abort();
    }

    #[tokio::test]
    async fn responses_in_memory_wait_up_to_the_same_bound() {
        let budget = Arc::new(SendBudget::new(2, Duration::from_secs(3600), STALL));
        let permit = budget.acquire_for_buffered(2).await.unwrap();
        let waiting = tokio::spawn({
            let budget = budget.clone();
            async move { budget.acquire_for_buffered(2).await }
        });
        while budget.shared.waiting.load(Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        let refused = budget.acquire_for_buffered(1).await.err().unwrap();
        assert_eq!(refused.message(), rpc_errors::TOO_MANY_REQUESTS);
        drop(permit);
        assert!(waiting.await.unwrap().is_ok());
        assert!(budget.acquire(1).await.is_ok());
    }

    #[tokio::test]
    async fn a_request_waits_no_longer_than_it_may() {
        let budget = SendBudget::new(1, Duration::from_millis(1), STALL);
        let _permit = budget.acquire(1).await.unwrap();
        assert!(budget.acquire(1).await.is_err());
        assert_eq!(budget.shared.waiting.load(Relaxed), 0);
    }
}
