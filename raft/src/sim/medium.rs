//! The disk of a member, which outlives its process, and its faults.

use std::{path::PathBuf, sync::Arc};

use kelson_engine::{
    Export, Reader,
    backend::{
        faulty::FaultyBackend,
        logged::{SECTOR_BYTES, SECTOR_DATA_BYTES},
    },
    compression::Compression,
};
use rustix::io::Errno;

use super::{
    image::Operation,
    volume::{Hardware, Ledger, Volume, VolumeState},
};
use crate::{
    Config, DataImport, Error,
    storage::{dir::INCOMING, fs, state_files::StateFiles},
    types::{LeaderId, LogId},
};

/// How a process ends. It can be between any two file operations of its running write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// All written data survives, synced or not, until a power cut.
    Kill,
    /// Each unsynced sector survives with a chance of `kept` in 1000.
    Power { kept: usize },
}

/// What happens to a sector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    FlippedBit,
    Garbage,
    Unreadable,
    Zeros,
    /// Its file ends before it.
    Cut,
    /// Its file is deleted, unless it is the only one.
    Removed,
}

impl Harm {
    /// Whether only the mark of the log's end can tell it from a power failure before the newest writes.
    pub fn leaves_no_trace(self) -> bool {
        matches!(self, Harm::Zeros | Harm::Cut | Harm::Removed)
    }
}

/// A sector of the log that has a frame.
#[derive(Clone, Copy, Debug)]
pub enum Place<'a> {
    Any,
    Last,
    /// The last one with this text.
    With(&'a str),
}

/// See the module documentation.
pub struct Medium(Arc<Volume>);

impl Medium {
    /// Creates an empty disk, in place of any other with this name.
    pub fn new(name: &str, hardware: Arc<dyn Hardware>, compression: Compression) -> Medium {
        Medium(Volume::mount(PathBuf::from("/").join(name), hardware, compression))
    }

    /// The data directory.
    pub fn path(&self) -> PathBuf {
        self.0.root.clone()
    }

    fn below(&self, end: usize) -> usize {
        self.0.hardware.below(end as u64) as usize
    }

    /// Closes the files of a process that has ended by itself.
    pub(super) fn close(&self) {
        let mut disk = self.0.disk.lock();
        disk.settle(usize::MAX);
        next_process(&mut disk, |_| usize::MAX);
    }

    /// Ends the process. Some of the unflushed writes of the state survive.
    pub fn crash(&self, how: Crash) {
        let disk = &mut *self.0.disk.lock();
        let done = match how {
            Crash::Power { kept: 0 } => 0,
            // Most of the time passes between a write and the end of its sync.
            _ if self.below(3) > 0 => 1,
            _ => self.below(disk.queue.len() + 1),
        };
        disk.settle(done);
        if let Crash::Power { kept } = how {
            disk.settled.lose_power(&mut || self.below(1000) < kept, &mut |raw, at| disk.ledger.record(raw, at));
            disk.boot += 1;
        }
        next_process(disk, |unflushed| self.below(unflushed + 1));
    }

    /// Replaces the disk of a stopped member by an empty one.
    pub fn wipe(&self) {
        let mut disk = self.0.disk.lock();
        let old = std::mem::take(&mut *disk);
        disk.process = old.process + 1;
        disk.ledger = Ledger { is_closed: true, ..old.ledger };
    }

    /// Replaces the disk of a stopped member by one with a snapshot of `from`, like `kelson snapshot restore` for the
    /// member and the founders in `config`.
    ///
    /// # Errors
    /// As [`DataImport::finish`].
    pub fn restore(&self, config: Config, from: &Reader) -> Result<(), Error> {
        self.wipe();
        let founding = DataImport::begin(config)?;
        let (importer, revision, compacted) = from.export(|export: &Export| {
            let mut importer = founding.importer(export.compacted_revision())?;
            export.writes(|kept| importer.write(kept))?;
            export.leases(|lease| importer.lease(lease))?;
            Ok::<_, Error>((importer, export.revision(), export.compacted_revision()))
        })?;
        founding.finish(importer, revision, compacted)
    }

    /// Refuses every change after the next `operations`, as a full or a failing disk.
    pub fn break_after(&self, operations: u64, is_full: bool) {
        self.0.disk.lock().breaks = Some((operations, if is_full { Errno::NOSPC } else { Errno::IO }));
    }

    /// Ends [`Medium::break_after`].
    pub fn mend(&self) {
        self.0.disk.lock().breaks = None;
    }

    /// Whether a change was refused since the last call.
    pub fn take_failure(&self) -> bool {
        std::mem::take(&mut self.0.disk.lock().has_failed)
    }

    /// Whether the log is being written.
    pub fn is_writing(&self) -> bool {
        self.0.is_writing()
    }

    /// Whether this member is receiving a snapshot.
    pub fn is_receiving(&self) -> bool {
        // Besides the disk and this call, only the writer of the snapshot holds a reference.
        StateFiles::find(&self.path().join(INCOMING)).is_some_and(|state| Arc::strong_count(&state) > 2)
    }

    /// Whether this entry has ever been durable in the log, or was purged. After a replacement of the disk only the
    /// first disk counts: the member must not acknowledge anything afterwards.
    pub fn has_held(&self, term: u64, node_id: u64, index: u64) -> bool {
        let ledger = &self.0.disk.lock().ledger;
        ledger.entries.contains(&LogId::new(LeaderId { term, node_id }, index))
            || ledger.purged.is_some_and(|purged| purged.index >= index)
    }

    /// The state that the next start would use, unless another one has been received.
    pub fn state(&self) -> Option<Arc<FaultyBackend>> {
        StateFiles::find(&self.path().join("state"))
    }

    /// Whether the name of a file in this folder of the data directory ends with `suffix`.
    pub fn has_file(&self, folder: &str, suffix: &str) -> bool {
        let names = fs::names(&self.path().join(folder)).unwrap_or_default();
        names.iter().any(|name| name.to_string_lossy().ends_with(suffix))
    }

    /// Damages a sector of the log, and returns its file and number. `None` if there is no such sector.
    pub fn damage_log(&self, place: Place, harm: Harm) -> Option<(PathBuf, usize)> {
        let disk = &mut *self.0.disk.lock();
        disk.settle(usize::MAX);
        let is_log = |path: &&PathBuf| path.extension().is_some_and(|extension| extension == "log");
        let files: Vec<PathBuf> = disk.children(&self.path().join("log")).filter(is_log).cloned().collect();
        let mut sectors = Vec::new();
        let mut newest_tag = 1;
        for path in &files {
            let inode = disk.find(path).ok()??;
            for (number, sector) in disk.content(inode).chunks_exact(SECTOR_BYTES).enumerate() {
                // Reused files go on with older frames.
                let tag = u32::from_le_bytes(*sector.last_chunk()?);
                if tag < newest_tag {
                    break;
                }
                newest_tag = tag;
                let has = |text: &str| sector.windows(text.len()).any(|part| part == text.as_bytes());
                if !matches!(place, Place::With(text) if !has(text)) {
                    sectors.push((path, inode, number));
                }
            }
        }
        let last = sectors.len().checked_sub(1)?;
        let (path, inode, number) = sectors[if matches!(place, Place::Any) { self.below(last + 1) } else { last }];

        disk.ledger.has_damage = true;
        if harm.leaves_no_trace() {
            self.sync_mark_on(disk);
        }
        match harm {
            Harm::Unreadable => _ = disk.bad_sectors.insert((inode, number)),
            Harm::Removed if files.len() > 1 => {
                for image in [&mut disk.live, &mut disk.settled] {
                    image.apply(&Operation::SyncNames, &mut |_, _| ());
                    image.names.remove(path);
                }
            }
            _ => self.overwrite(disk, inode, number * SECTOR_BYTES, harm),
        }
        Some((path.clone(), number))
    }

    /// Makes the file that records the end of the log durable, as the kernel does after a while.
    pub fn sync_mark(&self) {
        self.sync_mark_on(&mut self.0.disk.lock());
    }

    fn sync_mark_on(&self, disk: &mut VolumeState) {
        let Ok(Some(inode)) = disk.find(&self.path().join("log-end")) else { return };
        for image in [&mut disk.live, &mut disk.settled] {
            image.apply(&Operation::Sync { inode }, &mut |_, _| ());
        }
    }

    /// Damages the file that records the end of the log.
    pub fn damage_mark(&self) {
        let disk = &mut *self.0.disk.lock();
        disk.settle(usize::MAX);
        if let Ok(Some(inode)) = disk.find(&self.path().join("log-end")) {
            self.overwrite(disk, inode, 0, Harm::Garbage);
        }
    }

    fn overwrite(&self, disk: &mut VolumeState, inode: u64, at: usize, harm: Harm) {
        let bit = self.below(8 * SECTOR_DATA_BYTES);
        let files = [&mut disk.live, &mut disk.settled].into_iter().filter_map(|image| image.files.get_mut(&inode));
        for bytes in files.flat_map(|file| [&mut file.cached, &mut file.durable]) {
            let sector = bytes.iter_mut().skip(at).take(SECTOR_BYTES);
            match harm {
                Harm::FlippedBit => sector.skip(bit / 8).take(1).for_each(|byte| *byte ^= 1 << (bit % 8)),
                Harm::Garbage => sector.for_each(|byte| *byte = 0xa5),
                Harm::Zeros => sector.for_each(|byte| *byte = 0),
                _ => bytes.truncate(at),
            }
        }
    }
}

/// `kept` chooses how many of the unflushed writes of a state survive.
fn next_process(disk: &mut VolumeState, kept: impl Fn(usize) -> usize) {
    disk.process += 1;
    disk.settled.collect();
    disk.live.clone_from(&disk.settled);
    disk.states.retain(|inode, _| disk.settled.can_name(*inode));
    disk.states.values_mut().for_each(|state| *state = Arc::new(state.crashed(kept(state.unflushed()))));
}
