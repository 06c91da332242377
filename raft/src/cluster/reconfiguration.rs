//! Membership changes. The leader makes them one after the other. Other members send theirs to the leader.
//!
//! A new voting member gets its vote only when it has caught up. Until then it does not count for the quorum, so adding
//! it cannot cost the quorum. In addition to raft's rules the checks of etcd apply, with its error messages.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use openraft::{
    ChangeMembers, ServerState,
    async_runtime::{Instant as _, WatchReceiver},
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
};
use tokio::{
    sync::{Mutex, mpsc, oneshot},
    time::{Instant, timeout, timeout_at},
};

use crate::{
    Error,
    cluster::{
        membership::{Change, ClusterView, shares},
        sole_member,
    },
    peer::{CallError, Kind, Transport, message, prober},
    proposal::{proposer, sole_commit::SoleCommits},
    read_index::ReadIndex,
    state::Raft,
    types::Peer,
};

/// Most changes that wait. Further ones are refused.
pub(crate) const MAX_WAITING: usize = 16;
/// Interval of the checks for new voters, and pause before a refused change is repeated.
const PAUSE: Duration = Duration::from_millis(50);
/// A new member gets its vote when it lacks at most this many entries.
const CAUGHT_UP: u64 = 64;

/// A requested change.
pub(crate) struct ChangeRequest {
    pub(crate) change: Change,
    /// Gets the log index of the change.
    pub(crate) reply: oneshot::Sender<Result<u64, Error>>,
}

/// Whether a client takes this refusal as the success of an earlier attempt. It must then be as certain as a success.
fn looks_done(refusal: &Error) -> bool {
    matches!(refusal, Error::NoMember | Error::MemberExists | Error::PeerUrlExists | Error::NotALearner)
}

/// Makes membership changes.
pub(crate) struct Reconfigurator {
    pub(crate) raft: Raft,
    pub(crate) transport: Arc<Transport>,
    pub(crate) read_index: Arc<ReadIndex>,
    pub(crate) sole_commits: Arc<SoleCommits>,
    /// Whether changes that would put the quorum at risk are refused.
    pub(crate) strict: bool,
    /// Name and client URLs of this member.
    pub(crate) publication: Change,
    /// Serialises changes from all sources: each one depends on the result of the last one.
    pub(crate) turn: Arc<Mutex<()>>,
}

impl Reconfigurator {
    /// Runs until the node stops.
    pub(crate) async fn run(self, mut asked: mpsc::Receiver<ChangeRequest>) {
        let mut server = self.raft.server_metrics();
        let mut checked = Instant::now();
        loop {
            let next_check = async {
                sole_member::wait_for_others(&mut server).await;
                tokio::time::sleep(PAUSE).await;
            };
            tokio::select! {
                biased;
                request = asked.recv() => {
                    let Some(ChangeRequest { change, reply }) = request else { return };
                    let made = self.make(&change, || !reply.is_closed()).await;
                    // The caller may have timed out.
                    let _ = reply.send(made);
                }
                () = next_check => {
                    self.leave_joint_configuration().await;
                    self.promote_caught_up().await;
                    if checked.elapsed() > self.transport.timing.lead {
                        checked = Instant::now();
                        self.check_removal().await;
                    }
                }
            }
        }
    }

    /// Waits for a leader only while the change is awaited. A client repeats a request that has timed out, and each
    /// repetition of an addition that was made meanwhile would be refused.
    async fn make(&self, change: &Change, is_awaited: impl Fn() -> bool) -> Result<u64, Error> {
        let until = Instant::now() + self.transport.timing.request;
        loop {
            if !is_awaited() {
                return Err(Error::Timeout);
            }
            let made = match self.leader() {
                Some(leader) if leader == self.transport.me => self.lead(change, leader).await,
                Some(leader) => {
                    let link = self.transport.link(leader);
                    let left = until.saturating_duration_since(Instant::now());
                    let called = link.call(&self.transport, Kind::Change, left, |frame| {
                        frame.put(&message::encode_change(change));
                    });
                    match called.await {
                        Ok(body) => message::number(body).map_err(Error::Storage),
                        Err(CallError::Refused(error)) => Err(error),
                        // The change is not repeated, because it may have been made.
                        Err(CallError::Lost(_)) => Err(Error::Timeout),
                        Err(CallError::Unreached(_)) => Err(Error::NoLeader),
                    }
                }
                None => Err(Error::NoLeader),
            };
            match made {
                Err(Error::NoLeader) if Instant::now() < until => tokio::time::sleep(PAUSE).await,
                made => return made,
            }
        }
    }

    fn leader(&self) -> Option<u64> {
        self.raft.metrics().borrow_watched().current_leader
    }

    /// Makes a change as the leader, for a client of the member `requester`.
    pub(crate) async fn lead(&self, change: &Change, requester: u64) -> Result<u64, Error> {
        let index = self.commit(change).await?;
        // The requester has yet to answer its client.
        if let Change::Remove { id } = *change
            && ![requester, self.transport.me].contains(&id)
        {
            self.notify_removed(id).await;
        }
        Ok(index)
    }

    /// Ends a removed member, if a stream to it is open. Its next probe would have the same effect, but only while a
    /// leader runs, and a client may stop this member as soon as it has its response.
    async fn notify_removed(&self, id: u64) {
        let link = self.transport.link(id);
        // The member may be frozen, so the wait is short. A notice that was sent still arrives after it.
        let _ = link.call(&self.transport, Kind::Removed, self.transport.timing.stall / 10, |_| ()).await;
    }

    async fn commit(&self, change: &Change) -> Result<u64, Error> {
        let until = Instant::now() + self.transport.timing.request;
        let _turn = timeout(self.transport.timing.request, self.turn.lock()).await.map_err(|_| Error::Timeout)?;
        if self.strict && matches!(change, Change::Add { .. } | Change::Remove { .. }) {
            // A member that has just gone down must not count as healthy.
            prober::probe(&self.transport).await;
        }
        if matches!(change, Change::Add { .. }) {
            self.publish(until).await?;
        }
        let mut is_confirmed = false;
        loop {
            let is_committed = self.has_committed_members();
            // Checked on each attempt: the member may have been removed meanwhile, and must not return.
            let written = match self.plan(change) {
                Err(error) if looks_done(&error) && !is_committed => None,
                Err(error) if looks_done(&error) && !is_confirmed => {
                    self.confirm_leadership(until).await?;
                    is_confirmed = true;
                    continue;
                }
                plan => self.write(plan?).await?,
            };
            match written {
                Some(index) => return Ok(index),
                None if Instant::now() < until => tokio::time::sleep(PAUSE).await,
                None => return Err(Error::Timeout),
            }
        }
    }

    /// Returns when this member has all committed changes. A deposed leader does not know those of its successor.
    async fn confirm_leadership(&self, until: Instant) -> Result<(), Error> {
        if self.view().votes.iter().eq([&self.transport.me]) {
            return Ok(());
        }
        let round = timeout_at(until, self.read_index.join()?).await.map_err(|_| Error::Timeout)?;
        round.unwrap_or(Err(Error::Stopped)).map(drop)
    }

    fn has_committed_members(&self) -> bool {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        now.committed_membership_config.log_id() == now.membership_config.log_id()
    }

    /// Publishes the name and client URLs of a leader that was alone until now. The new member relies on them to know
    /// that the leader is started.
    async fn publish(&self, until: Instant) -> Result<(), Error> {
        self.transport.bootstrap.take_part().await.map_err(|error| Error::Storage(error.to_string()))?;
        let Change::Publish { id, name, client_urls } = &self.publication else { return Ok(()) };
        let is_told = |peer: &Peer| peer.name == *name && peer.client_urls == *client_urls;
        while !self.view().peers.get(id).is_none_or(is_told) {
            match self.write(self.plan(&self.publication)?).await? {
                None if Instant::now() < until => tokio::time::sleep(PAUSE).await,
                None => return Err(Error::Timeout),
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Converts a change to raft's terms and checks it against the current membership.
    fn plan(&self, change: &Change) -> Result<ChangeMembers<u64, Peer>, Error> {
        let view = self.view();
        let one = |id: u64, peer: Peer| BTreeMap::from([(id, peer)]);
        Ok(match change {
            Change::Add { id, peer_urls, learner } => {
                view.may_add(*id, peer_urls, *learner, self.strict)?;
                let peer = Peer { peer_urls: peer_urls.clone(), learner: *learner, ..Peer::default() };
                ChangeMembers::AddNodes(one(*id, peer))
            }
            Change::Promote { id } => {
                let peer = view.may_promote(*id, self.strict)?;
                let peer = Peer { learner: false, ..peer };
                ChangeMembers::Batch(vec![
                    ChangeMembers::SetNodes(one(*id, peer)),
                    ChangeMembers::AddVoterIds(BTreeSet::from([*id])),
                ])
            }
            Change::Remove { id } => {
                view.may_remove(*id, self.strict)?;
                match view.votes.contains(id) {
                    true => ChangeMembers::RemoveVoters(BTreeSet::from([*id])),
                    false => ChangeMembers::RemoveNodes(BTreeSet::from([*id])),
                }
            }
            Change::Update { id, peer_urls } => {
                let peer = view.peer(*id)?;
                if view.peers.iter().any(|(other, peer)| other != id && shares(&peer.peer_urls, peer_urls)) {
                    return Err(Error::PeerUrlExists);
                }
                ChangeMembers::SetNodes(one(*id, Peer { peer_urls: peer_urls.clone(), ..peer }))
            }
            Change::Publish { id, name, client_urls } => {
                let peer = view.peer(*id)?;
                let published = Peer { name: name.clone(), client_urls: client_urls.clone(), ..peer };
                ChangeMembers::SetNodes(one(*id, published))
            }
        })
    }

    /// Returns the log index of the change. `None` if another change is in progress, possibly one of an earlier leader,
    /// or if this leader has not yet committed an entry of its term.
    async fn write(&self, changes: ChangeMembers<u64, Peer>) -> Result<Option<u64>, Error> {
        let _pause = self.sole_commits.pause().await;
        let written = timeout(self.transport.timing.request, self.raft.change_membership(changes, false)).await;
        match written.map_err(|_| Error::Timeout)? {
            Ok(done) => Ok(Some(done.log_id.index)),
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error))) => match error {
                ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_) => Ok(None),
                error => Err(Error::Storage(error.to_string())),
            },
            Err(RaftError::APIError(error)) => Err(proposer::refusal(&error)),
            Err(RaftError::Fatal(_)) => Err(Error::Stopped),
        }
    }

    /// Calls the other members if this one hears no leader, or is not in the membership that it knows. They do not call
    /// a removed member, and their response ends it. Otherwise the member is isolated or has not caught up with its own
    /// addition. A member that became a voter since would not be asked for a vote, so all members are called.
    async fn check_removal(&self) {
        let others: Vec<u64> = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            let membership = now.membership_config.membership();
            let is_member = membership.get_node(&self.transport.me).is_some() && self.transport.hears_leader();
            match is_member || now.state == ServerState::Leader {
                true => Vec::new(),
                false => membership.nodes().map(|(id, _)| *id).filter(|id| *id != self.transport.me).collect(),
            }
        };
        let asked = others.into_iter().map(|id| async move {
            self.transport.link(id).call(&self.transport, Kind::Read, self.transport.timing.stall, |_| ()).await
        });
        // The link handles the responses, including [`Error::Removed`].
        futures_util::future::join_all(asked).await;
    }

    /// Completes a change of the voters. It has two steps, and a timeout or an election can come between them. Until
    /// the second one, a quorum needs a majority of the old voters and one of the new ones.
    async fn leave_joint_configuration(&self) {
        let Ok(_turn) = self.turn.try_lock() else { return };
        let is_due = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            now.state == ServerState::Leader && now.membership_config.get_joint_config().len() > 1
        };
        // An empty change leads to the new voters. It is repeated at the next check.
        if is_due && let Err(error) = self.write(ChangeMembers::AddVoterIds(BTreeSet::new())).await {
            tracing::warn!("a change of the voters could not be completed: {error}");
        }
    }

    /// Gives new members their vote when they have caught up.
    async fn promote_caught_up(&self) {
        let Ok(_turn) = self.turn.try_lock() else { return };
        let view = self.view();
        let ready = view.peers.iter().find(|(id, peer)| {
            !peer.learner
                && !view.votes.contains(id)
                && view.missing_entries(**id).is_some_and(|missing| missing <= CAUGHT_UP)
        });
        if let (true, Some((id, _))) = (view.leads, ready) {
            // Repeated at the next check.
            if let Err(error) = self.write(ChangeMembers::AddVoterIds(BTreeSet::from([*id]))).await {
                tracing::warn!("member {id:x} has caught up and could not get its vote: {error}");
            }
        }
    }

    /// The current state of the cluster, for etcd's rules.
    fn view(&self) -> ClusterView {
        let transport = &self.transport;
        let ages = transport.active_peers.ages(Instant::now());
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let membership = now.membership_config.membership();
        let heartbeat = now.heartbeat.iter().flatten();
        let recent = heartbeat.filter(|(_, at)| at.is_some_and(|at| at.elapsed() < transport.timing.lead));
        let matched = now.replication.iter().flatten().filter_map(|(id, at)| Some((*id, (*at)?.index)));
        ClusterView {
            leads: now.state == ServerState::Leader,
            me: transport.me,
            peers: membership.nodes().map(|(id, peer)| (*id, peer.clone())).collect(),
            votes: membership.voter_ids().collect(),
            last: now.last_log_index.unwrap_or(0),
            matched: matched.collect(),
            responsive: recent.map(|(id, _)| *id).collect(),
            connected: ages.into_iter().map(|(id, age)| (id, age >= transport.timing.healthy)).collect(),
        }
    }
}
