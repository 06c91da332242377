//! Makes the data of one server a cluster of its own: after a restore, or after the loss of most servers.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use futures_util::future::BoxFuture;
use kelson_common::failpoint;
use kelson_node::discovery::JoinToken;
use kelson_raft::{Config, Data, Node};
use kelson_wire::store::Store;

use crate::data_dir::{DataDir, MemberRecord};
use crate::join::server_secret;
use crate::keys::ClusterKeys;
use crate::{member, records, reserve};

/// Prepares a directory for `kelson server` whose [`DataDir::store`] was restored from a snapshot, as a store of one
/// member. `token` is the server token of the time of the snapshot.
///
/// # Errors
/// If the snapshot is not of such a cluster, or the token does not open its keys. No file is added then.
pub async fn adopt_restored(dir: &DataDir, token: &JoinToken) -> Result<()> {
    let _lock = dir.lock()?;
    let secret = server_secret(token)?;
    let node = Node::open(Config { keep_ids: true, ..Config::new("restored", Data::Dir(dir.store())) }).await?;
    let read = async {
        ensure!(node.members().len() == 1, "the restored store must have one member");
        node.joined().await?;
        let sealed = member::local_store(&node).get(records::KEYS).await?.object;
        let sealed = sealed.context(
            "the snapshot is not of a cluster of `kelson server`, or has lost its keys: restore a backup, or for a \
             snapshot of etcd use `kelson server import-snapshot`",
        )?;
        let keys = ClusterKeys::unseal(&sealed.value, secret);
        keys.context("use the token that `kelson server token` printed at the time of the backup")
    };
    let keys = read.await;
    let status = node.status();
    node.shutdown().await?;
    dir.save_keys(&keys?)?;
    // The first start sets the name and the address.
    let id = status.member_id;
    let store_id = status.cluster_id;
    dir.save_member(&MemberRecord { id, store_id, has_store: true, ..MemberRecord::default() })
}

/// Makes a stopped server the only member of its cluster.
/// Writes that only the other members have are lost.
///
/// # Errors
/// If the server runs or has never been a member, or the cluster would have a quorum with it.
pub async fn reset(dir: &DataDir) -> Result<()> {
    reset_with(dir, false).await.map(drop)
}

/// [`reset`] that can keep a copy of the earlier data. Returns its folder, for [`revert`](crate::revert).
///
/// Boxed, so that only this crate compiles it.
///
/// # Errors
/// As [`reset`].
#[inline(never)]
pub fn reset_with(dir: &DataDir, keeps_copy: bool) -> BoxFuture<'_, Result<Option<PathBuf>>> {
    Box::pin(async move {
        let no_member = || format!("{} has no member of a cluster (see --data-dir)", dir.path().display());
        ensure!(dir.has_server(), no_member());
        let _lock = dir.lock()?;
        let record = dir.member()?.filter(|record| !record.is_joining).with_context(no_member)?;
        dir.check_store(&record)?;
        reserve::release_if_full(dir);
        check_quorum_is_lost(dir, &record).await?;
        if !keeps_copy {
            return isolate(dir, &record).await.map(|()| None);
        }

        failpoint::check("server-reset/copy")?;
        let remedy = || format!("cannot copy the store (make room, or run `{}`)", dir.command("reset --no-copy"));
        let copy = dir.stage_copy().with_context(remedy)?;
        failpoint::check("server-reset/keep")?;
        let kept = dir.keep_as_replaced(&copy.dir)?;

        let isolated = isolate(dir, &record).await;
        isolated.with_context(|| format!("the reset has failed; the earlier data is in {}", kept.display()))?;
        Ok(Some(kept))
    })
}

async fn isolate(dir: &DataDir, record: &MemberRecord) -> Result<()> {
    failpoint::check("server-reset/isolate")?;
    let node = Node::open(Config { force_new_cluster: true, ..member::config(dir, record) }).await?;
    let joined = node.joined().await;
    Ok(node.shutdown().await.and(joined)?)
}

/// A reset beside a quorum would leave two clusters that the same nodes trust.
async fn check_quorum_is_lost(dir: &DataDir, record: &MemberRecord) -> Result<()> {
    // Only a reset opens a store that has lost the end of its log.
    let Ok(node) = Node::open(member::config(dir, record)).await else { return Ok(()) };
    let mut others = node.members();
    // A removed member ends with an error.
    let _ = node.shutdown().await;
    others.retain(|member| !member.is_learner && member.id != record.id);

    let mut running = Vec::new();
    for other in &others {
        let address = other.peer_urls.first().and_then(|url| url.strip_prefix("https://")?.parse().ok());
        if let Some(address) = address
            && member::is_listening(address).await
        {
            running.push(other.name.as_str());
        }
    }
    let has_quorum = 2 * (running.len() + 1) > others.len() + 1;
    ensure!(
        running.is_empty() || !has_quorum,
        "nothing is changed, since this server has a quorum with {}: start it; to give the others up, stop them first",
        running.join(", ")
    );
    Ok(())
}
