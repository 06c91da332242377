//! `kelson migrate`: a data directory from a running etcd, by its snapshot where that is allowed, else by its keys.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures_util::StreamExt;
use kelson_bolt::Db;
use kelson_engine::LeaseTime;
use kelson_etcd::backup::Restored;
use kelson_follow::migration::{check_stored_v2_keys, check_v2_keys};
use kelson_process::progress::Progress;
use kelson_raft::{Config, Data, DataImport, Error as RaftError};
use kelson_store::EtcdDirectory;
use kelson_wire::pb::etcdserverpb::{AuthStatusRequest, AuthStatusResponse};
use kelson_wire::remote::{Page, Transfer, TransferError};
use tokio::task::spawn_blocking;

use crate::connection::StoreConnection;
use crate::restore;
use crate::save::fetch;
use crate::spool::Spool;

/// Keys in one page of a range.
const PAGE: i64 = 1_000;
/// Leases asked for at a time.
const LEASES: usize = 32;

/// Copies the data directory of a stopped etcd. Blocks.
pub fn from_directory(from: &Path, wal_dir: Option<&Path>, config: Config, discard_v2_keys: bool) -> Result<()> {
    let etcd = EtcdDirectory::open(from, wal_dir)?;
    if !discard_v2_keys {
        check_stored_v2_keys(from, wal_dir)?;
    }
    restore::into(&etcd.db, config, 0)
}

/// Copies a running etcd at one revision.
pub async fn from_running(etcd: &StoreConnection, config: Config, discard_v2_keys: bool) -> Result<()> {
    from_running_with(etcd, config, discard_v2_keys, false).await
}

/// As [`from_running`]. With `discard_auth` it copies only the keys if etcd refuses a snapshot.
pub async fn from_running_with(
    etcd: &StoreConnection,
    config: Config,
    discard_v2_keys: bool,
    discard_auth: bool,
) -> Result<()> {
    let Data::Dir(folder) = &config.data else { bail!("--data-dir names no directory") };
    let folder = folder.clone();
    let (transfer, status) = etcd.connect().await?;
    if !discard_v2_keys && let Some(note) = check_v2_keys(&etcd.source()?, &transfer).await? {
        eprintln!("{note}");
    }
    println!("moving from {} (etcd {})", transfer.endpoint(), status.version);
    // Refused before anything is fetched, and kept from others while it is.
    let founding = DataImport::begin(config).context("--data-dir")?;
    let file = tempfile::tempfile_in(&folder).with_context(|| format!("cannot write in {}", folder.display()))?;
    let fetched = match transfer.snapshot().await {
        Ok(stream) => fetch(stream, &file, &folder).await,
        Err(error) => Err(error.into()),
    };
    match fetched {
        Ok(_) => {
            let db = Db::of(file, "the fetched snapshot")?;
            spawn_blocking(move || restore::import(&db, founding, 0)).await??;
            println!("by its snapshot: every revision, lease, user and role is as it was there");
            Ok(())
        }
        Err(kelson_follow::Error::Transfer(TransferError::Refused { message, .. })) => {
            ensure!(
                discard_auth || !has_auth(&transfer, etcd).await,
                "etcd refused the snapshot ({message}), and a copy of only the keys would have authentication \
                 disabled: connect with --user root, or add --discard-auth"
            );
            println!("etcd refused the snapshot ({message}); moving keys and leases one by one");
            ranges(transfer, founding, &folder).await
        }
        Err(error) => Err(error.into()),
    }
}

/// Whether authentication is enabled. Some etcd releases tell only root, so without an answer credentials imply it.
async fn has_auth(transfer: &Transfer, etcd: &StoreConnection) -> bool {
    let status: Result<AuthStatusResponse, _> =
        transfer.unary("/etcdserverpb.Auth/AuthStatus", AuthStatusRequest::default()).await;
    status.map_or(etcd.user.is_some() || etcd.identity.is_some(), |status| status.enabled)
}

/// Takes every key at one revision, and the leases.
async fn ranges(transfer: Transfer, founding: DataImport, folder: &Path) -> Result<()> {
    let mut spool = Spool::new(folder)?;
    let mut bar = Progress::counting("keys");
    let mut start = Bytes::from_static(b"\0");
    let mut at = 0;
    loop {
        let Page { kvs, more, revision } = transfer.page(start.clone(), at, PAGE).await.context("reading the keys")?;
        if at == 0 {
            // All pages are of one moment.
            at = revision;
        }
        for kv in &kvs {
            spool.push(kv)?;
        }
        bar.set(spool.len() as u64);
        match kvs.last() {
            Some(last) if more => start = [&last.key[..], &[0]].concat().into(),
            _ => break,
        }
    }
    bar.finish();
    let leases = leases(&transfer).await?;
    let path: PathBuf = founding.path();
    spawn_blocking(move || {
        // History is not to be had: everything up to here counts as compacted.
        let mut importer = founding.importer(at)?;
        let writes = spool.len() as u64;
        spool.drain(|write| Ok(importer.write(write).map_err(RaftError::from)?))?;
        for lease in &leases {
            importer.lease(*lease).map_err(RaftError::from)?;
        }
        founding.finish(importer, at, at)?;
        kelson_store::mark_directory(&path)?;
        let leases = leases.len() as u64;
        restore::report(&Restored { revision: at, compacted: at, writes, leases, ..Restored::default() }, &path);
        println!(
            "by its keys: they have the revisions and versions that they had there; \
             NOT moved: history before revision {at}, users and roles, alarms"
        );
        Ok(())
    })
    .await?
}

async fn leases(transfer: &Transfer) -> Result<Vec<LeaseTime>> {
    let ids = transfer.leases().await.context("reading the leases")?;
    let asked = ids.into_iter().map(|id| async move {
        let found = transfer.lease(id).await.with_context(|| format!("reading lease {id:x}"))?;
        let lease = |left: kelson_wire::remote::LeaseLeft| LeaseTime {
            id,
            ttl: left.granted,
            // What is left is as good as a checkpoint; one that has just run out keeps a second to be revoked in.
            remaining: if left.left < left.granted { left.left.max(1) } else { 0 },
        };
        anyhow::Ok(found.map(lease))
    });
    let mut found = Vec::new();
    let mut answers = futures_util::stream::iter(asked).buffer_unordered(LEASES);
    while let Some(answer) = answers.next().await {
        found.extend(answer?);
    }
    Ok(found)
}
