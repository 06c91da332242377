//! Compresses the values of entries on their way into a file. Other members and all callers get the original entries.

use std::{io, ops::Range};

use bytes::Bytes;
use kelson_engine::{
    Command,
    command::{Op, Txn},
    compression::{Compression, CompressionSwitch, Compressor, Expander, Substitutes, ValueTable},
};
use openraft::EntryPayload;

use super::frame;
use crate::{
    codec,
    log::{disk::Record, runs::StoredEntry},
    proposal::batch::Batch,
};

#[derive(Default)]
pub(super) struct EntryCompressor {
    pub(super) switch: CompressionSwitch,
    /// Number of the file that has the dictionaries of `compressor`.
    file: u64,
    compressor: Compressor,
}

impl EntryCompressor {
    /// The form of a record that will follow `at` bytes of data in `file`. `None` if it is stored as it is.
    pub(super) fn compress(
        &mut self,
        compression: Compression,
        record: &Record,
        file: u64,
        at: u64,
    ) -> Option<(Record, ValueTable)> {
        if compression == Compression::NEVER {
            return None;
        }
        if std::mem::replace(&mut self.file, file) != file {
            self.compressor = Compressor::default();
        }
        let values = value_ranges(record, |command| self.compressor.wants(compression, command))?;
        if values.is_empty() {
            return None;
        }
        let (stored, table) =
            self.compressor.compress_record(compression, [&record.head, &record.payload], &values, at)?;
        Some((Record { head: stored, payload: Bytes::new() }, table))
    }
}

/// Where the payload has the values of the commands whose encoding `is_wanted`.
fn value_ranges(record: &Record, mut is_wanted: impl FnMut(&[u8]) -> bool) -> Option<Vec<Range<usize>>> {
    let commands = commands(record)?;
    let mut values = Values { payload: &record.payload, ranges: Vec::new() };
    for encoded in Batch::encoded_commands(&commands).filter(|encoded| is_wanted(encoded)) {
        match Command::decode(&commands.slice_ref(encoded)).ok()?.plain() {
            Command::Put(put) => values.add(&put.value),
            Command::Txn(txn) => values.add_all(txn),
            _ => {}
        }
    }
    Some(values.ranges)
}

pub(super) fn substitutes(entries: &[StoredEntry]) -> Substitutes {
    let values = entries.iter().flat_map(|entry| {
        let ranges = value_ranges(&entry.record.clone().into(), |_| true).unwrap_or_default();
        ranges.into_iter().map(|range| entry.record.slice(range))
    });
    values.collect()
}

/// The encoded commands of an entry, as a slice of its payload.
fn commands(record: &Record) -> Option<Bytes> {
    if !record.head.is_empty() {
        return Some(record.payload.clone());
    }
    // A record that was read from the log is in one piece.
    match codec::decode_entry(&record.payload).ok()?.payload {
        EntryPayload::Normal(batch) => Some(batch.encoded().clone()),
        _ => None,
    }
}

/// The values of an entry, in the order of their encoding.
struct Values<'a> {
    payload: &'a [u8],
    ranges: Vec<Range<usize>>,
}

impl Values<'_> {
    /// A decoded value is a slice of the payload, unless it is empty.
    fn add(&mut self, value: &[u8]) {
        if !value.is_empty() {
            let start = value.as_ptr().addr() - self.payload.as_ptr().addr();
            self.ranges.push(start..start + value.len());
        }
    }

    fn add_all(&mut self, txn: &Txn) {
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Put(put) => self.add(&put.value),
                Op::Txn(nested) => self.add_all(nested),
                Op::Range(_) | Op::DeleteRange(_) => {}
            }
        }
    }
}

/// Returns the [copy](super::copies) of the dictionary at an offset and with a length.
pub(super) type ReadCopy<'a> = &'a dyn Fn(u64, usize) -> Option<Vec<u8>>;

/// The original form of the record that follows `at` bytes of data in a file with the sectors `raw`. `None` if one of
/// its dictionaries, which can be in any earlier frame of the file, is damaged and has no copy or substitute.
pub(super) fn expand_in(
    raw: &[u8],
    copy: ReadCopy,
    substitutes: &Substitutes,
    at: u64,
    record: Bytes,
) -> Option<Bytes> {
    let read = |at: u64, length: usize| {
        frame::data(raw, at as usize, length).ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))
    };
    let read_copy = |at: u64, length: usize| copy(at, length).map_or_else(|| read(at, length), Ok);
    let mut expander = Expander::with_substitutes(substitutes);
    expander.expand(record.clone(), 0, at, &read).or_else(|_| expander.expand(record, 0, at, &read_copy)).ok()
}

#[cfg(test)]
mod tests {
    use kelson_engine::command::Put;

    use super::{super::spare::numbers_with, super::*, *};
    use crate::types::{LeaderId, LogEntry, LogId};

    const VALUE_BYTES: usize = 4000;

    /// Text that compresses only against text with the same seed.
    fn text(seed: u64, length: usize) -> Vec<u8> {
        let next = |state: &u64| Some(state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1));
        std::iter::successors(Some(seed), next).skip(2).take(length).map(|state| b'0' + (state >> 58) as u8).collect()
    }

    /// An entry with three similar values, in all places that values can have.
    fn entry(index: u64) -> Record {
        let value = [text(index, 32), text(u64::MAX, VALUE_BYTES)].concat();
        let put = Put { key: "key".into(), value: value.into(), ..Put::default() };
        let nested =
            Txn { compares: Vec::new(), success: vec![Op::Put(Put::default())], failure: vec![Op::Put(put.clone())] };
        let txn = Txn { compares: Vec::new(), success: vec![Op::Txn(nested)], failure: vec![Op::Put(put.clone())] };
        let commands = [Command::Put(put), Command::Compact { revision: 1 }, Command::Txn(txn)];
        let payload = EntryPayload::Normal(Batch::from_log(Batch::encode(&commands, 0)));
        codec::entry_record(&LogEntry { log_id: LogId::new(LeaderId { term: 1, node_id: 1 }, index), payload })
    }

    fn open(dir: &Path) -> SegmentDisk {
        SegmentDisk::open(dir).unwrap().with_fsync(false).with_compression(Compression::DEFAULT.into())
    }

    fn append(disk: &SegmentDisk, indexes: Range<u64>) {
        indexes.for_each(|index| disk.write(&[LogChange::Put { index, record: entry(index) }], true).unwrap());
    }

    fn check(disk: &SegmentDisk, indexes: Range<u64>) {
        let expected: Vec<_> = indexes.map(|index| (index, entry(index).to_bytes())).collect();
        assert!(disk.read(0..u64::MAX, usize::MAX).unwrap() == expected);
    }

    #[test]
    fn each_file_decodes_by_itself_after_truncations_purges_and_restarts() {
        let dir = tempfile::tempdir().unwrap();
        let disk = open(dir.path());
        append(&disk, 1..100);
        disk.write(&[LogChange::Truncate { from: 60 }], true).unwrap();
        append(&disk, 60..120);
        disk.write(&[LogChange::Purge { upto: 69 }], true).unwrap();
        check(&disk, 70..120);
        assert!((disk.shared.read().index.place(119).unwrap().length as usize) < VALUE_BYTES / 5);
        drop(disk);

        let disk = open(dir.path());
        append(&disk, 120..130);
        check(&disk, 70..130);
        assert_eq!(disk.read(70..130, 2 * entry(70).len()).unwrap().len(), 2, "the limit is in uncompressed bytes");
        assert!(disk.uncompressed_size() >= 60 * entry(70).len() as u64);
    }

    #[test]
    fn a_defragmentation_keeps_no_purged_entry_as_a_dictionary() {
        let dir = tempfile::tempdir().unwrap();
        let disk = open(dir.path());
        let puts: Vec<_> = (1..20).map(|index| LogChange::Put { index, record: entry(index) }).collect();
        disk.write(&puts, true).unwrap();
        disk.write(&[LogChange::Purge { upto: 1 }], true).unwrap();
        let secret = text(1, 32);
        let has_secret = || {
            let mut files = std::fs::read_dir(dir.path()).unwrap().flat_map(|file| std::fs::read(file.unwrap().path()));
            files.any(|raw| raw.windows(secret.len()).any(|part| part == secret))
        };
        assert!(has_secret());
        disk.compact().unwrap();
        assert!(!has_secret() && (disk.shared.read().index.place(19).unwrap().length as usize) < VALUE_BYTES / 5);
        check(&disk, 2..20);
    }

    #[test]
    fn damage_to_a_purged_dictionary_costs_no_live_entry() {
        // The live entries are written before the purge, or after it.
        for (before, after) in [(1..6, 6..6), (1..3, 3..6)] {
            let dir = tempfile::tempdir().unwrap();
            let disk = open(dir.path());
            // A file changes when the uncompressed entries would not fit. The third one has room for several.
            for _ in 0..2 {
                let filler = Bytes::from(vec![0; FIRST as usize]).into();
                disk.write(&[LogChange::Put { index: 0, record: filler }], true).unwrap();
            }
            append(&disk, before);
            disk.write(&[LogChange::Purge { upto: 2 }], false).unwrap();
            append(&disk, after);

            let (dictionary, last) = {
                let last = disk.shared.read().index.place(5).unwrap();
                let (at, _) = last.values.dictionaries().next().unwrap();
                assert!(at < disk.shared.read().index.place(3).unwrap().at);
                (at, last)
            };
            let file = spare::open(&dir.path().join(spare::file_name(last.file))).unwrap();
            file.write_all_at(&[7; SECTOR], frame::offset(dictionary).next_multiple_of(SECTOR as u64)).unwrap();
            check(&disk, 3..6);
            let remains = LogRemains::read(dir.path(), None).unwrap();
            let found: Vec<_> = remains.runs.iter().flatten().map(|entry| entry.record.clone()).collect();
            assert!((3..6).all(|index| found.contains(&entry(index).to_bytes())));

            disk.write(&[LogChange::Purge { upto: 5 }], false).unwrap();
            disk.compact().unwrap();
            assert!(numbers_with(dir.path(), ".dict").unwrap().is_empty());
        }
    }

    #[test]
    fn the_entry_of_another_member_stands_in_for_a_damaged_dictionary() {
        let dir = tempfile::tempdir().unwrap();
        let disk = open(dir.path());
        for _ in 0..2 {
            let filler = Bytes::from(vec![0; FIRST as usize]).into();
            disk.write(&[LogChange::Put { index: 0, record: filler }], true).unwrap();
        }
        append(&disk, 1..6);
        let last = disk.shared.read().index.place(5).unwrap();
        let (dictionary, _) = last.values.dictionaries().next().unwrap();
        let path = dir.path().join(spare::set_aside_name(last.file));
        fs::rename(dir.path().join(spare::file_name(last.file)), &path).unwrap();
        let sector = frame::offset(dictionary).next_multiple_of(SECTOR as u64);
        spare::open(&path).unwrap().write_all_at(&[7; SECTOR], sector).unwrap();

        let stored = |index| StoredEntry::decode(entry(index).to_bytes()).unwrap();
        let has_last =
            |fetched: [u64; 2]| disk.read_set_aside(&fetched.map(stored)).unwrap().concat().contains(&stored(5));
        assert!(has_last([1, 2]));
        assert!(!has_last([3, 4]), "similar values are not the dictionary");
    }

    #[test]
    fn a_defragmentation_that_copies_many_entries_reuses_no_file_with_purged_ones() {
        let dir = tempfile::tempdir().unwrap();
        let disk = SegmentDisk::open(dir.path()).unwrap().with_fsync(false);
        append(&disk, 1..16);
        disk.write(&[LogChange::Purge { upto: 13 }], false).unwrap();
        disk.compact().unwrap();
        drop(disk);
        let names = fs::names(dir.path()).unwrap();
        let raw: Vec<u8> = names.iter().flat_map(|name| fs::read(dir.path().join(name)).unwrap()).collect();
        let has = |index| raw.windows(32).any(|part| part == text(index, 32));
        assert_eq!((1..16).filter(|index| has(*index)).collect::<Vec<u64>>(), [14, 15]);
    }

    #[test]
    fn a_log_that_compresses_marks_its_identity_for_earlier_releases() {
        let dir = tempfile::tempdir().unwrap();
        let disk = open(dir.path());
        let identity = codec::Identity { cluster: 1, node: 2 };
        for index in 1..3 {
            disk.write(&[LogChange::Meta { name: Meta::Identity, record: codec::encode_identity(identity) }], true)
                .unwrap();
            append(&disk, index..index + 1);
        }
        drop(disk);
        let record = open(dir.path()).meta(Meta::Identity).unwrap().unwrap();
        assert_eq!((record[0], codec::decode_identity(&record)), (3, Ok(identity)));
    }
}
