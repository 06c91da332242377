//! Reads values from segments, and verifies each against the checksum in its pointer.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;

use super::pointer::{self, ValuePointer};
use super::segment::{Layout, Segment, SegmentSet};
use crate::Error;
use crate::backend::logged::{SECTOR_BYTES, SECTOR_DATA_BYTES};
use crate::backend::rocksdb::Database;
use crate::backend::{Backend, LazyRecord, VisitLazy};

/// Values are read in sequence if at most this many bytes lie between them. Copying these costs about a system call.
const MAX_GAP_BYTES: u64 = 4 << 10;
/// Read-ahead in bytes for the second value of a sequence. It doubles with each read, up to the second number.
const FIRST_READ_AHEAD: usize = 16 << 10;
const MAX_READ_AHEAD: usize = 128 << 10;

/// Reads the values of pointers that existed when it was created. Later ones may lead into its read-ahead.
pub(super) struct ValueReader<'a> {
    database: &'a Database,
    segments: Arc<SegmentSet>,
    window: Option<Window>,
    /// The record that was last joined with its value.
    record: Vec<u8>,
}

/// The bytes of a segment that were read last.
struct Window {
    segment: Arc<Segment>,
    file: Option<Arc<File>>,
    /// The part of the file with which `buffer` begins.
    filled: Range<u64>,
    buffer: Vec<u8>,
    read_ahead: usize,
}

impl Window {
    fn read(&mut self, extent: Range<u64>) -> io::Result<&[u8]> {
        let length = (extent.end - extent.start) as usize;
        if extent.start < self.filled.start || extent.end > self.filled.end {
            self.fill(extent.start, length)?;
        }
        Ok(&self.buffer[(extent.start - self.filled.start) as usize..][..length])
    }

    fn fill(&mut self, start: u64, length: usize) -> io::Result<()> {
        let follows = !self.filled.is_empty() && (self.filled.start..self.filled.end + MAX_GAP_BYTES).contains(&start);
        self.read_ahead = if follows { (2 * self.read_ahead).clamp(FIRST_READ_AHEAD, MAX_READ_AHEAD) } else { 0 };
        let wanted = length + self.read_ahead;
        self.buffer.resize(wanted.max(self.buffer.len()), 0);
        self.filled = start..start;

        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(self.segment.open()?),
        };
        let mut read = 0;
        while read < length {
            match file.read_at(&mut self.buffer[read..wanted], start + read as u64) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(more) => read += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.filled.end += read as u64;
        Ok(())
    }
}

impl<'a> ValueReader<'a> {
    pub fn new(database: &'a Database, segments: Arc<SegmentSet>) -> Self {
        ValueReader { database, segments, window: None, record: Vec::new() }
    }

    pub fn into_segments(self) -> Arc<SegmentSet> {
        self.segments
    }

    /// Returns the whole record.
    pub fn resolve(&mut self, stored: Bytes) -> Result<Bytes, Error> {
        if !pointer::is_tagged(&stored) {
            return Ok(stored);
        }
        let (head, pointer) = split(self.database, &stored)?;
        let Some(pointer) = pointer else { return Ok(stored.slice_ref(head)) };
        self.join(head, pointer)?;
        Ok(std::mem::take(&mut self.record).into())
    }

    /// Passes a record to `visit`. Its segment must be complete even if the value is not read.
    pub fn visit(&mut self, key: &[u8], stored: &[u8], visit: VisitLazy) -> Result<bool, Error> {
        let (mut head, pointer) = split(self.database, stored)?;
        let Some(pointer) = pointer else { return visit(key, &mut head) };
        seek(&mut self.window, &self.segments, self.database, pointer)?;
        visit(key, &mut SeparatedRecord { reader: self, head, pointer })
    }

    /// Returns `head` followed by the value.
    pub fn join(&mut self, head: &[u8], pointer: ValuePointer) -> Result<&[u8], Error> {
        let (window, extent) = seek(&mut self.window, &self.segments, self.database, pointer)?;
        let layout = window.segment.layout;
        let raw = match window.read(extent.clone()) {
            Ok(raw) => raw,
            Err(error) => return Err(unreadable(self.database, &window.segment, &error)),
        };

        self.record.clear();
        self.record.reserve_exact(head.len() + pointer.length as usize);
        self.record.extend_from_slice(head);
        match layout {
            Layout::Packed => self.record.extend_from_slice(raw),
            Layout::Log => append_sector_data(&mut self.record, raw, extent.start),
        }

        if crc32fast::hash(&self.record[head.len()..]) != pointer.checksum {
            let path = window.segment.path.display();
            return Err(self.database.damaged(&format!("checksum mismatch at byte {} of {path}", extent.start)));
        }
        Ok(&self.record)
    }
}

/// [`pointer::decode`] with an error for the operator.
pub(super) fn split<'s>(database: &Database, stored: &'s [u8]) -> Result<(&'s [u8], Option<ValuePointer>), Error> {
    pointer::decode(stored).ok_or_else(|| database.damaged("the pointer of a record is cut short"))
}

/// Moves the window to the segment of a value, without reading. Returns the value's extent.
fn seek<'w>(
    window: &'w mut Option<Window>,
    segments: &SegmentSet,
    database: &Database,
    pointer: ValuePointer,
) -> Result<(&'w mut Window, Range<u64>), Error> {
    let left = window.take_if(|window| window.segment.number != pointer.segment);
    let window = match window {
        Some(window) => window,
        None => {
            let missing = || database.damaged(&format!("{0:06}.vlog or {0:06}.val is missing", pointer.segment));
            let segment = Arc::clone(segments.by_number.get(&pointer.segment).ok_or_else(missing)?);
            let buffer = left.map(|left| left.buffer).unwrap_or_default();
            window.insert(Window { segment, file: None, filled: 0..0, buffer, read_ahead: 0 })
        }
    };
    let extent = window.segment.extent(pointer).map_err(|error| unreadable(database, &window.segment, &error))?;
    Ok((window, extent))
}

pub(super) fn unreadable(database: &Database, segment: &Segment, error: &io::Error) -> Error {
    let path = segment.path.display();
    match error.kind() {
        io::ErrorKind::UnexpectedEof => database.damaged(&format!("{path} was cut")),
        io::ErrorKind::NotFound => database.damaged(&format!("{path} is missing")),
        _ => database.storage_error(format!("cannot read {path}: {error}")),
    }
}

/// Appends the data of `raw`, which begins at byte `start` of a log file.
fn append_sector_data(out: &mut Vec<u8>, raw: &[u8], start: u64) {
    let skipped = (start % SECTOR_BYTES as u64) as usize;
    let (first, rest) = raw.split_at(raw.len().min(SECTOR_BYTES - skipped));
    out.extend_from_slice(&first[..first.len().min(SECTOR_DATA_BYTES - skipped)]);
    for sector in rest.chunks(SECTOR_BYTES) {
        out.extend_from_slice(&sector[..sector.len().min(SECTOR_DATA_BYTES)]);
    }
}

struct SeparatedRecord<'r, 'a> {
    reader: &'r mut ValueReader<'a>,
    head: &'r [u8],
    pointer: ValuePointer,
}

impl LazyRecord for SeparatedRecord<'_, '_> {
    fn head(&self) -> &[u8] {
        self.head
    }

    fn unread_bytes(&self) -> usize {
        self.pointer.length as usize
    }

    fn read(&mut self) -> Result<&[u8], Error> {
        self.reader.join(self.head, self.pointer)
    }
}
