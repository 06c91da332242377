//! Checks an append of the leader before raft gets it, for the reasons in [`history`](super::history).

use std::io;

use openraft::{LogIdOptionExt, async_runtime::WatchReceiver};

use super::history::{committed, excludes, is_enabled, stop};
use crate::{
    handles::Handles,
    log::digest::EntryDigest,
    peer::message::Append,
    types::{LogEntry, LogId},
};

/// Whether an append has the form that openraft checks only in debug builds.
fn is_well_formed(append: &Append, me: u64) -> bool {
    let mut before = append.prev_log_id;
    let follows = |entry: &LogEntry| {
        let before = before.replace(entry.log_id);
        entry.log_id.index == before.next_index() && before < Some(entry.log_id)
    };
    append.vote.committed && append.vote.leader_id.node_id != me && append.entries.iter().all(follows)
}

/// Checks an append before raft gets it. `previous` is the leader's digest of the entry before the append.
///
/// # Errors
/// If the append is malformed, or shows another history. In the second case the node stops.
pub(crate) async fn check_append(handles: &Handles, append: &Append, previous: Option<EntryDigest>) -> io::Result<()> {
    let Handles { raft, transport, .. } = handles;
    if !is_enabled() {
        return Ok(());
    }
    if !is_well_formed(append, transport.me) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "an append has a gap or is not from a leader"));
    }
    let Some(differs) = first_difference(handles, append, previous).await else { return Ok(()) };
    // A former leader may have entries that were never committed. raft refuses it. The vote in the metrics may be late.
    let vote = raft.with_raft_state(|state| *state.vote_ref()).await.map_err(io::Error::other)?;
    if append.vote.leader_id < vote.leader_id.max(differs.leader_id) {
        return Ok(());
    }
    Err(io::Error::other(stop(transport, append.vote.leader_id.node_id, differs.index)))
}

/// An entry of this member that the log of the append's sender cannot contain, and that raft would not replace.
async fn first_difference(handles: &Handles, append: &Append, previous: Option<EntryDigest>) -> Option<LogId> {
    let Handles { raft, log, .. } = handles;
    if let Some(committed) = committed(raft) {
        let entries = append.entries.iter().map(|entry| entry.log_id);
        if entries.chain(append.prev_log_id).chain(append.leader_commit).any(|id| excludes(id, committed)) {
            return Some(committed);
        }
    }
    // Entries that this member has already arrive only after a new connection or from a new leader.
    let last = raft.metrics().borrow_watched().last_log_index;
    let repeated = append.entries.iter().take_while(|entry| Some(entry.log_id.index) <= last);
    let digests: Vec<EntryDigest> = previous.into_iter().chain(repeated.map(EntryDigest::of)).collect();
    for digest in digests {
        if digest.contradicts(log).await {
            return Some(digest.id);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::types::{LeaderId, LocalVote};

    fn id(term: u64, node_id: u64, index: u64) -> LogId {
        LogId::new(LeaderId { term, node_id }, index)
    }

    #[test]
    fn an_append_is_from_another_leader_and_has_no_gap() {
        let is_fine = |vote, prev_log_id, ids: &[LogId]| {
            let entries = ids.iter().map(|id| LogEntry { log_id: *id, payload: EntryPayload::Blank }).collect();
            is_well_formed(&Append { vote, prev_log_id, entries, leader_commit: None }, 1)
        };
        let leader = LocalVote::new_committed(3, 2);
        let previous = Some(id(2, 1, 4));
        assert!(is_fine(leader, previous, &[id(2, 1, 5), id(3, 2, 6)]));
        assert!(is_fine(leader, None, &[id(0, 2, 0), id(3, 2, 1)]));
        assert!(!is_fine(leader, previous, &[id(2, 1, 5), id(3, 2, 7)]));
        assert!(!is_fine(leader, previous, &[id(1, 1, 5)]));
        assert!(!is_fine(LocalVote::new(3, 2), previous, &[]));
        assert!(!is_fine(LocalVote::new_committed(3, 1), previous, &[]));
    }
}
