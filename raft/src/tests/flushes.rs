//! Flushes of the state, after which the log is purged.

use std::sync::Arc;

use bytes::Bytes;
use kelson_engine::{
    Error, MemoryBackend,
    backend::{self, Backend, Batch, Space, SpaceKey, Visit},
};
use tokio::sync::RwLock;

use super::{config, disk::TestDisk, poll::insist, write};
use crate::{Config, Node, log::purged_end, storage::NodeStorage};

/// A backend in memory whose flushes wait while a test holds `gate`.
#[derive(Default)]
struct GatedBackend {
    inner: MemoryBackend,
    gate: RwLock<()>,
}

impl Backend for GatedBackend {
    fn write(&self, batch: Batch) -> Result<(), Error> {
        self.inner.write(batch)
    }

    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.inner.get(space, key)
    }

    fn multi_get(&self, space: Space, keys: &[SpaceKey]) -> Result<Vec<Option<Bytes>>, Error> {
        self.inner.multi_get(space, keys)
    }

    fn scan(&self, space: Space, start: &[u8], end: Option<&[u8]>, visit: Visit) -> Result<(), Error> {
        self.inner.scan(space, start, end, visit)
    }

    fn flush(&self) -> Result<(), Error> {
        drop(self.gate.blocking_read());
        self.inner.flush()
    }

    fn size_bytes(&self) -> u64 {
        self.inner.size_bytes()
    }

    fn pinned(&self, read: &mut dyn FnMut(&dyn backend::View) -> Result<(), Error>) -> Result<(), Error> {
        self.inner.pinned(read)
    }
}

/// openraft drops the request for a flush while another one runs.
#[tokio::test]
async fn the_log_is_still_purged_after_a_slow_flush_without_new_entries() {
    let disk = Arc::new(TestDisk::default());
    let backend = Arc::new(GatedBackend::default());
    let config = Config { snapshot_entries: 1, ..config() };
    let node = Node::open_parts(config, NodeStorage::of(disk.clone(), backend.clone())).await.unwrap();
    write(&node, "a", "1").await;
    node.defragment().await.unwrap();

    let gate = backend.gate.write().await;
    node.defragment().await.unwrap();
    for value in 0..5 {
        write(&node, "b", value.to_string()).await;
    }
    let written = node.reader().applied().unwrap().index;
    drop(gate);

    // A purge reaches the disk with the sync of a later write.
    let purge = async || {
        write(&node, "c", "1").await;
        if purged_end(&*disk).unwrap() > written { Ok(()) } else { Err(()) }
    };
    insist("the log is purged", (), purge).await.unwrap();
    node.shutdown().await.unwrap();
}
