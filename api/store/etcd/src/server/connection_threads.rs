//! Threads that serve connections, one per core, each with its own runtime. A connection stays on its thread: its data
//! remains in the caches of one core, and threads do not wake each other.

use std::io;
use std::num::NonZero;
use std::sync::Arc;

use tokio::runtime::{Builder, Handle};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::cpu_scheduling::{share_thread_with, shorten_time_slice};

/// The threads. Dropping this value stops them and aborts their tasks.
pub(crate) struct ConnectionThreads(Vec<ConnectionThread>);

struct ConnectionThread {
    runtime: Handle,
    /// Shared with all connections of the thread.
    users: Arc<()>,
    /// Ends the thread.
    _end: DropGuard,
}

/// Counts a connection of a thread until it is dropped.
pub(crate) struct ThreadSlot {
    _user: Arc<()>,
}

impl ConnectionThreads {
    /// # Errors
    /// The system has no more threads or file descriptors.
    pub(crate) fn start() -> io::Result<Self> {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        (0..cores).map(|_| ConnectionThread::start()).collect::<io::Result<_>>().map(ConnectionThreads)
    }

    /// Returns the runtime with the fewest connections.
    pub(crate) fn pick(&self) -> Option<(&Handle, ThreadSlot)> {
        let thread = self.0.iter().min_by_key(|thread| Arc::strong_count(&thread.users))?;
        Some((&thread.runtime, ThreadSlot { _user: thread.users.clone() }))
    }
}

impl ConnectionThread {
    fn start() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let end = CancellationToken::new();
        let users = Arc::new(());
        let ended = end.clone();
        let connections = Arc::downgrade(&users);
        let run = move || {
            share_thread_with(connections);
            shorten_time_slice();
            runtime.block_on(ended.cancelled());
        };
        std::thread::Builder::new().name("kelson-wire".to_owned()).spawn(run)?;
        Ok(ConnectionThread { runtime: handle, users, _end: end.drop_guard() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cpu_scheduling::tests::thread_attributes;

    #[tokio::test]
    async fn connection_threads_have_short_time_slices() {
        let threads = ConnectionThreads::start().unwrap();
        let (thread, _slot) = threads.pick().unwrap();
        let (_, turn) = thread.spawn(async { thread_attributes() }).await.unwrap();
        let (_, usual) = thread_attributes();
        assert!(turn < usual || usual == 0, "{turn} of {usual}");
    }
}
