//! Computations that take too long for a thread of the runtime.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `work` on this thread, after another thread has taken over its other tasks. A runtime with one thread waits.
pub fn run<R>(work: impl FnOnce() -> R) -> R {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// [`run`] if `is_long`; otherwise a plain call, which saves the change of threads.
pub fn run_if<R>(is_long: bool, work: impl FnOnce() -> R) -> R {
    if is_long { run(work) } else { work() }
}
