//! Makes a leader that the other members cannot reach hand over its leadership.
//!
//! If only the leader's peer port is closed, its own connections carry heartbeats and their answers, so no member
//! starts an election. But no follower can forward a write or confirm a read. Each member probes all others, so the
//! leader notices that their calls are missing.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use openraft::{
    RaftMetrics, ServerState,
    async_runtime::{Instant as _, WatchReceiver},
};

use crate::{
    cluster::sole_member,
    peer::{Transport, prober},
    state::Raft,
    types::Types,
};

/// Number of consecutive checks without a call after which a voter counts as cut off. One check follows the other after
/// half the longest time between two probes. Checks are counted instead of time: a paused process gets no calls.
const CHECKS: u32 = 4;

/// Runs until raft has stopped.
pub(super) async fn run(raft: Raft, transport: Arc<Transport>) {
    let metrics = raft.metrics();
    let mut server = raft.server_metrics();
    let mut callers = Callers::default();
    loop {
        sole_member::wait_for_others(&mut server).await;
        tokio::time::sleep((prober::INTERVAL + transport.timing.stall) / 2).await;
        let successor = {
            let now = metrics.borrow_watched();
            if now.running_state.is_err() {
                return;
            }
            callers.look(followers(&now, &transport));
            let cut_off = callers.cut_off(now.membership_config.get_joint_config());
            let matched = |id: &u64| now.replication.as_ref().and_then(|all| all.get(id).copied().flatten());
            cut_off.into_iter().max_by_key(matched)
        };
        let Some(successor) = successor else { continue };
        callers = Callers::default();
        tracing::warn!(
            "most members with a vote answer this leader but cannot connect to it: it hands over to member \
             {successor:x}. Check the peer URLs, the firewall and the certificates of this member"
        );
        if raft.trigger().transfer_leader(successor).await.is_err() {
            return;
        }
    }
}

/// The voters that answer the heartbeats of this member, with the numbers of their calls. Empty unless it leads.
fn followers(now: &RaftMetrics<Types>, transport: &Transport) -> Vec<(u64, u64)> {
    let answers = |id: &u64| {
        let acknowledged = now.heartbeat.as_ref().and_then(|all| all.get(id).copied().flatten());
        now.state == ServerState::Leader && acknowledged.is_some_and(|at| at.elapsed() < transport.timing.stall)
    };
    let others = now.membership_config.voter_ids().filter(|id| *id != transport.me);
    others.filter(answers).filter_map(|id| Some((id, transport.link(id).incoming_calls()?))).collect()
}

/// Number of calls of each follower, and the number of checks since it has changed.
#[derive(Default)]
struct Callers(BTreeMap<u64, (u64, u32)>);

impl Callers {
    fn look(&mut self, followers: Vec<(u64, u64)>) {
        let checks = |id, calls| self.0.get(&id).filter(|last| last.0 == calls).map_or(0, |last| last.1 + 1);
        self.0 = followers.into_iter().map(|(id, calls)| (id, (calls, checks(id, calls)))).collect();
    }

    /// The followers without calls, if they can elect a leader by themselves. Otherwise none.
    fn cut_off(&self, configs: &[BTreeSet<u64>]) -> BTreeSet<u64> {
        let silent: BTreeSet<u64> = self.0.iter().filter(|(_, last)| last.1 >= CHECKS).map(|(id, _)| *id).collect();
        let is_quorum = configs.iter().all(|voters| voters.intersection(&silent).count() > voters.len() / 2);
        if is_quorum { silent } else { BTreeSet::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_that_answers_and_never_calls_is_cut_off() {
        let three = [BTreeSet::from([1, 2, 3])];
        let mut callers = Callers::default();
        let mut look = |followers: &[(u64, u64)]| {
            callers.look(followers.to_vec());
            callers.cut_off(&three).len()
        };
        assert!((0..20).all(|at| look(&[(2, at), (3, 0)]) == 0), "one follower still calls");
        assert!((0..20).all(|_| look(&[(3, 0)]) == 0), "one follower is down");
        assert!((0..CHECKS).all(|_| look(&[(2, 19), (3, 0)]) == 0), "it has just returned");
        assert_eq!(look(&[(2, 19), (3, 0)]), 2);
        assert!(callers.cut_off(&[BTreeSet::from([1, 2])]).is_empty(), "the other one of two cannot be elected");
    }
}
