//! Detects members whose data differs, by comparing hashes of their keys (etcd's `HashKV`) with the rules of etcd's
//! `server/etcdserver/corrupt.go`. A differing member gets the CORRUPT alarm, which blocks writes until it is disarmed.
//!
//! There are three comparisons, all off by default because each reads the whole store:
//! - a starting member compares itself with the others before it serves clients and members;
//! - the leader periodically compares the newest revision;
//! - the leader periodically compares the revision of the last compaction.
//!
//! Only hashes of the same revision after the same compaction are comparable. Members that do not answer, lag behind,
//! or made another compaction are skipped.

pub(crate) mod peer;
mod verdict;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kelson_engine::command::Command;
use kelson_engine::{Alarm, AlarmAction, AlarmKind, HashKv};
use kelson_raft::{Dial, Error, Member, Node};
use tokio::time::timeout;

pub(crate) use peer::{PATH, answer};

use self::verdict::{Comparison, PeerHash};
use crate::context::Context;
use crate::options::CorruptionChecks;

/// Compares this member's keys with the other members before it serves requests, if the options ask for it.
///
/// # Errors
/// [`crate::Error::Corrupt`] if another member has different data at the same revision.
pub(crate) async fn check_start(node: &Node, checks: &CorruptionChecks) -> Result<(), crate::Error> {
    // A new member has no data yet.
    let compares = checks.start && node.reader().revision() > 1;
    let Some(dial) = checks.dial.as_deref().filter(|_| compares) else { return Ok(()) };
    compare_start(node, dial).await.map_err(crate::Error::Corrupt)
}

async fn compare_start(node: &Node, dial: &dyn Dial) -> Result<(), String> {
    let me = node.status().member_id;
    tracing::info!("local-member-id" = format!("{me:x}"), "starting initial corruption check");
    let reader = node.reader().clone();
    let own = tokio::task::spawn_blocking(move || reader.hash_kv(0)).await;
    let own = own.map_err(|error| error.to_string()).and_then(|own| own.map_err(|error| error.to_string()));
    let own = own.map_err(|error| format!("{me:x} failed to fetch hash ({error})"))?;
    let peers = hash_all_peers(node, dial, own.hash_revision).await;
    let differing: Vec<String> = verdict::differing(&own, &peers).map(|peer| format!("{:x}", peer.id)).collect();
    if differing.is_empty() {
        tracing::info!(compared = peers.len(), "initial corruption checking passed; no corruption");
        return Ok(());
    }
    Err(format!(
        "{me:x} found data inconsistency with peers: at revision {} its keys are not those of {}. Remove this member, \
         delete its data directory, and add it again",
        own.hash_revision,
        differing.join(", ")
    ))
}

/// Runs the periodic comparisons while this member leads, until the server stops.
pub(crate) async fn run(context: Arc<Context>) {
    let compare = async { tokio::join!(compare_newest(&context), compare_compactions(&context)) };
    tokio::select! {
        () = context.shutdown.cancelled() => {}
        _ = compare => {}
    }
}

async fn compare_newest(context: &Context) {
    let checks = &context.options.corruption;
    let (Some(dial), Some(every)) = (&checks.dial, checks.newest) else { return };
    tracing::info!(interval = ?every, "enabled corruption checking");
    loop {
        wait_as_leader(context, every).await;
        if let Err(error) = newest(context, &**dial).await {
            tracing::warn!("failed to check hash KV: {error}");
        }
    }
}

async fn newest(context: &Context, dial: &dyn Dial) -> Result<(), Error> {
    let hash = || context.reads.run_large(|reader| Ok(reader.hash_kv(0)?));
    let before = hash().await?;
    let peers = hash_all_peers(&context.node, dial, before.hash_revision).await;
    // After the barrier this member has applied everything that the others had when they answered.
    context.node.read_barrier().await?;
    let after = hash().await?;
    if let Some((member, why)) = verdict::newest(context.node.status().member_id, &before, &after, &peers) {
        raise_alarm(context, member, why).await;
    }
    tracing::info!("number-of-peers-checked" = peers.len(), "finished peer corruption check");
    Ok(())
}

async fn compare_compactions(context: &Context) {
    let checks = &context.options.corruption;
    let (Some(dial), Some(every)) = (&checks.dial, checks.compactions) else { return };
    // The last compaction for which all members had the same hash.
    let mut compared = 0;
    loop {
        wait_as_leader(context, every).await;
        let revision = context.node.reader().compacted_revision();
        if revision <= compared {
            continue;
        }
        match compaction(context, &**dial, revision).await {
            Ok(true) => compared = revision,
            // Some members were skipped, so the revision is compared again.
            Ok(false) => {}
            Err(error) => tracing::warn!("failed to check the hash of compaction {revision}: {error}"),
        }
    }
}

/// Returns whether all members have the same hash.
async fn compaction(context: &Context, dial: &dyn Dial, revision: i64) -> Result<bool, Error> {
    let own = context.reads.run_large(move |reader| Ok(reader.hash_kv(revision)?)).await?;
    let others = context.node.members().len().saturating_sub(1);
    let peers = hash_all_peers(&context.node, dial, revision).await;
    match verdict::compaction(context.node.status().member_id, &own, &peers, others) {
        Comparison::Same => {
            tracing::info!("number-of-peers-checked" = others, revision, "successfully checked hash on whole cluster");
            Ok(true)
        }
        Comparison::SomeMissing => {
            tracing::warn!(revision, "skipped revision in compaction hash check; was not able to check all peers");
            Ok(false)
        }
        Comparison::Differing(members) => {
            for member in members {
                raise_alarm(context, member, "compaction hash mismatch").await;
            }
            Ok(false)
        }
    }
}

/// Waits for the next comparison. Only the leader compares.
async fn wait_as_leader(context: &Context, every: Duration) {
    loop {
        tokio::time::sleep(every).await;
        if context.node.is_leader() {
            return;
        }
    }
}

/// Raises the CORRUPT alarm for a member; 0 if it is unknown which member is wrong.
async fn raise_alarm(context: &Context, member: u64, why: &str) {
    let reader = context.node.reader();
    if reader.alarms().contains(&Alarm { kind: AlarmKind::Corrupt, member }) {
        return;
    }
    tracing::error!(
        "member-id" = format!("{member:x}"),
        "members hold different data, raising the alarm CORRUPT: {why}"
    );
    let alarm = Command::Alarm { action: AlarmAction::Activate, member, alarm: AlarmKind::Corrupt };
    if let Err(error) = context.node.propose(reader.by_system(alarm)).await {
        tracing::warn!("the alarm CORRUPT could not be raised: {error}");
    }
}

/// Requests the hash of a revision from all other members in parallel. Members that fail to answer are omitted.
async fn hash_all_peers(node: &Node, dial: &dyn Dial, revision: i64) -> Vec<PeerHash> {
    let status = node.status();
    let others = node.members().into_iter().filter(|member| member.id != status.member_id);
    let asked = others.map(|member| hash_peer(dial, node.request_timeout(), status.cluster_id, member, revision));
    join_all(asked).await.into_iter().flatten().collect()
}

async fn hash_peer(dial: &dyn Dial, limit: Duration, cluster: u64, member: Member, revision: i64) -> Option<PeerHash> {
    let asked = timeout(limit, ask(dial, cluster, &member.peer_urls, revision)).await;
    match asked.unwrap_or_else(|_| Err("no answer in time".to_owned())) {
        Ok(hash) => Some(PeerHash { id: member.id, hash }),
        Err(error) => {
            let member = format!("{:x}", member.id);
            tracing::warn!("remote-peer-id" = member, revision, "failed hash kv request: {error}");
            None
        }
    }
}

/// Requests the hash from the first peer URL that answers.
async fn ask(dial: &dyn Dial, cluster: u64, urls: &[String], revision: i64) -> Result<HashKv, String> {
    let mut failure = "it has no address".to_owned();
    for url in urls {
        match peer::ask(dial, url, cluster, revision).await {
            Ok(hash) => return Ok(hash),
            Err(error) => failure = format!("{url}: {error}"),
        }
    }
    Err(failure)
}
