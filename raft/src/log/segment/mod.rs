//! The log on disk: preallocated files, written sequentially and recycled.
//!
//! Each write of the log thread is one frame ([`frame`]): a single system call writes it directly and syncs it
//! ([`direct`]), to blocks that are already allocated ([`spare`]). A file starts with a copy of all small records, so
//! that earlier files can be removed when their entries are purged. One of these becomes the next file. Only one frame
//! is in flight at a time. Changes without `sync` wait for the next one.
//!
//! The state keeps values in these files by hard links. A file with such a link is never reused, and is loaded
//! into the page cache ([`read_back`]).

mod compressed;
mod copies;
mod damaged;
mod direct;
mod end_mark;
mod frame;
mod read_back;
mod record;
mod recovery;
mod spare;
#[cfg(test)]
mod tests;
mod verify;

use std::{
    collections::VecDeque,
    io,
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use kelson_engine::backend::{logged::LoggedEntry, remedy::Cause};
use kelson_engine::compression::{Compression, CompressionSwitch, Expander};
use parking_lot::{Mutex, RwLock};

use super::disk::{Disk, LogChange};
use crate::codec::{self, COMPRESSED_LOG_VERSION};
use crate::log::{
    disk::Meta,
    runs::{Run, StoredEntry},
};
use crate::storage::dir::if_present;
use crate::storage::fs::{self, File, is_linked};
use crate::types::LogId;
use compressed::EntryCompressor;
use copies::DictionaryCopies;
use direct::{DirectFile, DirectWrite};
use end_mark::{EndMark, LogEnd, Summary};
use frame::{DATA, Frame, SECTOR, read_data};
use read_back::ReadBack;
use record::{Index, METAS, PUT_HEAD, RecordLocation};
use spare::{Preallocation, SPARE};
use verify::WritePosition;

pub(crate) use damaged::{LogRemains, UNKNOWN_INDEX};
pub(crate) use end_mark::{Loss, Mark};
pub(crate) use recovery::InspectedLog;
pub use recovery::{has_blank_log, has_log, remove_log};

const IS_TEST: bool = cfg!(any(test, feature = "sim"));
/// Size of the first file in bytes. Each following file is twice as large, so that a small log takes little space.
const FIRST: u64 = if IS_TEST { 16 << 10 } else { 128 << 10 };
/// Largest size of a file in bytes, unless a single frame is larger. Small in tests, so that files are recycled soon.
const LARGEST: u64 = if IS_TEST { 256 << 10 } else { 16 << 20 };
/// With frames of this mean size in bytes the next file is not filled with zeros. That would write each block twice,
/// and saves only a small metadata update per frame.
const WITHOUT_ZEROS: u64 = 64 << 10;
/// The same while the state links the files. None is reused then, so each would be filled, and not only the first few.
const LINKED_WITHOUT_ZEROS: u64 = 8 << 10;
/// Most bytes of entries that are copied to free the space of their file. More entries stay where they are.
const REWRITTEN: usize = 4 << 20;

pub(crate) struct SegmentDisk {
    dir: PathBuf,
    /// Whether synced writes are really synced.
    fsync: bool,
    writer: Mutex<Writer>,
    shared: RwLock<Shared>,
}

/// State that readers use.
struct Shared {
    index: Index,
    /// Oldest first. The last file is the current one.
    files: VecDeque<LogFile>,
    /// End of the frames that are completely written.
    end: LogEnd,
}

struct LogFile {
    number: u64,
    file: Arc<File>,
    /// The owner of a clone may still link the file.
    path: Arc<Path>,
}

impl LogFile {
    fn new(dir: &Path, number: u64, file: Arc<File>) -> LogFile {
        LogFile { number, file, path: dir.join(spare::file_name(number)).into() }
    }
}

struct Writer {
    file: Arc<File>,
    direct: DirectFile,
    /// Number of the file.
    number: u64,
    /// Used length of the file in bytes.
    end: u64,
    /// Capacity of the file in bytes.
    room: u64,
    /// Length of the file in bytes. Less than `room` while a file without preallocation grows.
    length: u64,
    /// Number of the next frame.
    next: u64,
    frame: Frame,
    compressor: EntryCompressor,
    copies: DictionaryCopies,
    /// Moving average of the sizes of frames, in bytes.
    mean_frame: u64,
    /// Changes that wait for the next frame. Each replaces an earlier one of its kind.
    pending: Vec<LogChange>,
    preparation: Option<Preallocation>,
    read_back: ReadBack,
    mark: Option<EndMark>,
    /// The entry that was written last.
    last: Option<LogId>,
    /// Set after a failed write. The content of the disk is unknown then.
    failed: bool,
}

impl Writer {
    fn position(&self) -> WritePosition {
        WritePosition { file: self.number, used: self.end, next_frame: self.next }
    }
}

impl SegmentDisk {
    /// Opens or creates the log in `dir`, without a mark of its end.
    #[cfg(test)]
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        SegmentDisk::inspect(dir)?.map_or_else(|| SegmentDisk::create(dir, None), |log| log.repair(None))
    }

    /// Reads the log in `dir` without changing any file. `None` if there is no log.
    ///
    /// # Errors
    /// The text names the directory or file, and the corrupted part.
    pub(crate) fn inspect(dir: &Path) -> io::Result<Option<InspectedLog>> {
        recovery::inspect(dir).map_err(|error| named(dir, error))
    }

    /// Creates an empty log in `dir`, which has none. Its end is recorded in the file `mark`.
    pub(crate) fn create(dir: &Path, mark: Option<PathBuf>) -> io::Result<Self> {
        recovery::create(dir, mark).map_err(|error| named(dir, error))
    }

    /// A log whose next frame follows the first `used` bytes of `file`.
    fn of(dir: &Path, shared: Shared, file: Arc<File>, used: u64) -> Self {
        let LogEnd { frames, file: number, length } = shared.end;
        let writer = Writer {
            file,
            direct: DirectFile::default(),
            number,
            end: used,
            room: length.max(FIRST),
            length,
            next: frames + 1,
            frame: Frame::default(),
            compressor: EntryCompressor::default(),
            copies: DictionaryCopies::default(),
            mean_frame: 0,
            pending: Vec::new(),
            preparation: None,
            read_back: ReadBack::new(),
            mark: None,
            last: None,
            failed: false,
        };
        let writer = Mutex::new(writer);
        let shared = RwLock::new(shared);
        SegmentDisk { dir: dir.to_owned(), fsync: true, writer, shared }
    }

    fn with_mark(mut self, mark: Option<EndMark>) -> Self {
        self.writer.get_mut().mark = mark;
        self
    }

    /// With `false` no write is synced.
    pub(crate) fn with_fsync(mut self, fsync: bool) -> Self {
        self.fsync = fsync;
        self
    }

    /// Compresses the values of new entries once `switch` is on.
    pub(crate) fn with_compression(mut self, switch: CompressionSwitch) -> Self {
        self.writer.get_mut().compressor.switch = switch;
        self
    }

    /// The change that marks the log as compressed, unless it has that mark.
    fn compression_mark(&self) -> Option<LogChange> {
        let identity = self.shared.read().index.meta(Meta::Identity)?;
        let (_, rest) = identity.split_first().filter(|(version, _)| **version != COMPRESSED_LOG_VERSION)?;
        Some(LogChange::Meta { name: Meta::Identity, record: [&[COMPRESSED_LOG_VERSION], rest].concat() })
    }

    /// Writes one frame. Starts a new file if the current one is full or `fresh` is set, and removes files that are no
    /// longer needed.
    fn store(&self, writer: &mut Writer, changes: &[LogChange], fresh: bool) -> io::Result<()> {
        if writer.failed {
            return Err(self.failed(writer.number, &io::Error::other("a write has failed before")));
        }
        // After an early return the content of the disk is unknown.
        writer.failed = true;
        let compression = writer.compressor.switch.get();
        if compression != Compression::NEVER {
            writer.pending.extend(self.compression_mark());
        }
        let pending = std::mem::take(&mut writer.pending);
        let all = || pending.iter().chain(changes);
        writer.frame.begin(writer.next);
        let bytes: usize = all().map(weight).sum();
        let files = if fresh || writer.end > 0 && writer.end + writer.frame.size_with(bytes) as u64 > writer.room {
            let file = self.turn(writer, fresh).map_err(|e| self.failed(writer.number + 1, &e))?;
            let shared = self.shared.read();
            for name in METAS {
                if let Some(record) = shared.index.meta(name) {
                    push(&mut writer.frame, &LogChange::Meta { name, record: record.to_vec() })?;
                }
            }
            Some(file)
        } else {
            None
        };
        let mut places = Vec::with_capacity(changes.len());
        let start = writer.end / SECTOR as u64 * DATA as u64;
        for change in all() {
            if let LogChange::Put { index, record } = change {
                writer.last = codec::entry_id(record);
                let at = start + (writer.frame.position() + PUT_HEAD) as u64;
                let (compressed, values) = writer.compressor.compress(compression, record, writer.number, at).unzip();
                // A longer record is refused before it gets into a frame.
                let length = compressed.as_ref().unwrap_or(record).len() as u32;
                places.push((
                    *index,
                    RecordLocation { file: writer.number, at, length, values: values.unwrap_or_default() },
                ));
                if let Some(record) = compressed {
                    #[cfg(feature = "sim")]
                    crate::sim::compressed();
                    push(&mut writer.frame, &LogChange::Put { index: *index, record })?;
                    continue;
                }
            }
            push(&mut writer.frame, change)?;
        }
        let raw = writer.frame.finish().ok_or_else(too_long)?;
        let number = writer.number;
        let path = || self.dir.join(spare::file_name(number));
        let size = raw.len() as u64;
        let written = if self.fsync {
            writer.direct.write(number, path, raw, writer.end).and_then(|taken| match taken {
                DirectWrite::Synced => Ok(()),
                DirectWrite::Written => writer.file.sync_data(),
                DirectWrite::Refused => {
                    writer.file.write_all_at(raw, writer.end).and_then(|()| writer.file.sync_data())
                }
            })
        } else {
            // The write has to go through the page cache.
            writer.file.write_all_at(raw, writer.end)
        };
        written.map_err(|e| self.failed(writer.number, &e))?;
        writer.read_back.written(&writer.file, writer.end..writer.end + size);
        writer.end += size;
        writer.mean_frame = (7 * writer.mean_frame + size) / 8;
        writer.length = writer.length.max(writer.end);
        let end = LogEnd { frames: writer.next, file: writer.number, length: writer.length };
        writer.next += 1;
        let added = places.len();
        let (gone, summary) = {
            let mut shared = self.shared.write();
            shared.end = end;
            shared.files.extend(files);
            let mut places = places.into_iter();
            for change in all() {
                shared.apply(change, &mut places).map_err(|e| self.failed(writer.number, &io::Error::other(e)))?;
            }
            (shared.unneeded(), shared.summary(writer.last))
        };
        if let Some(mark) = &mut writer.mark {
            mark.advance(end, summary, self.fsync)?;
        }
        writer.failed = false;
        self.recycle(writer, gone, !fresh);
        self.copy_dictionaries(writer, added);
        if writer.preparation.is_none() && writer.end > writer.room / 2 {
            let zeros = writer.mean_frame < if is_linked(&writer.file) { LINKED_WITHOUT_ZEROS } else { WITHOUT_ZEROS };
            writer.preparation =
                Preallocation::begin(self.dir.clone(), writer.number + 1, next_size(writer.room), zeros);
        } else if writer.end > writer.room - writer.room / 8 {
            writer.preparation.iter_mut().for_each(Preallocation::hurry);
        }
        Ok(())
    }

    /// The log is complete without the copies, so a failure does not end it.
    fn copy_dictionaries(&self, writer: &mut Writer, added: usize) {
        let shared = self.shared.read();
        let Some(log) = shared.files.iter().find(|log| Some(log.number) == shared.index.oldest_file()) else { return };
        if let Err(error) = writer.copies.update(&self.dir, &shared.index, &log.file, added) {
            tracing::warn!("log {}: a dictionary has no second copy: {error}", self.dir.display());
        }
    }

    /// Writes one frame to a new, small file, and leaves no file for reuse.
    fn store_in_new_file(&self, writer: &mut Writer, changes: &[LogChange]) -> io::Result<()> {
        let bytes = changes.iter().map(weight).sum::<usize>().div_ceil(DATA) * SECTOR;
        self.check_space(bytes as u64).map_err(|e| self.failed(writer.number + 1, &e))?;
        // First, because a large frame starts the preparation of the next file, which would take this one.
        if_present(fs::remove_file(self.dir.join(SPARE))).map_err(|e| self.failed(writer.number, &e))?;
        self.store(writer, changes, true)
    }

    /// Switches to the next file.
    fn turn(&self, writer: &mut Writer, small: bool) -> io::Result<LogFile> {
        let number = writer.number + 1;
        let prepared = writer.preparation.take().and_then(Preallocation::end);
        let (file, length, room) = match prepared {
            Some(file) if !small => {
                let length = file.metadata()?.len() / SECTOR as u64 * SECTOR as u64;
                (file, length, length.max(FIRST))
            }
            // An empty file grows while it is written.
            _ => {
                let file = spare::create(&self.dir.join(spare::file_name(number)))?;
                spare::sync_dir(&self.dir)?;
                (file, 0, if small { FIRST } else { next_size(writer.room) })
            }
        };
        writer.file = Arc::new(file);
        (writer.number, writer.end, writer.room, writer.length) = (number, 0, room, length);
        Ok(LogFile::new(&self.dir, number, writer.file.clone()))
    }

    /// With `may_reuse` it keeps one of the removed files, if that has a suitable size and nothing else reads it.
    fn recycle(&self, writer: &Writer, gone: Vec<LogFile>, may_reuse: bool) {
        for LogFile { number, file, mut path } in gone {
            // In this order, because a link is made before the clone of the path is dropped.
            let is_free = Arc::get_mut(&mut path).is_some() && !is_linked(&file);
            let size = file.metadata().map_or(0, |meta| meta.len());
            let fits = (next_size(writer.room)..=2 * LARGEST).contains(&size);
            let done = match Arc::try_unwrap(file) {
                Ok(_) if may_reuse && fits && is_free => fs::rename(&path, self.dir.join(SPARE)),
                _ => fs::remove_file(&path),
            };
            if let Err(error) = done.and(copies::remove(&self.dir, number)) {
                // The next start ignores the file.
                tracing::warn!("log {}: {error}", path.display());
            }
        }
    }

    /// Fails if the disk has no room for a new file with `bytes` bytes. A write that fails would end the log.
    fn check_space(&self, bytes: u64) -> io::Result<()> {
        let is_full = fs::free_bytes(&self.dir).is_some_and(|free| free < bytes + FIRST);
        if is_full { Err(rustix::io::Errno::NOSPC.into()) } else { Ok(()) }
    }

    fn failed(&self, number: u64, error: &io::Error) -> io::Error {
        let text = format!("log {}: {error}", self.dir.join(spare::file_name(number)).display());
        io::Error::new(error.kind(), Cause::of(error).explain(text))
    }
}

/// Adds the directory to an error of the operating system. Errors about the content name their file already.
fn named(dir: &Path, error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::Unsupported => error,
        kind => io::Error::new(kind, Cause::of(&error).explain(format!("log {}: {error}", dir.display()))),
    }
}

impl Shared {
    /// Applies a change to the index. `places` has the locations of new entries.
    fn apply(
        &mut self,
        change: &LogChange,
        places: &mut impl Iterator<Item = (u64, RecordLocation)>,
    ) -> Result<(), String> {
        match change {
            LogChange::Put { .. } => {
                let Some((index, place)) = places.next() else { return Err("an entry has no place".to_owned()) };
                self.index.put(index, place)?;
            }
            LogChange::Truncate { from } => self.index.truncate(*from),
            LogChange::Purge { upto } => self.index.purge(*upto),
            LogChange::Meta { name, record } => self.index.set(*name, Bytes::copy_from_slice(record)),
        }
        Ok(())
    }

    /// `written` is the entry that was written last.
    fn summary(&self, written: Option<LogId>) -> Summary {
        let id = |name| codec::decode_log_id(&self.index.meta(name)?).ok();
        Summary {
            identity: self.index.meta(Meta::Identity),
            vote: self.index.meta(Meta::Vote).and_then(|record| codec::decode_vote(&record).ok()),
            last: written.max(id(Meta::Purged)).max(id(Meta::Lost)),
        }
    }

    /// Removes the files before the first one with an entry, but never the current file.
    fn unneeded(&mut self) -> Vec<LogFile> {
        let oldest = self.index.oldest_file().unwrap_or(u64::MAX);
        let count = self.files.iter().take_while(|file| file.number < oldest).count();
        self.files.drain(..count.min(self.files.len().saturating_sub(1))).collect()
    }
}

fn next_size(room: u64) -> u64 {
    (room * 2).clamp(FIRST, LARGEST)
}

/// Upper bound for the size of a change in a frame, in bytes.
fn weight(change: &LogChange) -> usize {
    PUT_HEAD
        + match change {
            LogChange::Put { record, .. } => record.len(),
            LogChange::Meta { record, .. } => record.len(),
            LogChange::Truncate { .. } | LogChange::Purge { .. } => 0,
        }
}

fn push(frame: &mut Frame, change: &LogChange) -> io::Result<()> {
    let (start, parts) = record::encode(change).ok_or_else(too_long)?;
    frame.push(start.bytes());
    parts.into_iter().for_each(|part| frame.push(part));
    Ok(())
}

fn too_long() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, "a record of 4 GiB or more does not fit into the log")
}

fn supersedes(new: &LogChange, old: &LogChange) -> bool {
    match (new, old) {
        (LogChange::Purge { upto }, LogChange::Purge { upto: before }) => upto >= before,
        (LogChange::Meta { name, .. }, LogChange::Meta { name: before, .. }) => name == before,
        _ => false,
    }
}

impl Disk for SegmentDisk {
    fn write(&self, changes: &[LogChange], sync: bool) -> io::Result<()> {
        let writer = &mut *self.writer.lock();
        let may_wait = |change: &LogChange| matches!(change, LogChange::Purge { .. } | LogChange::Meta { .. });
        if sync || !changes.iter().all(may_wait) {
            return self.store(writer, changes, false);
        }
        let mut shared = self.shared.write();
        for change in changes {
            shared.apply(change, &mut std::iter::empty()).map_err(io::Error::other)?;
            writer.pending.retain(|old| !supersedes(change, old));
            writer.pending.push(change.clone());
        }
        drop(shared);
        self.copy_dictionaries(writer, 0);
        Ok(())
    }

    fn meta(&self, name: Meta) -> io::Result<Option<Bytes>> {
        Ok(self.shared.read().index.meta(name))
    }

    fn bounds(&self) -> io::Result<Option<(u64, u64)>> {
        Ok(self.shared.read().index.bounds())
    }

    fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<(u64, Bytes)>> {
        let mut places = Vec::new();
        {
            let shared = self.shared.read();
            let Some((first, last)) = shared.index.bounds() else { return Ok(Vec::new()) };
            let mut bytes = 0;
            for index in range.start.max(first)..range.end.min(last + 1) {
                let Some(place) = shared.index.place(index) else { break };
                bytes += place.values.expanded_length(place.length as usize);
                if bytes > max_bytes && !places.is_empty() {
                    break;
                }
                let Some(file) = shared.files.iter().rfind(|file| file.number == place.file) else { break };
                places.push((index, place, file.file.clone()));
            }
        }
        let mut expander = Expander::default();
        let read = |(index, place, file): (u64, RecordLocation, Arc<File>)| {
            let read = |at, length| read_data(&file, at, length);
            let stored = read(place.at, place.length as usize);
            let read_copy =
                |at, length| copies::read(&self.dir, place.file, at, length).map_or_else(|| read(at, length), Ok);
            let record = stored.map(Bytes::from).and_then(|stored| {
                let expanded = expander.expand(stored.clone(), place.file, place.at, &read);
                expanded.or_else(|_| expander.expand(stored, place.file, place.at, &read_copy))
            });
            let unreadable = |error: io::Error| match Cause::of_read(&error) {
                Cause::Damage => io::Error::new(io::ErrorKind::InvalidData, error),
                _ => error,
            };
            Ok((index, record.map_err(|e| self.failed(place.file, &unreadable(e)))?))
        };
        places.into_iter().map(read).collect()
    }

    fn locate(&self, index: u64, commands: &Bytes) -> Option<LoggedEntry> {
        // Without syncs the state could keep a pointer to data that a power failure loses.
        if !self.fsync {
            return None;
        }
        // An entry is in the index from the end of its sync on.
        let shared = self.shared.read();
        let place = shared.index.place(index)?;
        let head = place.values.expanded_length(place.length as usize).checked_sub(commands.len())?;
        let offset = place.at + place.values.prefix_length() + head as u64;
        let file = shared.files.iter().rfind(|file| file.number == place.file)?;
        Some(LoggedEntry::new(file.path.clone(), offset, commands.clone()).with_compressed(&place.values))
    }

    fn compact(&self) -> io::Result<()> {
        // In a new frame a damaged entry would get a valid checksum, and no check would find it.
        let is_intact = self.verify(&mut |_| true)?.is_none();
        let writer = &mut *self.writer.lock();
        let bounds = self.shared.read().index.bounds();
        let mut kept = Vec::new();
        if let Some((first, last)) = bounds.filter(|_| is_intact) {
            let entries = self.read(first..last + 1, REWRITTEN)?;
            if entries.len() as u64 == last - first + 1 {
                kept.extend(entries.into_iter().map(|(index, record)| LogChange::Put { index, record: record.into() }));
            }
        }
        self.store_in_new_file(writer, &kept)
    }

    fn verify(&self, pace: &mut dyn FnMut(usize) -> bool) -> io::Result<Option<String>> {
        let position = self.writer.lock().position();
        self.check_frames(position, pace)
    }

    fn begin_file(&self) -> io::Result<()> {
        self.store_in_new_file(&mut self.writer.lock(), &[])
    }

    #[cfg(feature = "sim")]
    fn settle(&self) -> futures_util::future::BoxFuture<'_, ()> {
        Box::pin(fs::settle(&self.dir))
    }

    fn close(&self) {
        let writer = &mut *self.writer.lock();
        if let (Some(mark), false) = (&writer.mark, std::mem::replace(&mut writer.failed, true))
            && let Err(error) = mark.close()
        {
            tracing::warn!("{error}");
        }
    }

    fn read_set_aside(&self, fetched: &[StoredEntry]) -> io::Result<Vec<Run>> {
        damaged::read_set_aside(&self.dir, fetched).map_err(|error| named(&self.dir, error))
    }

    fn remove_set_aside(&self) -> io::Result<()> {
        recovery::remove_set_aside(&self.dir).map_err(|error| named(&self.dir, error))
    }

    fn size(&self) -> u64 {
        let names = fs::names(&self.dir).unwrap_or_default();
        names.iter().map(|name| fs::metadata(self.dir.join(name)).map_or(0, |meta| meta.len())).sum()
    }

    fn uncompressed_size(&self) -> u64 {
        let length = |place: &RecordLocation| place.values.expanded_length(place.length as usize) as u64;
        let entries: u64 = self.shared.read().index.places().iter().map(length).sum();
        entries.max(self.size())
    }

    fn place(&self) -> String {
        format!("log {}", self.dir.display())
    }
}

impl Drop for SegmentDisk {
    fn drop(&mut self) {
        // No other thread may use the directory afterwards.
        drop(self.writer.get_mut().preparation.take().and_then(Preallocation::end));
    }
}
