//! The phase of a migration, which raft replicates.
//!
//! A key would take a revision, so the phase is the checkpoint of a reserved lease. The checkpoint exceeds the granted
//! time, which no lease of a client can do. The revocation of the lease ends the migration, and leaves no trace.

use kelson_engine::{Command, Reader};
use kelson_raft::Node;
use tokio::task::spawn_blocking;

use super::back::decision;
use super::journal::Journal;
use crate::error::Result;

pub(super) const PHASE_LEASE: i64 = i64::from_be_bytes(*b"\x80migrate");
const TTL: i64 = 1 << 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Connections are relayed to etcd.
    Following = 1,
    /// Connections wait.
    Switching = 2,
    Serving,
    /// Connections wait for the end of the way back's pause.
    Returning,
    /// Connections are relayed to etcd for good.
    Relaying,
}

impl Phase {
    pub fn of(reader: &Reader) -> Phase {
        let stored = reader.lease(PHASE_LEASE).map(|lease| lease.remaining - lease.ttl);
        let mut phases = [Phase::Following, Phase::Switching].into_iter();
        match phases.find(|phase| stored == Some(*phase as i64)) {
            Some(phase) => phase,
            None if decision::is_committed(reader) => Phase::Relaying,
            None if decision::is_paused(reader) => Phase::Returning,
            None => Phase::Serving,
        }
    }

    pub fn is_before_cut_over(self) -> bool {
        matches!(self, Phase::Following | Phase::Switching)
    }

    /// The name in a status.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Following => "following",
            Phase::Switching | Phase::Returning => "switching",
            Phase::Serving => "serving",
            Phase::Relaying => "relaying",
        }
    }

    /// Makes this the phase of the cluster. The way back has its own [`decision`].
    pub async fn enter(self, node: &Node) -> Result<()> {
        let before = Phase::of(node.reader());
        if before == self {
            return Ok(());
        }
        if self == Phase::Serving {
            node.propose(node.reader().by_system(Command::LeaseRevoke { id: PHASE_LEASE })).await?;
            return Ok(());
        }
        if node.reader().lease(PHASE_LEASE).is_none() {
            node.propose(Command::LeaseGrant { id: PHASE_LEASE, ttl: TTL }).await?;
        }
        node.propose(Command::LeaseCheckpoint { leases: vec![(PHASE_LEASE, TTL + self as i64)] }).await?;
        Ok(())
    }
}

/// Makes the phase part of the stored state, which a member sees before it replays its log.
pub(super) async fn persist(node: &Node) -> Result<()> {
    let reader = node.reader().clone();
    spawn_blocking(move || reader.flush()).await??;
    Ok(())
}

/// Whether the member is part of a migration before its cut-over. It must not serve as an ordinary member.
pub fn is_unfinished(node: &Node) -> bool {
    let has_journal = node.data_dir().is_some_and(|path| Journal::path(path).exists());
    Phase::of(node.reader()).is_before_cut_over() || has_journal
}

/// Whether the cluster goes back to etcd, or has done so. The member must not serve as an ordinary one.
pub fn is_going_back(node: &Node) -> bool {
    matches!(Phase::of(node.reader()), Phase::Returning | Phase::Relaying)
}
