//! Work on a closed log that a start refuses: reading what is left of it, and replacing it.

use std::{
    collections::BTreeMap,
    io::{self, Write},
    os::unix::fs::FileExt,
    path::Path,
};

use bytes::Bytes;
use kelson_engine::{backend::remedy::Cause, compression::Substitutes};
use openraft::LogIdOptionExt;

use super::{
    compressed::{self, ReadCopy},
    copies,
    end_mark::Mark,
    frame::{self, DATA, Found, Frame, HEAD, SECTOR},
    record::{self, Read},
    recovery::numbers,
    spare::{self, SPARE, UNFINISHED, numbers_with},
};
use crate::{
    codec,
    log::{
        disk::{LogChange, Meta},
        runs::{Run, StoredEntry},
    },
    storage::fs::{self, File},
    types::{LeaderId, LocalVote, LogId},
};

/// The index of a last entry of which only an upper bound for its leader is known.
pub(crate) const UNKNOWN_INDEX: u64 = u64::MAX;
/// Bytes that a disk fails to read together.
const BLOCK: usize = 4096;
/// Stands for an unreadable byte. No sector of a frame, and no unused one, consists of these.
const UNREADABLE: u8 = 0xff;

/// The intact frames of a log.
#[derive(Debug, Default)]
pub(crate) struct LogRemains {
    /// Oldest first. A damaged frame ends a run: it may have replaced any of its entries.
    pub(crate) runs: Vec<Run>,
    /// The last purged entry. The state has had it.
    pub(crate) purged: Option<LogId>,
    pub(crate) vote: Option<LocalVote>,
    /// Whether an intact frame has content of a later release.
    pub(crate) has_other_format: bool,
    identity: Option<Bytes>,
    lost: Option<LogId>,
    /// The highest index of each leader that is known to be committed.
    committed: BTreeMap<LeaderId, u64>,
    mark: Option<Mark>,
    /// Numbers of the last frame that is intact, that is damaged or missing before it, and that has a vote.
    frames: u64,
    damaged_frame: u64,
    vote_frame: u64,
    /// The entry that was written last, and the number of its frame.
    last: Option<(LogId, u64)>,
    /// Whether the next entry can continue the last run.
    is_run_open: bool,
    /// Whether complete frames may have followed the last intact one.
    has_damaged_end: bool,
    /// Whether a part of a frame follows it.
    is_torn: bool,
    /// Number of the last frame in the files that are set aside.
    set_aside_frames: u64,
    /// Whether `runs` lacks the entries before the last purged one.
    drops_purged: bool,
    substitutes: Substitutes,
    /// Entries of intact frames whose dictionary is damaged.
    #[cfg(feature = "sim")]
    pub(crate) undecodable: Vec<LogId>,
}

/// The intact entries of the files that a repair has set aside.
pub(super) fn read_set_aside(dir: &Path, fetched: &[StoredEntry]) -> io::Result<Vec<Run>> {
    Ok(LogRemains::of_set_aside(dir, true, compressed::substitutes(fetched))?.runs)
}

impl LogRemains {
    /// Reads all files, and changes none. The entries take as much memory as they have bytes without compression.
    #[cfg(feature = "rocksdb")]
    pub(crate) fn read_with_purged(dir: &Path, mark: Option<Mark>) -> io::Result<LogRemains> {
        LogRemains::read_files(dir, mark, false)
    }

    /// Reads the entries that a repair can need, and changes no file. The purged ones of a single compressed file could
    /// take more memory than the machine has.
    pub(crate) fn read(dir: &Path, mark: Option<Mark>) -> io::Result<LogRemains> {
        LogRemains::read_files(dir, mark, true)
    }

    fn read_files(dir: &Path, mark: Option<Mark>, drops_purged: bool) -> io::Result<LogRemains> {
        // Files that are set aside say nothing about the present promises. A later log can even have lower frame
        // numbers, if an earlier release has written it.
        let LogRemains { runs, purged, identity, committed, frames: set_aside_frames, .. } =
            LogRemains::of_set_aside(dir, drops_purged, Substitutes::default())?;
        let mut remains =
            LogRemains { runs, purged, identity, committed, set_aside_frames, drops_purged, ..LogRemains::default() };
        let mut last_file = 0;
        for number in numbers(dir)? {
            let before = remains.frames;
            let raw = read_sectors(&dir.join(spare::file_name(number)))?;
            remains.read_file(&raw, &|at, length| copies::read(dir, number, at, length), 0);
            if remains.frames > before {
                last_file = number;
            }
        }
        remains.has_damaged_end |= mark.as_ref().map_or(remains.is_torn, |Mark { end, .. }| {
            let length = fs::metadata(dir.join(spare::file_name(end.file))).map_or(0, |file| file.len());
            end.frames > remains.frames || last_file <= end.file && length < end.length
        });
        remains.mark = mark;
        Ok(remains)
    }

    /// The frames of a file from byte `at` on.
    #[cfg(feature = "sim")]
    pub(crate) fn of_file(raw: &[u8], at: usize) -> LogRemains {
        let mut remains = LogRemains::default();
        remains.read_file(raw, &|_, _| None, at);
        remains
    }

    /// The record of the log's identity.
    pub(crate) fn identity(&self) -> Option<Bytes> {
        let marked = self.mark.as_ref().and_then(|mark| mark.summary.as_ref()?.identity.clone());
        marked.or_else(|| self.identity.clone())
    }

    /// Whether the intact frames call the data new, although a damaged one may have said that it has taken part.
    pub(crate) fn may_have_taken_part(&self) -> bool {
        self.mark.as_ref().is_none_or(|mark| mark.summary.is_none())
            && self.identity.as_ref().is_some_and(codec::is_new)
    }

    /// The vote of the undamaged log, and its last entry or an upper bound for it. `None` if a vote may be lost.
    pub(crate) fn promises(&self) -> Option<(Option<LocalVote>, Option<LogId>)> {
        let marked = self.mark.as_ref().and_then(|mark| Some((mark, mark.summary.as_ref()?)));
        if marked.is_none() && (self.has_damaged_end || self.vote_frame <= self.damaged_frame) {
            return None;
        }
        let votes = marked.and_then(|(_, summary)| summary.vote).into_iter().chain(self.vote);
        let vote = votes.max_by_key(|vote| (vote.leader_id, vote.committed));

        // The newest source counts. A crash can come between one frame and its mark.
        let written = self.last.map(|(id, frame)| (Some(id), frame, frame > self.damaged_frame));
        let summarized =
            marked.map(|(mark, summary)| (summary.last, mark.end.frames, mark.end.frames >= self.damaged_frame));
        let newest = written.into_iter().chain(summarized).max_by_key(|(_, frame, _)| *frame);
        let (last, _, follows_damage) = newest.unwrap_or_default();
        let is_current = marked.is_some_and(|(mark, _)| mark.is_current && self.frames <= mark.end.frames + 1);
        // A member accepts no entry of a leader after the one that it has voted for.
        let is_known = is_current || follows_damage && !self.has_damaged_end;
        let bound = vote.filter(|_| !is_known).map(|vote| LogId::new(vote.leader_id, UNKNOWN_INDEX));
        Some((vote, last.max(bound).max(self.purged).max(self.lost)))
    }

    /// The newest intact entries that continue a state at `applied`.
    pub(crate) fn after(&self, applied: Option<LogId>) -> &[StoredEntry] {
        let next = applied.next_index();
        let continuation = self.runs.iter().rev().find_map(|run| {
            let (before, after) = run.split_at(run.partition_point(|entry| entry.id.index < next));
            let follows = after.first().is_some_and(|first| first.id.index == next && Some(first.id) > applied);
            (follows && before.last().is_none_or(|last| Some(last.id) == applied)).then_some(after)
        });
        continuation.unwrap_or_default()
    }

    pub(crate) fn is_committed(&self, id: LogId) -> bool {
        self.committed.get(&id.leader_id).is_some_and(|index| id.index <= *index)
    }

    /// Replaces the log in `dir` by one frame with `changes`, in one step. The new file leaves a gap in the numbers,
    /// which makes the others obsolete. The next start removes them, or sets them aside if entries are lost.
    pub(crate) fn replace(&self, dir: &Path, changes: &[LogChange]) -> io::Result<()> {
        let end = self.mark.as_ref().map(|mark| mark.end).unwrap_or_default();
        let newest = numbers(dir)?.last().map_or(end.file, |last| end.file.max(*last));
        let mut frame = Frame::default();
        // The gap in the frames ends the last run of the old files.
        frame.begin(end.frames.max(self.frames).max(self.set_aside_frames) + 2);
        for change in changes {
            super::push(&mut frame, change)?;
        }

        // The frames in the spare file may have higher numbers than the new ones.
        crate::storage::dir::if_present(fs::remove_file(dir.join(SPARE)))?;
        let unfinished = dir.join(UNFINISHED);
        let mut file = spare::create(&unfinished)?;
        file.write_all(frame.finish().ok_or_else(super::too_long)?)?;
        file.sync_all()?;
        spare::sync_dir(dir)?;
        fs::rename(unfinished, dir.join(spare::file_name(newest + 2)))?;
        spare::sync_dir(dir)
    }

    /// The records by their index, as they were written last. Damaged frames leave gaps.
    #[cfg(feature = "rocksdb")]
    pub(crate) fn entries(&self) -> BTreeMap<u64, Bytes> {
        let mut entries = BTreeMap::new();
        for run in &self.runs {
            let is_replaced = |new: &&StoredEntry| entries.get(&new.id.index).is_some_and(|old| *old != new.record);
            if let Some(first) = run.iter().find(is_replaced) {
                entries.split_off(&first.id.index);
            }
            entries.extend(run.iter().map(|entry| (entry.id.index, entry.record.clone())));
        }
        entries
    }

    /// Whether entries after the last intact one may be lost.
    #[cfg(feature = "rocksdb")]
    pub(crate) fn has_lost_end(&self) -> bool {
        let found = self.runs.iter().filter_map(|run| Some(run.last()?.id)).max().max(self.purged);
        match self.promises() {
            Some((_, last)) => last > found,
            None => self.has_damaged_end || self.last.is_some_and(|(_, frame)| frame <= self.damaged_frame),
        }
    }

    fn of_set_aside(dir: &Path, drops_purged: bool, substitutes: Substitutes) -> io::Result<LogRemains> {
        let mut remains = LogRemains { drops_purged, substitutes, ..LogRemains::default() };
        for number in numbers_with(dir, spare::SET_ASIDE)? {
            let raw = read_sectors(&dir.join(spare::set_aside_name(number)))?;
            remains.read_file(&raw, &|at, length| copies::read(dir, number, at, length), 0);
        }
        Ok(remains)
    }

    fn read_file(&mut self, raw: &[u8], copy: ReadCopy, mut at: usize) {
        // Whether the next frame must begin at `at`, if the file has another one.
        let mut is_expected = true;
        while at < raw.len() {
            let rest = &raw[at..];
            // Reused files have frames with lower numbers. A value that looks like a frame has another tag.
            let is_next = |number: &u64| *number > self.frames && (is_expected || frame::is_part_of(rest, *number));
            if let Some(number) = frame::first_number(rest).filter(is_next)
                && let Ok(Found::Frame { body, size }) = frame::next(rest, number)
            {
                if number > self.frames + 1 {
                    (self.damaged_frame, self.is_run_open) = (number - 1, false);
                }
                (self.frames, self.has_damaged_end, self.is_torn) = (number, false, false);
                let start = at / SECTOR * DATA + HEAD;
                self.has_other_format |= self.read_frame(raw, copy, start, &Bytes::from(body)).is_err();
                is_expected = true;
                at += size;
                continue;
            }
            if std::mem::take(&mut is_expected) {
                match frame::next(rest, self.frames + 1) {
                    Ok(Found::End { torn }) => self.is_torn |= torn > 0,
                    _ => self.has_damaged_end = true,
                }
            }
            at += SECTOR;
        }
    }

    /// `body` follows `start` bytes of data in the file `raw`.
    fn read_frame(&mut self, raw: &[u8], copy: ReadCopy, start: usize, body: &Bytes) -> Result<(), String> {
        record::decode(body, &mut |change| match change {
            Read::Put { at, length, .. } => {
                let stored = body.slice(at..at + length);
                let record = compressed::expand_in(raw, copy, &self.substitutes, (start + at) as u64, stored.clone());
                #[cfg(feature = "sim")]
                if record.is_none() {
                    let prefix = kelson_engine::compression::ValueTable::of(&stored).prefix_length() as usize;
                    self.undecodable.extend(codec::entry_id(&stored.slice(prefix..).into()));
                }
                match record.map(StoredEntry::decode) {
                    Some(Some(entry)) => self.add(entry),
                    Some(None) => self.has_other_format = true,
                    // One of its dictionaries is damaged.
                    None => (self.damaged_frame, self.is_run_open) = (self.frames, false),
                }
            }
            Read::Truncate { from } => self.truncate(from),
            Read::Meta { name, record } => self.set(name, &body.slice_ref(record)),
            Read::Purge { .. } => {}
        })
    }

    fn add(&mut self, entry: StoredEntry) {
        let id = entry.id;
        self.truncate(id.index);
        self.last = Some((id, self.frames));
        match self.runs.last_mut() {
            Some(run) if self.is_run_open && run.last().is_none_or(|last| last.id.index + 1 == id.index) => {
                run.push(entry)
            }
            _ => self.runs.push(vec![entry]),
        }
        self.is_run_open = true;
    }

    fn truncate(&mut self, from: u64) {
        if let Some(run) = self.runs.last_mut().filter(|_| self.is_run_open) {
            run.truncate(run.partition_point(|entry| entry.id.index < from));
        }
    }

    fn set(&mut self, name: Meta, record: &Bytes) {
        let id = || codec::decode_log_id(record).ok();
        match name {
            Meta::Identity => self.identity = Some(record.clone()),
            Meta::Vote => {
                (self.vote, self.vote_frame) = (codec::decode_vote(record).ok(), self.frames);
                self.has_other_format |= self.vote.is_none();
            }
            Meta::Committed => self.committed.extend(id().map(|id| (id.leader_id, id.index))),
            Meta::Purged => {
                self.purged = self.purged.max(id());
                let Some(purged) = self.purged.filter(|_| self.drops_purged) else { return };
                for run in &mut self.runs {
                    run.drain(..run.partition_point(|entry| entry.id.index < purged.index));
                }
            }
            Meta::Lost => self.lost = id(),
        }
    }
}

/// Reads a file around its bad sectors.
fn read_sectors(path: &Path) -> io::Result<Vec<u8>> {
    let is_damage = |error: &io::Error| Cause::of_read(error) == Cause::Damage;
    match fs::read(path) {
        Err(error) if is_damage(&error) => {}
        whole => return whole,
    }
    let file = match File::open(path) {
        Err(error) if is_damage(&error) => return Ok(vec![UNREADABLE; SECTOR]),
        file => file?,
    };
    let mut raw = vec![0; file.metadata()?.len() as usize];
    for (block, at) in raw.chunks_mut(BLOCK).zip((0..).step_by(BLOCK)) {
        match file.read_exact_at(block, at) {
            Err(error) if is_damage(&error) => block.fill(UNREADABLE),
            read => read?,
        }
    }
    Ok(raw)
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::{
        log::{disk::Disk, segment::SegmentDisk},
        types::LogEntry,
    };

    fn id(term: u64, index: u64) -> LogId {
        LogId::new(LeaderId { term, node_id: 1 }, index)
    }

    fn put(log_id: LogId) -> LogChange {
        let record = codec::entry_record(&LogEntry { log_id, payload: EntryPayload::Blank });
        LogChange::Put { index: log_id.index, record }
    }

    fn write(dir: &Path, term: u64, indexes: std::ops::Range<u64>) -> SegmentDisk {
        let disk = SegmentDisk::open(dir).unwrap().with_fsync(false);
        let vote = LogChange::Meta { name: Meta::Vote, record: codec::encode_vote(&LocalVote::new(term, 1)) };
        disk.write(&[vote], true).unwrap();
        indexes.for_each(|index| disk.write(&[put(id(term, index))], true).unwrap());
        disk
    }

    /// Release 0.3.0 replaces a log that has lost entries by one that begins with frame 1, and keeps these files.
    #[test]
    fn files_that_were_set_aside_before_a_downgrade_hide_no_later_vote_or_entry() {
        let dir = tempfile::tempdir().unwrap();
        drop(write(dir.path(), 1, 0..8));
        fs::rename(dir.path().join(spare::file_name(1)), dir.path().join(spare::set_aside_name(1))).unwrap();
        let later = tempfile::tempdir().unwrap();
        drop(write(later.path(), 2, 8..10));
        fs::copy(later.path().join(spare::file_name(1)), dir.path().join(spare::file_name(3))).unwrap();

        let remains = LogRemains::read(dir.path(), None).unwrap();
        assert_eq!(remains.promises(), Some((Some(LocalVote::new(2, 1)), Some(id(2, 9)))));
        assert_eq!(remains.runs.iter().flatten().count(), 10);
    }

    #[test]
    fn a_repair_keeps_no_purged_entries_in_memory() {
        let dir = tempfile::tempdir().unwrap();
        let disk = write(dir.path(), 1, 0..8);
        let purged = LogChange::Meta { name: Meta::Purged, record: codec::encode_log_id(&id(1, 5)) };
        disk.write(&[LogChange::Purge { upto: 5 }, purged, put(id(1, 8))], true).unwrap();

        let remains = LogRemains::read(dir.path(), None).unwrap();
        assert_eq!(remains.runs.iter().flatten().map(|entry| entry.id.index).collect::<Vec<_>>(), [5, 6, 7, 8]);
        assert_eq!(remains.after(Some(id(1, 5))).len(), 3);
    }
}
