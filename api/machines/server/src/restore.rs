//! Makes the data directory of a cluster's first server from a backup.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use futures_util::future::BoxFuture;
use kelson_backup::BackupSource;
use kelson_common::failpoint;
use kelson_node::discovery::JoinToken;
use kelson_raft::{Config, Data, DataImport};

use crate::backup::choice::{BackupChoice, Fetched, newest_by_revision};
use crate::data_dir::{DataDir, write};
use crate::join::server_secret;
use crate::keys::{check_clock, random_id};
use crate::recovery::adopt_restored;
use crate::reserve;

/// The result of a restore.
#[derive(Debug)]
#[non_exhaustive]
pub struct Restored {
    /// Of the backup.
    pub name: String,
    /// The folder with the server's earlier data, for [`revert`].
    pub replaced: Option<PathBuf>,
}

/// [`restore_chosen`] with the newest backup that the token opens, whichever history it has. Returns its name.
///
/// # Errors
/// If a server runs in `dir` or has data there, or there is no intact backup that the token opens.
pub async fn restore(dir: &DataDir, source: &BackupSource, token: &JoinToken, replace: bool) -> Result<String> {
    let _lock = prepare(dir, replace)?;
    let secret = server_secret(token)?;
    let newest = source.fetch(secret, dir.path()).await?;
    let fetched = newest_by_revision(source, newest, secret, dir.path()).await?;
    Ok(install(dir, fetched, token).await?.name)
}

/// Restores a backup. The server that starts in `dir` is then the only one of its cluster. With `replace`, the
/// cluster's data in `dir` is set aside once the restored store has been opened.
///
/// Boxed, so that only this crate compiles it.
///
/// # Errors
/// As [`restore`], or [`SeveralHistories`](crate::SeveralHistories).
#[inline(never)]
pub fn restore_chosen<'a>(
    dir: &'a DataDir,
    choice: &'a BackupChoice,
    replace: bool,
) -> BoxFuture<'a, Result<Restored>> {
    Box::pin(async move {
        let _lock = prepare(dir, replace)?;
        let (fetched, token) = choice.fetch(dir, dir.path()).await?;
        install(dir, fetched, &token).await
    })
}

/// Restores a backup into the empty folder `scratch`, and returns its name. Of several histories it takes that of
/// `dir`, which is only read. The caller deletes `scratch`, which then has the cluster's keys.
///
/// # Errors
/// Why that backup cannot be restored.
#[inline(never)]
pub fn verify_backup<'a>(
    dir: &'a DataDir,
    choice: &'a BackupChoice,
    scratch: &'a Path,
) -> BoxFuture<'a, Result<String>> {
    Box::pin(async move {
        let (fetched, token) = choice.fetch_own(dir, scratch).await?;
        import(&DataDir::new(scratch), fetched, &token).await
    })
}

/// Gives a stopped server the data that a restore or a reset has kept in `folder`. Returns the folder that has its
/// present data then.
///
/// # Errors
/// If the server runs, or has no such folder.
pub fn revert(dir: &DataDir, folder: &Path) -> Result<Option<PathBuf>> {
    let _lock = dir.lock()?;
    let earlier = dir.replaced(folder)?;
    dir.check_replaceable()?;
    reserve::release_if_full(dir);
    dir.forget_backup_history()?;
    dir.replace_with(&earlier)
}

/// Locks the directory, and checks all that does not depend on the backup.
fn prepare(dir: &DataDir, replace: bool) -> Result<File> {
    let lock = dir.lock()?;
    ensure!(
        replace || dir.member()?.is_none(),
        "{} has the data of a cluster: add --replace to set it aside, or change --data-dir",
        dir.path().display()
    );
    dir.check_no_imported_ca()?;
    dir.check_replaceable()?;
    // The revision of the restored store depends on the time.
    check_clock(SystemTime::now())?;
    reserve::release_if_full(dir);
    Ok(lock)
}

async fn install(dir: &DataDir, fetched: Fetched, token: &JoinToken) -> Result<Restored> {
    let staging = dir.stage()?;
    let unchanged = "the data is unchanged (if the disk lacks room for two stores, move the content of store/ away)";
    let name = import(&staging.dir, fetched, token).await.context(unchanged)?;
    Ok(Restored { name, replaced: dir.replace_with(&staging.dir)? })
}

/// Fills an empty data directory, opens its store, and decrypts the cluster's keys. Returns the name of the backup.
pub(crate) async fn import(target: &DataDir, Fetched { name, db }: Fetched, token: &JoinToken) -> Result<String> {
    // With new IDs, servers that were not deleted cannot connect to this one.
    let config = Config {
        node_id: random_id()?,
        cluster_id: random_id()?,
        ..Config::new("restored", Data::Dir(target.store()))
    };
    // Kubelets and other clients run on, and have seen later revisions. These must not appear again, not even
    // after a second restore of the same backup. So the revision grows by the time in milliseconds.
    let bump = u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?;
    failpoint::check("server-restore/import")?;
    let import = move || anyhow::Ok(kelson_etcd::backup::restore(&db, DataImport::begin(config)?, bump, |_| {})?);
    tokio::task::spawn_blocking(import).await?.with_context(|| format!("cannot restore {name}"))?;

    failpoint::check("server-restore/open")?;
    adopt_restored(target, token).await?;
    write(&target.token(), &format!("{}\n", target.keys()?.server_token()?.reveal()))?;
    Ok(name)
}
