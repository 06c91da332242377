//! Creates the data directory of the coordinator from a snapshot of etcd.

use std::time::Instant;

use futures_util::future::BoxFuture;
use kelson_bolt::{Db, schema};
use kelson_common::failpoint;
use kelson_raft::{Config, DataImport};
use tokio::task::spawn_blocking;

use super::journal::{Copies, FOLDER, Journal};
use super::replica::check_lease_id;
use super::{fence, v2};
use crate::change::{AuthState, AuthVersion};
use crate::error::{Error, Result};
use crate::merge::merge;
use crate::source::{LOG_INTERVAL, Source, SourceOptions};

/// Imports a snapshot as a cluster of one member. [`FOLDER`] must exist. An interrupted import starts again.
///
/// # Errors
/// If etcd has an alarm or gives no snapshot, or the directory is not empty.
#[inline(never)]
pub fn import(options: &SourceOptions, config: Config) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        let source = options.connect(None).await?;
        fence::expect_alarms(&source, None).await?;
        if let Err(error) = v2::check_v2_keys(options, &source.transfer).await {
            tracing::warn!("the cut-over will be refused: {error}");
        }
        let directory = DataImport::begin_beside(config, Some(FOLDER))?;
        let path = directory.path();
        let cluster = source.cluster;
        let write_journal = move |auth| {
            let owner = rand::random_range(1..=u32::MAX);
            failpoint::check("migration-copy/journal")?;
            Journal { cluster, owner, auth, commit: None, has_diverged: false, copies: Copies::default() }
                .save(&path)?;
            Ok(failpoint::check("migration-copy/import")?)
        };
        copy_into(&source, directory, Box::new(write_journal)).await.map(drop)
    })
}

/// Fetches a snapshot and imports it. `before_import` gets the version of its users, which is also returned.
pub(super) async fn copy_into(
    source: &Source,
    directory: DataImport,
    before_import: Box<dyn FnOnce(AuthVersion) -> Result<()> + Send>,
) -> Result<AuthVersion> {
    let path = directory.path();
    tracing::info!(endpoint = source.transfer.endpoint(), "copying a snapshot of etcd");
    let snapshot = source.snapshot(&path).await?;

    spawn_blocking(move || {
        let mut db = Db::of(snapshot, "the fetched snapshot")?;
        let parts = schema::parts(&db)?;
        // A checkpoint would end a lease early that is renewed in etcd afterwards.
        let mut has_checkpoints = false;
        schema::leases::<Error>(&db, |lease| {
            has_checkpoints |= lease.remaining > 0;
            check_lease_id(lease.id)
        })?;
        if has_checkpoints || !parts.alarms.is_empty() {
            db = Db::of(merge(&db, &|_| Ok(()), &path)?, db.path())?;
        }

        let auth = AuthState::of(parts).version;
        before_import(auth)?;
        let mut logged = Instant::now();
        kelson_etcd::backup::restore(&db, directory, 0, |bytes| {
            if logged.elapsed() >= LOG_INTERVAL {
                logged = Instant::now();
                tracing::info!(bytes, total = db.size(), "importing the snapshot");
            }
        })?;
        Ok(auth)
    })
    .await?
}
