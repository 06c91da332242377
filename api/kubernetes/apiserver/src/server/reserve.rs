//! The threads of an API server that is a process of its own.
//!
//! Several worker threads wake each other for most requests, split the writes of one wake-up, and each need the same
//! code and data in their caches. So a small machine has one, which also serves all sockets. While it is saturated, a
//! share of the requests and handshakes runs on a second runtime, the reserve.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use kelson_wire::http2::connection::combine_writes;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::task::AbortOnDropHandle;

/// Sockets and watches are about a third of the work, so one thread for them could not keep more cores busy.
const MAX_CORES: usize = 3;
/// Least time over which the load is measured.
const WINDOW: Duration = Duration::from_millis(50);
/// Shares of the time in which the first thread is busy: above the one the reserve gets more, below the other less.
const HIGH_LOAD: f64 = 0.85;
const LOW_LOAD: f64 = 0.65;
/// The reserve's share of the work is a number of so many parts.
const PARTS: u32 = 8;

static RESERVE: OnceLock<Reserve> = OnceLock::new();

/// The runtime of a process that only serves the API. `TOKIO_WORKER_THREADS` sets a fixed number of threads.
///
/// # Errors
/// If the system refuses the runtime's resources.
pub fn build_runtime() -> std::io::Result<Runtime> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    if cores > MAX_CORES || std::env::var_os("TOKIO_WORKER_THREADS").is_some() {
        return Builder::new_multi_thread().enable_all().build();
    }
    let runtime = with_threads(1)?;
    if cores > 1 {
        RESERVE.get_or_init(|| Reserve::new(runtime.handle().clone(), cores - 1));
    }
    Ok(runtime)
}

/// Long computations hand the tasks of their thread over, which only this kind of runtime allows.
fn with_threads(threads: usize) -> std::io::Result<Runtime> {
    Builder::new_multi_thread().worker_threads(threads).on_thread_start(combine_writes).enable_all().build()
}

/// Returns `work`, or a future that waits for it on the reserve and cancels it when dropped. `failed` gives the result
/// of work that has panicked there.
pub(super) fn place<T: Send + 'static>(work: BoxFuture<'static, T>, failed: fn() -> T) -> BoxFuture<'static, T> {
    match RESERVE.get().and_then(Reserve::take_turn) {
        Some(runtime) => run_on(runtime, work, failed),
        None => work,
    }
}

fn run_on<T: Send + 'static>(
    runtime: &Runtime,
    work: BoxFuture<'static, T>,
    failed: fn() -> T,
) -> BoxFuture<'static, T> {
    let task = AbortOnDropHandle::new(runtime.spawn(work));
    Box::pin(async move { task.await.unwrap_or_else(|_| failed()) })
}

struct Reserve {
    first: Handle,
    threads: usize,
    /// Started when it is first needed, and never stopped: it may drive connections that its requests have opened.
    runtime: OnceLock<Option<Runtime>>,
    balance: Mutex<Balance>,
}

impl Reserve {
    fn new(first: Handle, threads: usize) -> Reserve {
        Reserve { first, threads, runtime: OnceLock::new(), balance: Mutex::new(Balance::new(Instant::now())) }
    }

    /// The reserve, if the next piece of work is for it.
    fn take_turn(&self) -> Option<&Runtime> {
        let busy = || self.first.metrics().worker_total_busy_duration(0);
        if !self.balance.lock().take_turn(Instant::now(), busy) {
            return None;
        }
        let start = || with_threads(self.threads).inspect_err(|error| tracing::warn!(%error, "no further threads"));
        self.runtime.get_or_init(|| start().ok()).as_ref()
    }
}

/// Divides the work between the first thread and the reserve. Time is passed in.
struct Balance {
    /// Start of the current window, and the first thread's busy time then.
    began: Instant,
    busy_before: Duration,
    /// Of [`PARTS`].
    reserve_parts: u32,
    turn: u32,
}

impl Balance {
    fn new(now: Instant) -> Balance {
        Balance { began: now, busy_before: Duration::ZERO, reserve_parts: 0, turn: 0 }
    }

    /// Whether the next piece of work is for the reserve. `busy` reads the first thread's total busy time.
    fn take_turn(&mut self, now: Instant, busy: impl FnOnce() -> Duration) -> bool {
        let elapsed = now.saturating_duration_since(self.began);
        if elapsed >= WINDOW {
            let busy = busy();
            let load = busy.saturating_sub(self.busy_before).div_duration_f64(elapsed);
            (self.began, self.busy_before) = (now, busy);
            if load > HIGH_LOAD {
                self.reserve_parts = (self.reserve_parts + 2).min(PARTS);
            } else if load < LOW_LOAD {
                self.reserve_parts = self.reserve_parts.saturating_sub(elapsed.div_duration_f64(WINDOW) as u32);
            }
        }
        self.turn = (self.turn + 1) % PARTS;
        self.turn < self.reserve_parts
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn the_reserve_gets_work_only_while_the_first_thread_is_saturated() {
        let mut now = Instant::now();
        let mut busy = Duration::ZERO;
        let mut balance = Balance::new(now);
        let mut parts_after = |windows: u32, load: f64| {
            (now, busy) = (now + WINDOW * windows, busy + (WINDOW * windows).mul_f64(load));
            (0..PARTS).filter(|_| balance.take_turn(now, || busy)).count()
        };
        let loads = [0.1, 0.8, 1.0, 1.0, 0.75, 0.5, 0.9, 0.9, 0.9];
        assert_eq!(loads.map(|load| parts_after(1, load)), [0, 0, 2, 4, 4, 3, 5, 7, 8]);
        assert_eq!(parts_after(100, 0.01), 0);
    }

    #[test]
    fn work_on_the_reserve_returns_its_result_and_ends_with_its_future() {
        let first = with_threads(1).unwrap();
        let reserve = with_threads(1).unwrap();
        let run = |work: BoxFuture<'static, u8>| run_on(&reserve, work, || 0);
        assert_eq!(first.block_on(run(Box::pin(async { 7 }))), 7);
        assert_eq!(first.block_on(run(Box::pin(async { panic!("a planted fault") }))), 0);
        let (held, dropped) = oneshot::channel::<()>();
        drop(run(Box::pin(async move {
            let _held = held;
            std::future::pending().await
        })));
        let ended = first.block_on(async { tokio::time::timeout(Duration::from_secs(60), dropped).await });
        assert!(ended.unwrap().is_err());
    }
}
