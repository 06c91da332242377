//! Makes the data directory of a cluster's first server from a backup.

use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use futures_util::future::BoxFuture;
use kelson_backup::{BackupError, BackupSource};
use kelson_bolt::{Db, schema};
use kelson_node::discovery::JoinToken;
use kelson_raft::{Config, Data, DataImport};

use crate::data_dir::DataDir;
use crate::join::server_secret;
use crate::keys::{check_clock, random_id};
use crate::recovery::adopt_restored;

/// Restores a backup, and returns its name. The server that starts in `dir` is then the only one of its cluster.
/// With `replace`, the cluster's data in `dir` is deleted once the backup has been read and verified.
///
/// # Errors
/// If a server runs in `dir` or has data there, or there is no intact backup that the token opens.
pub async fn restore(dir: &DataDir, source: &BackupSource, token: &JoinToken, replace: bool) -> Result<String> {
    restore_backup(dir, source, token, replace).await
}

/// Boxed, so that only this crate compiles it.
#[inline(never)]
fn restore_backup<'a>(
    dir: &'a DataDir,
    source: &'a BackupSource,
    token: &'a JoinToken,
    replace: bool,
) -> BoxFuture<'a, Result<String>> {
    Box::pin(async move {
        let lock = dir.lock()?;
        let secret = server_secret(token)?;
        ensure!(
            replace || dir.member()?.is_none(),
            "{} has the data of a cluster: add --replace to delete it, or change --data-dir",
            dir.path().display()
        );
        dir.check_no_imported_ca()?;
        // The revision of the restored store depends on the time.
        check_clock(SystemTime::now())?;
        let (name, db) = fetch_newest(source, secret, dir).await?;
        // Without a member, a store can only be left from an interrupted restore.
        dir.forget_cluster()?;
        // The file may have been the only copy, and a restore that fails needs the token again.
        crate::data_dir::write(&dir.token(), &format!("{}\n", token.reveal()))?;
        // With new IDs, servers that were not deleted cannot connect to this one.
        let config = Config {
            node_id: random_id()?,
            cluster_id: random_id()?,
            ..Config::new("restored", Data::Dir(dir.store()))
        };
        // Kubelets and other clients run on, and have seen later revisions. These must not appear again, not even
        // after a second restore of the same backup. So the revision grows by the time in milliseconds.
        let bump = u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?;
        let import = move || anyhow::Ok(kelson_etcd::backup::restore(&db, DataImport::begin(config)?, bump, |_| {})?);
        tokio::task::spawn_blocking(import).await?.with_context(|| format!("cannot restore {name}"))?;
        drop(lock);
        adopt_restored(dir, token).await?;
        Ok(name)
    })
}

/// If the location has a backup from the future, the revisions decide between it and the last other one.
async fn fetch_newest(source: &BackupSource, secret: &str, dir: &DataDir) -> Result<(String, Db)> {
    let (name, snapshot) = source.fetch(secret, dir.path()).await?;
    let db = Db::of(snapshot, &name)?;

    let later = match source.fetch_later(&name, secret, dir.path()).await {
        // It is from before a rotation of the token, or needs a token that the caller does not have.
        Err(BackupError::WrongSecret) => None,
        later => later.with_context(|| format!("a backup from the future may be newer than {name}"))?,
    };
    let Some((later_name, snapshot)) = later else { return Ok((name, db)) };
    let later_db = Db::of(snapshot, &later_name)?;

    let compare = move || {
        let is_newer = revision(&later_db)? > revision(&db)?;
        anyhow::Ok(if is_newer { (later_name, later_db) } else { (name, db) })
    };
    tokio::task::spawn_blocking(compare).await?
}

fn revision(db: &Db) -> Result<i64> {
    let last_write = db.status(|_| {})?.revision;
    Ok(last_write.max(schema::parts(db)?.compacted()))
}
