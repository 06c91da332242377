//! A simulated disk with a file system.
//!
//! The code under test calls it without waiting. So that a write of the log takes time all the same, its operations are
//! seen at once but stay in a queue until they have settled. A crash drops any end of that queue.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::Duration,
};

use kelson_engine::{
    backend::{faulty::FaultyBackend, logged::SECTOR_BYTES},
    compression::Compression,
};
use parking_lot::Mutex;
use rustix::io::Errno;

use super::image::{Image, Names, Operation};
use crate::{log::segment::LogRemains, types::LogId};

thread_local! {
    static MOUNTS: RefCell<BTreeMap<PathBuf, Weak<Volume>>> = const { RefCell::new(BTreeMap::new()) };
    static TAKES_TIME: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`, whose file operations settle later.
pub(crate) fn taking_time<T>(work: impl FnOnce() -> T) -> T {
    TAKES_TIME.set(true);
    let result = work();
    TAKES_TIME.set(false);
    result
}

/// The properties of a disk that the simulation chooses.
pub trait Hardware: Send + Sync + 'static {
    /// A random number below `end`.
    fn below(&self, end: u64) -> u64;

    /// The duration of the next synced write.
    fn sync_time(&self) -> Duration;

    /// The time until the next received snapshot is on stable storage.
    fn flush_time(&self) -> Duration;
}

pub(crate) struct Volume {
    pub(super) root: PathBuf,
    pub(crate) hardware: Arc<dyn Hardware>,
    pub(crate) compression: Compression,
    pub(crate) disk: Mutex<VolumeState>,
}

#[derive(Default)]
pub(crate) struct VolumeState {
    /// What the process sees.
    pub(super) live: Image,
    /// The same before the operations of `queue`.
    pub(super) settled: Image,
    pub(super) queue: Vec<Operation>,
    /// Number of the process, and of the boot. The files of an earlier process are closed.
    pub(crate) process: u64,
    pub(crate) boot: u64,
    inodes: u64,
    /// The inodes and numbers of the sectors that cannot be read until they are written.
    pub(super) bad_sectors: BTreeSet<(u64, usize)>,
    /// Number of operations after which all others fail with this error.
    pub(super) breaks: Option<(u64, Errno)>,
    pub(super) has_failed: bool,
    /// The states, by the inode of their file `CURRENT`.
    pub(crate) states: BTreeMap<u64, Arc<FaultyBackend>>,
    pub(super) ledger: Ledger,
}

/// What has ever been durable in the log, whatever has happened to it since.
#[derive(Default)]
pub(super) struct Ledger {
    pub(super) entries: BTreeSet<LogId>,
    pub(super) purged: Option<LogId>,
    /// Set when the disk is replaced.
    pub(super) is_closed: bool,
    /// Set by injected damage to the log. That also reaches later entries which use the sector as their dictionary.
    pub(super) has_damage: bool,
}

impl Ledger {
    pub(super) fn record(&mut self, raw: &[u8], at: usize) {
        if !self.is_closed {
            let written = LogRemains::of_file(raw, at);
            self.entries.extend(written.runs.iter().flatten().map(|entry| entry.id));
            if self.has_damage {
                self.entries.extend(&written.undecodable);
            }
            self.purged = self.purged.max(written.purged);
        }
    }
}

impl Volume {
    /// Creates an empty disk with the directory `root`, for this thread.
    pub(super) fn mount(root: PathBuf, hardware: Arc<dyn Hardware>, compression: Compression) -> Arc<Volume> {
        let volume = Arc::new(Volume { root: root.clone(), hardware, compression, disk: Mutex::default() });
        MOUNTS.with_borrow_mut(|mounts| mounts.insert(root, Arc::downgrade(&volume)));
        volume
    }

    pub(crate) fn of(path: &Path) -> io::Result<Arc<Volume>> {
        let volume = MOUNTS.with_borrow(|mounts| path.ancestors().find_map(|root| mounts.get(root)?.upgrade()));
        volume.ok_or_else(|| Errno::NOENT.into())
    }

    /// Lets the duration of the queued operations pass.
    pub(crate) async fn settle(&self) {
        if self.is_writing() {
            tokio::time::sleep(self.hardware.sync_time()).await;
            self.disk.lock().settle(usize::MAX);
        }
    }

    pub(super) fn is_writing(&self) -> bool {
        !self.disk.lock().queue.is_empty()
    }
}

impl VolumeState {
    /// Completes the first `count` operations of the queue, and drops the others.
    pub(super) fn settle(&mut self, count: usize) {
        for operation in self.queue.drain(..).take(count) {
            self.settled.apply(&operation, &mut |raw, at| self.ledger.record(raw, at));
        }
    }

    fn run(&mut self, operation: Operation) -> io::Result<()> {
        match &mut self.breaks {
            Some((0, error)) => {
                self.has_failed = true;
                return Err((*error).into());
            }
            Some((left, _)) => *left -= 1,
            None => {}
        }
        self.live.apply(&operation, &mut |_, _| ());
        self.queue.push(operation);
        if self.queue.len() == 1 && !TAKES_TIME.get() {
            self.settle(1);
        }
        Ok(())
    }

    /// The inode of a file; `None` for a directory.
    pub(crate) fn find(&self, path: &Path) -> io::Result<Option<u64>> {
        self.live.names.get(path).copied().ok_or_else(|| Errno::NOENT.into())
    }

    pub(crate) fn children(&self, dir: &Path) -> impl Iterator<Item = &PathBuf> {
        self.live.names.keys().filter(move |path| path.parent() == Some(dir))
    }

    pub(crate) fn rename(&mut self, change: impl FnOnce(&mut Names)) -> io::Result<()> {
        let mut names = self.live.names.clone();
        change(&mut names);
        if names == self.live.names { Ok(()) } else { self.run(Operation::Rename(names)) }
    }

    pub(crate) fn create(&mut self, path: &Path) -> io::Result<u64> {
        self.find(path.parent().unwrap_or(path))?;
        self.inodes += 1;
        let inode = self.inodes;
        self.rename(|names| _ = names.insert(path.to_owned(), Some(inode))).map(|()| inode)
    }

    pub(crate) fn content(&self, inode: u64) -> &[u8] {
        self.live.files.get(&inode).map_or(&[], |file| &file.cached)
    }

    pub(crate) fn read(&self, inode: u64, at: usize, into: &mut [u8]) -> io::Result<usize> {
        let rest = self.content(inode).get(at..).unwrap_or_default();
        let length = rest.len().min(into.len());
        let sectors = (inode, at / SECTOR_BYTES)..(inode, (at + length).div_ceil(SECTOR_BYTES));
        if self.bad_sectors.range(sectors).next().is_some() {
            return Err(Errno::IO.into());
        }
        into[..length].copy_from_slice(&rest[..length]);
        Ok(length)
    }

    pub(crate) fn write(&mut self, inode: u64, at: usize, bytes: &[u8]) -> io::Result<()> {
        self.run(Operation::Write { inode, at, bytes: bytes.to_vec() })?;
        let sectors = (inode, at / SECTOR_BYTES)..(inode, (at + bytes.len()).div_ceil(SECTOR_BYTES));
        self.bad_sectors.retain(|sector| !sectors.contains(sector));
        Ok(())
    }

    pub(crate) fn resize(&mut self, inode: u64, length: usize) -> io::Result<()> {
        self.run(Operation::Resize { inode, length })
    }

    /// Syncs a file, or with `None` all directories.
    pub(crate) fn sync(&mut self, inode: Option<u64>) -> io::Result<()> {
        self.run(inode.map_or(Operation::SyncNames, |inode| Operation::Sync { inode }))
    }
}
