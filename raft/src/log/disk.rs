//! The storage interface of a log.

use std::{io, ops::Range};

use bytes::Bytes;
use kelson_engine::backend::logged::LoggedEntry;

use super::runs::{Run, StoredEntry};

/// Keys of small records next to the entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Meta {
    Identity,
    Vote,
    Committed,
    Purged,
    /// The last entry that the log had before it lost entries to damage. Earlier releases refuse such a log.
    Lost,
}

impl Meta {
    /// Name of the record on disk.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Meta::Identity => "identity",
            Meta::Vote => "vote",
            Meta::Committed => "committed",
            Meta::Purged => "purged",
            Meta::Lost => "lost",
        }
    }
}

/// Record of an entry in two consecutive parts, so that large values are not copied.
#[derive(Clone, Debug, Default)]
pub(crate) struct Record {
    pub(crate) head: Vec<u8>,
    pub(crate) payload: Bytes,
}

impl Record {
    pub(crate) fn len(&self) -> usize {
        self.head.len() + self.payload.len()
    }

    /// Joins both parts.
    pub(crate) fn to_bytes(&self) -> Bytes {
        [&self.head[..], &self.payload].concat().into()
    }
}

impl From<Bytes> for Record {
    fn from(payload: Bytes) -> Record {
        Record { head: Vec::new(), payload }
    }
}

/// A change of the log. A list of changes is written atomically and in order.
#[derive(Clone, Debug)]
pub(crate) enum LogChange {
    Put {
        index: u64,
        record: Record,
    },
    /// Removes all entries from this index on.
    Truncate {
        from: u64,
    },
    /// Removes all entries up to and including this index.
    Purge {
        upto: u64,
    },
    /// An empty record removes the present one.
    Meta {
        name: Meta,
        record: Vec<u8>,
    },
}

/// Storage of a log. One thread writes, any thread reads.
pub(crate) trait Disk: Send + Sync + 'static {
    /// Applies all changes or none. With `sync` these and all earlier changes are on stable storage when this returns.
    fn write(&self, changes: &[LogChange], sync: bool) -> io::Result<()>;

    fn meta(&self, name: Meta) -> io::Result<Option<Bytes>>;

    /// Lets the simulated duration of the last write pass.
    #[cfg(feature = "sim")]
    fn settle(&self) -> futures_util::future::BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// First and last index of the stored entries.
    fn bounds(&self) -> io::Result<Option<(u64, u64)>>;

    /// Reads records in order. Stops before the total would exceed `max_bytes`, but returns at least one record.
    fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<(u64, Bytes)>>;

    /// The place of the `commands` with which entry `index` ends. `None` unless they are synced, and in a file.
    fn locate(&self, _index: u64, _commands: &Bytes) -> Option<LoggedEntry> {
        None
    }

    /// Frees the space of purged entries. Reads and writes continue meanwhile.
    fn compact(&self) -> io::Result<()> {
        Ok(())
    }

    /// Reads all synced changes again, and describes the first damage. `pace` gets the bytes of each read and may wait;
    /// `false` cancels the check.
    fn verify(&self, _pace: &mut dyn FnMut(usize) -> bool) -> io::Result<Option<String>> {
        Ok(None)
    }

    /// Continues in a new file with the small records, and removes the files without entries. Copies no entry.
    fn begin_file(&self) -> io::Result<()> {
        Ok(())
    }

    /// Cancels a running [`Disk::compact`] and all later ones.
    fn interrupt(&self) {}

    /// Records that nothing more is written, and refuses further writes.
    fn close(&self) {}

    /// The intact entries of the files that a repair has set aside. The values of `fetched` entries stand in for
    /// damaged dictionaries.
    fn read_set_aside(&self, _fetched: &[StoredEntry]) -> io::Result<Vec<Run>> {
        Ok(Vec::new())
    }

    fn remove_set_aside(&self) -> io::Result<()> {
        Ok(())
    }

    /// Used space in bytes.
    fn size(&self) -> u64;

    /// As [`Disk::size`], or the bytes of the entries without compression if these are more. Visits each entry.
    fn uncompressed_size(&self) -> u64 {
        self.size()
    }

    /// Location, for error messages.
    fn place(&self) -> String;
}
