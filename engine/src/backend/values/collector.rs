//! Garbage collection of segments: a pass over the pointers finds the live bytes of each. Segments without any are
//! removed. The values of sparse ones are relocated first.
//!
//! Nothing about the segments is stored, so a crash at any point leaves only garbage for the next collection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use parking_lot::Mutex;

use super::packed::{PackedWriter, SEGMENT_BYTES};
use super::pointer::ValuePointer;
use super::reader::{self, ValueReader};
use super::segment::Segment;
use super::writer::{ValueStore, is_sparse};
use crate::Error;
use crate::backend::{Backend, Batch, Space, SpaceKey};

/// Segments below this size in bytes are merged when there are more than [`MAX_SMALL_SEGMENTS`]. Each collection can
/// leave one.
const SMALL_SEGMENT_BYTES: u64 = SEGMENT_BYTES / 4;
pub(super) const MAX_SMALL_SEGMENTS: usize = 8;
/// Live bytes after whose relocation their old segments are removed. This bounds the space that a collection needs.
const STEP_BYTES: u64 = 8 * SEGMENT_BYTES;
/// Free bytes that a collection leaves on the disk: the next two files of the log, or half of what is free.
const RESERVED_BYTES: u64 = 2 * SEGMENT_BYTES;
/// Most pointers that wait in memory for the sync of their relocated values. They take about 1 MiB.
const MAX_WAITING: usize = if cfg!(test) { 16 } else { 16 << 10 };
/// Pointers that are replaced at once. The writer waits for that, about a microsecond for each.
const REPLACED_AT_ONCE: usize = 128;
/// The pause after a pass over the pointers is this many times its duration.
const PAUSE_FACTOR: u32 = 20;
/// Least pause after a collection that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Runs one collection at a time.
#[derive(Default)]
pub(super) struct Collector(Mutex<Schedule>);

#[derive(Default)]
struct Schedule {
    paused_until: Option<Instant>,
    /// A segment with garbage that the last collection has left out, because it was still open.
    deferred: Option<u64>,
}

/// The live values of a segment.
struct Usage {
    segment: Arc<Segment>,
    /// As [`Writer::open_bytes`](super::writer::Writer::open_bytes).
    open_bytes: Option<u64>,
    file_bytes: u64,
    live_bytes: u64,
    /// Keys of the first and the last record with a value in it.
    first: SpaceKey,
    last: SpaceKey,
}

impl Collector {
    pub fn is_due(&self, store: &ValueStore) -> bool {
        let Some(schedule) = self.0.try_lock() else { return false };
        let is_closed = |number| store.writer.try_lock().is_some_and(|writer| writer.open_bytes(number).is_none());
        (store.has_garbage.load(Relaxed) || schedule.deferred.is_some_and(is_closed))
            && schedule.paused_until.is_none_or(|until| until <= Instant::now())
            && !store.segments.current().by_number.is_empty()
    }

    /// Collects the sparse segments, or with `whole` all of them.
    pub fn run(&self, store: &ValueStore, whole: bool) -> Result<(), Error> {
        let schedule = &mut *self.0.lock();
        if store.segments.current().by_number.is_empty() {
            return Ok(());
        }
        collect(store, whole, schedule).inspect_err(|_| {
            store.has_garbage.store(true, Relaxed);
            schedule.paused_until = schedule.paused_until.max(Some(Instant::now() + RETRY_PAUSE));
        })
    }
}

fn collect(store: &ValueStore, whole: bool, schedule: &mut Schedule) -> Result<(), Error> {
    let began = Instant::now();
    let mut usages = survey(store, whole)?;
    schedule.paused_until = Some(began + began.elapsed() * PAUSE_FACTOR);
    let is_deferred = |usage: &&Usage| usage.open_bytes.is_some_and(|written| usage.live_bytes < written);
    schedule.deferred = usages.iter().find(is_deferred).map(|usage| usage.segment.number);
    usages.retain(|usage| usage.open_bytes.is_none());

    // These come first: they need no space, and none of their values can be damaged.
    let unused = usages.extract_if(.., |usage| usage.live_bytes == 0).collect();
    remove(store, unused)?;

    let is_small = |usage: &Usage| usage.file_bytes < SMALL_SEGMENT_BYTES;
    let merges = usages.iter().filter(|usage| is_small(usage)).count() > MAX_SMALL_SEGMENTS;
    usages.retain(|usage| whole || is_sparse(usage.live_bytes, usage.file_bytes) || merges && is_small(usage));
    // Values of neighbouring revisions stay together, because ranges and watches read them in that order.
    usages.sort_unstable_by(|one, other| one.first.cmp(&other.first));
    let mut unreadable = None;
    while !usages.is_empty() {
        let mut step = next_step(&mut usages, free_bytes(store)?);
        if step.is_empty() {
            return Err(store.unwritable(&rustix::io::Errno::NOSPC.into()));
        }
        unreadable = unreadable.or(relocate(store, &mut step)?);
        remove(store, step)?;
    }
    unreadable.map_or(Ok(()), Err)
}

/// Takes the segments to relocate next. Their values must not fill the disk: that would end the log and the member.
fn next_step(usages: &mut Vec<Usage>, free_bytes: u64) -> Vec<Usage> {
    let room = free_bytes - RESERVED_BYTES.min(free_bytes / 2);
    let mut taken = 0;
    let fits = |usage: &mut Usage| {
        let fits = taken < STEP_BYTES && taken + usage.live_bytes <= room;
        taken += if fits { usage.live_bytes } else { 0 };
        fits
    };
    usages.extract_if(.., fits).collect()
}

/// Finds the live values of all segments, and corrects the size of the store.
fn survey(store: &ValueStore, whole: bool) -> Result<Vec<Usage>, Error> {
    let database = &store.database;
    let mut writer = store.writer.lock();
    if whole {
        writer.close_log_file();
    }
    store.has_garbage.store(false, Relaxed);
    let counted = store.value_bytes.load(Relaxed);
    let unused = |segment: &Arc<Segment>| Usage {
        segment: Arc::clone(segment),
        open_bytes: writer.open_bytes(segment.number),
        file_bytes: 0,
        live_bytes: 0,
        first: SpaceKey::new(),
        last: SpaceKey::new(),
    };
    let mut usages: BTreeMap<u64, Usage> =
        store.segments.current().by_number.iter().map(|(number, segment)| (*number, unused(segment))).collect();

    // The view has exactly the writes that were counted.
    let view = database.pinned_view()?;
    drop(writer);
    crate::View::scan(&view, Space::Revisions, &[], None, &mut |key, stored| {
        database.check_interrupted()?;
        if let (_, Some(pointer)) = reader::split(database, stored)?
            && let Some(usage) = usages.get_mut(&pointer.segment)
        {
            if usage.live_bytes == 0 {
                usage.first = SpaceKey::from_slice(key);
            }
            usage.last = SpaceKey::from_slice(key);
            usage.live_bytes += u64::from(pointer.length);
        }
        Ok(true)
    })?;
    store.correct_size(counted, usages.values().map(|usage| usage.live_bytes).sum())?;

    for Usage { segment, file_bytes, .. } in usages.values_mut().filter(|usage| usage.live_bytes > 0) {
        *file_bytes = segment.measure().map_err(|error| reader::unreadable(database, segment, &error))?;
    }
    Ok(usages.into_values().collect())
}

/// Removes segments to which the database has no pointer any more.
fn remove(store: &ValueStore, unused: Vec<Usage>) -> Result<(), Error> {
    if !unused.is_empty() {
        // A crash would bring back the pointers whose deletion or replacement is only in memory.
        store.database.flush()?;
        store.segments.remove(unused.into_iter().map(|usage| usage.segment).collect());
    }
    Ok(())
}

/// Copies the live values of segments to new ones, and lets their records point there. A segment with a value that
/// cannot be read is taken out of `sources`, and the first such error is returned.
fn relocate(store: &ValueStore, sources: &mut Vec<Usage>) -> Result<Option<Error>, Error> {
    let database = &store.database;
    let mut unreadable = None;
    let mut numbers: Vec<u64> = sources.iter().map(|usage| usage.segment.number).collect();
    numbers.sort_unstable();
    let first = sources.iter().map(|usage| &usage.first[..]).min().unwrap_or_default();
    let last = sources.iter().map(|usage| &usage.last[..]).max().unwrap_or_default();
    let end = [last, &[0]].concat();

    let mut reader = ValueReader::new(database, store.segments.current());
    let mut relocation = Relocation { store, target: None, waiting: Vec::new() };
    database.scan(Space::Revisions, first, Some(&end), &mut |key, stored| {
        database.check_interrupted()?;
        if let (_, Some(from)) = reader::split(database, stored)?
            && let Ok(position) = numbers.binary_search(&from.segment)
        {
            match reader.join(key, &[], from) {
                Ok(value) => relocation.copy(key, from, value)?,
                Err(error) => {
                    numbers.remove(position);
                    unreadable.get_or_insert(error);
                }
            }
        }
        Ok(true)
    })?;
    relocation.commit()?;

    sources.retain(|usage| numbers.binary_search(&usage.segment.number).is_ok());
    Ok(unreadable)
}

fn free_bytes(store: &ValueStore) -> Result<u64, Error> {
    let disk = rustix::fs::statvfs(store.segments.directory()).map_err(|error| store.unwritable(&error.into()))?;
    // Some file systems report no size at all.
    Ok(if disk.f_blocks == 0 { u64::MAX } else { disk.f_bavail.saturating_mul(disk.f_frsize) })
}

struct Relocation<'a> {
    store: &'a ValueStore,
    target: Option<PackedWriter>,
    /// Copies that are not durable yet.
    waiting: Vec<CopiedValue>,
}

struct CopiedValue {
    key: SpaceKey,
    from: ValuePointer,
    to: ValuePointer,
}

impl Relocation<'_> {
    fn copy(&mut self, key: &[u8], from: ValuePointer, value: &[u8]) -> Result<(), Error> {
        let failed = |error| self.store.unwritable(&error);
        let target = match &mut self.target {
            Some(target) => target,
            None => self.target.insert(PackedWriter::create(&self.store.segments).map_err(failed)?),
        };
        let to = target.append(value).map_err(failed)?;
        self.waiting.push(CopiedValue { key: SpaceKey::from_slice(key), from, to });

        if target.is_full() || self.waiting.len() >= MAX_WAITING { self.commit() } else { Ok(()) }
    }

    /// Makes the copies durable, and then replaces their pointers. The database may flush these at any time.
    fn commit(&mut self) -> Result<(), Error> {
        self.target.as_mut().map_or(Ok(()), PackedWriter::sync).map_err(|error| self.store.unwritable(&error))?;
        self.target.take_if(|target| target.is_full());
        self.waiting.chunks(REPLACED_AT_ONCE).try_for_each(|copies| replace_pointers(self.store, copies))?;
        self.waiting.clear();
        Ok(())
    }
}

/// Replaces the pointers of those records that were not deleted or written since their values were copied.
fn replace_pointers(store: &ValueStore, copies: &[CopiedValue]) -> Result<(), Error> {
    let database = &store.database;
    let keys: Vec<SpaceKey> = copies.iter().map(|copy| copy.key.clone()).collect();
    // This caches the blocks, so that the writer does not wait for the disk.
    database.multi_get(Space::Revisions, &keys)?;

    let writer = store.writer.lock();
    let records = database.multi_get(Space::Revisions, &keys)?;
    let mut batch = Batch::default();
    let mut buffer = BytesMut::new();
    for (copy, stored) in copies.iter().zip(records) {
        let (head, pointer) = reader::split(database, stored.as_deref().unwrap_or_default())?;
        if pointer == Some(copy.from) {
            batch.put(Space::Revisions, &copy.key, copy.to.encode(head, &mut buffer));
        }
    }
    let written = database.write(batch);
    parking_lot::MutexGuard::unlock_fair(writer);
    written
}
