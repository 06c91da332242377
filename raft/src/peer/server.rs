//! Serves the streams of other members.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use kelson_engine::{
    Revision,
    planted_bugs::{Bug, planted},
};
#[cfg(feature = "sim")]
use openraft::raft::VoteResponse;
use openraft::{
    ServerState,
    async_runtime::{Instant as _, WatchReceiver},
    errors::{ClientWriteError, RaftError},
    raft::{AppendError, ClientWriteResult, VoteRequest},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::{Semaphore, mpsc, oneshot, watch},
    time::{Instant, timeout},
};

use super::{
    ClusterInfo, Staging, append, calls, discovery,
    frame::{self, Frames},
    handshake::{self, Handshake},
    message,
    message::Kind,
    state::{self, Receiving, StateSource},
    stream::{Connection, Purpose},
};
use crate::{
    Error, Member,
    cluster::{append_check::check_append, history, membership, reconfiguration::Reconfigurator},
    handles::Handles,
    leases::renewals,
    proposal::batch::Batch,
    stats::CountedStream,
    types::{Callback, Types},
};

/// Timeout of the handshake.
const PATIENCE: Duration = Duration::from_secs(5);
/// Most streams whose handshake is incomplete. Further ones are closed, and members dial again.
pub(crate) const MAX_HANDSHAKES: usize = 512;

/// Everything that is needed to serve other members.
pub(crate) struct PeerServer {
    pub(crate) handles: Handles,
    pub(crate) changes: Reconfigurator,
    pub(crate) staging: Arc<dyn Staging>,
    pub(crate) receiving: Receiving,
    pub(crate) state_source: StateSource,
    /// Stops the node with this error.
    pub(crate) fail: mpsc::Sender<Error>,
    pub(crate) handshakes: Semaphore,
    /// Set when the node begins to stop. From then on it only takes part in the election of its successor.
    pub(crate) stopping: watch::Receiver<bool>,
    /// Set when the streams have to end.
    pub(crate) closing: watch::Receiver<bool>,
}

impl PeerServer {
    /// Serves a stream until it ends or the node stops.
    pub(crate) async fn serve(self: Arc<Self>, stream: Box<dyn Connection>) {
        let mut closing = self.closing.clone();
        let ended = tokio::select! {
            biased;
            ended = self.stream(stream) => ended,
            _ = closing.wait_for(|close| *close) => return,
        };
        if let Err(error) = ended {
            tracing::debug!("a stream of another member has ended: {error}");
        }
    }

    async fn stream(self: &Arc<Self>, stream: Box<dyn Connection>) -> io::Result<()> {
        let mut stream = CountedStream::new(stream, None);
        let greeted = async {
            let _place = self.handshakes.try_acquire().map_err(|_| io::Error::other("too many handshakes"))?;
            handshake::greeting(&mut stream).await?;
            let mut frames = Frames::new(stream);
            let handshake = handshake::answer(
                &mut frames,
                (self.handles.transport.me, self.handles.transport.cluster),
                &*self.handles.transport,
            )
            .await?;
            Ok::<_, io::Error>((frames, handshake))
        };
        let (mut frames, handshake) = timeout(PATIENCE, greeted).await??;
        let peer = self.handles.traffic.peer(handshake.from);
        frames.stream().count_for(peer.clone());
        // Votes, entries and forwarded batches of the other member change the log.
        let _pause = self.handles.sole_commits.pause().await;
        let served = match handshake.purpose {
            Purpose::Calls => self.calls(frames, handshake).await,
            Purpose::Appends => append::serve(self.handles.clone(), frames).await,
            Purpose::State => {
                let taking = peer.receive_snapshot();
                self.state(frames).await.inspect(|()| taking.done())
            }
            Purpose::Fetch => self.state_source.serve(&self.handles, frames, handshake.from).await,
            Purpose::Ask => self.describe_cluster(frames).await,
        };
        served.inspect_err(|_| peer.receive_failed())
    }

    async fn describe_cluster<S: AsyncRead + AsyncWrite + Unpin>(&self, mut frames: Frames<S>) -> io::Result<()> {
        let found = ClusterInfo { cluster: self.handles.transport.cluster, members: self.members() };
        frame::write(frames.stream(), discovery::answer(&found)).await
    }

    fn members(&self) -> Vec<Member> {
        let metrics = self.handles.raft.metrics();
        membership::members(metrics.borrow_watched().membership_config.membership())
    }

    async fn state<S>(&self, frames: Frames<S>) -> io::Result<()>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let reader = self.handles.reader.clone();
        let applied = move || reader.applied().map_or(0, |applied| applied.index);
        if state::receive(frames, applied, self.staging.clone(), &self.receiving).await? {
            tracing::info!("a whole state has come: starting again from it");
            // The node may already be stopping for another reason.
            let _ = self.fail.try_send(Error::Replaced);
        }
        Ok(())
    }

    async fn calls<S>(self: &Arc<Self>, frames: Frames<S>, handshake: Handshake) -> io::Result<()>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let caller = self.handles.transport.link(handshake.from);
        caller.record_call();
        let answer = |kind, body| {
            caller.record_call();
            let peer_server = self.clone();
            async move {
                // The task of a call can outlive its stream.
                let _pause = peer_server.handles.sole_commits.pause().await;
                peer_server.answer(handshake.from, kind, body).await
            }
        };
        calls::serve(frames, answer).await
    }

    async fn answer(&self, from: u64, kind: Kind, body: Bytes) -> Result<Vec<u8>, Error> {
        if !matches!(kind, Kind::Append | Kind::Transfer) && self.is_removed(from) {
            return Err(Error::Removed);
        }
        // The caller repeats its request at the next leader. New entries would delay the handover.
        if matches!(kind, Kind::Propose | Kind::Read | Kind::Renew | Kind::Change) && self.is_stopping() {
            return Err(Error::NoLeader);
        }
        match self.carry_out(from, kind, body).await {
            // These calls can be repeated. The caller's own node has not stopped.
            Err(Error::Stopped) if matches!(kind, Kind::Read | Kind::Renew) && self.is_stopping() => {
                Err(Error::NoLeader)
            }
            // Another member has said this about this one. The caller must not relate it to itself.
            Err(Error::Removed) => Err(Error::NoLeader),
            answer => answer,
        }
    }

    async fn carry_out(&self, from: u64, kind: Kind, body: Bytes) -> Result<Vec<u8>, Error> {
        let wrong = |why: String| Error::Storage(format!("a member's call cannot be read: {why}"));
        match kind {
            Kind::Vote => {
                let answer =
                    self.handles.raft.vote(self.check_candidate(self.vote_request(body).map_err(wrong)?)?).await;
                #[cfg(feature = "sim")]
                if let Ok(VoteResponse { vote, vote_granted: true, .. }) = &answer {
                    let term = vote.leader_id.term;
                    let node = vote.leader_id.node_id;
                    let granted = vote.committed;
                    crate::sim::voted(crate::sim::Ballot { term, node, granted });
                }
                answer.map(|answer| message::encode_vote_answer(&answer)).map_err(|error| stopped(&error))
            }
            Kind::PreVote => {
                let answer =
                    self.handles.raft.pre_vote(self.check_candidate(self.vote_request(body).map_err(wrong)?)?).await;
                answer.map(|answer| message::encode_vote_answer(&answer)).map_err(|error| stopped(&error))
            }
            Kind::Append => {
                let append = message::append(body).map_err(wrong)?;
                check_append(&self.handles, &append, None).await.map_err(Error::storage)?;
                self.handles.transport.record_leader_contact();
                let answer = self.handles.raft.append_entries(append).await;
                // A heartbeat names the last entry that this member has acknowledged.
                if matches!(answer, Ok(Err(AppendError::Conflict { .. }))) && self.handles.abstention.lost().is_none() {
                    self.handles.transport.log_own_loss();
                }
                answer.map(|answer| message::encode_appended(&answer)).map_err(|error| stopped(&error))
            }
            Kind::Transfer => {
                let request = message::transfer(body).map_err(wrong)?;
                if *request.to_node_id() == self.handles.transport.me && self.handles.abstention.lost().is_some() {
                    return Err(Error::NoLeader);
                }
                match self.handles.raft.handle_transfer_leader(request).await {
                    Ok(Ok(())) => Ok(Vec::new()),
                    Ok(Err(error)) => Err(Error::Storage(error.to_string())),
                    Err(_) => Err(Error::Stopped),
                }
            }
            Kind::Read => self.read().await.map(message::encode_number),
            Kind::Propose => self.propose(body).await.map(|()| Vec::new()),
            Kind::Renew => {
                let ids = message::numbers(body).map_err(wrong)?;
                let term = self.leads().ok_or(Error::NoLeader)?;
                self.renew(&ids, term).await.map(|renewed| message::encode_renewed(&renewed))
            }
            Kind::Left => {
                let id = message::number(body).map_err(wrong)?.cast_signed();
                let term = self.leads().ok_or(Error::NoLeader)?;
                self.handles.leases.remaining(id, term).map(message::encode_seconds)
            }
            Kind::Change => {
                let change = message::change(body).map_err(wrong)?;
                self.leads().ok_or(Error::NoLeader)?;
                self.changes.lead(&change, from).await.map(message::encode_number)
            }
            Kind::Record => {
                let at = Revision::from_bytes(&body).ok_or_else(|| wrong("it has no revision".to_owned()))?;
                self.handles.healing.supply(at).await.map(|record| message::encode_record(&record))
            }
            Kind::Damage => Ok(message::encode_number(self.handles.healing.damage_count())),
            Kind::Removed => {
                self.handles.transport.removed();
                Ok(Vec::new())
            }
        }
    }

    fn vote_request(&self, body: Bytes) -> message::Parsed<VoteRequest<Types>> {
        let own = self.handles.raft.metrics().borrow_watched().vote;
        let mut request = message::vote_request(body, own)?;
        // A candidate with another history would stop the members that elect it. With an empty log it is refused.
        if let Some(committed) = history::committed(&self.handles.raft) {
            request.last_log_id = request.last_log_id.filter(|last| !history::excludes(*last, committed));
        }
        if planted(Bug::VoteForAnybody) {
            let last = self.handles.raft.metrics().borrow_watched().last_log_index;
            let at = crate::types::LogId::new(request.vote.leader_id, last.unwrap_or(0) + 1);
            request.last_log_id = request.last_log_id.max(Some(at));
        }
        Ok(request)
    }

    /// Refuses a candidate that lacks entries which this member has lost, or may have lost.
    fn check_candidate(&self, request: VoteRequest<Types>) -> Result<VoteRequest<Types>, Error> {
        #[cfg(feature = "sim")]
        if planted(Bug::LostEntriesVote) {
            return Ok(request);
        }
        let (abstention, last) = (&self.handles.abstention, request.last_log_id);
        if last >= abstention.lost() && abstention.deference.admit(last) { Ok(request) } else { Err(Error::NoLeader) }
    }

    async fn renew(&self, ids: &[i64], term: u64) -> Result<Vec<Option<i64>>, Error> {
        let renewed =
            renewals::renew(&self.handles.leases, &self.handles.queue, Some(&self.handles.read_index), ids, term).await;
        if self.leads() == Some(term) { renewed } else { Err(Error::NoLeader) }
    }

    fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// The term in which this member leads.
    fn leads(&self) -> Option<u64> {
        let metrics = self.handles.raft.metrics();
        let now = metrics.borrow_watched();
        (now.state == ServerState::Leader).then_some(now.current_term)
    }

    /// Whether this member leads for certain and `id` is not a member.
    fn is_removed(&self, id: u64) -> bool {
        let metrics = self.handles.raft.metrics();
        let now = metrics.borrow_watched();
        let recent = now.last_quorum_acked.is_some_and(|at| at.elapsed() < self.handles.transport.timing.stall);
        let alone = now.membership_config.voter_ids().count() == 1;
        now.state == ServerState::Leader
            && (recent || alone)
            && now.membership_config.membership().get_node(&id).is_none()
            && now.committed_membership_config.membership().get_node(&id).is_none()
    }

    async fn read(&self) -> Result<u64, Error> {
        self.leads().ok_or(Error::NoLeader)?;
        let answer = self.handles.read_index.join()?.await;
        answer.unwrap_or(Err(Error::Stopped))
    }

    async fn propose(&self, body: Bytes) -> Result<(), Error> {
        let wrong = |why: String| Error::Storage(format!("a member's batch cannot be read: {why}"));
        let (leader, origin, batch) = message::propose(body).map_err(wrong)?;
        // An unreadable batch must not get into the log: applying it would stop every member.
        let batch = Batch::forwarded(batch, origin).decoded().map_err(wrong)?;
        let began = Instant::now();
        let (done, answer) = oneshot::channel();
        let respond = Callback::new(move |result: ClientWriteResult<Types>| {
            let _ = done.send(result.map(drop));
        });
        let write = self.handles.raft.write(batch).responder(respond).with_leader(leader);
        write.await.map_err(|_| Error::Stopped)?;
        match answer.await {
            Ok(Ok(())) => {
                self.handles.transport.write_latency.record(began.elapsed());
                Ok(())
            }
            // The batch was not appended.
            Ok(Err(ClientWriteError::ForwardToLeader(_))) => Err(Error::NoLeader),
            Ok(Err(_)) => Err(Error::LeaderChanged),
            Err(_) => Err(Error::Stopped),
        }
    }
}

fn stopped(_: &RaftError<Types>) -> Error {
    Error::Stopped
}
