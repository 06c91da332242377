//! The place of a batch's values in the raft log, with which a backend can keep them there.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

/// A file of the log consists of sectors of this many bytes.
pub const SECTOR_BYTES: usize = 512;
/// Bytes at the start of each sector that are data. The log uses the rest for itself.
pub const SECTOR_DATA_BYTES: usize = 508;
/// Smallest value in bytes that is stored apart from its record. A smaller one would save little more than its pointer
/// costs.
pub const MIN_SEPARATED_BYTES: usize = 256;

/// The encoded commands of a log entry that is on stable storage.
#[derive(Debug)]
#[cfg_attr(not(feature = "rocksdb"), allow(dead_code, reason = "only the backend on disk reads it"))]
pub struct LoggedEntry {
    pub(super) file: Arc<Path>,
    offset: u64,
    commands: Bytes,
    /// In the order of their records.
    pub(super) values: Vec<LoggedValue>,
}

/// A value with which a record ends.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(not(feature = "rocksdb"), allow(dead_code, reason = "only the backend on disk reads it"))]
pub(super) struct LoggedValue {
    /// Position of the record among those that the batch puts.
    pub record: usize,
    /// Bytes of data before the value in the file.
    pub offset: u64,
    pub length: usize,
}

impl LoggedEntry {
    /// `commands` follow `offset` bytes of data in `file`. The log must not overwrite them while a clone of `file` or
    /// another link to that file exists.
    pub fn new(file: Arc<Path>, offset: u64, commands: Bytes) -> LoggedEntry {
        LoggedEntry { file, offset, commands, values: Vec::new() }
    }

    /// Notes the place of a record's value, if that is large enough and a slice of the encoded commands.
    pub(crate) fn note_value(&mut self, record: usize, value: &[u8]) {
        let commands = self.commands.as_ptr_range();
        let part = value.as_ptr_range();
        if value.len() >= MIN_SEPARATED_BYTES && commands.start <= part.start && part.end <= commands.end {
            let offset = self.offset + (part.start.addr() - commands.start.addr()) as u64;
            self.values.push(LoggedValue { record, offset, length: value.len() });
        }
    }
}
