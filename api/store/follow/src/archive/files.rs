//! The encrypted files at a location.

use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use kelson_backup::{BackupError, Repository};

use super::catalog::{Catalog, Coverage, FileName, Series};
use crate::error::{Error, Result};

/// The key is not stretched, so a password is too weak.
const MIN_KEY_CHARACTERS: usize = 32;

/// The continuous backup of one cluster.
pub struct Archive {
    repository: Repository,
    key: String,
    pub(super) scratch: PathBuf,
}

impl Archive {
    /// `scratch` is a folder for unencrypted files without a name. Nothing is accessed yet.
    ///
    /// # Errors
    /// If the key is too short.
    pub fn new(repository: Repository, key: &str, scratch: PathBuf) -> Result<Archive> {
        if key.len() < MIN_KEY_CHARACTERS {
            let remedy = "make one with `openssl rand -hex 32`";
            return Err(Error::Failed(format!("the key has fewer than {MIN_KEY_CHARACTERS} characters: {remedy}")));
        }
        Ok(Archive { repository, key: key.to_owned(), scratch })
    }

    /// The series at a location, the oldest first. Only the names of the files are read.
    ///
    /// # Errors
    /// If the location cannot be read, or has the files of several clusters.
    pub async fn list(repository: &Repository) -> Result<Vec<Coverage>> {
        Ok(Catalog::new(&repository.files().await?)?.0.iter().map(Series::coverage).collect())
    }

    pub(super) async fn catalog(&self) -> Result<Catalog> {
        Catalog::new(&self.repository.files().await?)
    }

    fn secret(&self, name: FileName, previous: Option<FileName>) -> String {
        format!("{}/{}/{name}", self.key, previous.map(|name| name.to_string()).unwrap_or_default())
    }

    pub(super) async fn save(&self, name: FileName, previous: Option<FileName>, content: &File) -> Result<u64> {
        let writer = format!("{:016x}", name.cluster);
        let secret = self.secret(name, previous);
        Ok(self.repository.save_file(&name.to_string(), &writer, content.try_clone()?, &secret, &self.scratch).await?)
    }

    /// Decrypts a file. The snapshot of its series must have been opened before, which proves the key.
    pub(super) async fn open(&self, name: FileName, previous: Option<FileName>) -> Result<File> {
        let opened = self.repository.decrypt(&name.to_string(), &self.secret(name, previous), &self.scratch).await;
        opened.map_err(|error| match error {
            BackupError::WrongSecret if previous.is_none() => Error::Failed(format!(
                "the key does not open {name}: use the key that it was recorded with, and its original name"
            )),
            BackupError::WrongSecret => Error::Damaged(format!("{name} is damaged, or belongs to another backup")),
            BackupError::Damaged(reason) => Error::Damaged(format!("{name} is damaged ({reason})")),
            other => other.into(),
        })
    }

    /// Deletes the expired series. Each loses its last file first, so an interruption leaves no gap.
    pub(super) async fn prune(&self, retention: Duration) -> Result<()> {
        for series in self.catalog().await?.expired(retention) {
            for file in series.files.iter().rev() {
                self.repository.delete(&file.to_string()).await?;
            }
            tracing::info!(series = series.last().series, "deleted an old series");
        }
        Ok(())
    }
}
