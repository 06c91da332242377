//! What the coordinator must remember after a crash. The file exists from before the import until the members serve.

use std::io;
use std::path::{Path, PathBuf};

use kelson_common::failpoint;
use kelson_common::file::{replace_private, sync_parent, unless_absent};
use serde::{Deserialize, Serialize};

use crate::change::AuthVersion;
use crate::error::{Error, Result};

/// The folder of a migration in the data directory of each member.
pub const FOLDER: &str = "migration";

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Journal {
    /// The ID of etcd's cluster.
    pub cluster: u64,
    /// Identifies the fences of this migration.
    pub owner: u32,
    /// The last state of etcd's users that was copied completely.
    pub auth: AuthVersion,
    pub commit: Option<Commit>,
    /// Whether a difference from etcd was found since the last comparison of all keys.
    #[serde(default)]
    pub has_diverged: bool,
    #[serde(default)]
    pub copies: Copies,
}

/// The attempts to copy etcd again.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Copies {
    pub total: u32,
    /// Those that have followed each other closely.
    pub recent: u32,
    /// The start or the end of the last one, in milliseconds since 1970.
    pub time_ms: i64,
}

/// The decision for a cut-over.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Commit {
    /// etcd's last revision.
    pub revision: i64,
    pub keeps_etcd: bool,
}

impl Journal {
    pub fn path(data_dir: &Path) -> PathBuf {
        data_dir.join(FOLDER).join("journal.json")
    }

    pub fn load(data_dir: &Path) -> Result<Option<Journal>> {
        let path = Journal::path(data_dir);
        let loaded = std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        unless_absent(loaded).map_err(Error::at("cannot read", &path))
    }

    pub fn save(&self, data_dir: &Path) -> Result<()> {
        let path = Journal::path(data_dir);
        let encoded = serde_json::to_vec(self).map_err(io::Error::from);
        encoded.and_then(|bytes| replace_private(&path, bytes)).map_err(Error::at("cannot write", &path))
    }

    pub fn remove(data_dir: &Path) -> Result<()> {
        let path = Journal::path(data_dir);
        failpoint::check("cut-over/remove-journal")?;
        std::fs::remove_file(&path).and_then(|()| sync_parent(&path)).map_err(Error::at("cannot delete", &path))
    }
}
