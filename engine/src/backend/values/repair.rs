//! Replaces the pointers of damaged values by whole records.
//!
//! The segment does not change: it can be a file that the log still writes. Its damaged bytes become garbage. A crash
//! before the flush brings the pointer back, and the next read finds the damage again.

use std::sync::atomic::Ordering::Relaxed;

use bytes::{Bytes, BytesMut};

use super::pointer::{self, ValuePointer};
use super::reader::{self, FileAccess, ValueReader};
use super::writer::ValueStore;
use crate::Error;
use crate::backend::{Backend, Batch, DamagedValue, Space, SpaceKey};
use crate::compression::{Block, Encoding};

/// The stored record with this key and its pointer; `None` if it has none, or was deleted.
fn separated(store: &ValueStore, key: &[u8]) -> Result<Option<(DamagedValue, ValuePointer)>, Error> {
    let Some(stored) = store.database.get(Space::Revisions, key)? else { return Ok(None) };
    let (head, Some(pointer)) = reader::split(&store.database, &stored)? else { return Ok(None) };
    let value = DamagedValue {
        record_key: SpaceKey::from_slice(key),
        head: stored.slice_ref(head),
        length: pointer.value.block.length,
        checksum: pointer.value.block.checksum,
    };
    Ok(Some((value, pointer)))
}

/// Verifies all values that share their dictionary with one that a read has found damaged since the last call.
fn verify_dependents(store: &ValueStore) -> Result<(), Error> {
    let database = &store.database;
    let suspects = store.segments.current().damaged_dictionaries.take_new();
    if suspects.is_empty() {
        return Ok(());
    }
    // The set comes first, so it has each suspect segment to which the records still point.
    let segments = store.segments.current();
    let records = database.iterate(Space::Revisions, &[], None)?;
    let mut reader = ValueReader::new(database, segments).with_access(FileAccess::ByName);
    database.visit_from(records, &[], &mut |key, stored| {
        database.check_interrupted()?;
        if let (_, Some(pointer)) = reader::split(database, stored)?
            && suspects.contains(&(pointer.segment, pointer.value.dictionary().unwrap_or(pointer.value.block)))
        {
            reader.verify(key, pointer)?;
        }
        Ok(true)
    })
}

/// As [`Backend::damaged_values`].
pub(super) fn list(store: &ValueStore, after: Option<&DamagedValue>, limit: usize) -> Result<Vec<DamagedValue>, Error> {
    verify_dependents(store)?;
    let known = &store.database.damaged_values;
    let mut last_key = after.map(|value| value.record_key.clone()).unwrap_or_default();
    let mut found = Vec::new();
    while found.len() < limit {
        let Some((key, location)) = known.lock().after(&last_key) else { break };
        match separated(store, &key)? {
            Some((value, pointer)) if pointer.location() == location => found.push(value),
            _ => known.lock().remove(&key, location),
        }
        last_key = key;
    }
    Ok(found)
}

/// Lets reads restore the values that are compressed against a repaired one. No other member may have a copy of them.
fn cache_dictionary(store: &ValueStore, pointer: ValuePointer, value: &[u8]) {
    if pointer.value.encoding == Encoding::Dictionary
        && let Ok(dictionary) = Block::plain(value, 0).expand_dictionary(value)
    {
        store.segments.current().dictionaries.lock().insert(pointer.segment, pointer.value.block, dictionary);
    }
}

/// As [`Backend::repair`].
pub(super) fn repair(store: &ValueStore, copies: &[(DamagedValue, Bytes)]) -> Result<usize, Error> {
    let mut repaired = Vec::new();
    for (damaged, record) in copies {
        let key = &damaged.record_key;
        // With the lock no compaction deletes the record between this look and the write.
        let mut writer = store.writer.lock();
        let Some((_, pointer)) = separated(store, key)?.filter(|(value, _)| value.is_restored_by(record)) else {
            continue;
        };
        let stored = match pointer::is_tagged(record) {
            true => ValuePointer::default().encode(record, &mut BytesMut::new()),
            false => record.clone(),
        };
        let mut batch = Batch::default();
        batch.put(Space::Revisions, key, stored);
        store.database.write(batch)?;
        cache_dictionary(store, pointer, &record[record.len() - pointer.length()..]);

        // The file may have lost its name.
        if writer.open_bytes(pointer.segment).is_some() {
            writer.close_log_file();
        }
        repaired.push((key, pointer.location()));
    }
    if repaired.is_empty() {
        return Ok(0);
    }

    store.database.flush()?;
    store.has_garbage.store(true, Relaxed);
    let mut known = store.database.damaged_values.lock();
    for (key, location) in &repaired {
        known.remove(key, *location);
    }
    Ok(repaired.len())
}
