//! Storage of a node: log, state, and received snapshots.

mod checkpoint;
pub(crate) mod data_import;
pub(crate) mod defrag;
pub(crate) mod dir;
pub(crate) mod erasure;
mod files;
#[cfg_attr(feature = "sim", path = "../sim/fs.rs")]
pub(crate) mod fs;
#[cfg(feature = "rocksdb")]
pub(crate) mod salvage;
pub(crate) mod start_checks;
#[cfg_attr(feature = "sim", path = "../sim/state_files.rs")]
#[cfg_attr(not(any(feature = "sim", feature = "rocksdb")), path = "no_state_files.rs")]
pub(crate) mod state_files;

use std::{path::PathBuf, sync::Arc, time::Duration};

use kelson_engine::{Backend, Engine, MemoryBackend};
use parking_lot::Mutex;

use crate::{
    Config, Data, Error,
    log::{disk::Disk, memory::MemoryDisk},
    peer::{MemoryStaging, Staging},
    repair::decision::Refusal,
    runtime::task::next_round,
    storage::{dir::DataDir, start_checks::StoredData},
};

/// Interval at which the state is asked for failures. It is the default interval of the checks of leases, so that all
/// of them share a wake-up.
const MONITOR_INTERVAL: Duration = Duration::from_millis(200);

/// Storage of a node.
pub(crate) struct NodeStorage {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) backend: Arc<dyn Backend>,
    /// Storage for a snapshot that another member sends.
    pub(crate) staging: Arc<dyn Staging>,
    /// Whether the state is a received snapshot, so that the log may have to be adapted.
    pub(crate) received: bool,
    /// Whether the member has others, and nothing shows that its log still has the last write.
    pub(crate) has_uncertain_end: bool,
    /// The state, if it was loaded and checked before the files were opened for writing.
    checked: Mutex<Option<Engine>>,
    /// Holds the lock of the data directory until the node has stopped.
    pub(crate) dir: Option<DataDir>,
}

impl NodeStorage {
    /// Opens the storage of a member. Reads the whole log, and the state without the values in its segments.
    pub(crate) fn open(config: &Config) -> Result<Self, Refusal> {
        match &config.data {
            Data::Memory => Ok(NodeStorage::of(Arc::new(MemoryDisk::default()), Arc::new(MemoryBackend::new()))),
            Data::Dir(path) => NodeStorage::checked_on_disk(DataDir::open(path)?, config),
        }
    }

    /// Creates the storage of a node from parts that the caller keeps.
    pub(crate) fn of(disk: Arc<dyn Disk>, backend: Arc<dyn Backend>) -> Self {
        let staging = Arc::new(MemoryStaging::default());
        NodeStorage {
            disk,
            backend,
            staging,
            received: false,
            has_uncertain_end: false,
            checked: Mutex::default(),
            dir: None,
        }
    }

    /// Returns the state after the checks of [`StoredData::load`]. Called once.
    pub(crate) fn open_engine(&self, config: &Config) -> Result<Engine, Error> {
        let checked = self.checked.lock().take();
        let data = StoredData { path: None, disk: &*self.disk, backend: self.backend.clone(), received: self.received };
        let engine = checked.map_or_else(|| data.load(config), Ok).map_err(|refusal| refusal.error)?;
        Ok(engine.resume(self.backend.clone())?)
    }

    /// A task that logs the failures of the state and their end.
    pub(crate) fn monitor(&self) -> impl Future<Output = ()> + Send + use<> {
        let backend = self.backend.clone();
        async move {
            let mut logged: Option<String> = None;
            loop {
                next_round(MONITOR_INTERVAL).await;
                let failure = backend.failure();
                match &failure {
                    _ if failure == logged => {}
                    Some(failure) => tracing::error!("the member is unhealthy: {failure}"),
                    None => tracing::info!("the storage works again"),
                }
                logged = failure;
            }
        }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.dir.as_ref().map_or_else(|| PathBuf::from("in memory"), |dir| dir.path().to_owned())
    }
}
