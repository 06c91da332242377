//! The choice of the backup to restore, among the histories at a location.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result, bail, ensure};
use kelson_backup::{BackupError, BackupName, BackupSource, Repository};
use kelson_bolt::{Db, schema};
use kelson_node::discovery::JoinToken;
use kelson_snapshot::file::{self, Sum};
use kelson_wire::kube::timestamp;

use super::history::cluster_of;
use crate::data_dir::{DataDir, PREVIOUS_TOKEN};
use crate::join::server_secret;
use crate::preshared_token::{is_preshared, parse_server_token};

/// Seconds by which a history must outlast another one of its cluster to count as its successor, and not as a trial.
const SUCCESSION: i64 = 24 * 3600;

/// The backup to restore or to verify.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct BackupChoice {
    /// A file, or a location whose newest backup is taken.
    pub source: String,
    /// Only backups of this history count.
    pub history: Option<String>,
    /// `None` for the token in the data directory.
    pub token: Option<JoinToken>,
}

/// The error for a location at which the newest backup may be of the wrong history.
#[derive(Debug, thiserror::Error)]
#[error("the location has backups of several histories, and the newest may be of an empty or a restored cluster")]
#[non_exhaustive]
pub struct SeveralHistories {
    /// The latest backup of each.
    pub latest: Vec<BackupName>,
}

/// A decrypted backup.
pub struct Fetched {
    pub name: String,
    pub db: Db,
}

impl BackupChoice {
    /// Decrypts the backup into a file without a name in `scratch`. Also returns the token that has opened it.
    pub(crate) async fn fetch(&self, dir: &DataDir, scratch: &Path) -> Result<(Fetched, JoinToken)> {
        let token = match &self.token {
            Some(token) => token.clone(),
            None => read_token(&dir.token())?,
        };
        let error = match self.fetch_with(dir, &token, scratch).await {
            Err(error) if self.token.is_none() && matches!(error.downcast_ref(), Some(BackupError::WrongSecret)) => {
                error
            }
            fetched => return Ok((fetched?, token)),
        };

        // A rotation of the token may not have made its backup yet.
        let previous = read_token(&dir.path().join(PREVIOUS_TOKEN)).or(Err(error))?;
        Ok((self.fetch_with(dir, &previous, scratch).await?, previous))
    }

    /// [`BackupChoice::fetch`] that takes the history of the server in `dir` if there are several.
    pub(crate) async fn fetch_own(&self, dir: &DataDir, scratch: &Path) -> Result<(Fetched, JoinToken)> {
        let own = dir.backup_record().history;
        let has_own = |several: &SeveralHistories| several.latest.iter().any(|name| name.cluster == own);
        match self.fetch(dir, scratch).await {
            Err(error) if error.downcast_ref().is_some_and(has_own) => {
                BackupChoice { history: Some(own), ..self.clone() }.fetch(dir, scratch).await
            }
            fetched => fetched,
        }
    }

    async fn fetch_with(&self, dir: &DataDir, token: &JoinToken, scratch: &Path) -> Result<Fetched> {
        let secret = server_secret(token)?;
        if is_plain_snapshot(Path::new(&self.source)) {
            ensure!(self.history.is_none(), "{} is a snapshot, which has no history: omit --history", self.source);
            let name = self.source.clone();
            return tokio::task::spawn_blocking(move || open_plain_snapshot(name)).await?;
        }
        let source = BackupSource::new(&self.source)?;
        let newest = match &self.history {
            Some(history) => {
                let name = self.newest_of(history).await?;
                let snapshot = Repository::new(&self.source)?.decrypt(&name, secret, scratch).await?;
                (name, snapshot)
            }
            None => {
                let (name, snapshot) = source.fetch(secret, scratch).await?;
                let is_named = self.source.contains(&name);
                if let Some(found) = BackupName::parse(&name).filter(|_| !is_named) {
                    self.check_only_history(dir, &found, secret).await?;
                }
                (name, snapshot)
            }
        };
        let fetched = newest_by_revision(&source, newest, secret, scratch).await?;
        if let Some(found) = BackupName::parse(&fetched.name).filter(|_| dir.is_own_external_location(&self.source)) {
            check_no_newer_local(dir, &found).await?;
        }
        Ok(fetched)
    }

    /// The oldest first.
    async fn names(&self) -> Result<Vec<BackupName>> {
        Ok(Repository::new(&self.source)?.list().await?.into_iter().map(|backup| backup.name).collect())
    }

    async fn newest_of(&self, history: &str) -> Result<String> {
        let now = timestamp::to_unix(SystemTime::now()).0;
        let names = self.names().await?.into_iter().filter(|name| name.cluster == history);
        let newest = names.max_by_key(|name| (name.time <= now, name.time));
        Ok(newest.with_context(|| format!("{} has no backup of the history {history}", self.source))?.to_string())
    }

    /// Fails if the administrator may mean another history than that of `found`.
    async fn check_only_history(&self, dir: &DataDir, found: &BackupName, secret: &str) -> Result<()> {
        let names = self.names().await?;
        let begin = names.iter().find(|name| name.cluster == found.cluster).unwrap_or(found).time;
        let is_own = dir.backup_record().history == found.cluster;
        let is_candidate = |last: &BackupName| {
            if cluster_of(last) == cluster_of(found) {
                let is_superseded = last.time <= begin && last.time + SUCCESSION < found.time;
                return last.cluster == found.cluster || !(is_own || is_superseded);
            }
            // A server that starts without its disk founds a cluster, and writes that token to the data directory.
            let may_be_predecessor = last.server == found.server || last.time <= begin;
            // With a pre-shared token, that cluster even has the same one.
            (self.token.is_none() || is_preshared(secret)) && may_be_predecessor
        };

        let by_history: BTreeMap<&str, &BackupName> = names.iter().map(|name| (&*name.cluster, name)).collect();
        let mut latest: Vec<BackupName> = by_history.into_values().filter(|last| is_candidate(last)).cloned().collect();
        latest.sort();
        if latest.len() > 1 { Err(SeveralHistories { latest }.into()) } else { Ok(()) }
    }
}

/// Fails if the server saved a newer backup than `found` in its data directory, while its location was failing.
async fn check_no_newer_local(dir: &DataDir, found: &BackupName) -> Result<()> {
    let local = Repository::new(&dir.backups().to_string_lossy())?.list().await.unwrap_or_default();
    let mut names = local.into_iter().map(|backup| backup.name);
    if let Some(newer) = names.rfind(|name| name.cluster == found.cluster && name.time > found.time) {
        bail!("the data directory has a newer backup: name either `{}/{newer}` or `{found}`", dir.backups().display());
    }
    Ok(())
}

/// Whether a file is an unencrypted snapshot, as `kelson snapshot salvage` writes it.
fn is_plain_snapshot(path: &Path) -> bool {
    /// bbolt's magic number, which follows the header of the first page.
    const MAGIC: u32 = 0xED0C_DAED;
    const MAGIC_OFFSET: u64 = 16;
    let mut found = [0; 4];
    path.is_file()
        && File::open(path).and_then(|file| file.read_exact_at(&mut found, MAGIC_OFFSET)).is_ok()
        && u32::from_le_bytes(found) == MAGIC
}

fn open_plain_snapshot(name: String) -> Result<Fetched> {
    let db = file::open(Path::new(&name), Sum::Needed).context("cannot use the snapshot (copy or salvage it again)")?;
    Ok(Fetched { name, db })
}

fn read_token(file: &Path) -> Result<JoinToken> {
    parse_server_token(&std::fs::read_to_string(file).ok().context("a backup needs its server token: set --token")?)
}

/// If the location has a backup from the future, the revisions decide between it and the last other one.
pub async fn newest_by_revision(
    source: &BackupSource,
    (name, snapshot): (String, File),
    secret: &str,
    scratch: &Path,
) -> Result<Fetched> {
    let present = Fetched { db: Db::of(snapshot, &name)?, name };
    let later = match source.fetch_later(&present.name, secret, scratch).await {
        // It is from before a rotation of the token, or needs a token that the caller does not have.
        Err(BackupError::WrongSecret) => None,
        later => later.with_context(|| format!("a backup from the future may be newer than {}", present.name))?,
    };
    let Some((name, snapshot)) = later else { return Ok(present) };
    let later = Fetched { db: Db::of(snapshot, &name)?, name };

    let compare = move || Ok(if revision(&later.db)? > revision(&present.db)? { later } else { present });
    tokio::task::spawn_blocking(compare).await?
}

fn revision(db: &Db) -> Result<i64> {
    let last_write = db.status(|_| {})?.revision;
    Ok(last_write.max(schema::parts(db)?.compacted()))
}
