//! Streams large ranges. The total size is calculated first, from the index and the records of keys that were written
//! since. Then the keys are read in small groups.
//!
//! A compaction must not free the records before they are read. It waits for all listings that started before it. A
//! caller therefore drops the listing after reading, before it sends the data to a slow client.

use std::sync::Arc;

use super::pinned_revisions::RevisionPin;
use super::range::read_revision;
use crate::command::range::{RangeRequest, SortOrder, SortTarget};
use crate::history::WriteInfo;
use crate::record::Record;
use crate::snapshot::{FETCH_CHUNK, RecordSource, SharedState};
use crate::tree::Span;
use crate::{Error, Revision};

/// A range is streamed if at most one key in this many, or at most [`FETCH_CHUNK`] keys, were written after the
/// requested revision. The index has no sizes of replaced values, and reading them delays the first byte.
const UNKNOWN_SHARE: usize = 8;
/// Approximate number of bytes that are read at once.
const FETCH_BYTES: usize = 1 << 20;

/// The metadata of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head<'a> {
    pub key: &'a [u8],
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    /// Id of the lease; 0 for none.
    pub lease: i64,
}

/// A range at one revision that is ready to be read. While it exists, later compactions free nothing. It should be read
/// immediately and dropped.
pub struct Listing {
    shared: Arc<SharedState>,
    /// Keeps compaction from freeing the records in `rows`.
    _pin: RevisionPin,
    /// The store's revision, for the response header.
    pub revision: i64,
    /// Number of keys in the range, regardless of the limit.
    pub count: i64,
    /// Whether the limit excluded keys.
    pub more: bool,
    /// Total size of the keys to read, as calculated by the caller's function.
    pub size: usize,
    /// Revisions of the records in key order.
    rows: Vec<Revision>,
}

impl Listing {
    /// Prepares a range for streaming. `None` if the request needs sorting or filters, if too many keys were written
    /// since the requested revision, or if the total size is below `min_size`. `size` returns the size of a key whose
    /// value has a given number of bytes.
    ///
    /// # Errors
    /// As [`Reader::range`](crate::Reader::range).
    pub(crate) fn new(
        shared: &Arc<SharedState>,
        request: &RangeRequest,
        min_size: usize,
        size: &dyn Fn(&Head, usize) -> usize,
    ) -> Result<Option<Listing>, Error> {
        let RangeRequest {
            ref range,
            limit,
            revision: _,
            sort_order,
            sort_target,
            keys_only,
            count_only,
            min_mod_revision,
            max_mod_revision,
            min_create_revision,
            max_create_revision,
        } = *request;
        let bounds = [min_mod_revision, max_mod_revision, min_create_revision, max_create_revision];
        let in_order = sort_target == SortTarget::Key && sort_order != SortOrder::Descend;
        if keys_only || count_only || !in_order || bounds != [0; 4] {
            return Ok(None);
        }
        // An explicit revision is pinned as requested. A request for the newest revision pins the newest known one.
        let newest = shared.snapshot.load().revision;
        let pinned = if request.revision > 0 { request.revision.min(newest) } else { newest };
        let pin = shared.pinned_revisions.pin(pinned);
        // The writer may have published another snapshot before it could see the pin.
        let snapshot = shared.snapshot.load_full();
        let at = read_revision(request, snapshot.revision, snapshot.compacted)?;
        let span = Span::from(range);
        let count = snapshot.tree.count(span, at);
        let limit_keys = usize::try_from(limit).ok().filter(|&limit| limit > 0).unwrap_or(usize::MAX);
        let length = limit_keys.min(count as usize);
        let mut rows = Vec::with_capacity(length);
        let mut total = 0;
        let mut unknown = Vec::new();
        let max_unknown = (length / UNKNOWN_SHARE).max(FETCH_CHUNK);
        snapshot.tree.visit(span, &mut |key, entry| {
            let Some(visible) = entry.visible(at) else { return true };
            if rows.len() == limit_keys {
                return false;
            }
            if entry.has_info_of(visible) {
                let &WriteInfo { create, version, lease, length } = &*entry;
                let head = Head { key, create_revision: create, mod_revision: visible.main, version, lease };
                total += size(&head, length as usize);
            } else {
                unknown.push(visible);
            }
            rows.push(visible);
            unknown.len() <= max_unknown
        });
        // The records of overwritten keys are only read if the range qualifies without them.
        if unknown.len() > max_unknown || total < min_size {
            return Ok(None);
        }
        for unknown in unknown.chunks(FETCH_CHUNK) {
            for (at, record) in unknown.iter().zip(shared.records(unknown)?) {
                let record = record.ok_or_else(|| missing(*at))?;
                let (head, value) = read(*at, &record)?;
                total += size(&head, value.len());
            }
        }
        let more = (rows.len() as u64) < count;
        Ok(Some(Listing {
            shared: Arc::clone(shared),
            _pin: pin,
            revision: snapshot.revision,
            count: count as i64,
            more,
            size: total,
            rows,
        }))
    }

    /// Reads all keys and values in order until `each` returns `false`.
    ///
    /// # Errors
    /// [`Error::Storage`] when the backend fails or a record is missing.
    pub fn read(&self, each: &mut dyn FnMut(&Head, &[u8]) -> bool) -> Result<(), Error> {
        let shared = &*self.shared;
        let fetch = (FETCH_BYTES * self.rows.len() / self.size.max(1)).clamp(1, FETCH_CHUNK);
        for rows in self.rows.chunks(fetch) {
            for (at, record) in rows.iter().zip(shared.records(rows)?) {
                let record = record.ok_or_else(|| missing(*at))?;
                let (head, value) = read(*at, &record)?;
                if !each(&head, value) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// Returns the metadata and the value of a record.
fn read(at: Revision, record: &[u8]) -> Result<(Head<'_>, &[u8]), Error> {
    let Record { create, version, lease, key, value, .. } = Record::decode(record)?;
    Ok((Head { key, create_revision: create, mod_revision: at.main, version, lease }, value))
}

fn missing(at: Revision) -> Error {
    Error::Storage(format!("the record of revision {}, write {} is missing", at.main, at.sub))
}
