//! Applies the changes of the source through raft, as ordinary commands.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::future::join_all;
use kelson_engine::command::{Compare, CompareResult, CompareTarget, DeleteRange, Op, Put, Txn};
use kelson_engine::{Command, KeyRange, Outcome, RangeRequest};
use kelson_raft::Node;

use super::phase::PHASE_LEASE;
use super::users;
use crate::change::{AuthState, AuthVersion, Change, Lease, Position, Transaction};
use crate::error::{Error, Result};
use crate::source::ZERO;

/// Most commands that are proposed together.
const MAX_PIPELINED: usize = 512;
/// Most stages of a change of users. A plan has fewer unless the state cannot be reached.
const MAX_AUTH_STAGES: usize = 10;

pub(super) struct Replica {
    node: Node,
    /// Commands that are not proposed yet, each transaction with the revision that it must get.
    queued: Vec<(Command, Option<i64>)>,
    /// New times of leases whose ID was granted again. The keys of the former lease must be deleted first.
    regrants: BTreeMap<i64, i64>,
}

pub(super) fn single_key(key: &Bytes) -> KeyRange {
    KeyRange { start: key.clone(), end: Bytes::new() }
}

pub(super) fn check_lease_id(id: i64) -> Result<()> {
    match id {
        PHASE_LEASE => Err(Error::Diverged(format!("etcd has the reserved lease {id:x}, which must be revoked"))),
        _ => Ok(()),
    }
}

/// Waits until the earlier proposals of this member are applied or lost.
pub(super) async fn settle(node: &Node) -> Result<()> {
    node.propose(Command::LeaseCheckpoint { leases: Vec::new() }).await?;
    Ok(node.read_barrier().await?)
}

impl Replica {
    pub fn new(node: Node) -> Replica {
        Replica { node, queued: Vec::new(), regrants: BTreeMap::new() }
    }

    /// The position of the applied state. `auth` is the version that its users have in the source.
    pub fn position(&self, auth: AuthVersion) -> Position {
        let reader = self.node.reader();
        let leases =
            reader.leases().filter(|lease| lease.id != PHASE_LEASE).map(|lease| (lease.id, lease.ttl)).collect();
        let revision = reader.revision();
        Position { revision, oldest: reader.compacted_revision().max(1), leases, auth, last_put: None }
    }

    /// Applies one batch of a feed. After an error an unknown part of it is applied.
    pub async fn apply(&mut self, batch: &[Change]) -> Result<()> {
        for change in batch {
            match *change {
                Change::Transaction(ref transaction) => {
                    self.queued.push((guarded(transaction), Some(transaction.revision)))
                }
                Change::Grant(Lease { id, ttl }) => {
                    check_lease_id(id)?;
                    match self.node.reader().lease(id) {
                        Some(_) => _ = self.regrants.insert(id, ttl),
                        None => self.queued.push((Command::LeaseGrant { id, ttl }, None)),
                    }
                }
                Change::Revoke(id) => {
                    // Deleting its keys here would take a revision that the source does not have.
                    if self.has_keys(id) {
                        return Err(Error::Diverged(format!("etcd has keys of the missing lease {id:x}")));
                    }
                    self.regrants.remove(&id);
                    self.queued.push((Command::LeaseRevoke { id }, None));
                }
                Change::Compact(revision) => self.queued.push((Command::Compact { revision }, None)),
                Change::Auth(ref wanted) => self.change_users(wanted).await?,
                Change::Timestamp(_) => {}
            }
            if self.queued.len() >= MAX_PIPELINED || !self.regrants.is_empty() {
                self.propose().await?;
                self.regrant().await?;
            }
        }
        self.propose().await
    }

    fn has_keys(&self, lease: i64) -> bool {
        self.node.reader().lease(lease).is_some_and(|lease| !lease.keys.is_empty())
    }

    async fn regrant(&mut self) -> Result<()> {
        for (id, ttl) in self.regrants.clone() {
            if !self.has_keys(id) {
                self.regrants.remove(&id);
                self.queued.extend([(Command::LeaseRevoke { id }, None), (Command::LeaseGrant { id, ttl }, None)]);
            }
        }
        self.propose().await
    }

    async fn change_users(&mut self, wanted: &AuthState) -> Result<()> {
        for _ in 0..MAX_AUTH_STAGES {
            let commands = users::plan(&self.node.reader().auth(), wanted);
            if commands.is_empty() {
                return Ok(());
            }
            for chunk in commands.chunks(MAX_PIPELINED) {
                self.queued.extend(chunk.iter().map(|command| (Command::Auth(command.clone()), None)));
                self.propose().await?;
            }
        }
        Err(Error::Diverged("a change of etcd's users or roles cannot be repeated".into()))
    }

    async fn propose(&mut self) -> Result<()> {
        let (commands, revisions): (Vec<_>, Vec<_>) = self.queued.drain(..).unzip();
        let node = &self.node;
        let proposals: Vec<_> =
            commands.into_iter().map(|command| node.propose(node.reader().by_system(command))).collect();
        for (outcome, wanted) in join_all(proposals).await.into_iter().zip(revisions) {
            if let (Outcome::Txn { revision, response }, Some(wanted)) = (outcome?, wanted)
                && (!response.succeeded || revision != wanted)
            {
                return Err(Error::Diverged(format!("etcd's revision {wanted} does not fit the copy")));
            }
        }
        Ok(())
    }
}

/// The command for one revision. It changes nothing if its predecessor was lost, or its keys have other versions than
/// they had in the source.
fn guarded(transaction: &Transaction) -> Command {
    // The read of a future revision refuses the whole transaction.
    let predecessor =
        RangeRequest { count_only: true, ..RangeRequest::whole(single_key(&ZERO), transaction.revision - 1) };
    let mut txn = Txn { success: vec![Op::Range(predecessor)], ..Txn::default() };
    let mut seen = BTreeSet::new();
    for write in &transaction.writes {
        let range = single_key(&write.key);
        if seen.insert(&write.key[..]) {
            let compare = |result, target| Compare { range: range.clone(), result, target };
            txn.compares.push(compare(CompareResult::Less, CompareTarget::ModRevision(transaction.revision)));
            txn.compares.push(match write.version {
                0 => compare(CompareResult::Greater, CompareTarget::Version(0)),
                version => compare(CompareResult::Equal, CompareTarget::Version(version - 1)),
            });
        }
        txn.success.push(match write.version {
            0 => Op::DeleteRange(DeleteRange { range, prev_kv: false }),
            _ => Op::Put(Put { key: range.start, value: write.value.clone(), lease: write.lease, ..Put::default() }),
        });
    }
    Command::Txn(txn)
}

#[cfg(test)]
mod tests {
    use kelson_raft::{Config, Data};
    use kelson_wire::pb::mvccpb::KeyValue;

    use super::*;

    #[tokio::test]
    async fn an_early_or_repeated_revision_changes_nothing() {
        let node = Node::open(Config::new("test", Data::Memory)).await.unwrap();
        let mut replica = Replica::new(node.clone());
        for (revision, is_next, after) in [(3, false, 1), (2, true, 2), (2, false, 2), (3, true, 3), (2, false, 3)] {
            let writes = vec![KeyValue { key: revision.to_string().into(), version: 1, ..KeyValue::default() }];
            let applied = replica.apply(&[Change::Transaction(Transaction { revision, writes })]).await;
            assert_eq!((applied.is_ok(), node.reader().revision()), (is_next, after), "{revision}");
        }
        node.shutdown().await.unwrap();
    }
}
