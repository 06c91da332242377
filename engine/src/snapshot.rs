//! The published snapshot, and the state that the writer shares with readers and watchers.

use std::sync::Arc;

use bytes::Bytes;

use crate::alarm::Alarm;
use crate::auth::{Auth, Listeners, Tokens};
use crate::backend::size::StoreSize;
use crate::backend::{Backend, Space, SpaceKey, remedy};
use crate::lease::LeaseTable;
use crate::read::pinned_revisions::PinnedRevisions;
use crate::record::blocks::{RecordBlock, RecordBlocks};
use crate::record::cache::Cache;
use crate::record::sweep;
use crate::sync::ArcSwap;
use crate::tree::Published;
use crate::watch::event_batch::BatchCache;
use crate::watch::event_ring::Ring;
use crate::watch::watcher_registry::WatcherRegistry;
use crate::{Applied, Error, Revision};

/// Maximum number of records in one lookup.
pub(crate) const FETCH_CHUNK: usize = 2048;
/// Reads up to this number of records are cached. A larger read would evict everything else.
const MAX_CACHED_READ: usize = 64;

/// The complete state at one revision. It is immutable.
pub(crate) struct Snapshot {
    pub tree: Published,
    pub revision: i64,
    /// Earlier revisions must not be read; -1 before the first compaction.
    pub compacted: i64,
    pub applied: Option<Applied>,
    pub alarms: Arc<[Alarm]>,
}

/// Shared by the writer, readers and watchers.
pub(crate) struct SharedState {
    pub snapshot: ArcSwap<Snapshot>,
    pub pinned_revisions: Arc<PinnedRevisions>,
    pub backend: Arc<dyn Backend>,
    pub cache: Cache,
    pub record_blocks: RecordBlocks,
    pub ring: Ring,
    pub watchers: Arc<WatcherRegistry>,
    pub batch_cache: BatchCache,
    pub leases: LeaseTable,
    pub size: StoreSize,
    pub auth: ArcSwap<Auth>,
    pub tokens: Tokens,
    /// Woken after each change of `auth`.
    pub listeners: Arc<Listeners>,
}

/// A source of records. That of the writer also has the uncommitted ones.
pub(crate) trait RecordSource {
    /// Returns the record at a revision; `None` if it was compacted.
    fn record(&self, at: Revision) -> Result<Option<Bytes>, Error>;

    /// Returns the records at these revisions in the same order.
    fn records(&self, at: &[Revision]) -> Result<Vec<Option<Bytes>>, Error>;
}

impl SharedState {
    /// Returns the error for a read that has failed. The backend has recorded its own errors, which have a remedy, but
    /// not those of decoding.
    pub(crate) fn failed_read(&self, what: String) -> Error {
        if what.contains(remedy::SEPARATOR) { Error::Storage(what) } else { self.backend.damaged(&what) }
    }

    /// Returns the records at the ascending revisions `at`. Records of a large range are often close together, so block
    /// reads find many of them.
    fn fetch(&self, at: &[Revision]) -> Result<Vec<Option<Bytes>>, Error> {
        let published = self.snapshot.load().revision;
        let mut found = match sweep::is_scattered(at) {
            true => sweep::read(&*self.backend, at)?,
            false => Vec::with_capacity(at.len()),
        };
        let rest = &at[found.len()..];
        let mut uncached = Vec::new();
        for neighbours in rest.chunk_by(|one, next| RecordBlock::number(*one) == RecordBlock::number(*next)) {
            // A block also has records that this read does not need. Their damage must not fail it.
            match self.record_blocks.get(&*self.backend, neighbours, published).unwrap_or(None) {
                Some(block) => found.extend(block.records(neighbours)),
                None => {
                    for at in neighbours {
                        let record = self.cache.get(*at);
                        if record.is_none() {
                            uncached.push(found.len());
                        }
                        found.push(record);
                    }
                }
            }
        }
        let worth_caching = uncached.len() <= MAX_CACHED_READ;
        for uncached in uncached.chunks(FETCH_CHUNK) {
            let keys: Vec<SpaceKey> =
                uncached.iter().map(|&index| SpaceKey::from_slice(&at[index].to_bytes())).collect();
            for (&index, record) in uncached.iter().zip(self.backend.multi_get(Space::Revisions, &keys)?) {
                if let Some(bytes) = record.as_ref().filter(|_| worth_caching) {
                    self.cache.insert_missed(at[index], bytes.clone());
                }
                found[index] = record;
            }
        }
        Ok(found)
    }
}

impl RecordSource for SharedState {
    fn record(&self, at: Revision) -> Result<Option<Bytes>, Error> {
        if let Some(bytes) = self.cache.get(at) {
            return Ok(Some(bytes));
        }
        let bytes = self.backend.get(Space::Revisions, &at.to_bytes())?;
        if let Some(bytes) = &bytes {
            self.cache.insert_missed(at, bytes.clone());
        }
        Ok(bytes)
    }

    fn records(&self, at: &[Revision]) -> Result<Vec<Option<Bytes>>, Error> {
        if at.is_sorted() {
            return self.fetch(at);
        }
        let mut order: Vec<usize> = (0..at.len()).collect();
        order.sort_unstable_by_key(|&index| at[index]);
        let ascending: Vec<Revision> = order.iter().map(|&index| at[index]).collect();
        let mut found = vec![None; at.len()];
        for (index, record) in order.into_iter().zip(self.fetch(&ascending)?) {
            found[index] = record;
        }
        Ok(found)
    }
}
