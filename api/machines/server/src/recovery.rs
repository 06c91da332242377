//! Makes the data of one server a cluster of its own: after a restore, or after the loss of most servers.

use anyhow::{Context, Result, ensure};
use kelson_node::discovery::JoinToken;
use kelson_raft::{Config, Data, Node};
use kelson_wire::store::Store;

use crate::data_dir::{DataDir, MemberRecord};
use crate::join::server_secret;
use crate::keys::ClusterKeys;
use crate::{member, records};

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
        let sealed = sealed.context("the snapshot is not of a cluster of `kelson server`")?;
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
/// If the server runs, or has never been a member.
pub async fn reset(dir: &DataDir) -> Result<()> {
    let record = dir.member()?.filter(|record| !record.is_joining);
    let record =
        record.with_context(|| format!("{} has no member of a cluster (see --data-dir)", dir.path().display()))?;
    let _lock = dir.lock()?;
    dir.check_store(&record)?;
    let node = Node::open(Config { force_new_cluster: true, ..member::config(dir, &record) }).await?;
    let joined = node.joined().await;
    Ok(node.shutdown().await.and(joined)?)
}
