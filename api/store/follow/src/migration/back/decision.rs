//! The pause and the commit of the way back. Both are alarms CORRUPT, which raft replicates, which take no revision,
//! and which refuse all changes of keys and leases. Their IDs take the place of a member's ID.
//!
//! Any member removes a pause that has outlasted its time. A commit can reach the log after that, so it names the
//! state that etcd has, and counts only if the store has the same. The store cannot change under it, so all members
//! judge it alike, and for good.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use kelson_engine::{AlarmAction, AlarmKind, Command, Reader};
use kelson_raft::Node;
use sha2::{Digest, Sha256};
use tokio::time::{sleep, timeout};

use crate::error::Result;

/// The highest 24 bits of an ID. The lowest 32 have the milliseconds of a pause or the digest of a commit, and those
/// in between are random.
const PAUSE_TAG: u64 = 0xba_c4_01;
const COMMIT_TAG: u64 = 0xba_c4_02;
const TAG_SHIFT: u32 = 40;

/// Time that a pause gets beyond its own, for the commit.
const GRACE: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Time for one attempt to remove an alarm. A proposal to a lost leader gets no answer.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);

fn new_id(tag: u64, content: u32) -> u64 {
    tag << TAG_SHIFT | u64::from(rand::random::<u8>()) << 32 | u64::from(content)
}

pub fn new_pause(max_pause: Duration) -> u64 {
    new_id(PAUSE_TAG, max_pause.as_millis().try_into().unwrap_or(u32::MAX))
}

/// The commit for an etcd with this revision and these granted seconds by lease.
pub fn new_commit(revision: i64, leases: &BTreeMap<i64, i64>) -> u64 {
    new_id(COMMIT_TAG, digest(revision, leases))
}

/// Members of different releases must compute the same value.
fn digest(revision: i64, leases: &BTreeMap<i64, i64>) -> u32 {
    let mut hash = Sha256::new_with_prefix(revision.to_be_bytes());
    for (id, ttl) in leases {
        hash.update(id.to_be_bytes());
        hash.update(ttl.to_be_bytes());
    }
    hash.finalize().iter().take(4).fold(0, |digest, byte| digest << 8 | u32::from(*byte))
}

/// The granted seconds by lease.
pub fn leases(reader: &Reader) -> BTreeMap<i64, i64> {
    reader.leases().map(|lease| (lease.id, lease.ttl)).collect()
}

fn active(reader: &Reader, tag: u64) -> Vec<u64> {
    let alarms = reader.alarms();
    let ids = alarms.iter().filter(|alarm| alarm.kind == AlarmKind::Corrupt).map(|alarm| alarm.member);
    ids.filter(|id| id >> TAG_SHIFT == tag).collect()
}

fn counts(commit: u64, reader: &Reader) -> bool {
    commit as u32 == digest(reader.revision(), &leases(reader))
}

pub fn is_paused(reader: &Reader) -> bool {
    !active(reader, PAUSE_TAG).is_empty()
}

pub fn is_committed(reader: &Reader) -> bool {
    active(reader, COMMIT_TAG).into_iter().any(|commit| counts(commit, reader))
}

/// Raises or removes an alarm, and waits until this member has applied that.
pub async fn set(node: &Node, id: u64, action: AlarmAction) -> Result<()> {
    let command = Command::Alarm { action, member: id, alarm: AlarmKind::Corrupt };
    node.propose(node.reader().by_system(command)).await?;
    Ok(node.read_barrier().await?)
}

/// Removes pauses whose member has ended, and commits that came too late. Never returns.
pub async fn end_abandoned_pauses(node: &Node) {
    let reader = node.reader();
    let mut deadlines = HashMap::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        let mut abandoned = active(reader, COMMIT_TAG);
        if abandoned.iter().any(|commit| counts(*commit, reader)) {
            return std::future::pending().await;
        }

        let pauses = active(reader, PAUSE_TAG);
        deadlines.retain(|id, _| pauses.contains(id));
        for id in pauses {
            let max_pause = Duration::from_millis(u64::from(id as u32));
            let deadline = *deadlines.entry(id).or_insert_with(|| Instant::now() + max_pause + GRACE);
            if deadline <= Instant::now() {
                abandoned.push(id);
            }
        }
        for id in abandoned {
            if let Ok(Ok(())) = timeout(ATTEMPT_TIMEOUT, set(node, id, AlarmAction::Deactivate)).await {
                tracing::warn!("ended the pause of an interrupted way back to etcd");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kelson_engine::command::Put;
    use kelson_raft::{Config, Data};

    use super::*;

    #[tokio::test]
    async fn a_commit_after_a_further_write_or_lease_does_not_count_and_is_removed() {
        let node = Node::open(Config::new("test", Data::Memory)).await.unwrap();
        let reader = node.reader();
        let put = Command::Put(Put { key: "key".into(), ..Put::default() });
        for change in [put.clone(), Command::LeaseGrant { id: 1, ttl: 600 }] {
            let late = new_commit(reader.revision(), &leases(reader));
            node.propose(change).await.unwrap();
            set(&node, late, AlarmAction::Activate).await.unwrap();
            assert!(!is_committed(reader));

            let removal = async {
                while !reader.alarms().is_empty() {
                    sleep(CHECK_INTERVAL).await;
                }
            };
            tokio::select! {
                () = end_abandoned_pauses(&node) => unreachable!(),
                removed = timeout(Duration::from_secs(60), removal) => removed.unwrap(),
            }
        }

        set(&node, new_commit(reader.revision(), &leases(reader)), AlarmAction::Activate).await.unwrap();
        assert!(is_committed(reader) && node.propose(put).await.is_err());
        node.shutdown().await.unwrap();
    }
}
