//! Starts a node from its configuration, and stops it in order.
//!
//! Each node has a thread of its own. raft, the state machine and the proposer exchange work many times per batch,
//! which is cheap within one thread, and other tasks cannot delay them. Only a caller that submits a few commands to an
//! idle node may run all of this on another thread, see [`Node::try_drive`](crate::Node::try_drive).

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, OnceLock},
    time::Duration,
};

use kelson_engine::{Backend, Engine, Reader, backend::remedy::Cause};
use openraft::{
    ServerState, SnapshotPolicy,
    async_runtime::WatchReceiver,
    errors::{Fatal, RaftError},
};
use tokio::sync::{Notify, Semaphore, mpsc, oneshot, watch};

use crate::{
    Config, Error, Member,
    cluster::{
        bootstrap::{self, Bootstrap},
        cluster_log,
        leader_transfer::LeaderTransfer,
        membership::Change,
        reconfiguration::{self, Reconfigurator},
        sole_member,
    },
    codec::Identity,
    handles::Handles,
    healing::{self, Healing, scrubber::ScrubSettings},
    leases::{
        ExpirySettings, LeaseRevoker, Leases,
        renewals::{Renewals, Renewer},
    },
    log::{self, LogStore, retention::LogRetention, writer::LogThread},
    node::Inner,
    peer::{Dial, MAX_HANDSHAKES, PeerServer, Receiving, StateSource, Timing, Transport, network::Network, prober},
    proposal::{
        batch_delay::BatchDelay,
        forwarder::Forwarder,
        proposer::{self, Limits},
        queue::Queue,
        sole_commit::SoleCommits,
    },
    read_index::{self, ReadIndex},
    repair::{abstention::Abstention, decision::Refusal, file_check::FileCheck, running::StateRepair},
    runtime::task::{Executor, JoinHandle, blocking},
    state::{
        FlushThresholds, Raft, StateMachine,
        applied::log_id,
        compaction::{self, Compaction},
    },
    stats::{CountedDial, StatesSent, Traffic, monitor},
    storage::{NodeStorage, defrag::Defrag, dir::DataDir},
    types::{Membership, Peer, Types},
};

/// Opens the storage and starts a node on a new thread, which ends with the node.
pub(crate) async fn on_own_thread(
    config: Config,
    open: impl FnOnce(&Config) -> Result<NodeStorage, Refusal> + Send + 'static,
) -> Result<Inner, Refusal> {
    let (started, outcome) = oneshot::channel();
    spawn_thread(config, Box::new(open), started)?;
    let outcome = outcome.await.unwrap_or(Err(Error::Stopped.into()));
    outcome.map_err(|refusal| Refusal { error: refusal.error.with_remedy(), ..refusal })
}

type OpenStorage = Box<dyn FnOnce(&Config) -> Result<NodeStorage, Refusal> + Send>;
type Started = oneshot::Sender<Result<Inner, Refusal>>;

/// Neither generic nor async, so that only this crate compiles openraft's core.
#[cfg(not(feature = "sim"))]
#[inline(never)]
fn spawn_thread(config: Config, open: OpenStorage, started: Started) -> Result<(), Error> {
    let run = move || {
        let parts = match open(&config) {
            Ok(parts) => parts,
            Err(e) => return drop(started.send(Err(e))),
        };
        let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(e) => return drop(started.send(Err(Error::Storage(Cause::of(&e).explain(e.to_string())).into()))),
        };
        let exit = crate::runtime::task::run_to_end(&runtime, run_node(config, parts, started));
        // Dropping the runtime drops the last tasks with open files. Only then can another process use the files.
        drop(runtime);
        if let Some(publish) = exit {
            publish();
        }
    };
    std::thread::Builder::new().name("kelson-raft".to_owned()).spawn(run).map(drop).map_err(Error::storage)
}

/// In a simulation the thread is a task.
#[cfg(feature = "sim")]
fn spawn_thread(config: Config, open: OpenStorage, started: Started) -> Result<(), Error> {
    crate::runtime::task::spawn(async move {
        match open(&config) {
            Ok(parts) => {
                let publish = run_node(config, parts, started).await;
                publish();
            }
            Err(e) => drop(started.send(Err(e))),
        }
    });
    Ok(())
}

/// Publishes how a node or its start has ended. Called when its files are closed.
type Publish = Box<dyn FnOnce() + Send>;

async fn run_node(config: Config, parts: NodeStorage, started: Started) -> Publish {
    let state = parts.backend.clone();
    match start(config, parts).await {
        Err(error) => {
            let refusal = Refusal::of_replay(error, &*state);
            Box::new(move || drop(started.send(Err(refusal))))
        }
        Ok((inner, background)) => {
            drop(state);
            // The caller may be gone. Dropping the handle then stops the background tasks.
            drop(started.send(Ok(inner)));
            background.run().await
        }
    }
}

/// Signals between the state machine and the tasks that flush, purge and compact.
struct Maintenance {
    /// Requests a flush of the state.
    flush: Arc<Notify>,
    compaction: Arc<Compaction>,
    retention: Arc<LogRetention>,
    states_sent: Arc<StatesSent>,
}

/// Starts a node on the current runtime. The caller must run the returned background, which stops the node in order.
async fn start(mut config: Config, parts: NodeStorage) -> Result<(Inner, BackgroundTasks), Error> {
    let scrub_settings = ScrubSettings::from_environment()?;
    let engine = parts.open_engine(&config)?;
    #[cfg(feature = "sim")]
    crate::sim::opened(&engine, &*parts.disk);
    let mine = Identity { cluster: config.cluster_id, node: config.node_id };
    let owner = bootstrap::identify(&*parts.disk, mine).map_err(Error::storage)?;
    (config.cluster_id, config.node_id) = (owner.cluster, owner.node);
    adapt_log(&config, &parts, &engine)?;
    let bootstrap = Bootstrap::open(&parts, owner, &engine).map_err(Error::storage)?;
    // The data belongs to the new cluster from now on. An empty directory stays new.
    if config.force_new_cluster && parts.disk.bounds().map_err(Error::storage)?.is_some() {
        bootstrap.take_part().await.map_err(Error::storage)?;
    }
    let abstention = Arc::new(Abstention::open(&config, &parts).map_err(Error::storage)?);
    let (log, log_thread) = LogStore::open(parts.disk.clone(), config.log_tail_bytes).map_err(Error::storage)?;
    let maintenance = Maintenance {
        flush: Arc::default(),
        compaction: Arc::new(Compaction::default()),
        retention: Arc::default(),
        states_sent: Arc::default(),
    };
    let handles = start_raft(&config, parts.backend.clone(), engine, bootstrap, log, abstention, &maintenance).await?;

    let turn = Arc::default();
    let changes = || Reconfigurator {
        raft: handles.raft.clone(),
        transport: handles.transport.clone(),
        read_index: handles.read_index.clone(),
        sole_commits: handles.sole_commits.clone(),
        strict: config.strict_reconfig,
        publication: Change::Publish {
            id: config.node_id,
            name: config.name.clone(),
            client_urls: config.client_urls.clone(),
        },
        turn: Arc::clone(&turn),
    };
    let (change_requests, requested_changes) = mpsc::channel(reconfiguration::MAX_WAITING);
    let executor = Executor::current();
    let mut tasks = spawn_tasks(&executor, &config, &handles, &maintenance);
    if parts.dir.is_some() {
        tasks.push(executor.spawn(parts.monitor()));
        tasks.push(executor.spawn(compaction::collect_values(maintenance.compaction.clone(), handles.defrag.clone())));
        tasks.extend(scrub_settings.map(|scrub| {
            executor.spawn(healing::scrubber::run(handles.healing.clone(), handles.file_check.clone(), scrub))
        }));
    }
    let Handles { healing, raft, leader_transfer, abstention, .. } = handles.clone();
    tasks.push(executor.spawn(healing::values::run(healing.clone())));
    tasks.push(executor.spawn(healing::leadership::run(healing, raft, leader_transfer, abstention.clone())));
    tasks.push(executor.spawn(abstention.end_when_caught_up()));
    tasks.push(executor.spawn(changes().run(requested_changes)));
    let limits = Limits { commands: config.max_batch_commands, bytes: config.max_batch_bytes };
    let batch_delay = BatchDelay::new()
        .map_err(|e| Error::Storage(Cause::of(&e).explain(e.to_string())))?
        .with_busy_delay(config.max_batch_interval);
    let Handles { raft, queue, forwarder, sole_commits, .. } = handles.clone();
    let proposer = executor.spawn(proposer::run(raft, queue, limits, forwarder, sole_commits, batch_delay));

    let failure = Arc::new(OnceLock::new());
    let (stop, stopping) = watch::channel(false);
    let (close_streams, closing) = watch::channel(false);
    let (ended_tx, ended) = watch::channel(None);
    let (fail, failing) = mpsc::channel(1);
    handles.transport.set_failure_channel(fail.clone());
    let peer_server = Arc::new(PeerServer {
        handles: handles.clone(),
        changes: changes(),
        staging: parts.staging.clone(),
        receiving: Receiving::default(),
        state_source: StateSource {
            backend: parts.backend.clone(),
            rate: config.state_rate,
            retention: maintenance.retention.clone(),
        },
        fail,
        handshakes: Semaphore::new(MAX_HANDSHAKES),
        stopping: stopping.clone(),
        closing,
    });
    let repair = StateRepair::new(&config, &peer_server).filter(|_| parts.dir.is_some());
    if let Some(repair) = &repair {
        tasks.push(executor.spawn(repair.clone().record_peers()));
        tasks.push(executor.spawn(repair.clone().run()));
        tasks.push(executor.spawn(repair.clone().recover_entries()));
        tasks.push(executor.spawn(repair.clone().defer_to_newer_logs()));
    }
    let background = BackgroundTasks {
        repair,
        handles: handles.clone(),
        proposer,
        tasks,
        log_thread,
        parts,
        failure: failure.clone(),
        failing,
        stopping,
        close_streams,
        ended: ended_tx,
    };
    let inner = Inner {
        metrics: handles.raft.metrics(),
        handles,
        config,
        peer_server,
        executor,
        compacting: maintenance.compaction.subscribe(),
        flush: maintenance.flush,
        change_requests,
        states_sent: maintenance.states_sent,
        failure,
        stop,
        ended,
    };
    Ok((inner, background))
}

/// Starts raft with its state machine and network. Returns when this member has applied its whole log or has others.
async fn start_raft(
    config: &Config,
    backend: Arc<dyn Backend>,
    engine: Engine,
    bootstrap: Bootstrap,
    log: LogStore,
    abstention: Arc<Abstention>,
    maintenance: &Maintenance,
) -> Result<Handles, Error> {
    let reader = engine.reader();
    let leases = Arc::new(Leases::new(config, reader.clone()));
    let queue = Arc::new(Queue::new(config.max_inflight, config.max_inflight_bytes));
    let traffic = Arc::new(Traffic::default());
    let dial = config.dial.clone().map(|dial| -> Arc<dyn Dial> {
        let traffic = traffic.clone();
        Arc::new(CountedDial { dial, traffic })
    });
    let transport = Arc::new(Transport::new(config, timing(config), bootstrap, dial));
    let forwarder = Arc::new(Forwarder::new(config.life, transport.clone(), queue.clone()));
    let Maintenance { flush, compaction, retention, states_sent } = maintenance;
    let thresholds = FlushThresholds { entries: config.snapshot_entries, bytes: config.snapshot_bytes };
    let machine = StateMachine::new(engine, leases.clone(), compaction.clone(), thresholds, flush.clone())?;
    let healing = Arc::new(Healing::new(reader.clone(), transport.clone()));
    let machine = machine.with_forwarder(forwarder.clone()).with_log(log.disk()).with_healing(healing.clone());
    let applies = machine.applies();
    let applier = machine.applier();
    let network = Network {
        transport: transport.clone(),
        log: log.clone(),
        backend,
        rate: config.state_rate,
        retention: retention.clone(),
        incarnation: config.life,
        states: Arc::default(),
        sent: states_sent.clone(),
    };
    let settings = openraft::Config { enable_elect: abstention.allows_campaign(), ..settings(config)? };
    let raft = Raft::new(config.node_id, Arc::new(settings), network, log.clone(), machine).await;
    let raft = raft.map_err(|error| match error {
        RaftError::Fatal(error) => fatal(&error),
        RaftError::APIError(error) => Error::Config(error.to_string()),
    })?;
    transport.follow(raft.metrics());
    traffic.follow(raft.metrics());
    forwarder.follow(raft.metrics());
    leases.follow(raft.metrics());
    let leads = forwarder.clone();
    log.overlap_while(move || leads.leads_others());
    if abstention.lost().is_none() {
        bootstrap_or_elect(&raft, config).await?;
    }
    reader.forget_tokens();
    if forwarder.lead().is_none_or(|lead| leases.prepare_term(lead.term).is_err()) {
        leases.start();
    }
    let sole_commits = SoleCommits::new(raft.clone(), log.clone(), transport.clone(), applier);
    let file_check = FileCheck {
        raft: raft.clone(),
        log: log.clone(),
        state: reader.clone(),
        sole_commits: sole_commits.clone(),
        healing: healing.clone(),
        flush: flush.clone(),
    };
    Ok(Handles {
        read_index: Arc::new(ReadIndex::new(config.max_inflight)),
        renewals: Arc::new(Renewals::new(config.max_inflight)),
        leader_transfer: Arc::new(LeaderTransfer::new(raft.clone(), transport.clone(), config.election)),
        defrag: Defrag::new(reader.clone(), log.clone()),
        sole_commits,
        file_check,
        raft,
        transport,
        forwarder,
        queue,
        leases,
        reader,
        log,
        healing,
        abstention,
        traffic,
        applies,
    })
}

/// Starts the tasks that run until the node stops.
fn spawn_tasks(
    executor: &Executor,
    config: &Config,
    handles: &Handles,
    maintenance: &Maintenance,
) -> Vec<JoinHandle<()>> {
    let Handles { raft, transport, queue, read_index, leases, log, defrag, traffic, .. } = handles;
    let Maintenance { flush, compaction, retention, .. } = maintenance;
    let revoker = LeaseRevoker {
        metrics: raft.metrics(),
        queue: queue.clone(),
        leases: leases.clone(),
        expiry: ExpirySettings {
            every: config.lease_check,
            revokes: config.lease_revokes,
            checkpoints: config.lease_checkpoints,
        },
    };
    let limits = RetentionLimits {
        flushes: config.kept_flushes,
        flush_bytes: config.snapshot_bytes,
        retention: retention.clone(),
        bytes: config.kept_bytes,
        log: log.clone(),
    };
    vec![
        executor.spawn(read_index::run(raft.clone(), transport.clone(), read_index.clone())),
        executor.spawn(compaction::run(raft.clone(), compaction.clone(), defrag.clone())),
        executor.spawn(flush_when_wanted(handles.clone(), flush.clone(), limits)),
        executor.spawn(revoker.run()),
        executor.spawn(Renewer(handles.clone()).run()),
        executor.spawn(prober::run(transport.clone(), traffic.clone())),
        executor.spawn(cluster_log::run(raft.clone())),
        executor.spawn(monitor::run(raft.clone(), traffic.clone(), config.heartbeat)),
        executor.spawn(sole_member::pause_ticks(raft.clone())),
    ]
}

/// Derives the timeouts between members from the election timeout.
fn timing(config: &Config) -> Timing {
    Timing {
        connect: (config.election / 2).max(config.heartbeat),
        stall: config.election,
        lead: config.election * 2,
        request: config.request_timeout,
        healthy: config.health_interval,
    }
}

/// Adapts the log to the state: see [`log::follow`] and [`log::isolate`].
fn adapt_log(config: &Config, parts: &NodeStorage, engine: &Engine) -> Result<(), Error> {
    let applied = engine.applied().map(log_id);
    if parts.received {
        applied.map_or(Ok(()), |applied| log::follow(&*parts.disk, applied)).map_err(Error::storage)?;
        parts.dir.as_ref().map_or(Ok(()), DataDir::finish_received)?;
    }
    if let Some(applied) = applied {
        log::raise_vote(&*parts.disk, applied).map_err(Error::storage)?;
    }
    let is_founded = applied.is_some() || parts.disk.bounds().map_err(Error::storage)?.is_some();
    if config.force_new_cluster && is_founded {
        let peers = BTreeMap::from([(config.node_id, description(config))]);
        let alone = Membership::new(vec![[config.node_id].into()], peers);
        let alone = alone.map_err(|e| Error::Storage(e.to_string()))?;
        log::isolate(&*parts.disk, applied, alone).map_err(Error::storage)?;
    }
    Ok(())
}

fn description(config: &Config) -> Peer {
    Peer {
        name: config.name.clone(),
        peer_urls: config.peer_urls.clone(),
        client_urls: config.client_urls.clone(),
        learner: false,
    }
}

/// Initial members of the configured cluster.
pub(crate) fn founders(config: &Config) -> BTreeMap<u64, Peer> {
    if config.founders.is_empty() {
        return BTreeMap::from([(config.node_id, description(config))]);
    }
    // Must be equal on all founders. Each member publishes its other properties when it has started.
    let peer = |member: &Member| {
        let Member { id, name, peer_urls, .. } = member.clone();
        (id, Peer { name, peer_urls, ..Peer::default() })
    };
    config.founders.iter().map(peer).collect()
}

fn settings(config: &Config) -> Result<openraft::Config, Error> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    // A follower starts an election after the lease plus a random timeout since the last heartbeat: after 1.15 to 1.5
    // election timeouts.
    let lease = ms(config.election) * 3 / 4;
    let settings = openraft::Config {
        cluster_name: format!("{:x}", config.cluster_id),
        heartbeat_interval: ms(config.heartbeat),
        election_timeout_min: ms(config.election) * 2 / 5,
        election_timeout_max: lease,
        enable_pre_vote: Some(true),
        // After a restart there is always an election. The first entry of the new term commits all earlier ones in the
        // log, so no leader can serve from an incomplete state.
        enable_leader_restore: Some(false),
        // Flushes depend on the number of bytes as well as entries, which the policy cannot express.
        snapshot_policy: SnapshotPolicy::Never,
        // `flush_when_wanted` purges the log.
        max_in_snapshot_log_to_keep: u64::MAX,
        backoff: Some(format!("{}ms", ms(config.heartbeat))),
        purge_batch_size: 1,
        // A follower that returns with an older copy of its disk gets the lost entries again. Without this the leader
        // never sends them, and only a debug assertion reports it.
        allow_log_reversion: Some(true),
        max_payload_entries: 64,
        ..openraft::Config::default()
    };
    settings.validate().map_err(|e| Error::Config(e.to_string()))
}

/// Creates the raft group if it does not exist. A single voter is elected at once, without an election timeout. Returns
/// when this member has applied the whole log or there are other voters.
async fn bootstrap_or_elect(raft: &Raft, config: &Config) -> Result<(), Error> {
    let founds = !raft.is_initialized().await.map_err(|e| fatal(&e))?;
    if founds {
        if config.joins {
            // The leader sends the membership.
            return Ok(());
        }
        // All founders create the same group, in any order.
        let founded = raft.initialize(founders(config)).await;
        founded.map_err(|e| Error::Storage(e.to_string()))?;
    } else if raft.voter_ids().eq([config.node_id]) {
        raft.trigger().elect(false).await.map_err(|e| fatal(&e))?;
    }
    let mut metrics = raft.metrics();
    loop {
        {
            let now = metrics.borrow_watched();
            if let Err(e) = &now.running_state {
                return Err(fatal(e));
            }
            // A joining member may have voted or followed for a moment before it got the membership. A founder may have
            // lost power after another member's initial membership replaced its own and before that was on disk. The
            // leader sends the membership, possibly in a snapshot, which only a running member can receive.
            if !founds && now.membership_config.voter_ids().next().is_none() {
                return Ok(());
            }
            let others = now.membership_config.voter_ids().any(|id| id != config.node_id);
            let leads = now.state == ServerState::Leader;
            if others || leads && now.last_applied.map(|id| id.index) == now.last_log_index {
                return Ok(());
            }
        }
        metrics.changed().await.map_err(|_| Error::Stopped)?;
    }
}

/// Settings for the retention of log entries that the state already contains.
struct RetentionLimits {
    /// Number of flushes whose log is retained.
    flushes: usize,
    /// Uncompressed bytes of log after which the state is flushed.
    flush_bytes: u64,
    /// Log after snapshots that are being sent ...
    retention: Arc<LogRetention>,
    /// ... as long as the log has at most this many bytes.
    bytes: u64,
    log: LogStore,
}

impl RetentionLimits {
    /// Estimates the positions of the last flushes of earlier runs from the size of the log. Without them a member that
    /// restarts often would never purge it.
    fn earlier_flushes(&self, applied: u64) -> VecDeque<u64> {
        let Ok(Some((first, _))) = self.log.disk().bounds() else { return VecDeque::new() };
        let entries = applied.saturating_sub(first);
        let count = (self.log.disk().uncompressed_size() / self.flush_bytes).min(entries);
        let dropped = count.saturating_sub(self.flushes as u64);
        (dropped + 1..=count).map(|flush| first + entries * flush / count).collect()
    }
}

/// Flushes the state when a threshold is reached and purges the log before it. A member that is alone purges everything
/// before the flush. With other members the log of earlier flushes is retained, so that they find missing entries
/// there.
async fn flush_when_wanted(handles: Handles, wanted: Arc<Notify>, limits: RetentionLimits) {
    let Handles { raft, reader: state, sole_commits, .. } = &handles;
    let mut metrics = raft.metrics();
    let mut flushes = limits.earlier_flushes(state.applied().map_or(0, |applied| applied.index));
    if flushes.len() >= limits.flushes {
        wanted.notify_one();
    }
    loop {
        wanted.notified().await;
        // openraft drops a trigger while a flush runs, so every flush that starts is waited for: none starts without
        // new entries. The position is that of the state, because the metrics lag behind it.
        let due = state.applied().map(|applied| applied.index);
        sole_commits.catch_up().await;
        let is_behind = metrics.borrow_watched().snapshot.map(|id| id.index) < due;
        if is_behind && raft.trigger().snapshot().await.is_err() {
            return;
        }
        let flushed = loop {
            let (snapshot, ended) = {
                let now = metrics.borrow_watched();
                (now.snapshot.map(|id| id.index), now.running_state.is_err())
            };
            if snapshot >= due {
                break snapshot;
            }
            if ended || metrics.changed().await.is_err() {
                return;
            }
        };
        let Some(flushed) = flushed else { continue };
        if flushes.back() != Some(&flushed) {
            flushes.push_back(flushed);
        }
        let (alone, allowed) = {
            let now = metrics.borrow_watched();
            let stored = |target| now.replication.as_ref()?.get(&target)?.as_ref().map(|id| id.index);
            (now.membership_config.nodes().count() <= 1, limits.retention.purge_limit(stored))
        };
        let most = if alone { 1 } else { limits.flushes.max(1) };
        while flushes.len() > most {
            flushes.pop_front();
        }
        let upto = if alone || flushes.len() == most { flushes.front().copied() } else { None };
        let allowed = allowed.filter(|_| limits.log.size() <= limits.bytes);
        if let Some(upto) = upto.map(|upto| allowed.map_or(upto, |allowed| upto.min(allowed)))
            && raft.trigger().purge_log(upto).await.is_err()
        {
            return;
        }
    }
}

/// Tasks that run until the node stops.
struct BackgroundTasks {
    repair: Option<StateRepair>,
    handles: Handles,
    proposer: JoinHandle<()>,
    tasks: Vec<JoinHandle<()>>,
    log_thread: LogThread,
    parts: NodeStorage,
    failure: Arc<OnceLock<Error>>,
    /// Receives errors from other parts of the node that must stop it.
    failing: mpsc::Receiver<Error>,
    stopping: watch::Receiver<bool>,
    /// Ends the streams of other members.
    close_streams: watch::Sender<bool>,
    ended: watch::Sender<Option<Result<(), Error>>>,
}

impl BackgroundTasks {
    async fn run(mut self) -> Publish {
        let executor = Executor::current();
        let failed = tokio::select! {
            biased;
            () = executor.panicked() => Some(Error::storage("a task of this member has panicked: start it again")),
            _ = self.stopping.wait_for(|stop| *stop) => None,
            failure = failure_of(&self.handles.raft) => Some(failure),
            Some(failure) = self.failing.recv() => Some(failure),
        };
        if let Some(mut failure) = failed {
            if let Some(repair) = &self.repair {
                failure = repair.explain(failure).await;
            }
            match failure {
                Error::Replaced => tracing::info!("the node starts again: {failure}"),
                _ => tracing::error!("the node has stopped: {failure}"),
            }
            // Set before the queue closes, so that waiting callers get the reason.
            let _ = self.failure.set(failure);
        }
        // Commands in the log are answered. Commands in the queue are refused.
        self.handles.queue.close();
        let _ = self.proposer.await;
        drain(&self.handles).await;
        // The successor may need the vote of this member, and its first heartbeat ends the wait.
        self.handles.leader_transfer.hand_over().await;
        self.close_streams.send_replace(true);
        // Waits for the raft core. An error means that it had stopped before.
        let _ = self.handles.raft.shutdown().await;
        self.handles.read_index.close();
        self.handles.forwarder.close();
        for task in self.tasks {
            task.abort();
        }
        let how = match self.failure.get() {
            Some(failure) => Err(failure.clone()),
            None => flush(self.handles.reader.clone()).await,
        };
        self.log_thread.stop().await;
        self.handles.defrag.stop().await;
        self.handles.abstention.restore_entries(&self.handles.reader);
        self.parts.disk.close();
        let (parts, ended) = (self.parts, self.ended);
        Box::new(move || {
            drop(parts);
            ended.send_replace(Some(how));
        })
    }
}

/// Waits until a leader has applied its whole log, which answers all callers. Has a timeout.
async fn drain(handles: &Handles) {
    const PATIENCE: Duration = Duration::from_secs(5);
    let mut metrics = handles.raft.metrics();
    let settled = async {
        handles.sole_commits.catch_up().await;
        loop {
            {
                let now = metrics.borrow_watched();
                let leads = now.running_state.is_ok() && now.state == ServerState::Leader;
                if !leads || now.last_applied.map(|id| id.index) == now.last_log_index {
                    return;
                }
            }
            if metrics.changed().await.is_err() {
                return;
            }
        }
    };
    if tokio::time::timeout(PATIENCE, settled).await.is_err() {
        tracing::warn!("stopping with commands under way: the disk does not answer");
    }
}

/// Flushes the state, so that a restart has nothing to replay.
async fn flush(state: Reader) -> Result<(), Error> {
    match blocking(move || state.flush()).await {
        Ok(flushed) => flushed.map(drop).map_err(Error::Engine),
        Err(e) => Err(Error::Storage(e.to_string())),
    }
}

/// Waits until raft stops by itself.
async fn failure_of(raft: &Raft) -> Error {
    // The core publishes its error and then closes this channel. The other metrics would wake the task for each entry.
    let mut server = raft.server_metrics();
    while server.changed().await.is_ok() {}
    raft.metrics().borrow_watched().running_state.as_ref().err().map_or(Error::Stopped, fatal)
}

fn fatal(error: &Fatal<Types>) -> Error {
    match error {
        Fatal::Stopped => Error::Stopped,
        Fatal::StorageError(e) => Error::Storage(e.to_string()).with_remedy(),
        Fatal::Panicked => Error::Storage("raft has panicked".to_owned()),
    }
}
