//! Asks the other members what they have, and decides whose state can replace damaged data.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use tokio::time::timeout;

use super::peer_list::PeerList;
use crate::{
    cluster::{bootstrap::DataStatus, history},
    log::runs::Chain,
    peer::{Dial, Offer, Offered, Receiving, Staging},
    types::{LocalVote, LogId, Peer, StoredMembership},
};

/// Time for one URL of a member to accept a stream and describe its data.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The reason for which the log of a sole voter is not replaced.
pub(super) const SOLE_VOTER: &str = "it may have been the only voter, so the others may lack acknowledged writes";

/// The other members, as the sources of a state.
pub(super) struct Sources {
    dial: Arc<dyn Dial>,
    list: PeerList,
    incarnation: u64,
    /// The members of the list, and those that they have named.
    peers: BTreeMap<u64, Peer>,
    /// Members that have failed to send their state. They are chosen last.
    failed: BTreeSet<u64>,
}

/// The answers of all other members at about one time.
pub(super) struct Round {
    offered: BTreeMap<u64, Offered>,
    /// Why the other ones have not answered.
    silent: BTreeMap<u64, String>,
}

/// What a state must have to replace the data of this member.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Requirement {
    /// The state has applied this entry, or one of a later leader.
    pub(super) applied: Option<LogId>,
    /// An entry that is known to be committed. The history of the state must allow it.
    pub(super) committed: Option<LogId>,
}

impl Requirement {
    fn is_met_by(self, applied: LogId) -> bool {
        // Each founder writes its own entry of term 0.
        let committed = self.committed.filter(|id| id.leader_id.term > 0 && applied.leader_id.term > 0);
        Some(applied) >= self.applied && committed.is_none_or(|committed| !history::excludes(applied, committed))
    }
}

/// Upper bounds of what a lost log can have promised to other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Promises {
    /// A candidate stores its vote before it asks for others, so no granted vote is higher.
    pub(super) vote: LocalVote,
    /// A leader has each entry that it sends, and a committed entry is on more than one member.
    pub(super) last: Option<LogId>,
}

impl Promises {
    /// Combines the offers that members have made after the log of `me` was closed. `known` are the voters of its own
    /// list, if that is newer than theirs. The error is a voter without an offer.
    fn of(me: u64, known: BTreeSet<u64>, offers: &BTreeMap<u64, &Offer>) -> Result<Promises, u64> {
        let named = offers.values().flat_map(|offer| &offer.memberships).flat_map(|members| members.voter_ids());
        if let Some(silent) = named.chain(known).find(|id| *id != me && !offers.contains_key(id)) {
            return Err(silent);
        }
        let candidate = offers.values().map(|offer| offer.vote.leader_id).max().ok_or(me)?;
        let vote = history::foreign_vote(LocalVote::new(candidate.term, candidate.node_id), me);
        Ok(Promises { vote, last: offers.values().filter_map(|offer| offer.last).max() })
    }
}

/// Whether `me` is the only voter, or becomes that by a change of the membership that is under way.
pub(super) fn commits_alone(members: &StoredMembership, me: u64) -> bool {
    members.get_joint_config().iter().any(|voters| voters.iter().eq([&me]))
}

impl Sources {
    pub(super) fn new(dial: Arc<dyn Dial>, list: PeerList, incarnation: u64) -> Sources {
        let peers = list.membership.nodes().map(|(id, peer)| (*id, peer.clone())).collect();
        Sources { dial, list, incarnation, peers, failed: BTreeSet::new() }
    }

    /// Adds the members and addresses of a newer list.
    pub(super) fn learn(&mut self, list: &PeerList) {
        self.peers.extend(list.membership.nodes().map(|(id, peer)| (*id, peer.clone())));
    }

    /// Asks all other members at once.
    pub(super) async fn ask(&mut self) -> Round {
        let mut asking = Vec::new();
        for (id, peer) in &self.peers {
            if *id != self.list.identity.node {
                asking.push(self.ask_member(*id, peer));
            }
        }
        let answers = join_all(asking).await;

        let mut round = Round { offered: BTreeMap::new(), silent: BTreeMap::new() };
        for (id, answer) in answers {
            match answer {
                Ok(offered) => {
                    let named = offered.offer.memberships.iter().flat_map(|members| members.nodes());
                    self.peers.extend(named.map(|(id, peer)| (*id, peer.clone())));
                    round.offered.insert(id, offered);
                }
                Err(reason) => {
                    round.silent.insert(id, reason);
                }
            }
        }
        round
    }

    async fn ask_member(&self, id: u64, peer: &Peer) -> (u64, Result<Offered, String>) {
        let status = DataStatus {
            is_new: false,
            knows_other: !peer.client_urls.is_empty(),
            snapshot: Some(self.list.snapshot),
            incarnation: self.incarnation,
        };
        let mut reason = "it has no address".to_owned();
        for url in &peer.peer_urls {
            match timeout(ANSWER_TIMEOUT, Offered::ask(&*self.dial, url, self.list.identity, id, status)).await {
                Ok(Ok(offered)) => return (id, Ok(offered)),
                Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    reason = format!("{url}: it has closed the stream, as earlier releases do, which cannot help");
                }
                Ok(Err(error)) => reason = format!("{url}: {error}"),
                Err(_) => reason = format!("{url}: no answer in time"),
            }
        }
        (id, Err(reason))
    }

    /// Bounds what the log of this member had promised before the round began.
    ///
    /// # Errors
    /// Unless all other voters have answered, or if this member may have committed entries without them.
    pub(super) fn promises(&self, round: &Round) -> Result<Promises, String> {
        let offers: BTreeMap<u64, &Offer> = round.offered.iter().map(|(id, offered)| (*id, &offered.offer)).collect();
        let own = &self.list.membership;
        let offered_lists = || offers.values().flat_map(|offer| &offer.memberships);
        let is_outdated = offered_lists().any(|members| members.log_id() >= own.log_id());
        let mut lists = offered_lists().chain((!is_outdated).then_some(own));
        if lists.any(|members| commits_alone(members, self.list.identity.node)) {
            return Err(SOLE_VOTER.to_owned());
        }

        let known = if is_outdated { BTreeSet::new() } else { own.voter_ids().collect() };
        Promises::of(self.list.identity.node, known, &offers).map_err(|_| {
            format!("what it has lost is known only if all other voters answer{}", round.describe_silent())
        })
    }

    /// Chooses the newest state that meets the requirement.
    ///
    /// # Errors
    /// If there is none.
    pub(super) fn choose(&self, mut round: Round, requirement: Requirement) -> Result<Source, String> {
        let positions = round.offered.iter().filter_map(|(id, offered)| Some((*id, offered.offer.applied?)));
        let usable = positions.filter(|(_, applied)| requirement.is_met_by(*applied));
        let best = usable.max_by_key(|(id, applied)| (!self.failed.contains(id), *applied));
        let source = best.and_then(|(id, applied)| Some(Source { id, applied, offered: round.offered.remove(&id)? }));
        source.ok_or_else(|| format!("no other member offers a state that is new enough{}", round.describe_silent()))
    }

    /// Stores the state of `source` as the one for the next start.
    pub(super) async fn fetch(
        &mut self,
        source: Source,
        staging: Arc<dyn Staging>,
        receiving: &Receiving,
    ) -> Result<(), String> {
        let Source { id, offered, .. } = source;
        tracing::info!("fetching the whole state from member {id:x}");
        offered.fetch(staging, receiving).await.map_err(|error| {
            // When all have failed, each gets another turn.
            if !self.failed.insert(id) {
                self.failed = BTreeSet::from([id]);
            }
            format!("the state of member {id:x} has not arrived: {error}")
        })
    }
}

/// A member whose state can be fetched.
pub(super) struct Source {
    id: u64,
    /// The state has at least this entry.
    pub(super) applied: LogId,
    offered: Offered,
}

impl Round {
    /// Adds the next missing entries of `chain`. Returns whether a member has had any.
    pub(super) async fn extend(&mut self, chain: &mut Chain) -> bool {
        let Some(wanted) = chain.wanted() else { return false };
        let mut closed = Vec::new();
        let mut is_extended = false;
        for (id, offered) in &mut self.offered {
            match offered.entries(chain.first_index(), wanted).await {
                Ok(entries) => is_extended = chain.extend(&entries),
                Err(_) => closed.push(*id),
            }
            if is_extended {
                break;
            }
        }
        self.offered.retain(|id, _| !closed.contains(id));
        is_extended
    }

    /// The last entry of each member that has answered. It is `None` for one that cannot be elected.
    pub(super) fn ends_of_voters(&self) -> impl Iterator<Item = Option<LogId>> {
        self.offered.iter().map(|(id, Offered { offer, .. })| {
            let [_, newest] = &offer.memberships;
            offer.last.filter(|_| newest.voter_ids().any(|voter| voter == *id))
        })
    }

    /// Forgets the members whose state lacks the entry at `index`.
    pub(super) fn keep_states_with(&mut self, index: u64) {
        self.offered.retain(|_, offered| offered.offer.applied.is_some_and(|applied| applied.index >= index));
    }

    pub(super) fn describe_silent(&self) -> String {
        let reasons: Vec<String> = self.silent.iter().map(|(id, why)| format!(" (member {id:x}: {why})")).collect();
        reasons.concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{LeaderId, Membership, NO_MEMBER};

    fn id(term: u64, node_id: u64, index: u64) -> LogId {
        LogId::new(LeaderId { term, node_id }, index)
    }

    fn offer(vote: LocalVote, last: LogId, voters: &[u64]) -> Offer {
        let peers: BTreeMap<u64, Peer> = voters.iter().map(|id| (*id, Peer::default())).collect();
        let voters: BTreeSet<u64> = voters.iter().copied().collect();
        let members = StoredMembership::new(None, Membership::new(vec![voters], peers).unwrap());
        Offer { vote, last: Some(last), applied: None, memberships: [members.clone(), members] }
    }

    #[test]
    fn promises_need_every_other_voter_and_take_the_highest_vote_and_entry() {
        let leader = offer(LocalVote::new_committed(4, 2), id(4, 2, 9), &[1, 2, 3]);
        let candidate = offer(LocalVote::new(5, 3), id(3, 1, 12), &[1, 2, 3]);
        let none = BTreeSet::new;
        assert_eq!(Promises::of(1, none(), &BTreeMap::new()), Err(1));
        assert_eq!(Promises::of(1, none(), &[(2, &leader)].into()), Err(3));
        let both = BTreeMap::from([(2, &leader), (3, &candidate)]);
        assert_eq!(Promises::of(1, [1, 4].into(), &both), Err(4));
        assert_eq!(Promises::of(1, none(), &both), Ok(Promises { vote: LocalVote::new(5, 3), last: leader.last }));
    }

    #[test]
    fn a_member_commits_alone_from_when_the_removal_of_the_last_other_voter_begins() {
        let is_alone = |voters: Vec<BTreeSet<u64>>| {
            let peers = BTreeMap::from([1, 2].map(|id| (id, Peer::default())));
            commits_alone(&StoredMembership::new(None, Membership::new(voters, peers).unwrap()), 1)
        };
        assert!(is_alone(vec![[1].into()]) && is_alone(vec![[1, 2].into(), [1].into()]));
        assert!(!is_alone(vec![[2].into()]) && !is_alone(vec![[1, 2].into()]));
    }

    #[test]
    fn a_former_leader_does_not_resume_its_term() {
        let follower = offer(LocalVote::new_committed(4, 1), id(4, 1, 9), &[1, 2]);
        let promises = Promises::of(1, BTreeSet::new(), &[(2, &follower)].into()).unwrap();
        assert_eq!(promises.vote, LocalVote::new(4, NO_MEMBER));
    }

    #[test]
    fn a_state_is_new_enough_and_of_the_same_history() {
        let requirement = Requirement { applied: Some(id(2, 1, 5)), committed: Some(id(3, 2, 10)) };
        let offered = [id(2, 1, 4), id(2, 1, 5), id(3, 2, 11), id(4, 1, 9), id(2, 1, 11)];
        assert_eq!(offered.map(|applied| requirement.is_met_by(applied)), [false, true, true, false, false]);
    }
}
