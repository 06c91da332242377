//! etcd's `HashKV`: a CRC-32C over the name and the entries of the bucket `key`, in the format of etcd's database file
//! (`server/storage/mvcc/hash.go` of etcd).

use super::records;
use crate::command::codec::unsigned;
use crate::record::Record;
use crate::snapshot::{SharedState, Snapshot};
use crate::tree::Span;
use crate::{Error, Revision};

/// Name of etcd's bucket for keys.
const BUCKET: &[u8] = b"key";
const SEPARATOR: u8 = b'_';
const TOMBSTONE: u8 = b't';

/// The result of [`Reader::hash_kv`](crate::Reader::hash_kv).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    pub hash: u32,
    /// The last revision that the hash covers.
    pub hash_revision: i64,
    /// Revision of the last compaction; -1 before the first.
    pub compact_revision: i64,
    /// Current revision of the store.
    pub revision: i64,
}

pub(super) fn hash(shared: &SharedState, snapshot: &Snapshot, revision: i64) -> Result<HashKv, Error> {
    let &Snapshot { ref tree, compacted, revision: newest, .. } = snapshot;
    if revision > 0 && revision < compacted {
        return Err(Error::Compacted);
    }
    if revision > newest {
        return Err(Error::FutureRevision);
    }
    let upto = if revision == 0 { newest } else { revision };
    // Up to the compacted revision, only writes that are visible at the revision of the hash count. The result is
    // therefore independent of the progress of compaction. etcd does not apply this rule if no key is visible.
    let bare = tree.count(Span::Range(b"", None), upto) == 0;
    let counts = |at: Revision, record: &Record| {
        if at.main > compacted {
            return true;
        }
        let Some(entry) = tree.get(record.key) else { return false };
        match bare {
            // Watchers may need a tombstone of the compacted revision itself, so it is retained. The hash never
            // includes it.
            true => entry.keeps(at, compacted) && !(record.is_tombstone() && at.main == compacted),
            false => entry.visible(upto) == Some(at),
        }
    };
    let mut crc = crc32c::crc32c(BUCKET);
    let mut entry = Vec::new();
    records(shared, snapshot, upto, &mut |at, record, _| {
        if counts(at, &record) {
            entry.clear();
            put_key(&mut entry, at, record.is_tombstone());
            put_value(&mut entry, at, &record);
            crc = crc32c::crc32c_append(crc, &entry);
        }
    })?;
    Ok(HashKv { hash: crc, hash_revision: upto, compact_revision: compacted, revision: newest })
}

/// Main revision, separator, sub revision, and a mark for tombstones.
fn put_key(out: &mut Vec<u8>, at: Revision, tombstone: bool) {
    out.extend_from_slice(&at.main.to_be_bytes());
    out.push(SEPARATOR);
    out.extend_from_slice(&u64::from(at.sub).to_be_bytes());
    if tombstone {
        out.push(TOMBSTONE);
    }
}

/// The protobuf message `mvccpb.KeyValue`. That of a deletion only has the key.
fn put_value(out: &mut Vec<u8>, at: Revision, record: &Record) {
    blob(out, 1, record.key);
    if !record.is_tombstone() {
        number(out, 2, record.create);
        number(out, 3, at.main);
        number(out, 4, record.version);
        blob(out, 5, record.value);
        number(out, 6, record.lease);
    }
}

/// Encodes a field of type bytes. An empty field is omitted.
fn blob(out: &mut Vec<u8>, field: u8, bytes: &[u8]) {
    if !bytes.is_empty() {
        out.push(field << 3 | 2);
        unsigned(out, bytes.len() as u64);
        out.extend_from_slice(bytes);
    }
}

/// Encodes a numeric field. Zero is omitted.
fn number(out: &mut Vec<u8>, field: u8, value: i64) {
    if value != 0 {
        out.push(field << 3);
        unsigned(out, value as u64);
    }
}
