//! Prepares the next log file while the current one is being filled, so that no write has to wait for it.
//!
//! The file is a recycled one with purged entries, or for small frames a new one filled with zeros. Overwriting
//! existing blocks does not change file system metadata, so a sync only writes the data. This reduces the duration of a
//! 4 KiB write by 30 % and makes no difference for 128 KiB.
//!
//! The zeros share the disk with the log, whose sync has up to three steps that each wait behind them. So they are
//! written in small pieces with pauses, and those that are missing when the file is needed are left out.

use std::{
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    time::Instant,
};

use aligned_vec::{AVec, ConstAlign};
use kelson_engine::backend::remedy::Cause;

use super::direct::ALIGNMENT;
use crate::storage::fs::{self, File, OpenOptions};

/// Bytes of zeros per write. A sync of the log may have to wait for one.
const PIECE: usize = 64 << 10;
/// The pause after a piece is so many times as long as its write.
const PAUSE_FACTOR: u32 = 7;

pub(super) fn file_name(number: u64) -> String {
    format!("{number:016x}.log")
}

/// Name of a file that a repair has set aside, because other members may need its entries.
pub(super) fn set_aside_name(number: u64) -> String {
    format!("{number:016x}{SET_ASIDE}")
}

pub(super) const LOG: &str = ".log";
pub(super) const SET_ASIDE: &str = ".damaged";

/// Number in the name of a file with this suffix; `None` for other files.
pub(super) fn number_of(name: &str, suffix: &str) -> Option<u64> {
    let digits = name.strip_suffix(suffix).filter(|digits| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok()
}

/// The numbers of the files with this suffix, in ascending order.
pub(super) fn numbers_with(dir: &Path, suffix: &str) -> io::Result<Vec<u64>> {
    let mut found: Vec<u64> = fs::names(dir)?.iter().filter_map(|name| number_of(name.to_str()?, suffix)).collect();
    found.sort_unstable();
    Ok(found)
}

/// Name of a purged file that waits for reuse.
pub(super) const SPARE: &str = "spare";
pub(super) const UNFINISHED: &str = "unfinished";

/// Syncs the directory, which makes created and removed files durable.
pub(super) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Creates an empty log file. Truncates a preallocated one.
pub(super) fn create(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)
}

pub(super) fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).open(path)
}

/// Preallocation of a file on a thread of its own.
pub(super) struct Preallocation {
    #[cfg(not(feature = "sim"))]
    thread: std::thread::JoinHandle<io::Result<File>>,
    #[cfg(feature = "sim")]
    prepared: io::Result<File>,
    /// Closed when the file is soon needed.
    unneeded: Option<SyncSender<()>>,
}

impl Preallocation {
    /// Starts the preparation of file `number`: the spare file, or a new one of `size` bytes. `None` if no thread can
    /// be started.
    #[cfg(not(feature = "sim"))]
    pub(super) fn begin(dir: PathBuf, number: u64, size: u64, zeros: bool) -> Option<Preallocation> {
        let (unneeded, needed) = sync_channel(0);
        let work = move || prepare(&dir, number, size, zeros.then_some(&needed));
        let thread = std::thread::Builder::new().name("kelson-log-next".to_owned()).spawn(work);
        thread.ok().map(|thread| Preallocation { thread, unneeded: Some(unneeded) })
    }

    /// A simulation has no threads. The file gets its first zeros.
    #[cfg(feature = "sim")]
    pub(super) fn begin(dir: PathBuf, number: u64, size: u64, zeros: bool) -> Option<Preallocation> {
        let (_, needed) = sync_channel(0);
        Some(Preallocation { prepared: prepare(&dir, number, size, zeros.then_some(&needed)), unneeded: None })
    }

    /// Leaves out the remaining zeros, so that the file is synced before a write needs it.
    pub(super) fn hurry(&mut self) {
        self.unneeded = None;
    }

    /// Waits for the file. `None` if the preparation has failed. Then the file is created on demand, which reports an
    /// error of the disk.
    pub(super) fn end(mut self) -> Option<File> {
        self.hurry();
        #[cfg(feature = "sim")]
        return self.prepared.ok();
        #[cfg(not(feature = "sim"))]
        self.thread.join().ok()?.ok()
    }
}

/// A new file gets zeros until the channel `zeros` is closed.
fn prepare(dir: &Path, number: u64, size: u64, zeros: Option<&Receiver<()>>) -> io::Result<File> {
    let path = dir.join(file_name(number));
    let spare = dir.join(SPARE);
    if fs::rename(&spare, &path).is_ok() {
        sync_dir(dir)?;
        return open(&path);
    }
    let unfinished = dir.join(UNFINISHED);
    let made = make(&unfinished, size, zeros).and_then(|file| {
        fs::rename(&unfinished, &path)?;
        sync_dir(dir)?;
        Ok(file)
    });
    if let Err(error) = &made {
        let text = format!("log {}: the next file cannot be prepared: {error}", dir.display());
        tracing::warn!("{}", Cause::of(error).explain(text));
        // Its blocks may be needed by the current file.
        let _ = fs::remove_file(&unfinished);
        let _ = fs::remove_file(&path);
    }
    made
}

fn make(path: &Path, size: u64, zeros: Option<&Receiver<()>>) -> io::Result<File> {
    let file = create(path)?;
    // Allocates all blocks or none: a nearly full disk is not filled up, not even for a moment.
    match (fs::allocate(&file, size), zeros) {
        (Ok(()), None) => {}
        (Ok(()), Some(_)) => clear(path, &file, size, zeros)?,
        // Without zeros the file would have no blocks.
        (Err(rustix::io::Errno::OPNOTSUPP), _) => clear(path, &file, size, None)?,
        (Err(error), _) => return Err(error.into()),
    }
    file.sync_all()?;
    // The file is overwritten by direct writes, so its pages are not needed in the page cache.
    fs::advise(&file, 0, 0, rustix::fs::Advice::DontNeed);
    Ok(file)
}

/// Writes zeros, directly if possible. With a channel it pauses after each piece, and stops once that is closed.
fn clear(path: &Path, file: &File, size: u64, needed: Option<&Receiver<()>>) -> io::Result<()> {
    let mut zeros: AVec<u8, ConstAlign<ALIGNMENT>> = AVec::new(ALIGNMENT);
    zeros.resize(PIECE, 0);
    let direct = rustix::fs::OFlags::DIRECT.bits().cast_signed();
    let mut past_cache = OpenOptions::new().write(true).custom_flags(direct).open(path).ok();
    let mut at = 0;
    while at < size {
        let piece = &zeros[..PIECE.min((size - at) as usize)];
        let began = Instant::now();
        match past_cache.as_ref().unwrap_or(file).write_all_at(piece, at) {
            Ok(()) => at += piece.len() as u64,
            Err(error) if error.kind() == io::ErrorKind::InvalidInput && past_cache.is_some() => past_cache = None,
            Err(error) => return Err(error),
        }
        let pause = PAUSE_FACTOR * began.elapsed();
        if needed.is_some_and(|needed| needed.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected)) {
            break;
        }
    }
    Ok(())
}

/// Removes the file of an interrupted preparation.
pub(super) fn clean(dir: &Path) {
    // The file rarely exists.
    let _ = fs::remove_file(dir.join(UNFINISHED));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_made_of_zeros_or_of_the_spare_one_and_failing_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let make =
            |number, size, zeros| Preallocation::begin(dir.path().to_owned(), number, size, zeros).unwrap().end();
        let begin = |number, size| make(number, size, true);
        for (number, zeros) in [(2, false), (3, true)] {
            assert_eq!(make(number, 100_000, zeros).unwrap().metadata().unwrap().len(), 100_000);
            assert!(fs::read(dir.path().join(file_name(number))).unwrap().iter().all(|byte| *byte == 0));
        }
        fs::write(dir.path().join(SPARE), b"used before").unwrap();
        assert_eq!(begin(4, 100_000).unwrap().metadata().unwrap().len(), 11);
        assert!(!dir.path().join(SPARE).exists());
        fs::create_dir(dir.path().join(file_name(5))).unwrap();
        assert!(begin(5, 10).is_none() && !dir.path().join(UNFINISHED).exists());
    }

    #[test]
    fn zeros_end_when_the_file_is_needed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let size = 3 * PIECE as u64;
        let written = |needed| {
            clear(&path, &create(&path).unwrap(), size, needed).unwrap();
            fs::metadata(&path).unwrap().len()
        };
        let (_unneeded, open) = sync_channel(0);
        let (_, closed) = sync_channel(0);
        assert_eq!([None, Some(&open), Some(&closed)].map(written), [size, size, PIECE as u64]);
    }

    #[test]
    fn names_are_numbers() {
        assert_eq!(number_of(&file_name(77), LOG), Some(77));
        for name in ["77.log", "000012.log", "spare", "zzzzzzzzzzzzzzzz.log"] {
            assert_eq!(number_of(name, LOG), None);
        }
    }
}
