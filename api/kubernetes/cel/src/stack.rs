//! Recursion over deep trees. The stack of a caller may be nearly used up, and an overflow ends the process.

use std::{io, panic, thread};

/// Levels of a tree that are walked on the stack of the caller.
const SHALLOW: usize = if cfg!(debug_assertions) { 32 } else { 128 };
/// Bytes of stack for each level of a deeper tree, and for the work at its leaves.
const PER_LEVEL: usize = 64 << 10;
const BASE: usize = 2 << 20;

pub fn is_deep(levels: usize) -> bool {
    levels > SHALLOW
}

/// Runs `work`, which recurses over `levels` levels, on a new thread if they are many. A panic continues in the caller.
///
/// # Errors
/// If the system refuses the thread.
pub fn with_levels<R: Send>(levels: usize, work: impl FnOnce() -> R + Send) -> io::Result<R> {
    if !is_deep(levels) {
        return Ok(work());
    }
    let builder = thread::Builder::new().name("kelson-deep".into()).stack_size(BASE + levels * PER_LEVEL);
    thread::scope(|scope| {
        let worker = builder.spawn_scoped(scope, work)?;
        Ok(worker.join().unwrap_or_else(|payload| panic::resume_unwind(payload)))
    })
}
