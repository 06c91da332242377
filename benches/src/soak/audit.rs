//! Compares all members with the ledger and with each other at one revision, while writes continue.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use kelson_wire::pb::etcdserverpb::{HashKvRequest, HashKvResponse, RangeRequest, RangeResponse};

use super::client::{MEMBERS, PATIENCE, PAUSE, Target};
use super::ledger::Change;
use super::traffic::{Traffic, revision_of};
use crate::Method;
use crate::data::{ROOT, everything};

/// Keys of one response.
const PAGE: i64 = 500;

/// Returns a member's revision by a linearizable read, which must not be older than any that a client has seen.
pub async fn current_revision(traffic: &Traffic, member: usize) -> Result<i64> {
    let seen = traffic.ledger.lock().newest();
    let request = RangeRequest { key: ROOT.into(), ..Default::default() };
    let response: RangeResponse = traffic.client.call(Target::Only(member), Method::Range.path(), &request).await?;
    let revision = revision_of(response.header);
    ensure!(revision >= seen, "member {member} is at revision {revision}, but clients have seen {seen}");
    Ok(revision)
}

/// Checks everything up to the current revision, and returns that. No compaction may be requested meanwhile.
pub async fn audit(traffic: &Traffic) -> Result<i64> {
    let revision = current_revision(traffic, 0).await?;
    // Writes that are sent after this line get later revisions.
    drop(traffic.in_flight.write().await);
    await_watches(traffic, revision).await?;
    let checked = traffic.ledger.lock().settle(revision)?;

    let mut hashes = Vec::new();
    for member in 0..MEMBERS {
        let listed = list(traffic, member, revision).await.with_context(|| format!("listing member {member}"))?;
        traffic.ledger.lock().compare(member, &listed)?;
        let request = HashKvRequest { revision };
        let response = traffic.client.call(Target::Only(member), "/etcdserverpb.Maintenance/HashKV", &request).await;
        let response: HashKvResponse = response.with_context(|| format!("hashing member {member}"))?;
        hashes.push((response.hash, response.compact_revision));
    }
    let are_equal = hashes.iter().all(|hash| *hash == hashes[0]);
    ensure!(are_equal, "the members' hashes or compacted revisions differ at revision {revision}: {hashes:?}");

    let mut totals = traffic.totals.lock();
    totals.acknowledged_writes += checked;
    totals.comparisons += 1;
    Ok(revision)
}

async fn await_watches(traffic: &Traffic, revision: i64) -> Result<()> {
    let began = Instant::now();
    loop {
        let watched = traffic.ledger.lock().watched;
        if watched.iter().all(|last| *last >= revision) {
            return Ok(());
        }
        ensure!(began.elapsed() < PATIENCE, "a watch does not reach revision {revision}: they are at {watched:?}");
        tokio::time::sleep(PAUSE).await;
    }
}

async fn list(traffic: &Traffic, member: usize, revision: i64) -> Result<Vec<Change>> {
    let (key, range_end) = everything();
    let mut request = RangeRequest { key, range_end, revision, limit: PAGE, ..Default::default() };
    let mut listed = Vec::new();
    loop {
        let page: RangeResponse = traffic.client.call(Target::Only(member), Method::Range.path(), &request).await?;
        listed.extend(page.kvs.iter().map(|kv| Change::new(kv.mod_revision, &kv.key, Some(&kv.value))));
        match page.kvs.last() {
            Some(last) if page.more => request.key = [&last.key[..], b"\0"].concat().into(),
            _ => return Ok(listed),
        }
    }
}
