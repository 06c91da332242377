//! Keeps the revisions that etcd lacks in a file, because the store may compact them before etcd is restored.

use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::Poll;

use kelson_engine::{Event, EventKind, KeyRange, KeyValue, Reader, WatchPoll, WatchSpec, Watcher};
use kelson_wire::pb::mvccpb;
use parking_lot::Mutex;
use prost::Message;
use rustix::fs::fstatvfs;

use crate::change::Transaction;
use crate::error::{Error, Result, unnamed_file};
use crate::source::ZERO;

/// A batch ends with the revision of this many events.
const BATCH_EVENTS: usize = 256;
/// Free disk space that the file leaves to the store. A full disk would stop the raft log.
const RESERVED_BYTES: u64 = 128 << 20;
const LENGTH_BYTES: u64 = 8;

/// The file has batches, each behind its length.
#[derive(Message)]
struct Batch {
    #[prost(message, repeated, tag = "1")]
    transactions: Vec<Transaction>,
}

pub struct Spool {
    file: File,
    folder: PathBuf,
    max_bytes: u64,
    unread: Mutex<std::ops::Range<u64>>,
}

/// A watch of all later revisions.
pub fn watch(reader: &Reader) -> Watcher {
    let range = KeyRange { start: ZERO, end: ZERO };
    let start_revision = reader.revision() + 1;
    reader.watch(WatchSpec { range, start_revision, no_put: false, no_delete: false, prev_kv: false })
}

impl Spool {
    pub fn new(folder: &Path, max_bytes: u64) -> Result<Spool> {
        Ok(Spool { file: unnamed_file(folder)?, folder: folder.to_owned(), max_bytes, unread: Mutex::new(0..0) })
    }

    /// Appends the events of `watcher`. Returns only after a failure.
    pub async fn record(&self, mut watcher: Watcher) -> Result<()> {
        loop {
            let polled = poll_fn(|context| match watcher.poll(context, BATCH_EVENTS) {
                WatchPoll::Events { events, .. } => Poll::Ready(Ok(Batch::of(&events))),
                WatchPoll::Idle { .. } => Poll::Pending,
                WatchPoll::Compacted { .. } => Poll::Ready(Err(kelson_engine::Error::Compacted)),
                WatchPoll::Failed(error) => Poll::Ready(Err(error)),
            });
            let batch = polled.await?;
            self.push(&batch).map_err(Error::at("cannot keep the changes for etcd in", &self.folder))?;
            tokio::task::yield_now().await;
        }
    }

    fn push(&self, batch: &Batch) -> io::Result<()> {
        let length = batch.encoded_len() as u64;
        let space = fstatvfs(&self.file)?;
        if space.f_bavail.saturating_mul(space.f_frsize) < RESERVED_BYTES + length {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut unread = self.unread.lock();
        if unread.end > self.max_bytes {
            return Err(io::Error::other("they exceed --quota-backend-bytes"));
        }
        self.file.write_all_at(&length.to_be_bytes(), unread.end)?;
        self.file.write_all_at(&batch.encode_to_vec(), unread.end + LENGTH_BYTES)?;
        unread.end += LENGTH_BYTES + length;
        Ok(())
    }

    /// The oldest unread revisions; none if all are read.
    pub fn pop(&self) -> Result<Vec<Transaction>> {
        self.read_batch().map_err(Error::at("cannot read the changes for etcd in", &self.folder))
    }

    fn read_batch(&self) -> io::Result<Vec<Transaction>> {
        let mut unread = self.unread.lock();
        if unread.is_empty() {
            return Ok(Vec::new());
        }
        let mut length = [0; LENGTH_BYTES as usize];
        self.file.read_exact_at(&mut length, unread.start)?;
        let length = u64::from_be_bytes(length).min(unread.end - unread.start);
        let mut bytes = vec![0; length as usize];
        self.file.read_exact_at(&mut bytes, unread.start + LENGTH_BYTES)?;
        let batch = Batch::decode(&bytes[..]).map_err(io::Error::other)?;

        if unread.start + LENGTH_BYTES + length == unread.end {
            self.file.set_len(0)?;
            *unread = 0..0;
        } else {
            unread.start += LENGTH_BYTES + length;
        }
        Ok(batch.transactions)
    }
}

impl Batch {
    fn of(events: &[Arc<Event>]) -> Batch {
        let revisions = events.chunk_by(|one, next| one.revision() == next.revision());
        let transaction = |events: &[Arc<Event>]| Transaction {
            revision: events[0].revision(),
            writes: events.iter().map(|event| write(event)).collect(),
        };
        Batch { transactions: revisions.map(transaction).collect() }
    }
}

fn write(event: &Event) -> mvccpb::KeyValue {
    let KeyValue { key, value, create_revision, mod_revision, version, lease } = event.kv.clone();
    match event.kind {
        EventKind::Put => mvccpb::KeyValue { key, value, create_revision, mod_revision, version, lease },
        EventKind::Delete => mvccpb::KeyValue { key, mod_revision, ..Default::default() },
    }
}
