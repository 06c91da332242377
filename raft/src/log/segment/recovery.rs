//! Opens an existing log. All acknowledged data is found, or the error names what is missing. Reading changes no file;
//! the remains of a crash are removed in a second step.

use std::{
    collections::VecDeque,
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use kelson_engine::{
    backend::remedy::{self, Cause},
    compression::ValueTable,
    planted_bugs::{Bug, planted},
};

use super::{
    LogFile, SegmentDisk, Shared, copies,
    end_mark::{EndMark, LogEnd, Summary},
    frame::{self, DATA, Found, HEAD, SECTOR},
    record::{self, Index, Read, RecordLocation},
    spare::{self, numbers_with},
};
use crate::{
    codec,
    log::disk::{Disk, Meta},
    storage::fs::{self, File},
};

/// Most bytes of a log that has only the identity of its member.
const BLANK_BYTES: u64 = 8 * SECTOR as u64;

/// A log that was read, but not changed yet.
pub(crate) struct InspectedLog {
    disk: SegmentDisk,
    /// Bytes of the current file that complete frames use.
    used: u64,
    /// Bytes of a torn frame after them.
    torn: u64,
    /// Numbers of files without needed frames, in an order of removal that leaves no gap.
    obsolete: Vec<u64>,
}

/// Whether the directory contains a log, of this version or an earlier one.
pub fn has_log(dir: &Path) -> bool {
    fs::exists(dir.join("CURRENT")) || numbers(dir).is_ok_and(|numbers| !numbers.is_empty())
}

/// Whether the directory contains a log without any vote or entry. Its member was stopped before it had founded or
/// joined a cluster, so the next start must do that.
pub fn has_blank_log(dir: &Path) -> bool {
    let is_short = |file: fs::Metadata| file.len() <= BLANK_BYTES && file.len().is_multiple_of(SECTOR as u64);
    if !numbers(dir).is_ok_and(|numbers| numbers == [1])
        || !fs::metadata(dir.join(spare::file_name(1))).is_ok_and(is_short)
    {
        return false;
    }
    let Ok(Some(log)) = inspect(dir) else { return false };
    let shared = log.disk.shared.read();
    let index = &shared.index;
    index.bounds().is_none() && index.meta(Meta::Vote).is_none() && index.meta(Meta::Purged).is_none()
}

/// Removes the log from a directory. Other files stay.
pub fn remove_log(dir: &Path) -> io::Result<()> {
    let numbers = match numbers(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        numbers => numbers?,
    };
    spare::clean(dir);
    remove_set_aside(dir)?;
    numbers.into_iter().try_for_each(|number| fs::remove_file(dir.join(spare::file_name(number))))?;
    copies::remove_unused(dir)
}

pub(super) fn remove_set_aside(dir: &Path) -> io::Result<()> {
    let numbers = numbers_with(dir, spare::SET_ASIDE)?;
    numbers.into_iter().try_for_each(|number| fs::remove_file(dir.join(spare::set_aside_name(number))))?;
    copies::remove_unused(dir)
}

pub(super) fn numbers(dir: &Path) -> io::Result<Vec<u64>> {
    numbers_with(dir, spare::LOG)
}

/// Creates an empty log, and its directory if necessary.
pub(super) fn create(dir: &Path, mark: Option<PathBuf>) -> io::Result<SegmentDisk> {
    let end = LogEnd { frames: 0, file: 1, length: 0 };
    // The mark and the entries of an earlier log must be gone before this one exists.
    let mark = mark.map(|path| EndMark::open(path, end, Summary::default())).transpose()?;
    fs::create_private_dir(dir)?;
    remove_set_aside(dir)?;
    spare::clean(dir);
    let file = Arc::new(spare::create(&dir.join(spare::file_name(1)))?);
    crate::storage::dir::sync(dir)?;
    let shared = Shared { index: Index::default(), files: [LogFile::new(dir, 1, file.clone())].into(), end };
    Ok(SegmentDisk::of(dir, shared, file, 0).with_mark(mark))
}

/// Reads the whole log. `None` if there is none.
pub(super) fn inspect(dir: &Path) -> io::Result<Option<InspectedLog>> {
    if fs::exists(dir.join("CURRENT")) {
        let remedy = "let that version save a snapshot, and restore it with this one";
        let cause = format!("log {} is of an earlier version, which kept it in a RocksDB", dir.display());
        return Err(io::Error::new(io::ErrorKind::Unsupported, [&cause, remedy::SEPARATOR, remedy].concat()));
    }
    let numbers = match numbers(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        numbers => numbers?,
    };
    // Files are removed oldest first. After a crash a removed file can reappear while later ones are gone. Files before
    // a gap are therefore obsolete. The entries show that nothing is missing.
    let gap = numbers.array_windows().rposition(|[one, next]| one + 1 != *next).map_or(0, |at| at + 1);
    let mut obsolete = numbers[..gap].to_vec();
    let mut found = Replay { index: Index::default(), next: 1 };
    let mut files = VecDeque::<LogFile>::new();
    let mut used = 0;
    let mut torn = 0;
    let mut length = 0;
    for (at, &number) in numbers[gap..].iter().enumerate() {
        let path = dir.join(spare::file_name(number));
        let raw = match fs::read(&path) {
            Err(error) if Cause::of_read(&error) == Cause::Damage => return Err(corrupt(&path, &error.to_string())),
            raw => raw?,
        };
        if at == 0 && number > 1 {
            // The first frame of a file is complete before any earlier file is removed.
            found.next = frame::first_number(&raw).ok_or_else(|| corrupt(&path, "its first frame is damaged"))?;
        }
        let ends = found.file(number, &raw, &path)?;
        if ends.0 == 0 && at > 0 {
            // The file was preallocated, and at most partly written before a crash.
            obsolete.insert(0, number);
            continue;
        }
        if let Some(before) = files.back().filter(|before| before.number + 1 != number) {
            return Err(corrupt(&dir.join(spare::file_name(before.number + 1)), "it is empty and later ones are not"));
        }
        (used, torn, length) = (ends.0 as u64, ends.1 as u64, (raw.len() / SECTOR * SECTOR) as u64);
        files.push_back(LogFile::new(dir, number, Arc::new(spare::open(&path)?)));
    }
    let Some(LogFile { number, file, .. }) = files.back() else { return Ok(None) };
    let end = LogEnd { frames: found.next.saturating_sub(1), file: *number, length };
    let file = file.clone();
    let disk = SegmentDisk::of(dir, Shared { index: found.index, files, end }, file, used);
    Ok(Some(InspectedLog { disk, used, torn, obsolete }))
}

impl InspectedLog {
    /// The log, for reads only.
    pub(crate) fn disk(&self) -> &SegmentDisk {
        &self.disk
    }

    /// What the log lacks of the frames that `mark` counts, or that may have followed them.
    pub(crate) fn loss(&self, mark: LogEnd) -> Option<super::Loss> {
        let found = self.disk.shared.read().end;
        let length = fs::metadata(self.disk.dir.join(spare::file_name(mark.file))).ok().map(|file| file.len());
        mark.loss(found, length, self.torn == 0 && self.used < found.length)
    }

    /// Whether a part of a further frame follows the last one.
    pub(crate) fn is_torn(&self) -> bool {
        self.torn > 0
    }

    /// Removes the remains of a crash, and returns the log for writing. Its end is recorded in the file `mark`.
    pub(crate) fn repair(self, mark: Option<PathBuf>) -> io::Result<SegmentDisk> {
        match self.remove_remains(mark) {
            Ok(mark) => Ok(self.disk.with_mark(mark)),
            Err(error) => Err(super::named(&self.disk.dir, error)),
        }
    }

    fn remove_remains(&self, mark: Option<PathBuf>) -> io::Result<Option<EndMark>> {
        let dir = &self.disk.dir;
        let end = self.disk.shared.read().end;
        let file = self.disk.writer.lock().file.clone();
        // A process that was killed between a write and its sync leaves data that can be read but is not on disk. It
        // must be durable before the node uses it.
        if !planted(Bug::UnsyncedAtStart) {
            file.sync_data()?;
        }
        // The checks before a start have refused a log whose last entry cannot be read.
        let newest = self.disk.bounds()?.and_then(|(_, last)| self.disk.read(last..last + 1, 0).ok()?.pop());
        let last = newest.and_then(|(_, record)| codec::entry_id(&record.into()));
        self.disk.writer.lock().last = last;
        let summary = self.disk.shared.read().summary(last);
        let mark = mark.map(|path| EndMark::open(path, end, summary)).transpose()?;
        if self.torn > 0 {
            let path = dir.join(spare::file_name(end.file));
            tracing::warn!("log {}: dropping {} bytes of an incomplete last write", path.display(), self.torn);
            if self.used > 0 && super::is_linked(&file) {
                // A damaged frame can look torn, and hold values of the state. The next frame begins a new file.
                self.disk.writer.lock().room = self.used;
            } else {
                wipe(&file, self.used, self.torn, end.length)?;
            }
        }
        spare::clean(dir);
        let has_lost_entries = self.disk.shared.read().index.meta(Meta::Lost).is_some();
        for &number in &self.obsolete {
            let path = dir.join(spare::file_name(number));
            if has_lost_entries && number < end.file {
                fs::rename(path, dir.join(spare::set_aside_name(number)))?;
            } else {
                fs::remove_file(path)?;
            }
        }
        copies::remove_unused(dir)?;
        Ok(mark)
    }
}

/// Erases the remains of a torn frame, so that they cannot be taken for a part of the next frame at this position.
fn wipe(file: &File, used: u64, torn: u64, length: u64) -> io::Result<()> {
    file.write_all_at(&vec![0; torn as usize / SECTOR * SECTOR], used)?;
    file.set_len(length)?;
    file.sync_all()
}

/// State of the log after the frames that were read so far.
struct Replay {
    index: Index,
    /// Number of the next frame.
    next: u64,
}

impl Replay {
    /// Applies all frames of one file. Returns where they end, and the size of a torn frame after them.
    fn file(&mut self, number: u64, raw: &[u8], path: &Path) -> io::Result<(usize, usize)> {
        let mut at = 0;
        loop {
            let damaged = |what: String| corrupt(path, &format!("at byte {at}: {what}"));
            match frame::next(&raw[at..], self.next).map_err(damaged)? {
                Found::End { torn } => return Ok((at, torn)),
                Found::Frame { body, size } => {
                    let start = (at / SECTOR * DATA + HEAD) as u64;
                    self.frame(number, start, &body).map_err(damaged)?;
                    self.next += 1;
                    at += size;
                }
            }
        }
    }

    fn frame(&mut self, file: u64, start: u64, body: &[u8]) -> Result<(), String> {
        let mut outcome = Ok(());
        record::decode(body, &mut |change| match change {
            Read::Put { index, at, length } => {
                let values = ValueTable::of(&body[at..at + length]);
                let place = RecordLocation { file, at: start + at as u64, length: length as u32, values };
                if outcome.is_ok() {
                    outcome = self.index.replay(index, place);
                }
            }
            Read::Truncate { from } => self.index.truncate(from),
            Read::Purge { upto } => self.index.purge(upto),
            Read::Meta { name, record } => self.index.set(name, Bytes::copy_from_slice(record)),
        })?;
        outcome
    }
}

fn corrupt(path: &Path, what: &str) -> io::Error {
    let text = format!("log {} is corrupted: {what}", path.display());
    io::Error::new(io::ErrorKind::InvalidData, Cause::Damage.explain(text))
}
