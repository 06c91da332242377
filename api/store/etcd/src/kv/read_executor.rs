//! Executes reads. Large reads run on separate threads and do not delay other requests.

use std::cell::Cell;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use kelson_engine::command::{RangeRequest, RangeResponse, SortOrder, SortTarget};
use kelson_engine::{Head, Listing, Reader};
use kelson_raft::{Error, Node};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;

use crate::cpu_scheduling::{lower_thread_priority, yield_core};
use crate::metrics::histogram::{self, Histogram};
use crate::panics;

/// Duration after which a read barrier counts as slow, as in etcd.
const SLOW_BARRIER: Duration = Duration::from_millis(500);

/// Duration after which a range counts as slow, as in etcd.
const SLOW_RANGE: Duration = Duration::from_millis(100);

/// Maximum number of keys that are read on the connection's thread. Larger reads would delay other requests.
const MAX_INLINE_KEYS: i64 = 200;

/// Maximum limit of a request that is read without calculating its size first. Such responses are rarely large.
const MAX_PAGE_KEYS: i64 = 1000;

/// Number of keys whose sizes are added in 100 us.
const KEYS_PER_YIELD: usize = 4096;

/// Threads for large reads, shared by the whole process. They have a low priority, because small requests should not
/// wait for large ones.
static READ_THREADS: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_current_thread().thread_name("kelson-read").on_thread_start(lower_thread_priority).build()
});

/// Runs a large read on one of these threads. The result is `None` after a panic.
fn spawn_read<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<Option<T>> {
    let work = move || panics::catch(work).ok();
    match &*READ_THREADS {
        Ok(threads) => threads.spawn_blocking(work),
        Err(_) => tokio::task::spawn_blocking(work),
    }
}

/// Executes reads on a node, with a bounded number of concurrent large reads.
pub(crate) struct ReadExecutor {
    node: Node,
    max_large_reads: usize,
    /// Number of failed read barriers.
    pub(crate) failed: AtomicU64,
    /// Number of slow read barriers.
    pub(crate) slow: AtomicU64,
    /// Number of ranges that took longer than [`SLOW_RANGE`].
    pub(crate) slow_ranges: AtomicU64,
    /// Durations of failed reads, then of successful reads.
    pub(crate) durations: Arc<[Histogram; 2]>,
    large: Arc<Semaphore>,
}

/// Result of [`ReadExecutor::list_or_read`].
pub(crate) enum RangeRead {
    /// The revision of the store and the complete response.
    Complete(i64, RangeResponse),
    /// A large range, which is read while it is sent.
    Listed(Listing),
}

impl ReadExecutor {
    pub(crate) fn new(node: Node, max_large: usize) -> Self {
        let max_large_reads = max_large.clamp(1, Semaphore::MAX_PERMITS);
        Self {
            node,
            max_large_reads,
            failed: AtomicU64::default(),
            slow: AtomicU64::default(),
            slow_ranges: AtomicU64::default(),
            durations: Arc::new([(); 2].map(|()| Histogram::new(&histogram::RANGE))),
            large: Arc::new(Semaphore::new(max_large_reads)),
        }
    }

    /// Revision of the last compaction; 0 if there was none.
    pub(crate) fn compacted_revision(&self) -> i64 {
        self.node.reader().compacted_revision()
    }

    /// A linearizable read.
    pub(crate) async fn linearizable(&self, request: RangeRequest) -> Result<(i64, RangeResponse), Error> {
        self.barrier().await?;
        self.local(request).await
    }

    /// Waits until all writes that were acknowledged before the call can be read.
    pub(crate) async fn barrier(&self) -> Result<(), Error> {
        self.measure_barrier(self.node.read_barrier()).await
    }

    /// [`ReadExecutor::barrier`] for learners, too: they serve no linearizable reads, but report their health.
    pub(crate) async fn confirm_leader(&self) -> Result<(), Error> {
        self.measure_barrier(self.node.confirm_leader()).await
    }

    /// Counts failed and slow barriers.
    async fn measure_barrier(&self, barrier: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
        let start = Instant::now();
        let reached = barrier.await;
        if reached.is_err() {
            self.failed.fetch_add(1, Relaxed);
        } else if start.elapsed() > SLOW_BARRIER {
            self.slow.fetch_add(1, Relaxed);
        }
        reached
    }

    /// A serializable read from this member.
    pub(crate) async fn local(&self, request: RangeRequest) -> Result<(i64, RangeResponse), Error> {
        let start = Instant::now();
        let answer = self.read(request).await;
        self.record_range(answer.is_ok(), start.elapsed());
        answer
    }

    /// Records the duration of a range.
    fn record_range(&self, succeeded: bool, took: Duration) {
        self.durations[usize::from(succeeded)].observe_duration(took);
        if took > SLOW_RANGE {
            self.slow_ranges.fetch_add(1, Relaxed);
        }
    }

    /// [`ReadExecutor::local`] for a single key or a count.
    pub(crate) fn read_small(&self, request: &RangeRequest) -> Result<(i64, RangeResponse), Error> {
        let start = Instant::now();
        let answer = self.node.reader().range(request);
        self.durations[usize::from(answer.is_ok())].observe_duration(start.elapsed());
        Ok(answer?)
    }

    async fn read(&self, request: RangeRequest) -> Result<(i64, RangeResponse), Error> {
        if is_small(&request) {
            return Ok(self.node.reader().range(&request)?);
        }
        self.run_large(move |reader| Ok(reader.range(&request)?)).await
    }

    /// [`ReadExecutor::local`], except for large ranges, which are read while they are sent (see [`Reader::listing`]).
    pub(crate) async fn list_or_read(
        &self,
        request: RangeRequest,
        least: usize,
        size: fn(&Head, usize) -> usize,
    ) -> Result<RangeRead, Error> {
        if is_small(&request) || (1..=MAX_PAGE_KEYS).contains(&request.limit) {
            return self.local(request).await.map(|(revision, answer)| RangeRead::Complete(revision, answer));
        }
        let start = Instant::now();
        let read = move |reader: &Reader| {
            let keys = Cell::new(0_usize);
            let size = |head: &Head, length| {
                keys.set(keys.get() + 1);
                if keys.get().is_multiple_of(KEYS_PER_YIELD) {
                    yield_core();
                }
                size(head, length)
            };
            if let Some(listing) = reader.listing(&request, least, &size)? {
                return Ok::<_, Error>(RangeRead::Listed(listing));
            }
            let (revision, answer) = reader.range(&request)?;
            Ok(RangeRead::Complete(revision, answer))
        };
        let answer = self.run_large(read).await;
        // A listing has not been read yet.
        if !matches!(answer, Ok(RangeRead::Listed(_))) {
            self.record_range(answer.is_ok(), start.elapsed());
        }
        answer
    }

    /// Runs a large read and returns its result.
    pub(crate) async fn run_large<T, F>(&self, read: F) -> Result<T, Error>
    where
        T: Send + 'static,
        F: FnOnce(&Reader) -> Result<T, Error> + Send + 'static,
    {
        let node = self.node.clone();
        let _turn = self.acquire_large_read().await?;
        let answer = spawn_read(move || read(node.reader())).await.map_err(|_| Error::Stopped)?;
        answer.unwrap_or_else(|| Err(Error::Storage("the read failed because of a fault; see the log".to_owned())))
    }

    /// Starts a large read in the background. `read` returns whether it succeeded.
    pub(crate) async fn spawn_large(&self, read: impl FnOnce() -> bool + Send + 'static) -> Result<(), Error> {
        let turn = self.acquire_large_read().await?;
        let took = self.durations.clone();
        spawn_read(move || {
            let start = Instant::now();
            took[usize::from(read())].observe_duration(start.elapsed());
            drop(turn);
        });
        Ok(())
    }

    /// Waits for one of the slots for large reads.
    async fn acquire_large_read(&self) -> Result<OwnedSemaphorePermit, Error> {
        // The semaphore is never closed.
        self.large.clone().acquire_owned().await.map_err(|_| Error::Stopped)
    }

    /// Number of running large reads.
    pub(crate) fn active_large_reads(&self) -> usize {
        self.max_large_reads - self.large.available_permits()
    }
}

/// Whether a range is read on the thread of its caller.
pub(super) fn is_small(request: &RangeRequest) -> bool {
    let one_key = request.range.end.is_empty();
    let filtered = request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0;
    let sorted = request.sort_target != SortTarget::Key || request.sort_order == SortOrder::Descend;
    // Sorting and filtering read the whole range. Counting is cheap.
    one_key || (!filtered && !sorted && (request.count_only || (1..=MAX_INLINE_KEYS).contains(&request.limit)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cpu_scheduling::tests::thread_attributes;

    #[tokio::test]
    async fn read_threads_have_a_low_priority() {
        assert!(spawn_read(thread_attributes).await.unwrap().unwrap().0 > thread_attributes().0);
    }
}
