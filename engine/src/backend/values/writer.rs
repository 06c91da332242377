//! Replaces the values of a batch by pointers before the database gets it.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;

use super::format;
use super::packed::PackedWriter;
use super::pointer::{self, ValuePointer};
use super::segment::{self, Layout, Segment, Segments};
use crate::Error;
use crate::backend::logged::{LoggedEntry, MIN_SEPARATED_BYTES};
use crate::backend::rocksdb::Database;
use crate::backend::{Backend, Batch, Space};
use crate::record::Record;
use crate::stored_state::FORMAT;

/// Size in bytes from which on a store separates values, by default. In a smaller one a single segment could take more
/// space than all its data, which the database compresses.
const SEPARATION_THRESHOLD: u64 = 16 << 20;
/// Written bytes between two comparisons with the threshold.
const MEASURE_INTERVAL_BYTES: usize = 1 << 20;
/// The stored size of the values may be wrong by this many bytes. The first collection after a start corrects it.
const MAX_SIZE_ERROR_BYTES: u64 = 256 << 10;

/// The database with its segments.
pub(super) struct ValueStore {
    pub database: Database,
    pub segments: Segments,
    /// Held during each write to the database.
    pub writer: Mutex<Writer>,
    /// Bytes of the values in segments: those that the last collection has found, and all later ones.
    pub value_bytes: AtomicU64,
    /// Whether a segment may have become collectable since the last collection began.
    pub has_garbage: AtomicBool,
}

pub(super) struct Writer {
    /// Size of the store in bytes from which on values are separated.
    pub threshold: u64,
    is_separating: bool,
    /// Bytes to write until the next comparison with the threshold.
    until_measured: usize,
    /// Whether values outside of the log go to packed segments, which are durable only after a flush.
    pub is_importing: bool,
    log_file: Option<LogFile>,
    packed: Option<PackedWriter>,
    /// The size in the record `format`; `None` in format 1.
    stored_value_bytes: Option<u64>,
    buffer: BytesMut,
}

/// The file of the log from which values came last.
struct LogFile {
    path: Arc<Path>,
    /// `None` if it could not be linked, for example from another file system.
    segment: Option<Arc<Segment>>,
    value_bytes: u64,
}

/// Whether a segment is worth collecting. Copying less than half of it writes fewer bytes than it frees.
pub(super) fn is_sparse(value_bytes: u64, file_bytes: u64) -> bool {
    value_bytes < file_bytes.div_ceil(2)
}

impl Writer {
    /// Bytes of all values that an open segment has got; `None` for a segment that gets no further ones.
    pub fn open_bytes(&self, number: u64) -> Option<u64> {
        let linked = self.log_file.iter().filter_map(|file| Some((file.segment.as_ref()?, file.value_bytes)));
        let packed = self.packed.iter().map(|packed| (&packed.segment, packed.length));
        linked.chain(packed).find(|(segment, _)| segment.number == number).map(|(_, bytes)| bytes)
    }

    /// Gives the present file of the log no further pointers. The next value links it under a new number.
    pub fn close_log_file(&mut self) {
        self.log_file = None;
    }
}

impl ValueStore {
    pub fn new(database: Database, path: &Path) -> Result<ValueStore, Error> {
        let segments = Segments::find(path).map_err(|error| database.storage_error(error))?;
        let stored_value_bytes = database.get(Space::Meta, FORMAT)?.and_then(|stored| format::decode(&stored));
        let writer = Writer {
            threshold: SEPARATION_THRESHOLD,
            is_separating: false,
            until_measured: 0,
            is_importing: false,
            log_file: None,
            packed: None,
            stored_value_bytes,
            buffer: BytesMut::new(),
        };
        // A crash can leave segments without pointers.
        let has_garbage = AtomicBool::new(!segments.current().by_number.is_empty());
        let value_bytes = AtomicU64::new(stored_value_bytes.unwrap_or(0));
        Ok(ValueStore { database, segments, writer: Mutex::new(writer), value_bytes, has_garbage })
    }

    pub fn size_bytes(&self) -> u64 {
        self.database.size_bytes() + self.value_bytes.load(Relaxed)
    }

    /// Whether the database has ever had a pointer to a segment.
    pub fn has_pointers(&self) -> bool {
        self.writer.lock().stored_value_bytes.is_some()
    }

    pub fn write(&self, mut batch: Batch, entry: Option<&LoggedEntry>) -> Result<(), Error> {
        let writer = &mut *self.writer.lock();
        writer.until_measured = writer.until_measured.saturating_sub(batch.bytes());
        if writer.until_measured == 0 {
            writer.until_measured = MEASURE_INTERVAL_BYTES;
            writer.is_separating = self.size_bytes() >= writer.threshold;
        }

        let separated = self.separate(writer, &mut batch, entry).map_err(|error| self.unwritable(&error))?;
        let value_bytes = self.value_bytes.fetch_add(separated, Relaxed) + separated;
        let is_format_due = match writer.stored_value_bytes {
            None => separated > 0,
            Some(stored) => {
                stored.abs_diff(value_bytes) > MAX_SIZE_ERROR_BYTES
                    || batch.changes.iter().any(|change| format::is_key(change.space, &change.key))
            }
        };
        if is_format_due {
            self.put_format(writer, &mut batch);
        }
        self.database.write(batch)
    }

    /// Replaces a `counted` size of the values by the one that a collection has `found` for the same moment.
    pub fn correct_size(&self, counted: u64, found: u64) -> Result<(), Error> {
        if counted == found {
            return Ok(());
        }
        let writer = &mut *self.writer.lock();
        self.value_bytes.store(self.value_bytes.load(Relaxed) - counted + found, Relaxed);
        let mut batch = Batch::default();
        self.put_format(writer, &mut batch);
        self.database.write(batch)
    }

    fn put_format(&self, writer: &mut Writer, batch: &mut Batch) {
        let value_bytes = self.value_bytes.load(Relaxed);
        writer.stored_value_bytes = Some(value_bytes);
        batch.put(Space::Meta, FORMAT, format::encode(value_bytes));
    }

    /// Gives each record its stored form. Returns the bytes of the values that the database does not get.
    fn separate(&self, writer: &mut Writer, batch: &mut Batch, entry: Option<&LoggedEntry>) -> io::Result<u64> {
        let linked = entry.and_then(|entry| Some((self.link(writer, entry)?, &entry.values[..])));
        let (segment, logged) = linked.unwrap_or_default();
        let mut logged = logged.iter().peekable();
        let mut puts = 0;
        let mut separated = 0;
        for change in batch.changes.iter_mut().filter(|change| change.space == Space::Revisions) {
            let Some(record) = &mut change.value else {
                self.has_garbage.store(true, Relaxed);
                continue;
            };
            let pointer = match logged.next_if(|value| value.record == puts) {
                Some(value) => Some(ValuePointer::to(&record[record.len() - value.length..], segment, value.offset)),
                None if writer.is_importing && writer.is_separating => self.pack(writer, record)?,
                None => None,
            };
            puts += 1;

            if let Some(pointer) = pointer.or_else(|| pointer::is_tagged(record).then(ValuePointer::default)) {
                *record = pointer.encode(&record[..record.len() - pointer.length as usize], &mut writer.buffer);
                separated += u64::from(pointer.length);
            }
        }
        writer.packed.as_mut().map_or(Ok(()), PackedWriter::flush)?;
        Ok(separated)
    }

    /// Returns the segment with the values of an entry. With `None` the database gets them.
    fn link(&self, writer: &mut Writer, entry: &LoggedEntry) -> Option<u64> {
        let left = writer.log_file.take_if(|file| !Arc::ptr_eq(&file.path, &entry.file));
        if let Some(LogFile { segment: Some(segment), value_bytes, .. }) = left
            && segment.measure().is_ok_and(|file_bytes| is_sparse(value_bytes, file_bytes))
        {
            self.has_garbage.store(true, Relaxed);
        }
        if !writer.is_separating || entry.values.is_empty() {
            return None;
        }

        let file = writer.log_file.get_or_insert_with(|| {
            let linked = self.segments.add(Layout::Log, |link| segment::link(&entry.file, link));
            LogFile { path: Arc::clone(&entry.file), segment: linked.ok().map(|(segment, ())| segment), value_bytes: 0 }
        });
        file.value_bytes += entry.values.iter().map(|value| value.length as u64).sum::<u64>();
        file.segment.as_ref().map(|segment| segment.number)
    }

    /// Appends the value of a record to a packed segment, if it is large enough.
    fn pack(&self, writer: &mut Writer, record: &Bytes) -> io::Result<Option<ValuePointer>> {
        let value = Record::decode(record).map(|record| record.value).unwrap_or_default();
        if value.len() < MIN_SEPARATED_BYTES {
            return Ok(None);
        }
        if let Some(mut full) = writer.packed.take_if(|packed| packed.is_full()) {
            full.sync()?;
        }
        let packed = match &mut writer.packed {
            Some(packed) => packed,
            None => writer.packed.insert(PackedWriter::create(&self.segments)?),
        };
        packed.append(value).map(Some)
    }

    /// Makes the imported values durable. Those of the log are already.
    pub fn sync_imported(&self) -> Result<(), Error> {
        self.writer.lock().packed.as_mut().map_or(Ok(()), PackedWriter::sync).map_err(|error| self.unwritable(&error))
    }

    pub fn unwritable(&self, error: &io::Error) -> Error {
        self.database.storage_error(format!("cannot write a segment of values: {error}"))
    }
}
