//! Where a server has put its backups. Other commands do not have the server's flags.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use kelson_backup::BackupName;
use kelson_common::shell_words::quote_path;
use kelson_node::{is_mount_or_link, mount_point_of};
use serde::{Deserialize, Serialize};

use super::{DataDir, write};
use crate::VERSION;

/// What a server knows of its latest backup.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupRecord {
    /// `None` for the default.
    location: Option<String>,
    /// Mount point of the location, unless it is that of the data directory.
    disk: Option<PathBuf>,
    /// Whether this or an earlier backup went to a place outside of the data directory.
    has_external: bool,
    pub history: String,
    pub ca_generation: Option<u64>,
    /// Time of the newest backup that could be read back, in seconds since 1970, or 0.
    pub read_back: Option<i64>,
    /// The version of Kelson that wrote this record; empty up to 0.3.0.
    release: String,
    /// Time of the previous release's last backup, which a rollback needs.
    pub before_upgrade: Option<i64>,
}

impl DataDir {
    pub(crate) fn backup_record_file(&self) -> PathBuf {
        self.path().join("backups.json")
    }

    /// Empty if the file is missing or damaged. The next backup writes it again.
    pub(crate) fn backup_record(&self) -> BackupRecord {
        serde_json::from_slice(&std::fs::read(self.backup_record_file()).unwrap_or_default()).unwrap_or_default()
    }

    /// The location of this server's latest backup, or else the default one.
    pub fn last_backup_location(&self) -> String {
        self.backup_record().location.unwrap_or_else(|| self.backups().to_string_lossy().into())
    }

    /// Makes no history count as this server's own until its next backup, so that a restore asks for one.
    pub(crate) fn forget_backup_history(&self) -> Result<()> {
        let record = self.backup_record();
        if record.history.is_empty() {
            return Ok(());
        }
        write(&self.backup_record_file(), &serde_json::to_string(&BackupRecord { history: String::new(), ..record })?)
    }

    /// Records a backup that has been saved at `location`.
    pub(crate) fn record_backup(
        &self,
        location: &str,
        history: &str,
        ca_generation: u64,
        read_back: i64,
    ) -> Result<()> {
        let disk =
            mount_point_of(Path::new(location)).filter(|disk| Some(disk) != mount_point_of(self.path()).as_ref());
        let location = self.unless_default(location);
        let has_external = location.is_some() || self.has_external_backups();
        let ca_generation = Some(ca_generation);
        let read_back = Some(read_back);
        let earlier = self.backup_record();
        let before_upgrade = if earlier.release == VERSION { earlier.before_upgrade } else { earlier.read_back };
        let record = BackupRecord {
            location,
            disk,
            has_external,
            history: history.into(),
            ca_generation,
            read_back,
            release: VERSION.into(),
            before_upgrade,
        };
        write(&self.backup_record_file(), &serde_json::to_string(&record)?)
    }

    /// Checks that the disk of the latest backup is still mounted. The next one would go to the disk below it.
    pub(crate) fn check_backup_disk(&self, location: &str) -> Result<()> {
        let record = self.backup_record();
        let Some(disk) = record.disk.filter(|_| record.location == self.unless_default(location)) else {
            return Ok(());
        };
        ensure!(
            is_mount_or_link(&disk),
            "the disk of the backups is no longer mounted at {}: mount it, or give it up with `rm {}`",
            disk.display(),
            quote_path(&self.backup_record_file())
        );
        Ok(())
    }

    /// Whether the server is known to have backups that a removal of its data directory leaves.
    pub fn has_external_backups(&self) -> bool {
        self.backup_record().has_external || is_mount_or_link(&self.backups())
    }

    pub(super) fn has_backups(&self) -> bool {
        let mut files = std::fs::read_dir(self.backups()).into_iter().flatten().flatten();
        self.has_external_backups()
            || files.any(|file| BackupName::parse(&file.file_name().to_string_lossy()).is_some())
    }

    pub(crate) fn is_default_location(&self, location: &str) -> bool {
        self.unless_default(location).is_none()
    }

    /// Whether the latest backup went to `location`, and that is not the default.
    pub(crate) fn is_own_external_location(&self, location: &str) -> bool {
        self.unless_default(location).is_some_and(|location| Some(location) == self.backup_record().location)
    }

    /// The location in a form that does not depend on the working directory.
    fn unless_default(&self, location: &str) -> Option<String> {
        match std::path::absolute(location) {
            Ok(folder) if folder == self.backups() => None,
            Ok(folder) if !location.contains("://") => Some(folder.to_string_lossy().into()),
            _ => Some(location.into()),
        }
    }
}
