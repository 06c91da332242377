//! Opens a data directory in two steps: everything is read and checked, and only then repaired and opened for writing.

use std::sync::Arc;

use kelson_engine::{Engine, MemoryBackend, backend::remedy};
use parking_lot::Mutex;

use super::NodeStorage;
use crate::{
    Config, Error,
    log::{
        disk::Disk,
        memory::MemoryDisk,
        segment::{InspectedLog, Loss, Mark, SegmentDisk},
    },
    peer::DirStaging,
    repair::decision::{Damage, Refusal},
    storage::{
        dir::{DataDir, PEERS, forget_peers},
        fs,
        start_checks::StoredData,
        state_files::StateFiles,
    },
};

impl NodeStorage {
    /// Creates log and state for an import, in a directory that is marked as unfinished.
    pub(crate) fn on_disk(dir: DataDir, config: &Config) -> Result<Self, Error> {
        open_for_writing(dir, config, None, None)
    }

    /// Opens the directory of a member. No file changes if the data is refused.
    pub(super) fn checked_on_disk(dir: DataDir, config: &Config) -> Result<Self, Refusal> {
        let log = dir.inspect_log(config)?;
        let engine = load_state(&dir, config, log.as_ref())?;
        if log.is_none() {
            check_no_log(&dir, config)?;
        }
        Ok(open_for_writing(dir, config, log, Some(engine))?)
    }
}

impl DataDir {
    pub(crate) fn log_of(&self, config: &Config) -> std::path::PathBuf {
        config.log_dir.clone().unwrap_or_else(|| self.log())
    }

    /// Reads the log, and checks that it still has everything that was written to it. `None` if there is none.
    pub(crate) fn inspect_log(&self, config: &Config) -> Result<Option<InspectedLog>, Refusal> {
        let path = self.log_of(config);
        let Some(log) = SegmentDisk::inspect(&path).map_err(Refusal::of_log)? else { return Ok(None) };
        let loss = match Mark::read(&self.log_end()).map_err(Error::storage)? {
            Some(mark) => log.loss(mark.end),
            None if !fs::exists(self.path().join(PEERS)) => None,
            // Other members rely on this log, and without the mark a damaged write looks like an interrupted one.
            None if log.is_torn() => Some(Loss::LastFrame),
            None => (!fs::exists(self.log_end())).then_some(Loss::Unknown),
        };
        let what = match loss {
            None => return Ok(Some(log)),
            #[cfg(feature = "sim")]
            Some(Loss::LastFrame) if crate::sim::planted(crate::sim::Bug::LostFrameIsDropped) => return Ok(Some(log)),
            Some(Loss::LastFrame) => "has lost its last write",
            Some(Loss::Cut) => "was cut",
            Some(Loss::Unknown) => "lacks the mark of its end",
        };
        let lost = format!("log {} {what}: acknowledged writes may be lost", path.display());
        // Without syncs a power failure cuts the log. A forced new cluster takes whatever is left.
        if !config.fsync || config.force_new_cluster {
            tracing::warn!("{lost}");
            return Ok(Some(log));
        }
        let reason = format!(
            "{lost}{}put the files of the log back, or {}. A member without others starts with what is left if {} is \
             deleted",
            remedy::SEPARATOR,
            remedy::REPLACE,
            self.log_end().display()
        );
        Err(Refusal::of(Damage::Log, Error::Mismatch { path: self.path().to_owned(), reason }))
    }
}

fn load_state(dir: &DataDir, config: &Config, log: Option<&InspectedLog>) -> Result<Engine, Refusal> {
    let state = dir.newest_state();
    let backend = StateFiles::examine(&state)?.unwrap_or_else(|| Arc::new(MemoryBackend::new()));
    let empty = MemoryDisk::default();
    let disk: &dyn Disk = match log {
        Some(log) => log.disk(),
        None => &empty,
    };
    let data = StoredData { path: Some(dir.path()), disk, backend, received: dir.has_received() };
    let place = state.display().to_string();
    data.load(config).map_err(|mut refusal| {
        if let Error::Engine(kelson_engine::Error::Storage(text)) = &mut refusal.error
            && !text.contains(&place)
        {
            *text = format!("{place}: {text}");
        }
        refusal
    })
}

/// Checks that a directory without a log has never had one. It is not repaired: its disk may just not be mounted.
fn check_no_log(dir: &DataDir, config: &Config) -> Result<(), Error> {
    let had_log = Mark::read(&dir.log_end()).map_err(Error::storage)?.is_some_and(|mark| mark.end.has_frames());
    let has_state = fs::exists(dir.state());
    // The cluster refuses a joining member that it has known before.
    if !had_log || config.joins && !has_state {
        return Ok(());
    }
    let mut reason = format!(
        "log {} is gone: acknowledged writes may be lost{}name the log with --wal-dir if it is elsewhere, or put it \
         back. Otherwise {}",
        dir.log_of(config).display(),
        remedy::SEPARATOR,
        remedy::REPLACE
    );
    if !has_state {
        reason += ". The state is gone too: to start without any data, use an empty data directory";
    }
    Err(Error::Mismatch { path: dir.path().to_owned(), reason })
}

fn open_for_writing(
    dir: DataDir,
    config: &Config,
    log: Option<InspectedLog>,
    checked: Option<Engine>,
) -> Result<NodeStorage, Error> {
    let files = StateFiles::from_environment()?;
    if config.force_new_cluster {
        // The former members must not replace the data of the new cluster.
        forget_peers(dir.path()).map_err(|error| Error::Storage(format!("{}: {error}", dir.path().display())))?;
    }
    let has_uncertain_end = log.is_some()
        && fs::exists(dir.path().join(PEERS))
        && !Mark::read(&dir.log_end()).map_err(Error::storage)?.is_some_and(|mark| mark.is_current);
    let disk = match log {
        Some(log) => log.repair(Some(dir.log_end())),
        None => SegmentDisk::create(&dir.log_of(config), Some(dir.log_end())),
    };
    let disk = disk.map_err(Error::storage)?.with_fsync(config.fsync);
    let received = dir.adopt_received()?;
    dir.create_state()?;
    let (backend, compression) = files.open(&dir.state(), checked.is_none())?;
    let disk = Arc::new(disk.with_compression(compression));
    let staging = Arc::new(DirStaging { path: dir.path().to_owned(), files });
    Ok(NodeStorage {
        disk,
        backend,
        staging,
        received,
        has_uncertain_end,
        checked: Mutex::new(checked),
        dir: Some(dir),
    })
}
