//! openraft's test suite for storage, on all kinds of logs.

use std::sync::Arc;

use kelson_engine::{Engine, MemoryBackend};
use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
};
use tokio::sync::Notify;

use super::config;
use crate::{
    leases::Leases,
    log::{LogStore, disk::Disk, memory::MemoryDisk, writer::LogThread},
    state::{FlushThresholds, StateMachine, compaction::Compaction},
    types::Types,
};

/// Creates stores that cache at most `tail_bytes` bytes, so that with 0 nearly every read goes to the disk. With
/// `overlaps` the log thread writes the entries, else the calling thread.
pub(super) struct Builder<F> {
    pub(super) disk: F,
    pub(super) tail_bytes: usize,
    pub(super) overlaps: bool,
}

impl<F, G> StoreBuilder<Types, LogStore, StateMachine, (LogThread, G)> for Builder<F>
where
    F: Fn() -> (Arc<dyn Disk>, G) + Send + Sync,
    G: Send + Sync,
{
    async fn build(&self) -> Result<((LogThread, G), LogStore, StateMachine), StorageError<Types>> {
        let (disk, guard) = (self.disk)();
        let (log, thread) = LogStore::open(disk, self.tail_bytes).unwrap();
        let overlaps = self.overlaps;
        log.overlap_while(move || overlaps);
        let engine = Engine::open(Arc::new(MemoryBackend::new())).unwrap();
        let leases = Arc::new(Leases::new(&config(), engine.reader()));
        let thresholds = FlushThresholds { entries: 100, bytes: 1 << 20 };
        let compaction = Arc::new(Compaction::default());
        let wanted = Arc::new(Notify::new());
        let machine = StateMachine::new(engine, leases, compaction, thresholds, wanted).unwrap();
        Ok(((thread, guard), log, machine))
    }
}

/// The suite stops at the first failure. Its last test installs a snapshot in a running node, which this crate does not
/// support. Exactly that test must fail.
pub(super) async fn passes_up_to_transfer<F, G>(builder: Builder<F>)
where
    F: Fn() -> (Arc<dyn Disk>, G) + Send + Sync,
    G: Send + Sync,
{
    let error = Suite::test_all(builder).await.unwrap_err().to_string();
    assert!(error.contains("another member's state is not installed in a running node"), "{error}");
}

#[tokio::test]
async fn log_in_memory() {
    let with = |tail_bytes, overlaps| {
        let disk = || (Arc::new(MemoryDisk::default()) as Arc<dyn Disk>, ());
        passes_up_to_transfer(Builder { disk, tail_bytes, overlaps })
    };
    // In parallel, because the suite sleeps a lot.
    tokio::join!(with(0, true), with(1 << 20, true), with(0, false), with(1 << 20, false));
}
