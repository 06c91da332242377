//! Makes a leader without a quorum step down, like CheckQuorum in etcd. Clients then get an error without a leader, and
//! waiting commands are forwarded to the next one.
//!
//! raft itself only refuses new entries in this case. So this member votes for [`NO_MEMBER`] in its own term. That ends
//! its leadership without a new term, and it takes part in the next election like any other member.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kelson_engine::planted_bugs::{Bug, planted};
use openraft::{ServerState, async_runtime::WatchReceiver, raft::VoteRequest};

use crate::{
    cluster::sole_member,
    peer::Transport,
    state::Raft,
    types::{LeaderId, LocalVote, LogId, NO_MEMBER},
};

/// Number of checks per election timeout. The leader steps down after this many consecutive checks without new answers
/// from a quorum. Checks are counted instead of time, because a paused process receives no answers.
const CHECKS: u32 = 8;

/// Runs until raft has stopped.
pub(super) async fn run(raft: Raft, transport: Arc<Transport>) {
    let metrics = raft.metrics();
    let election = transport.timing.stall;
    let mut server = raft.server_metrics();
    let mut answers_of_voters = VoterAnswers::default();
    loop {
        sole_member::wait_for_others(&mut server).await;
        tokio::time::sleep(election / CHECKS).await;
        let term = {
            let now = metrics.borrow_watched();
            if now.running_state.is_err() {
                return;
            }
            if now.state != ServerState::Leader || never_steps_down() {
                answers_of_voters = VoterAnswers::default();
                continue;
            }
            let answered = |id: &u64| {
                let acknowledged = now.heartbeat.as_ref().and_then(|all| all.get(id).copied().flatten());
                // Receipts for parts of a long append count too: an append may take longer than the interval of
                // heartbeats.
                (acknowledged.map(|at| at.into_inner()), transport.link(*id).receipts())
            };
            answers_of_voters.look(now.membership_config.voter_ids().map(|id| (id, answered(&id))));
            let configs = now.membership_config.get_joint_config();
            if configs.iter().all(|voters| answers_of_voters.has_quorum(voters, *raft.node_id())) {
                continue;
            }
            now.current_term
        };
        answers_of_voters = VoterAnswers::default();
        tracing::warn!("most members with a vote have not answered for an election timeout: this one leads no more");
        // The vote request claims a complete log, so that it is granted.
        let last = LogId::new(LeaderId { term: u64::MAX, node_id: NO_MEMBER }, u64::MAX);
        // Refused if a quorum has answered meanwhile.
        if raft.vote(VoteRequest::new(LocalVote::new(term, NO_MEMBER), Some(last))).await.is_err() {
            return;
        }
    }
}

/// Whether a planted bug needs a leader that does not step down.
fn never_steps_down() -> bool {
    [Bug::LeadsAlone, Bug::LeasesRunOn, Bug::LeaderRenewsAlone].into_iter().any(planted)
}

/// Last answer of each voter, and the number of checks since it has changed.
struct VoterAnswers<A>(BTreeMap<u64, (A, u32)>);

impl<A> Default for VoterAnswers<A> {
    fn default() -> Self {
        VoterAnswers(BTreeMap::new())
    }
}

impl<A: PartialEq> VoterAnswers<A> {
    fn look(&mut self, answers: impl Iterator<Item = (u64, A)>) {
        for (id, answer) in answers {
            match self.0.get_mut(&id) {
                Some((last, checks)) if *last == answer => *checks += 1,
                _ => _ = self.0.insert(id, (answer, 0)),
            }
        }
    }

    /// Whether `me` and the voters with recent answers are a majority of `voters`.
    fn has_quorum(&self, voters: &BTreeSet<u64>, me: u64) -> bool {
        let answers = |id: &u64| *id == me || self.0.get(id).is_none_or(|(_, checks)| *checks < CHECKS);
        voters.iter().filter(|id| answers(id)).count() > voters.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quorum_is_lost_when_most_are_silent_for_all_looks_and_not_before() {
        let voters = BTreeSet::from([1, 2, 3]);
        let mut answers_of_voters = VoterAnswers::default();
        let mut look = |two: u32, three: u32| {
            answers_of_voters.look([(1, 0), (2, two), (3, three)].into_iter());
            answers_of_voters.has_quorum(&voters, 1)
        };
        assert!((0..50).all(|at| look(at, 0)), "one of two others is enough");
        assert!((0..CHECKS).all(|_| look(99, 0)), "the last answer counts for as long as an election takes");
        assert!(!look(99, 0));
        assert!(look(99, 1));
        // With two voters both are needed.
        assert!(!answers_of_voters.has_quorum(&BTreeSet::from([1, 2]), 1));
    }
}
