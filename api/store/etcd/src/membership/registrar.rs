//! The part of a running member in automatic membership: it admits candidates, and removes members.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kelson_common::prometheus::TextWriter;
use kelson_raft::{Change, Error, Node};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::protocol::{Answer, MembershipError, Peers, Request, STATE_TIMEOUT, State};
use crate::extension::Extension;
use crate::member::{Member, OpenedMember};
use crate::server::serve_extended;

const VOTER_CHECK_INTERVAL: Duration = Duration::from_millis(50);
const REMOVAL_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Answers the requests of automatic membership for one run of a member. It keeps the member's files open.
pub struct Registrar {
    node: Node,
    peers: Peers,
    /// Voters that a new cluster needs before it serves clients. 0 once it had them.
    required_voters: AtomicUsize,
    /// Whether the other members were asked, and none has a quorum that lacks this member.
    is_undisputed: AtomicBool,
    recovery: Notify,
}

impl Registrar {
    /// Serves a member. If it `has_founded` the cluster, clients wait until most of `peers` have joined.
    pub fn serve(member: OpenedMember, peers: Peers, has_founded: bool) -> (Member, Arc<Registrar>) {
        let required_voters = AtomicUsize::new(if has_founded { peers.urls.len() / 2 + 1 } else { 0 });
        let node = member.node().clone();
        let is_undisputed = AtomicBool::new(false);
        let registrar = Arc::new(Registrar { node, peers, required_voters, is_undisputed, recovery: Notify::new() });
        let extension = registrar.clone();
        let server = |node, listeners, options, stop| serve_extended(node, listeners, options, extension, stop);
        (member.serve_with(server), registrar)
    }

    /// Like [`Node::joined`], but also waits for this member's vote, and while other members serve another cluster.
    /// Clients are admitted only during or after this call.
    ///
    /// # Errors
    /// [`Error::Removed`] if the member was removed while it was down, or the error that stopped the node.
    #[inline(never)]
    pub fn ready(&self) -> BoxFuture<'_, Result<(), Error>> {
        let voting = async move {
            self.node.joined().await?;
            while self.failure().is_some() {
                if let Ok(ended) = timeout(VOTER_CHECK_INTERVAL, self.node.stopped()).await {
                    return ended.and(Err(Error::Stopped));
                }
            }
            Ok(())
        };
        Box::pin(async move {
            tokio::select! {
                voting = voting => voting,
                () = self.removed() => Err(Error::Removed),
            }
        })
    }

    /// Returns when the member has to start again with [`kelson_raft::Config::force_new_cluster`].
    pub async fn recovery_requested(&self) {
        self.recovery.notified().await;
    }

    /// Compares this member's cluster with that of the others, and returns if they have removed it. The node learns of
    /// that only from members that it knows, and all of those may have been replaced.
    async fn removed(&self) {
        let own = self.node.status();
        // The members of this one's data may still be electing a leader.
        let mut is_first_round = true;
        loop {
            let mut has_quorum = false;
            let mut excluding = None;
            for (url, state) in self.peers.urls.iter().zip(self.peers.states(&self.peers.urls).await) {
                let Ok(State::Member { cluster, members }) = state else { continue };
                if cluster == own.cluster_id && members.contains(&own.member_id) {
                    has_quorum = true;
                } else {
                    excluding = Some((url, cluster));
                }
            }
            self.is_undisputed.store(excluding.is_none(), Relaxed);

            match excluding {
                // A cluster that is founded again has its former ID, so only a second quorum reveals it.
                Some((url, cluster)) if has_quorum || cluster != own.cluster_id => tracing::error!(
                    other = url.as_str(),
                    "the members have the data of two clusters, so this one serves no client. Choose one cluster, and \
                     start the members of the other with empty data directories"
                ),
                Some(_) if !is_first_round => return,
                _ => {}
            }
            is_first_round = false;
            sleep(REMOVAL_CHECK_INTERVAL).await;
        }
    }

    fn is_formed(&self) -> bool {
        let is_formed = self.node.voters().len() >= self.required_voters.load(Relaxed);
        if is_formed {
            self.required_voters.store(0, Relaxed);
        }
        is_formed
    }

    async fn state(&self) -> State {
        if !matches!(timeout(STATE_TIMEOUT / 2, self.node.confirm_leader()).await, Ok(Ok(()))) {
            return State::Isolated;
        }
        let members = self.node.members().iter().map(|member| member.id).collect();
        State::Member { cluster: self.node.status().cluster_id, members }
    }

    async fn answer(&self, request: Request) -> Answer {
        match (request, self.state().await) {
            (Request::State, state) => return Ok(state),
            (Request::Recover, State::Isolated) => return self.recover().await.map(|()| State::Isolated),
            (Request::Recover, _) => return Err(MembershipError::HasQuorum),
            (_, State::Isolated) => return Err(MembershipError::NoQuorum),
            (Request::Join { id, url }, _) => self.admit(id, url).await?,
            (Request::Shrink { keep }, state) => self.shrink(&keep, state).await?,
        }
        Ok(self.state().await)
    }

    async fn admit(&self, id: u64, url: String) -> Result<(), MembershipError> {
        // Read before the check, so that a delayed request cannot remove a later member.
        let previous = self.node.members().into_iter().find(|member| member.peer_urls.contains(&url));
        if !matches!(self.peers.call(&url, &Request::State).await?, State::Candidate { id: found, .. } if found == id) {
            return Err(MembershipError::OtherProcess(url));
        }
        match previous {
            Some(previous) if previous.id == id => return Ok(()),
            Some(lost) => {
                tracing::warn!("replacing member {:x} at {url}, which has lost its data", lost.id);
                self.change(Change::Remove { id: lost.id }).await?;
            }
            None => {}
        }
        self.change(Change::Add { id, peer_urls: vec![url], learner: false }).await
    }

    async fn shrink(&self, keep: &[String], own: State) -> Result<(), MembershipError> {
        if keep.is_empty() {
            return Err(MembershipError::Refused("name at least one member to keep".into()));
        }
        let (members, voters) = (self.node.members_including_leaving(), self.node.voters());
        let states = self.peers.states(keep).await;
        for (url, state) in keep.iter().zip(states) {
            let votes = members.iter().any(|member| member.peer_urls.contains(url) && voters.contains(&member.id));
            if !votes || state.as_ref() != Ok(&own) {
                return Err(MembershipError::NotHealthy(url.clone()));
            }
        }

        // A running member cannot be removed while the quorum depends on it, so a refusal does not end the round.
        let mut removed = Ok(());
        for member in members {
            if !member.peer_urls.iter().any(|url| keep.contains(url)) {
                removed = self.change(Change::Remove { id: member.id }).await.and(removed);
            }
        }
        removed
    }

    async fn recover(&self) -> Result<(), MembershipError> {
        let id = self.node.status().member_id;
        let (own, others): (Vec<_>, Vec<_>) = self.node.members().into_iter().partition(|member| member.id == id);
        let own = own.first().filter(|_| self.node.voters().contains(&id)).ok_or(MembershipError::NoData)?;
        // Members may have been added since this one last had a quorum.
        let mut urls: Vec<_> = self.peers.urls.iter().filter(|url| !own.peer_urls.contains(url)).cloned().collect();
        urls.extend(others.into_iter().flat_map(|member| member.peer_urls));

        let states = self.peers.states(&urls).await;
        if let Some(index) = states.iter().position(|state| !matches!(state, Ok(State::Candidate { .. }))) {
            return Err(MembershipError::MayHaveData(urls.swap_remove(index)));
        }
        self.recovery.notify_one();
        Ok(())
    }

    async fn change(&self, change: Change) -> Result<(), MembershipError> {
        self.node.change_members(change).await.map_err(|error| MembershipError::Refused(error.to_string()))
    }
}

impl Extension for Registrar {
    fn name(&self) -> &'static str {
        "membership"
    }

    fn failure(&self) -> Option<String> {
        if !self.node.voters().contains(&self.node.status().member_id) {
            return Some("this member has no vote yet".into());
        }
        // After a restart, the others may still resolve this member's name to its previous address.
        if !self.node.has_leader() {
            return Some("no leader reaches this member".into());
        }
        if !self.is_undisputed.load(Relaxed) {
            return Some("other members may have the data of another cluster".into());
        }
        (!self.is_formed()).then(|| "most members of the new cluster have not joined yet".into())
    }

    fn write_metrics(&self, _: &mut TextWriter) {}

    fn peer_document<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Option<Vec<u8>>> {
        Box::pin(async { None })
    }

    fn membership_request(&self, body: Bytes) -> BoxFuture<'_, Option<Vec<u8>>> {
        Box::pin(async move {
            let request = serde_json::from_slice(&body).ok()?;
            serde_json::to_vec(&self.answer(request).await).ok()
        })
    }

    fn admits_clients(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            while !(self.is_formed() && self.is_undisputed.load(Relaxed)) {
                sleep(VOTER_CHECK_INTERVAL).await;
            }
        })
    }
}
