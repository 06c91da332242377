//! Logs elections, changes of the leader and committed changes of the members: one line for each.

use std::collections::BTreeMap;

use openraft::{ServerState, async_runtime::WatchReceiver};

use crate::{
    state::Raft,
    types::{Membership, Peer},
};

/// The members, each with whether it has a vote.
type Members = BTreeMap<u64, (Peer, bool)>;

/// Runs until the node ends. Wakes up for a new vote or membership, not for entries.
pub(crate) async fn run(raft: Raft) {
    let me = *raft.node_id();
    let mut metrics = raft.server_metrics();
    let mut leader = None;
    let mut campaign = None;
    let mut members = members_of(metrics.borrow_watched().committed_membership_config.membership());
    loop {
        // A copy, because the guard blocks raft.
        let now = metrics.borrow_watched().clone();
        let vote = now.vote.leader_id;
        let term = now.vote.leader_id.term;
        // The vote in the metrics is the one on disk, which can be older than the other fields.
        let elected = (now.vote.committed && term > 0 && now.current_leader == Some(vote.node_id)).then_some(vote);
        match (std::mem::replace(&mut leader, elected), elected) {
            (before, Some(new)) if before != elected => {
                tracing::info!("member {me:x} elected leader {:x} at term {term}", new.node_id);
            }
            (Some(old), None) => tracing::info!("member {me:x} lost leader {:x} of term {}", old.node_id, old.term),
            _ => {}
        }
        let is_candidate = now.state == ServerState::Candidate && vote.node_id == me && !now.vote.committed;
        if is_candidate && campaign.replace(term) != Some(term) {
            tracing::info!("member {me:x} is starting a new election at term {term}");
        }
        let next = members_of(now.committed_membership_config.membership());
        for (change, id, peer) in changes(&members, &next) {
            tracing::info!(
                "member-id" = format!("{id:x}").as_str(),
                "peer-urls" = peer.peer_urls.join(",").as_str(),
                "is-learner" = peer.learner,
                "{change}"
            );
        }
        members = next;
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

fn members_of(membership: &Membership) -> Members {
    let votes = |id: u64| membership.voter_ids().any(|voter| voter == id);
    membership.nodes().map(|(id, peer)| (*id, (peer.clone(), votes(*id)))).collect()
}

/// The differences between two memberships. Published names and client URLs do not count.
fn changes<'a>(old: &'a Members, new: &'a Members) -> Vec<(&'static str, u64, &'a Peer)> {
    let removed = old.iter().filter(|(id, _)| !new.contains_key(id));
    let mut changes: Vec<_> = removed.map(|(id, (peer, _))| ("removed member", *id, peer)).collect();
    for (id, (peer, votes)) in new {
        let change = match old.get(id) {
            None => "added member",
            Some((_, false)) if *votes => "promoted member",
            Some((before, _)) if before.peer_urls != peer.peer_urls => "updated member",
            Some(_) => continue,
        };
        changes.push((change, *id, peer));
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_of_the_members_is_named_once() {
        let member = |url: &str, votes| (Peer { peer_urls: vec![url.to_owned()], ..Peer::default() }, votes);
        let voter = member("a", true);
        let learner = member("a", false);
        let old = Members::from([(1, voter.clone()), (2, voter.clone()), (3, learner.clone()), (4, voter.clone())]);
        let new = Members::from([(1, voter.clone()), (3, voter), (4, member("b", true)), (5, learner)]);
        let named: Vec<_> = changes(&old, &new).into_iter().map(|(change, id, _)| format!("{change} {id}")).collect();
        assert_eq!(named, ["removed member 2", "promoted member 3", "updated member 4", "added member 5"]);
        assert!(changes(&new, &new).is_empty());
    }
}
