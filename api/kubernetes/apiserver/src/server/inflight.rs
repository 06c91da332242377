//! Bounds of requests in flight where Priority and Fairness does not apply. Beyond the bound requests queue, and beyond
//! the queue they get 429.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::Method;
use kelson_generic::flow::Load;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::Config;
use crate::status::{ApiResult, StatusError};

/// The bounds of one gateway.
pub struct InflightLimits {
    reads: Arc<Semaphore>,
    writes: Arc<Semaphore>,
    max_reads: usize,
    max_writes: usize,
    /// Reads, then writes.
    waiting: [AtomicUsize; 2],
    max_waiting: usize,
    queue_timeout: Duration,
}

/// Counts one waiting request for as long as it lives.
struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl InflightLimits {
    pub fn new(config: &Config) -> InflightLimits {
        InflightLimits {
            reads: Arc::new(Semaphore::new(config.max_reads)),
            writes: Arc::new(Semaphore::new(config.max_writes)),
            max_reads: config.max_reads,
            max_writes: config.max_writes,
            waiting: Default::default(),
            max_waiting: config.max_waiting,
            queue_timeout: config.request_timeout / 4,
        }
    }

    /// Takes a permit for a request. Waits at most a quarter of the request timeout.
    ///
    /// # Errors
    /// 429 if too many wait already, or the wait takes too long.
    pub async fn acquire(&self, method: &Method) -> ApiResult<OwnedSemaphorePermit> {
        let is_write = !matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
        let permits = if is_write { &self.writes } else { &self.reads };
        if let Ok(permit) = permits.clone().try_acquire_owned() {
            return Ok(permit);
        }
        let own = &self.waiting[usize::from(is_write)];
        let other = &self.waiting[usize::from(!is_write)];
        let already = own.fetch_add(1, Ordering::Relaxed) + other.load(Ordering::Relaxed);
        let _waiting = Waiting(own);
        if already >= self.max_waiting {
            return Err(StatusError::too_many_requests());
        }
        let permit = tokio::time::timeout(self.queue_timeout, permits.clone().acquire_owned()).await;
        permit.ok().and_then(Result::ok).ok_or_else(StatusError::too_many_requests)
    }

    /// The numbers of this moment.
    pub fn in_flight(&self) -> Load {
        let running = |max: usize, permits: &Semaphore| max.saturating_sub(permits.available_permits());
        let executing = [running(self.max_reads, &self.reads), running(self.max_writes, &self.writes)];
        Load { executing, waiting: self.waiting.each_ref().map(|count| count.load(Ordering::Relaxed)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn beyond_the_queue_requests_are_refused() {
        let config = Config { max_reads: 1, max_writes: 1, max_waiting: 1, ..Config::default() };
        let limits = Arc::new(InflightLimits::new(&config));
        let first = limits.acquire(&Method::GET).await.unwrap();
        let _write = limits.acquire(&Method::POST).await.unwrap();
        let second = tokio::spawn({
            let limits = limits.clone();
            async move { limits.acquire(&Method::GET).await.map(drop) }
        });
        while limits.in_flight().waiting == [0, 0] {
            tokio::task::yield_now().await;
        }
        let refused = limits.acquire(&Method::GET).await.unwrap_err();
        assert_eq!(refused.code(), 429);
        assert_eq!(refused.response().headers()["retry-after"], "1");
        drop(first);
        second.await.unwrap().unwrap();
        assert_eq!(limits.in_flight().waiting, [0, 0]);
    }
}
