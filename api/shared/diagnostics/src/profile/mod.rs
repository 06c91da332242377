//! A sampling CPU profiler for all threads of this process, also those of RocksDB.
//!
//! A timer on the CPU clock of each thread sends it `SIGPROF`. The handler only copies registers and the top of the
//! stack. Another thread unwinds the copy in safe code, so wrong unwind tables cost a sample and not the process.
//! Profilers that unwind inside the handler can deadlock in the dynamic linker or in the allocator.
//!
//! | module | content |
//! |---|---|
//! | `timers` | the timers of the threads |
//! | `sampler` | the signal handler and its buffers |
//! | `code` | the program and its libraries: unwinding and the names of functions |
//! | `stacks`, `format` | the counts of stacks, and pprof's format for them |

mod code;
mod format;
mod sampler;
mod stacks;
#[cfg(test)]
mod tests;
mod timers;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use tokio::sync::oneshot;

use code::{CodeFiles, CodeMap};
use sampler::Sampler;
use stacks::StackCounts;
use timers::ThreadTimers;

/// CPU time of a thread between two samples, as in Go.
const PERIOD: Duration = Duration::from_millis(10);
/// Time between two searches for new threads.
const SCAN_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, thiserror::Error)]
pub(crate) enum ProfileError {
    #[error("cpu profiling already in use")]
    InUse,
    #[error("the profiler needs /proc/self, a thread and timers: {0}")]
    System(#[from] io::Error),
    #[error("the profiler met a fault in Kelson; please report it")]
    Panicked,
}

static IS_RUNNING: AtomicBool = AtomicBool::new(false);

/// The right to use the sampler, of which a process has one.
struct Permit;

impl Permit {
    fn acquire() -> Result<Permit, ProfileError> {
        if IS_RUNNING.swap(true, Ordering::Acquire) { Err(ProfileError::InUse) } else { Ok(Permit) }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        IS_RUNNING.store(false, Ordering::Release);
    }
}

/// Returns a compressed profile of the next `duration`. Dropping the future ends the recording.
pub(crate) async fn record(duration: Duration) -> Result<Vec<u8>, ProfileError> {
    let permit = Permit::acquire()?;
    let (sender, receiver) = oneshot::channel();
    std::thread::Builder::new().name("profiler".into()).spawn(move || {
        let profile = collect(duration, || sender.is_closed());
        // The client may ask for the next profile as soon as it has this one.
        drop(permit);
        let _ = sender.send(profile);
    })?;

    Ok(receiver.await.map_err(|_| ProfileError::Panicked)??)
}

fn collect(duration: Duration, is_cancelled: impl Fn() -> bool) -> io::Result<Vec<u8>> {
    let files = CodeFiles::open()?;
    let mut code = CodeMap::new(&files);
    let mut counts = StackCounts::default();
    let sampler = Sampler::start()?;
    let mut timers = ThreadTimers::default();
    timers.scan()?;

    let start_time = SystemTime::now();
    let started = Instant::now();
    let mut scanned = started;
    while started.elapsed() < duration && !is_cancelled() {
        std::thread::sleep(PERIOD);
        sampler.drain(|sample, stack| {
            counts.add(timers.name(sample.thread), &code.unwind(sample.registers, stack), sample.periods);
        });
        if scanned.elapsed() >= SCAN_INTERVAL {
            timers.scan()?;
            scanned = Instant::now();
        }
    }
    drop(timers);

    counts.add_lost(sampler.lost_periods());
    format::encode(&counts, &code, start_time, started.elapsed())
}
