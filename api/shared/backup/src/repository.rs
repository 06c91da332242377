//! The backups at one location: a folder, or a prefix in S3.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Seek};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::error::{BackupError, Mismatch, Result};
use crate::name::{BackupName, SUFFIX};
use crate::s3::S3Location;
use crate::{folder, format};

/// Largest file of [`Repository::read_metadata`].
const MAX_METADATA_BYTES: u64 = 64 << 10;

/// The backups at one location. Other files there are never changed.
pub struct Repository {
    location: String,
    backend: Backend,
}

enum Backend {
    Folder(PathBuf),
    S3(Box<S3Location>),
}

/// A backup at a location.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredBackup {
    pub name: BackupName,
    pub bytes: u64,
}

/// The backup to restore: one file, or the newest one at a location.
pub struct BackupSource {
    repository: Repository,
    file: Option<String>,
}

impl Repository {
    /// Takes a folder or an `s3://` URL, with the credentials that Amazon's tools would use. No request is made yet.
    ///
    /// # Errors
    /// [`BackupError::Location`].
    pub fn new(location: &str) -> Result<Repository> {
        let backend = if location.starts_with("s3://") {
            Backend::S3(Box::new(S3Location::new(location)?))
        } else if location.is_empty() || location.contains("://") {
            return Err(BackupError::Location("the location of backups is a folder or an s3:// URL".into()));
        } else {
            Backend::Folder(location.into())
        };
        Ok(Repository { location: location.into(), backend })
    }

    /// The location as it was given. It has no secret.
    pub fn location(&self) -> &str {
        &self.location
    }

    /// The backups of all servers and clusters, the oldest first.
    ///
    /// # Errors
    /// If the location cannot be read.
    pub async fn list(&self) -> Result<Vec<StoredBackup>> {
        let files = self.files().await?;
        let parse = |(file, bytes): (String, u64)| Some(StoredBackup { name: BackupName::parse(&file)?, bytes });
        let mut backups: Vec<_> = files.into_iter().filter_map(parse).collect();
        backups.sort();
        Ok(backups)
    }

    /// Names and sizes of all files at the location.
    ///
    /// # Errors
    /// If the location cannot be read.
    pub async fn files(&self) -> Result<Vec<(String, u64)>> {
        match &self.backend {
            Backend::Folder(path) => {
                let path = path.clone();
                blocking(move || folder::list(&path)).await
            }
            Backend::S3(s3) => s3.list().await,
        }
    }

    /// Encrypts all of `content` and stores it. A file for S3 is written to the folder `scratch` first, without a name.
    ///
    /// # Errors
    /// If a file cannot be written, or S3 refuses. No backup appears then.
    pub async fn save(&self, name: BackupName, content: File, secret: &str, scratch: &Path) -> Result<StoredBackup> {
        let writer = format!("{}_{}", name.server, name.cluster);
        let bytes = self.save_file(&name.to_string(), &writer, content, secret, scratch).await?;
        Ok(StoredBackup { name, bytes })
    }

    /// [`Repository::save`] with any name. Returns the stored bytes. Each `writer` saves one file at a time, and
    /// replaces what its interrupted predecessor has left.
    ///
    /// # Errors
    /// As [`Repository::save`].
    pub async fn save_file(
        &self,
        name: &str,
        writer: &str,
        mut content: File,
        secret: &str,
        scratch: &Path,
    ) -> Result<u64> {
        content.rewind()?;
        let secret = secret.to_owned();
        let encrypt = move |file: &File| format::encrypt(content, file, &secret);
        match &self.backend {
            Backend::Folder(path) => {
                let path = path.clone();
                let name = name.to_owned();
                let writer = writer.to_owned();
                blocking(move || folder::create(&path, &name, &writer, encrypt)).await
            }
            Backend::S3(s3) => {
                let file = unnamed_file(scratch)?;
                let mut file = blocking(move || Ok(encrypt(&file).map(|()| file)?)).await?;
                let bytes = file.stream_position()?;
                file.rewind()?;
                s3.upload(name, file).await?;
                Ok(bytes)
            }
        }
    }

    /// Reads a file that was just saved, and deletes it if it is damaged. Only then may it displace older ones.
    ///
    /// # Errors
    /// If the file cannot be read, or is damaged.
    pub async fn read_back(&self, name: &str, secret: &str, scratch: &Path) -> Result<()> {
        let file = self.open(name, scratch).await?;
        let secret = secret.to_owned();
        match blocking(move || format::decrypt(file, io::sink(), &secret)).await {
            Err(BackupError::Damaged(_) | BackupError::WrongSecret) => {
                // It would count as the newest backup. The damage is the failure to report.
                let _ = self.delete(name).await;
                Err(BackupError::Io { what: format!("cannot read {name} back"), cause: io::Error::other(Mismatch) })
            }
            other => other,
        }
    }

    /// The content of a small file that is not encrypted; `None` if it is missing.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub async fn read_metadata(&self, name: &str) -> Result<Option<Vec<u8>>> {
        match &self.backend {
            Backend::Folder(path) => {
                let path = path.join(name);
                blocking(move || folder::read(&path, MAX_METADATA_BYTES)).await
            }
            Backend::S3(s3) => s3.read(name, MAX_METADATA_BYTES).await,
        }
    }

    /// Creates or atomically replaces a small file, without encryption.
    ///
    /// # Errors
    /// If the folder or S3 refuses.
    pub async fn write_metadata(&self, name: &str, content: Vec<u8>) -> Result<()> {
        match &self.backend {
            Backend::Folder(path) => {
                let path = path.clone();
                let name = name.to_owned();
                blocking(move || folder::write(&path, &name, &content)).await
            }
            Backend::S3(s3) => s3.write(name, content).await,
        }
    }

    /// Deletes the oldest backups of the server that has just made `latest`, until `retention` are left. `latest`
    /// stays, whatever the clock says. Backups with a later time were made before the clock was set back, and go first.
    ///
    /// # Errors
    /// If the location cannot be read or lacks `latest`, or a backup cannot be deleted. The others are deleted then.
    pub async fn prune(&self, latest: &BackupName, retention: usize) -> Result<()> {
        self.prune_except(latest, retention, None).await
    }

    /// [`Repository::prune`] that also keeps the backup with the time `kept`, however old it is.
    ///
    /// # Errors
    /// As [`Repository::prune`].
    pub async fn prune_except(&self, latest: &BackupName, retention: usize, kept: Option<i64>) -> Result<()> {
        let mut earlier: Vec<_> = self.list().await?.into_iter().map(|backup| backup.name).collect();
        if !earlier.contains(latest) {
            return Err(BackupError::Missing(format!("{} with the name {latest}", self.location)));
        }
        earlier.retain(|name| name.has_origin_of(latest) && name != latest);
        earlier.sort_by_key(|name| (name.time <= latest.time, name.time));
        earlier.truncate((earlier.len() + 1).saturating_sub(retention));
        earlier.retain(|name| Some(name.time) != kept);

        let mut outcome = Ok(());
        for name in earlier {
            let file = name.to_string();
            let deleted = self.delete(&file).await;
            outcome = outcome.and(deleted.inspect(|()| tracing::debug!(file, "an old backup is deleted")));
        }
        outcome
    }

    /// Deletes a file.
    ///
    /// # Errors
    /// If the folder or S3 refuses.
    pub async fn delete(&self, name: &str) -> Result<()> {
        match &self.backend {
            Backend::Folder(path) => {
                let path = path.join(name);
                tokio::fs::remove_file(&path).await.map_err(BackupError::at("cannot delete", &path))
            }
            Backend::S3(s3) => s3.delete(name).await,
        }
    }

    /// Returns the content of a file, in a file without a name in the folder `scratch`.
    ///
    /// # Errors
    /// If the file cannot be read, is damaged, or needs another secret.
    pub async fn decrypt(&self, name: &str, secret: &str, scratch: &Path) -> Result<File> {
        let file = self.open(name, scratch).await?;
        let mut content = unnamed_file(scratch)?;
        let secret = secret.to_owned();
        blocking(move || {
            format::decrypt(file, &content, &secret)?;
            content.rewind()?;
            Ok(content)
        })
        .await
    }

    /// The encrypted file, or a copy of it in `scratch`.
    async fn open(&self, name: &str, scratch: &Path) -> Result<File> {
        let mut file = match &self.backend {
            Backend::Folder(path) => {
                let path = path.join(name);
                File::open(&path).map_err(BackupError::at("cannot read", &path))?
            }
            Backend::S3(s3) => {
                let file = unnamed_file(scratch)?;
                s3.download(name, file.try_clone()?).await?;
                file
            }
        };
        file.rewind()?;
        Ok(file)
    }
}

impl BackupSource {
    /// Takes a location as [`Repository::new`] does. Its path may end with the name of a backup.
    ///
    /// # Errors
    /// [`BackupError::Location`].
    pub fn new(source: &str) -> Result<BackupSource> {
        let query_at = source.find('?').filter(|_| source.starts_with("s3://")).unwrap_or(source.len());
        let (path, query) = source.split_at(query_at);
        let is_file = if source.starts_with("s3://") { path.ends_with(SUFFIX) } else { Path::new(path).is_file() };
        if !is_file {
            return Ok(BackupSource { repository: Repository::new(source)?, file: None });
        }
        let (parent, file) = path.rsplit_once('/').unwrap_or((".", path));
        Ok(BackupSource { repository: Repository::new(&format!("{parent}/{query}"))?, file: Some(file.into()) })
    }

    /// Returns the name of the backup, and its content in a file without a name in the folder `scratch`.
    /// Of a location, the newest backup of each cluster is tried. An older one is never taken in its place. A backup
    /// from the future counts only if its cluster has no other.
    ///
    /// # Errors
    /// If there is no backup that `secret` opens, or that backup is damaged.
    pub async fn fetch(&self, secret: &str, scratch: &Path) -> Result<(String, File)> {
        let mut candidates: Vec<String> = self.file.iter().cloned().collect();
        if candidates.is_empty() {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().cast_signed();
            let mut backups = self.repository.list().await?;
            backups.sort_by_key(|backup| (backup.name.time <= now, backup.name.time));

            let mut clusters = BTreeSet::new();
            let names = backups.into_iter().rev().map(|backup| backup.name);
            candidates.extend(names.filter(|name| clusters.insert(name.cluster.clone())).map(|name| name.to_string()));
        }
        let mut failure = BackupError::Missing(self.repository.location.clone());
        for name in candidates {
            match self.repository.decrypt(&name, secret, scratch).await {
                Err(BackupError::WrongSecret) => failure = BackupError::WrongSecret,
                other => return Ok((name, other?)),
            }
        }
        Err(failure)
    }

    /// The last backup of the same cluster whose time is after that of the `fetched` one. It is from the future, and
    /// only the contents show which of the two is newer: either clock may be the wrong one.
    ///
    /// # Errors
    /// If the location cannot be read, or that backup is damaged or needs another secret.
    pub async fn fetch_later(&self, fetched: &str, secret: &str, scratch: &Path) -> Result<Option<(String, File)>> {
        let Some(fetched) = BackupName::parse(fetched).filter(|_| self.file.is_none()) else { return Ok(None) };
        let mut names = self.repository.list().await?.into_iter().map(|backup| backup.name);
        let later = names.rfind(|name| name.cluster == fetched.cluster && name.time > fetched.time);

        let Some(name) = later.map(|name| name.to_string()) else { return Ok(None) };
        let content = self.repository.decrypt(&name, secret, scratch).await?;
        Ok(Some((name, content)))
    }
}

fn unnamed_file(folder: &Path) -> Result<File> {
    tempfile::tempfile_in(folder).map_err(BackupError::at("cannot write in", folder))
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use std::io::{Write, read_to_string};
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    /// Saves a backup whose content is its time, and whose secret is its cluster.
    async fn save(folder: &Path, server: &str, cluster: &str, time: i64) -> BackupName {
        let mut content = tempfile::tempfile().unwrap();
        write!(content, "{time}").unwrap();
        let name = BackupName { time, server: server.into(), cluster: cluster.into() };
        repository(folder).save(name, content, cluster, folder).await.unwrap().name
    }

    fn repository(folder: &Path) -> Repository {
        Repository::new(folder.to_str().unwrap()).unwrap()
    }

    async fn fetch(source: &Path, secret: &str) -> Result<String> {
        let fetched = BackupSource::new(source.to_str().unwrap())?.fetch(secret, &std::env::temp_dir()).await?;
        Ok(read_to_string(fetched.1)?)
    }

    #[tokio::test]
    async fn retention_spares_other_servers_other_clusters_and_the_latest_backup() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        std::fs::write(folder.join("notes.backup"), "").unwrap();
        for (server, cluster, time) in [("b", "x", 1), ("a", "y", 2), ("a", "x", 4), ("a", "x", 5), ("a", "x", 6)] {
            save(folder, server, cluster, time).await;
        }
        // The clock was set back.
        let latest = save(folder, "a", "x", 3).await;
        repository(folder).prune(&latest, 2).await.unwrap();
        let times: Vec<i64> = repository(folder).list().await.unwrap().iter().map(|kept| kept.name.time).collect();
        assert_eq!(times, [1, 2, 3, 6]);
        assert_eq!(std::fs::read_dir(folder).unwrap().count(), 5);
        assert_eq!(std::fs::metadata(folder.join(latest.to_string())).unwrap().permissions().mode() & 0o777, 0o600);
    }

    async fn times(folder: &Path) -> Vec<i64> {
        repository(folder).list().await.unwrap().iter().map(|kept| kept.name.time).collect()
    }

    #[tokio::test]
    async fn retention_needs_the_latest_backup_and_goes_on_after_a_refusal() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let only = save(folder, "a", "x", 2).await;
        assert!(repository(folder).prune(&BackupName { time: 3, ..only.clone() }, 1).await.is_err());
        assert_eq!(times(folder).await, [2]);

        std::fs::create_dir(folder.join(BackupName { time: 1, ..only }.to_string())).unwrap();
        assert!(repository(folder).prune(&save(folder, "a", "x", 3).await, 1).await.is_err());
        assert_eq!(times(folder).await, [1, 3]);
    }

    #[tokio::test]
    async fn backups_from_the_future_displace_no_later_ones() {
        const FUTURE: i64 = 8_000_000_000;
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        for time in [FUTURE, FUTURE + 1, FUTURE + 2] {
            save(folder, "a", "x", time).await;
        }
        assert_eq!(fetch(folder, "x").await.unwrap(), (FUTURE + 2).to_string());

        for time in [1, 2] {
            repository(folder).prune(&save(folder, "a", "x", time).await, 3).await.unwrap();
        }
        let times: Vec<i64> = repository(folder).list().await.unwrap().iter().map(|kept| kept.name.time).collect();
        assert_eq!(times, [1, 2, FUTURE + 2]);
        assert_eq!(fetch(folder, "x").await.unwrap(), "2");
    }

    #[tokio::test]
    async fn a_location_gives_the_newest_backup_of_the_cluster_that_the_secret_opens() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        assert!(matches!(fetch(folder, "x").await, Err(BackupError::Missing(_))));
        let old = save(folder, "a", "x", 1).await;
        let newest = save(folder, "b", "x", 2).await;
        save(folder, "a", "y", 3).await;
        assert_eq!(fetch(folder, "x").await.unwrap(), "2");
        assert!(matches!(fetch(folder, "z").await, Err(BackupError::WrongSecret)));
        std::fs::write(folder.join(newest.to_string()), "KELSONB1").unwrap();
        assert!(matches!(fetch(folder, "x").await, Err(BackupError::Damaged(_))));
        assert_eq!(fetch(&folder.join(old.to_string()), "x").await.unwrap(), "1");
    }
}
