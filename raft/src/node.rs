//! The public handle of a node.

use std::sync::{Arc, OnceLock, atomic::Ordering};

use kelson_engine::{Command, Outcome, Reader};
use openraft::{
    RaftMetrics, ServerState,
    async_runtime::{Instant as _, WatchReceiver},
    type_config::alias::WatchReceiverOf,
};
use tokio::{
    sync::{
        Notify,
        mpsc::{self, error::TrySendError},
        oneshot, watch,
    },
    time::{Duration, Instant, timeout},
};

use crate::{
    Config, Data, Error, Member, Stats, Status,
    cluster::{
        membership::{self, Change},
        reconfiguration::ChangeRequest,
    },
    handles::Handles,
    healing::scrubber::ScrubSettings,
    leases::renewals,
    peer::{CallError, Connection, Kind, PeerServer, message},
    proposal::{
        inbox::{Inbox, Ticket},
        queue::{Queue, Reply},
    },
    read_index,
    repair::refused,
    runtime::task::{self, Executor},
    stats::StatesSent,
    storage::erasure,
    types::{Types, is_learner},
};

/// Longest time that a defragmentation waits for the purge of the log.
const PURGE_PATIENCE: Duration = Duration::from_secs(5);

/// A member of the cluster. Clones share it. Dropping the last clone without [`Node::shutdown`] stops the node in the
/// background.
#[derive(Clone)]
pub struct Node {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) config: Config,
    pub(crate) handles: Handles,
    pub(crate) metrics: WatchReceiverOf<Types, RaftMetrics<Types>>,
    pub(crate) peer_server: Arc<PeerServer>,
    /// Runs the node's tasks.
    pub(crate) executor: Executor,
    /// `true` while a compaction has history to free.
    pub(crate) compacting: watch::Receiver<bool>,
    /// Requests a flush of the state, which lets the log before it be purged.
    pub(crate) flush: Arc<Notify>,
    /// Requested membership changes.
    pub(crate) change_requests: mpsc::Sender<ChangeRequest>,
    pub(crate) states_sent: Arc<StatesSent>,
    pub(crate) failure: Arc<OnceLock<Error>>,
    /// Set to stop the background tasks.
    pub(crate) stop: watch::Sender<bool>,
    /// Result of the background tasks.
    pub(crate) ended: watch::Receiver<Option<Result<(), Error>>>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop.send_replace(true);
    }
}

/// Right to run the node on the caller's thread, see [`Node::try_drive`]. The node does nothing else until this is
/// dropped, which first completes the remaining work.
pub struct Driver {
    driver: task::Driver,
    queue: Arc<Queue>,
}

impl Driver {
    /// Runs the node until `inbox` has an outcome, or the node has to wait for anything but its disk.
    pub fn run(&self, inbox: &Inbox) {
        self.driver.run(|| !inbox.is_empty());
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // The caller has panicked. The node's own thread does the remaining work.
        if std::thread::panicking() {
            return;
        }
        // Commands of other callers, and work that takes longer than 1 ms, are left to the node's own thread.
        let until = Instant::now() + Duration::from_millis(1);
        self.driver.run(|| self.queue.len() > 0 || Instant::now() >= until);
    }
}

impl Node {
    /// Opens or creates a node. Returns when it leads or follows and has applied all entries that it knows to be
    /// committed, so that all acknowledged writes can be read. A member with damaged data first repairs it, and
    /// waits up to 30 s for the other members that it needs.
    ///
    /// # Errors
    /// [`Error::InUse`], [`Error::Directory`] and [`Error::Mismatch`] for an unusable data directory,
    /// [`Error::Storage`] for corrupted data, [`Error::Config`].
    pub async fn open(config: Config) -> Result<Node, Error> {
        config.validate()?;
        // An invalid setting is refused before any file is opened.
        ScrubSettings::from_environment()?;
        Ok(Node { inner: Arc::new(refused::start(config).await?) })
    }

    #[cfg(test)]
    pub(crate) async fn open_parts(config: Config, parts: crate::storage::NodeStorage) -> Result<Node, Error> {
        let started = crate::start::on_own_thread(config, move |_| Ok(parts)).await;
        started.map(|inner| Node { inner: Arc::new(inner) }).map_err(|refusal| refusal.error)
    }

    /// Orders a command, makes it durable, applies it and returns its outcome.
    ///
    /// Cancelling the future does not undo the command.
    ///
    /// # Errors
    /// [`Error::Engine`] if the state machine refuses the command. Other errors if it could not be ordered or its
    /// outcome is unknown.
    pub async fn propose(&self, command: Command) -> Result<Outcome, Error> {
        self.reader().check_decidable(&command)?;
        let answer = self.inner.handles.queue.push(command).map_err(|e| self.explain(e))?;
        self.wait(answer).await
    }

    /// Like [`Node::propose`], for callers with many commands in flight. Exactly one outcome with this `number` is
    /// delivered to `inbox`, even if the node stops. The caller is responsible for its timeout.
    ///
    /// # Errors
    /// If the command cannot be queued. Then no outcome is delivered.
    pub fn submit(&self, command: Command, inbox: &Arc<Inbox>, number: u64) -> Result<(), Error> {
        self.reader().check_decidable(&command)?;
        let reply = Reply::Many(Ticket::new(inbox, number));
        self.inner.handles.queue.push_for(command, reply).map_err(|e| self.explain(e))
    }

    /// For a caller that is about to submit a single command and then only waits: lets its thread run the node for this
    /// command, so that no other thread must be woken. `None` if the node is busy, has other members, or has a slow
    /// disk.
    pub fn try_drive(&self) -> Option<Driver> {
        self.drive_if(self.inner.handles.queue.is_idle())
    }

    /// Like [`Node::try_drive`], for a thread that serves a single connection and is about to submit all commands that
    /// it has received. No other client waits for this thread, so the disk may be slower and busier.
    pub fn try_drive_exclusive(&self) -> Option<Driver> {
        let queue = &self.inner.handles.queue;
        self.drive_if(queue.is_calm()).inspect(|_| queue.note_exclusive())
    }

    fn drive_if(&self, has_few_commands: bool) -> Option<Driver> {
        let inner = &self.inner;
        let alone = has_few_commands && inner.handles.queue.len() == 0 && self.leads_alone();
        let driver = if alone { inner.executor.try_drive() } else { None };
        driver.map(|driver| Driver { driver, queue: inner.handles.queue.clone() })
    }

    /// The reason for an outcome of [`Error::Stopped`]. Waits for the end of the node, but not longer than
    /// [`Node::request_timeout`].
    pub async fn end(&self) -> Error {
        let _ = timeout(self.inner.config.request_timeout, self.stopped()).await;
        self.explain(Error::Stopped)
    }

    /// Timeout for callers of [`Node::submit`], as in [`Node::propose`].
    pub fn request_timeout(&self) -> Duration {
        self.inner.config.request_timeout
    }

    /// The configured [`Config::election`].
    pub fn election_timeout(&self) -> Duration {
        self.inner.config.election
    }

    /// Time for which the running write of the log has lasted; zero if there is none.
    pub fn log_write_time(&self) -> Duration {
        self.inner.handles.log.shared().writing_since().map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Returns when the running writes of log and state have ended. Reads do not wait for them, so only this shows a
    /// disk that hangs.
    ///
    /// # Errors
    /// [`Error::Timeout`] when a write has lasted for [`Config::request_timeout`], [`Error::Stopped`].
    pub async fn confirm_storage(&self) -> Result<(), Error> {
        const PAUSE: Duration = Duration::from_millis(5);
        let log = self.inner.handles.log.shared();
        let running = log.writing_since();
        let written = async {
            self.wait_for_running_task().await?;
            while running.is_some() && log.writing_since() == running {
                tokio::time::sleep(PAUSE).await;
            }
            Ok(())
        };

        let left = self.inner.config.request_timeout.saturating_sub(self.log_write_time());
        timeout(left, written).await.unwrap_or(Err(Error::Timeout))
    }

    /// Returns when the node's running task has yielded. One task runs at a time, and applies an entry in one step.
    async fn wait_for_running_task(&self) -> Result<(), Error> {
        self.inner.executor.spawn(async {}).await.map_err(|_| self.explain(Error::Stopped))
    }

    /// Returns when all writes that were acknowledged before the call can be read here. A linearizable read is this
    /// followed by a read. Returns immediately if this member is the only voter. Otherwise all waiting readers share
    /// one round of heartbeats.
    ///
    /// # Errors
    /// [`Error::NoLeader`] without a leader within [`Config::request_timeout`], [`Error::Timeout`], [`Error::Learner`],
    /// [`Error::Stopped`].
    pub async fn read_barrier(&self) -> Result<(), Error> {
        if self.read_is_free() {
            return Ok(());
        }
        if self.is_learner() {
            return Err(Error::Learner);
        }
        self.read_index_round().await
    }

    /// Like [`Node::read_barrier`], but also for learners. They serve no linearizable reads, but success shows that
    /// they have a leader with a quorum.
    ///
    /// # Errors
    /// As [`Node::read_barrier`], except [`Error::Learner`].
    pub async fn confirm_leader(&self) -> Result<(), Error> {
        if self.read_is_free() { Ok(()) } else { self.read_index_round().await }
    }

    /// Whether [`Node::read_barrier`] would return immediately.
    pub fn read_is_free(&self) -> bool {
        // No other member can acknowledge writes, and this one applies them before it acknowledges them.
        self.leads_alone()
    }

    /// Waits for a round of heartbeats that starts after this call.
    pub(crate) async fn read_index_round(&self) -> Result<(), Error> {
        let answer = self.inner.handles.read_index.join().map_err(|e| self.explain(e))?;
        self.wait(answer).await.map(drop).map_err(|e| self.explain(e))
    }

    /// Consistent reads of the state. They are linearizable only after [`Node::read_barrier`].
    pub fn reader(&self) -> &Reader {
        &self.inner.handles.reader
    }

    /// Current status of this member and its cluster. Its indexes include every entry whose keys or events were
    /// visible before the call.
    pub fn status(&self) -> Status {
        let inner = &*self.inner;
        let Handles { reader, abstention, .. } = &inner.handles;
        let failure = self.liveness_failure().or_else(|| reader.failure()).or_else(|| reader.damage().value_failure);
        let failure = failure.or_else(|| abstention.describe().filter(|_| !self.has_leader()));
        // raft's metrics follow the state, in a member without others by many entries.
        let newest = inner.handles.reader.applied().map_or(0, |applied| applied.index);
        let metrics = inner.metrics.borrow_watched();
        let index = |id: &Option<crate::types::LogId>| id.map_or(0, |id| id.index).max(newest);
        let mut status = Status {
            member_id: inner.config.node_id,
            cluster_id: inner.config.cluster_id,
            leader: self.heard_leader(&metrics),
            is_leader: metrics.state == ServerState::Leader,
            is_learner: is_learner(&metrics, inner.config.node_id),
            term: metrics.current_term,
            index: metrics.last_log_index.unwrap_or(0).max(newest),
            committed: index(&metrics.local_committed),
            applied: index(&metrics.last_applied),
            db_size: 0,
            db_size_in_use: 0,
            log_size: 0,
            pending: inner.handles.queue.len() as u64,
            syncs: inner.handles.log.shared().syncs.snapshot(),
            states_sent: inner.states_sent.snapshot(),
            failure,
        };
        // The guard blocks raft, so slow queries come after it.
        drop(metrics);
        inner.handles.reader.measure_size();
        status.db_size = inner.handles.reader.size_bytes();
        status.db_size_in_use = inner.handles.reader.in_use_bytes();
        status.log_size = inner.handles.log.size();
        status
    }

    /// The part of [`Status::failure`] that needs a restart: the error that has stopped the node. A running member
    /// repairs damage better than a starting one, and a restart frees no disk space.
    pub fn liveness_failure(&self) -> Option<String> {
        self.inner.failure.get().map(ToString::to_string)
    }

    /// Counters of this member.
    pub fn stats(&self) -> Stats {
        let Handles { traffic, applies, .. } = &self.inner.handles;
        Stats {
            peers: traffic.snapshot(),
            late_heartbeats: traffic.late_heartbeats.load(Ordering::Relaxed),
            leaders: traffic.leaders.load(Ordering::Relaxed),
            commits: applies.commits.snapshot(),
            slow_applies: applies.slow.load(Ordering::Relaxed),
        }
    }

    /// Path of the data directory; `None` if the data is in memory.
    pub fn data_dir(&self) -> Option<&std::path::Path> {
        match &self.inner.config.data {
            Data::Dir(path) => Some(path),
            Data::Memory => None,
        }
    }

    /// All members. The name and client URLs of this member are those of its configuration. Its peer URLs are those of
    /// the membership. A member without a name has not started yet.
    pub fn members(&self) -> Vec<Member> {
        let config = &self.inner.config;
        let mut members = membership::members(self.inner.metrics.borrow_watched().membership_config.membership());
        for me in members.iter_mut().filter(|member| member.id == config.node_id) {
            (me.name, me.client_urls) = (config.name.clone(), config.client_urls.clone());
        }
        members
    }

    /// [`Node::members`], and those whose removal is not committed yet. Only a member that is missing here is gone for
    /// good.
    pub fn members_including_leaving(&self) -> Vec<Member> {
        let mut members = self.members();
        members
            .extend(membership::members(self.inner.metrics.borrow_watched().committed_membership_config.membership()));
        members.sort_by_key(|member| member.id);
        members.dedup_by_key(|member| member.id);
        members
    }

    /// IDs of the members whose vote is committed. A new member is among them only when it has caught up.
    pub fn voters(&self) -> Vec<u64> {
        let committed = self.inner.metrics.borrow_watched().committed_membership_config.clone();
        let configs = committed.get_joint_config();
        committed.voter_ids().filter(|id| configs.iter().all(|voters| voters.contains(id))).collect()
    }

    /// The time of this member's clock in milliseconds, with an arbitrary origin.
    pub fn now_ms(&self) -> u64 {
        self.inner.config.clock.now_ms()
    }

    /// Serves a stream that another member has opened, in the background. The stream must start with
    /// [`GREETING`](crate::GREETING).
    pub fn accept(&self, stream: Box<dyn Connection>) {
        self.inner.executor.spawn_isolated(self.inner.peer_server.clone().serve(stream));
    }

    /// Makes a membership change at any member. When this returns, all readers of this member see it.
    ///
    /// # Errors
    /// The violated rule, with etcd's text. Other errors if the change could not be ordered or its outcome is unknown.
    pub async fn change_members(&self, change: Change) -> Result<(), Error> {
        if self.is_learner() { Err(Error::Learner) } else { self.change(change).await }
    }

    async fn change(&self, change: Change) -> Result<(), Error> {
        let (reply, answer) = oneshot::channel();
        self.inner.change_requests.try_send(ChangeRequest { change, reply }).map_err(|error| match error {
            TrySendError::Full(_) => Error::TooManyRequests,
            TrySendError::Closed(_) => self.explain(Error::Stopped),
        })?;
        let index = self.wait(answer).await?;
        read_index::applied(&self.inner.handles.raft, index, self.inner.config.request_timeout).await
    }

    /// Transfers the leadership and returns when `to` leads. This member leads on, in the same term, if `to` does not
    /// answer and catch up within two election timeouts, or if a later call names another member before that.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::BadTransferee`] for a learner or an unknown ID, [`Error::TransferTimeout`].
    pub async fn transfer_leader(&self, to: u64) -> Result<(), Error> {
        let transfer = self.inner.handles.leader_transfer.clone();
        transfer.select(to)?;
        if to == self.inner.config.node_id {
            return Ok(());
        }

        let started =
            self.inner.executor.spawn(async move { transfer.start(to).await }).await.unwrap_or(Err(Error::Stopped));
        started.map_err(|error| self.explain(error))?;

        let mut metrics = self.inner.metrics.clone();
        let moved = async {
            while metrics.borrow_watched().current_leader != Some(to) {
                if metrics.changed().await.is_err() {
                    return Err(Error::Stopped);
                }
            }
            Ok(())
        };
        timeout(self.inner.config.election * 2, moved).await.unwrap_or(Err(Error::TransferTimeout))
    }

    /// Transfers the leadership, if this member has it, to any voter that answers and has caught up. Takes two election
    /// timeouts at most. [`Node::shutdown`] does this too, but the successor cannot connect to closed listeners.
    pub async fn hand_over(&self) {
        let transfer = self.inner.handles.leader_transfer.clone();
        // An error means that the node has stopped.
        let _ = self.inner.executor.spawn(async move { transfer.hand_over().await }).await;
    }

    /// Starts an election without waiting for the election timeout, for members that start at the same time. It begins
    /// with a pre-vote, so it has no effect on a cluster that has a leader.
    ///
    /// # Errors
    /// [`Error::Stopped`], or the error that stopped the node.
    pub async fn campaign(&self) -> Result<(), Error> {
        if !self.inner.handles.abstention.allows_campaign() {
            return Ok(());
        }
        self.inner.handles.raft.trigger().elect(true).await.map_err(|_| self.explain(Error::Stopped))
    }

    /// Returns when this member takes part in the cluster: there is a leader, all entries that were committed before
    /// the call are applied here, and the membership has this member's name and client URLs. There is no timeout.
    ///
    /// # Errors
    /// [`Error::Stopped`], or the error that stopped the node.
    pub async fn joined(&self) -> Result<(), Error> {
        const PAUSE: Duration = Duration::from_millis(100);
        loop {
            match self.take_part().await {
                Ok(()) => return Ok(()),
                Err(error @ (Error::Stopped | Error::Removed | Error::Replaced | Error::Storage(_))) => {
                    return Err(self.explain(error));
                }
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
            if self.inner.ended.borrow().is_some() {
                return Err(self.explain(Error::Stopped));
            }
        }
    }

    /// Returns when this member has the data of its cluster: at once if it is the only voter or has taken part before,
    /// else when it has applied all entries that were committed before the call. Until then its state may be empty.
    /// There is no timeout.
    ///
    /// # Errors
    /// [`Error::Stopped`], or the error that stopped the node.
    pub async fn caught_up(&self) -> Result<(), Error> {
        const PAUSE: Duration = Duration::from_millis(100);
        let Handles { abstention, transport, .. } = &self.inner.handles;
        let is_alone = self.inner.metrics.borrow_watched().membership_config.voter_ids().eq([transport.me]);
        let lacks_data = || abstention.lost().is_some() || !is_alone && transport.bootstrap.is_new();
        while lacks_data() && self.confirm_leader().await.is_err() {
            if let Ok(ended) = timeout(PAUSE, self.stopped()).await {
                return ended.and(Err(Error::Stopped));
            }
        }
        Ok(())
    }

    async fn take_part(&self) -> Result<(), Error> {
        if !self.read_is_free() {
            self.read_index_round().await?;
        }
        let config = &self.inner.config;
        let id = config.node_id;
        let name = config.name.clone();
        let client_urls = config.client_urls.clone();
        let membership = self.inner.metrics.borrow_watched().membership_config.clone();
        let known = membership.membership().get_node(&id);
        // A member that is alone need not publish its name.
        if membership.nodes().count() == 1 && known.is_some()
            || known.is_some_and(|peer| peer.name == name && peer.client_urls == client_urls)
        {
            return Ok(());
        }
        if self.inner.handles.transport.bootstrap.is_new() {
            // A leader of an older build does not refuse a member with lost data, but the membership that it sends
            // shows the loss.
            if known.is_some_and(|peer| !peer.client_urls.is_empty()) {
                self.inner.handles.transport.end(self.inner.handles.transport.bootstrap.replaced());
                return Err(Error::NoLeader);
            }
            let taking_part = self.inner.handles.transport.bootstrap.take_part().await;
            taking_part.map_err(|error| Error::Storage(error.to_string()))?;
        }
        self.change(Change::Publish { id, name, client_urls }).await
    }

    /// Renews a lease. Returns its full time in seconds; `None` if it does not exist.
    ///
    /// # Errors
    /// As [`Node::lease_renew_all`].
    pub async fn lease_renew(&self, id: i64) -> Result<Option<i64>, Error> {
        self.lease_renew_all(vec![id]).await.map(|renewed| renewed.into_iter().next().flatten())
    }

    /// Renews several leases. The results are in the same order. Returns immediately if this member is the only voter.
    /// Otherwise the leader first confirms its leadership in a round that all waiting renewals share. If a checkpoint
    /// has recorded a shorter time for a lease, the checkpoint is first removed through the log.
    ///
    /// # Errors
    /// [`Error::NoLeader`], [`Error::Learner`]; as [`Node::propose`] if a checkpoint cannot be removed.
    pub async fn lease_renew_all(&self, ids: Vec<i64>) -> Result<Vec<Option<i64>>, Error> {
        let inner = &*self.inner;
        if self.is_learner() {
            return Err(Error::Learner);
        }
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        if let Some(lead) = inner.handles.forwarder.lead().filter(|_| self.read_is_free()) {
            let renewed = timeout(
                inner.config.request_timeout,
                renewals::renew(&inner.handles.leases, &inner.handles.queue, None, &ids, lead.term),
            );
            let renewed = renewed.await.unwrap_or(Err(Error::Timeout));
            if renewed != Err(Error::NoLeader) && self.read_is_free() {
                return renewed.map_err(|e| self.explain(e));
            }
        }
        let renewed = inner.handles.renewals.join(ids).map_err(|e| self.explain(e))?;
        match self.wait(renewed).await {
            Err(Error::Timeout) if !self.has_leader() => Err(Error::NoLeader),
            renewed => renewed.map_err(|e| self.explain(e)),
        }
    }

    /// Remaining time of a lease in seconds, rounded down; `None` if it does not exist. Asks the leader and waits for
    /// one if necessary.
    ///
    /// # Errors
    /// [`Error::NoLeader`] if there is no leader or it cannot be reached.
    pub async fn lease_remaining(&self, id: i64) -> Result<Option<i64>, Error> {
        const PAUSE: Duration = Duration::from_millis(10);
        let inner = &*self.inner;
        let until = Instant::now() + inner.config.request_timeout;
        if self.is_learner() {
            return Err(Error::Learner);
        }
        loop {
            if let Some(lead) = inner.handles.forwarder.lead() {
                let answer = inner.handles.leases.remaining(id, lead.term);
                // The response of a newer leader counts.
                let counts = inner.handles.forwarder.lead() == Some(lead) && answer != Err(Error::NoLeader);
                if counts || Instant::now() + PAUSE >= until {
                    let answer = if counts { answer } else { Err(Error::NoLeader) };
                    return answer.map_err(|e| self.explain(e));
                }
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            let leader = self.heard_leader(&inner.metrics.borrow_watched());
            let left = until.saturating_duration_since(Instant::now());
            if leader != 0 {
                // Runs on the node's own thread, which owns the streams.
                let transport = inner.handles.transport.clone();
                let link = inner.handles.transport.link(leader);
                let requested_changes = async move {
                    let body = message::encode_number(id.cast_unsigned());
                    link.call(&transport, Kind::Left, left, |frame| frame.put(&body)).await
                };
                match inner.executor.spawn(requested_changes).await.map_err(|_| self.explain(Error::Stopped))? {
                    Ok(body) => return message::seconds(body).map_err(Error::Storage),
                    Err(CallError::Refused(Error::NoLeader) | CallError::Unreached(_) | CallError::Lost(_)) => {}
                    Err(CallError::Refused(error)) => return Err(error),
                }
            }
            if left <= PAUSE || self.inner.ended.borrow().is_some() {
                return Err(self.explain(if leader == 0 { Error::NoLeader } else { Error::Timeout }));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// ID of the leader if it was heard recently, else 0. A leader must have heard from a quorum itself.
    fn heard_leader(&self, now: &RaftMetrics<Types>) -> u64 {
        let inner = &*self.inner;
        let Some(leader) = now.current_leader else { return 0 };
        let heard = if leader == inner.config.node_id {
            let alone = now.membership_config.voter_ids().count() == 1;
            alone || now.last_quorum_acked.is_some_and(|at| at.elapsed() < inner.handles.transport.timing.lead)
        } else {
            inner.handles.transport.hears_leader()
        };
        if heard { leader } else { 0 }
    }

    /// Whether this member is a learner: it has no vote and waits for its promotion.
    pub fn is_learner(&self) -> bool {
        is_learner(&self.inner.metrics.borrow_watched(), self.inner.config.node_id)
    }

    /// Whether a leader is known and was heard recently.
    pub fn has_leader(&self) -> bool {
        self.heard_leader(&self.inner.metrics.borrow_watched()) != 0
    }

    /// Returns when all compacted history is freed and removed from the files (etcd's physical compaction).
    ///
    /// # Errors
    /// [`Error::Stopped`] if the node stops before, [`Error::Engine`] if the disk fails.
    pub async fn compaction_done(&self) -> Result<(), Error> {
        // A compaction is visible to readers shortly before it is marked as pending.
        self.wait_for_running_task().await?;
        let mut compacting = self.inner.compacting.clone();
        let done = compacting.wait_for(|pending| !pending).await.map(drop);
        done.map_err(|_| self.explain(Error::Stopped))?;
        self.inner.handles.defrag.compacted().await.map_err(|e| self.explain(e))
    }

    /// Rewrites state and log, which frees the space of overwritten, deleted and compacted data. Reads and writes
    /// continue. A second call waits for the first one. Needs disk space for a second copy of the data, and the time to
    /// read and write it.
    ///
    /// Once the history has been compacted, this also purges the log, which has the compacted values too. A member that
    /// is down meanwhile may then need the whole state.
    ///
    /// # Errors
    /// [`Error::Engine`] and [`Error::Storage`] if the disk fails, [`Error::Stopped`] if the node stops before.
    pub async fn defragment(&self) -> Result<(), Error> {
        if self.reader().compacted_revision() > 0
            && let Err(reason) = erasure::purge_log(&self.inner).await
        {
            tracing::warn!("compacted values stay in entries of the log until the next defragmentation: {reason}");
        }
        self.free_space().await
    }

    /// Like [`Node::defragment`], but the log keeps its entries for members that fall behind.
    ///
    /// # Errors
    /// As [`Node::defragment`].
    pub async fn free_space(&self) -> Result<(), Error> {
        // The log is purged first, so that less must be rewritten. Without a purge in time nothing is lost. With other
        // members a part of the log is retained for them, so only the flush is waited for.
        let upto = self.inner.handles.reader.applied().map(|applied| applied.index);
        self.inner.flush.notify_one();
        let mut metrics = self.inner.metrics.clone();
        let is_due = |now: &RaftMetrics<Types>| {
            let alone = now.membership_config.nodes().count() <= 1;
            let done = if alone { now.purged } else { now.snapshot };
            now.running_state.is_ok() && done.map(|id| id.index) < upto
        };
        let purged = async { while is_due(&metrics.borrow_watched()) && metrics.changed().await.is_ok() {} };
        let _ = timeout(PURGE_PATIENCE, purged).await;
        self.inner.handles.defrag.whole().await.map_err(|e| self.explain(e))
    }

    /// Whether this member leads.
    pub fn is_leader(&self) -> bool {
        self.inner.metrics.borrow_watched().state == ServerState::Leader
    }

    /// Returns when the node has stopped: `Ok` after a shutdown, else the reason. A process should end when its node
    /// has failed, because no more writes are possible.
    pub async fn stopped(&self) -> Result<(), Error> {
        let mut ended = self.inner.ended.clone();
        match ended.wait_for(Option::is_some).await.as_deref() {
            Ok(Some(how)) => how.clone(),
            _ => Err(Error::Stopped),
        }
    }

    /// Refuses new commands, answers those in flight, flushes the state and closes all files. Can be called several
    /// times.
    ///
    /// # Errors
    /// The error that stopped the node before, or the error of the last flush.
    pub async fn shutdown(&self) -> Result<(), Error> {
        // Closed here and not only by the node's thread, which may be waiting for the disk.
        self.inner.handles.queue.close();
        self.inner.stop.send_replace(true);
        self.stopped().await
    }

    /// Whether this member is the only voter and leads. raft publishes its state before it acts on a membership with
    /// other voters, so this becomes `false` in time.
    fn leads_alone(&self) -> bool {
        let metrics = self.inner.metrics.borrow_watched();
        let configs = metrics.membership_config.get_joint_config();
        metrics.state == ServerState::Leader
            && matches!(configs.as_slice(), [only] if only.len() == 1 && only.contains(&self.inner.config.node_id))
    }

    async fn wait<T>(&self, answer: tokio::sync::oneshot::Receiver<Result<T, Error>>) -> Result<T, Error> {
        let limit: Duration = self.inner.config.request_timeout;
        match timeout(limit, answer).await {
            Ok(Ok(outcome)) => outcome,
            // The node has stopped.
            Ok(Err(_)) => Err(self.end().await),
            Err(_) => Err(Error::Timeout),
        }
    }

    /// Replaces [`Error::Stopped`] by the reason for which the node has stopped.
    fn explain(&self, error: Error) -> Error {
        match (error, self.inner.failure.get()) {
            (Error::Stopped, Some(failure)) => failure.clone(),
            (error, _) => error,
        }
    }
}
