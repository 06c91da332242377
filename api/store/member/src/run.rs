//! From settings to a running member, and back down in order.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelson_common::duration::GoDuration;
use kelson_etcd::membership::Registrar;
use kelson_etcd::{Member, Serves};
use kelson_follow::SourceOptions;
use kelson_raft::Node;
use serde_json::Value as Json;

use crate::automatic::{self, Automatic};
use crate::directory::{self, DirectoryState};
use crate::listeners::{self, ListenerAddress};
use crate::migration::Ports;
use crate::settings::MemberSettings;
use crate::signals::{Signals, StopSignal};
use crate::url::texts;
use crate::{discovery, first_start, log, member_config, migration, notify, sockets};

/// Time for which a start may ignore a signal. Name lookups and the disk can block it for much longer.
const BLOCKED_START: Duration = Duration::from_secs(1);
const PEER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Why a member has ended without a failure.
pub enum Exit {
    Signal(StopSignal),
    /// It was removed from its cluster. A service manager must not start it again.
    Removed,
}

/// Runs a member until a signal asks for its end or it is removed. Returns when everything is closed. With a
/// `source` the member follows that etcd until a cut-over.
///
/// # Errors
/// The text of what could not be started, or failed later.
pub async fn run(
    mut settings: MemberSettings,
    source: Option<&SourceOptions>,
    mut automatic: Option<Automatic>,
) -> Result<Exit, String> {
    if automatic.is_some() {
        automatic::check(&settings)?;
    }
    // Signals are received for as long as the process runs: one that arrives between two runs of the member must not be
    // lost.
    let mut signals = Signals::listen().map_err(|error| error.to_string())?;
    if source.is_some() {
        log::rewrite_events(migration::adapt_logged_remedy);
    }
    let mut ports = None;
    loop {
        match once(&mut settings, &mut signals, source, &mut ports, automatic.as_mut()).await {
            Ok(Some(exit)) => return Ok(exit),
            Ok(None) => {}
            Err(why) => {
                drop(ports);
                return Err(migration::adapt_remedy(why, &settings, source).await);
            }
        }
    }
}

/// How a member's run ended.
enum RunEnd {
    Signal(StopSignal),
    /// Another member's state or a new copy of etcd has come, to start from.
    Replaced,
    Removed,
    /// All other members have lost their data, and an operator wants this one to go on.
    Recovering,
    Failed(String),
}

/// A member that serves its listeners.
struct StartedMember {
    member: Member,
    addresses: Vec<ListenerAddress>,
    /// Returns when a migration has copied etcd again.
    has_new_copy: BoxFuture<'static, ()>,
    registrar: Option<Arc<Registrar>>,
}

async fn start(
    settings: &mut MemberSettings,
    source: Option<&SourceOptions>,
    ports: &mut Option<Ports>,
    automatic: Option<&mut Automatic>,
) -> Result<StartedMember, String> {
    let found = directory::prepare(settings, source.is_some_and(|etcd| !etcd.is_target())).await?;
    log_directory(settings, found);
    if found == DirectoryState::Empty {
        discovery::complete(settings).await?;
    }
    if let Some(source) = source.filter(|_| ports.is_none()) {
        *ports = Some(Ports::bind(settings, source)?);
    }
    let ports = ports.as_ref();
    let (listeners, addresses) = match ports {
        Some(ports) => ports.lend()?,
        None => listeners::bind(settings)?,
    };
    let options = member_config::server_options(settings)?;
    let peers = listeners.iter().filter(|listener| listener.serves == Serves::Peers);
    let peers = peers.map(|listener| &listener.socket);
    let configured = async {
        match source.zip(ports) {
            Some((source, ports)) => {
                migration::prepare(settings, found, source, ports).await.map(|(config, run)| (config, Some(run)))
            }
            None => member_config::raft_config(settings, found).await.map(|config| (config, None)),
        }
    };
    let ((config, migration), membership) = match automatic {
        Some(automatic) => {
            drop(configured);
            let (config, founds) = automatic.prepare(settings, found, &listeners).await?;
            ((config, None), Some((automatic::peers(settings)?, founds)))
        }
        None => (first_start::refusing_connections(peers, configured).await?, None),
    };
    log_start(settings, found);
    // A restart within this process must not discard the members again.
    settings.force_new_cluster = false;
    migration::check_forced_start(settings, &config, source).await?;
    let opened = Member::builder(config, options).listeners(listeners).open().await;
    let opened = opened.map_err(|error| error.to_string())?;
    if (source.is_none() || found != DirectoryState::Empty)
        && let Err(refusal) = migration::check_restart(settings, opened.node(), source).await
    {
        // The refusal is the error to report.
        let _ = opened.node().shutdown().await;
        return Err(refusal);
    }
    directory::renew_marker(settings);

    let has_new_copy = migration.as_ref().map_or_else(|| pending().boxed(), |migration| migration.replaced());
    let (member, registrar) = match (migration, membership) {
        (Some(migration), _) => {
            (opened.serve_with(|node, listeners, options, stop| migration.serve(node, listeners, options, stop)), None)
        }
        (None, Some((peers, founds))) => {
            let (member, registrar) = Registrar::serve(opened, peers, founds);
            (member, Some(registrar))
        }
        (None, None) => (opened.serve(), None),
    };
    Ok(StartedMember { member, addresses, has_new_copy, registrar })
}

/// One run; `None` when it has to begin again.
async fn once(
    settings: &mut MemberSettings,
    signals: &mut Signals,
    source: Option<&SourceOptions>,
    ports: &mut Option<Ports>,
    mut automatic: Option<&mut Automatic>,
) -> Result<Option<Exit>, String> {
    let watchdog = tokio::spawn(end_blocked_start(Signals::listen().map_err(|error| error.to_string())?));
    let started = tokio::select! {
        started = start(settings, source, ports, automatic.as_deref_mut()) => started,
        asked = signals.next() => {
            // The data on disk is consistent at any moment.
            log_signal(asked);
            return Ok(Some(Exit::Signal(asked)));
        }
    };
    watchdog.abort();
    let StartedMember { mut member, addresses, has_new_copy, registrar } = started?;
    let node = member.node().clone();
    let failed = |error: kelson_raft::Error| match error {
        kelson_raft::Error::Replaced => RunEnd::Replaced,
        kelson_raft::Error::Removed => RunEnd::Removed,
        error => RunEnd::Failed(error.to_string()),
    };
    let recovery_requested = async {
        match &registrar {
            Some(registrar) => registrar.recovery_requested().await,
            None => pending().await,
        }
    };
    let mut was_ready = false;
    let running = async {
        // Others are served from the first moment; a cluster of several needs most of them before it is ready.
        let ready = match &registrar {
            Some(registrar) => registrar.ready().await,
            None => node.joined().await,
        };
        if let Err(error) = ready {
            return failed(error);
        }
        was_ready = true;
        log_serving(settings, &node, &addresses);
        notify_ready();
        log_peers(&node).await;
        node.stopped().await.map_or_else(failed, |()| RunEnd::Failed("the node has stopped".into()))
    };
    let mut ended = tokio::select! {
        ended = running => ended,
        () = has_new_copy => RunEnd::Replaced,
        asked = signals.next() => RunEnd::Signal(asked),
        () = recovery_requested => RunEnd::Recovering,
        failure = member.server_failed() => RunEnd::Failed(format!("{failure:#}")),
    };
    if let RunEnd::Signal(asked) = ended {
        log_signal(asked);
    }
    settings.force_new_cluster = matches!(ended, RunEnd::Recovering);
    let mut closing = pin!(close(settings, member));
    let closed = loop {
        tokio::select! {
            closed = &mut closing => break closed,
            asked = signals.next() => match ended {
                // It closes to start again, and now does not.
                RunEnd::Replaced | RunEnd::Recovering => {
                    log_signal(asked);
                    ended = RunEnd::Signal(asked);
                }
                // A second signal does not wait for anything.
                _ => crate::signals::end(asked),
            },
        }
    };
    // Scripts often delete the directory right after the signal. The last flush then fails, and RocksDB would wait a
    // second for another attempt before it closes.
    if let (RunEnd::Signal(asked), Err(_), true) = (&ended, &closed, directory::has_no_state(settings)) {
        log::warn("the data was deleted before the member had stopped", &[]);
        crate::signals::end(*asked);
    }
    // The last handles close the files. Tests, which run without syncs, need no backup.
    drop((node, registrar));
    if !matches!(ended, RunEnd::Replaced | RunEnd::Recovering) && !settings.unsafe_no_fsync {
        directory::fill_member_folder(settings);
    }
    match ended {
        RunEnd::Signal(asked) => closed.map(|()| Some(Exit::Signal(asked))),
        RunEnd::Removed => {
            if let Some(automatic) = automatic {
                automatic.note_removal(was_ready);
                return closed.map(|()| None);
            }
            log::warn("server error", &[("error", kelson_raft::Error::Removed.to_string().into())]);
            log::warn("data-dir used by this member must be removed", &[]);
            closed.map(|()| Some(Exit::Removed))
        }
        RunEnd::Replaced => {
            log::info("restarting from the state that another member has sent", &[]);
            Ok(None)
        }
        RunEnd::Recovering => closed.map(|()| None),
        RunEnd::Failed(why) => Err(why),
    }
}

/// Ends the process after a signal that the start does not act on.
async fn end_blocked_start(mut signals: Signals) {
    let asked = signals.next().await;
    tokio::time::sleep(BLOCKED_START).await;
    log_signal(asked);
    crate::signals::end(asked);
}

fn log_signal(asked: StopSignal) {
    log::info("received signal; shutting down", &[("signal", asked.name().into())]);
}

async fn close(settings: &MemberSettings, member: Member) -> Result<(), String> {
    let fields = [
        ("name", Json::from(settings.name.as_str())),
        ("data-dir", settings.data_dir.as_str().into()),
        ("advertise-peer-urls", texts(&settings.advertise_peer_urls)),
        ("advertise-client-urls", texts(settings.advertise_client_urls.as_deref().unwrap_or_default())),
    ];
    log::info("closing etcd server", &fields);
    let stopped = member.stop_with(&|| directory::renew_marker(settings)).await;
    let served = stopped.server.map_err(|error| format!("{error:#}"));
    let closed = match stopped.node {
        // What another member has sent is there at the next start.
        Ok(()) | Err(kelson_raft::Error::Replaced | kelson_raft::Error::Removed) => Ok(()),
        Err(error) => Err(error.to_string()),
    };
    log::info("closed etcd server", &fields);
    served.and(closed)
}

fn log_directory(settings: &MemberSettings, found: DirectoryState) {
    let (message, kind) = match found {
        DirectoryState::Empty => ("Initialize and start etcd server", "empty"),
        DirectoryState::Member => ("server has already been initialized", "member"),
    };
    log::info(message, &[("data-dir", settings.data_dir.as_str().into()), ("dir-type", kind.into())]);
}

fn log_start(settings: &MemberSettings, found: DirectoryState) {
    let text = |text: &str| Json::from(text);
    let retention = &settings.compaction_retention;
    let quota = member_config::quota_bytes(settings);
    log::info(
        "starting an etcd server",
        &[
            ("etcd-version", text(kelson_etcd::ETCD_VERSION)),
            ("kelson-version", text(env!("CARGO_PKG_VERSION"))),
            ("member-initialized", (found == DirectoryState::Member).into()),
            ("name", text(&settings.name)),
            ("data-dir", text(&settings.data_dir)),
            ("wal-dir", text(&settings.wal_dir)),
            ("force-new-cluster", settings.force_new_cluster.into()),
            ("heartbeat-interval", GoDuration::millis(settings.heartbeat_ms.cast_signed()).to_string().into()),
            ("election-timeout", GoDuration::millis(settings.election_ms.cast_signed()).to_string().into()),
            ("snapshot-count", settings.snapshot_count.into()),
            ("initial-advertise-peer-urls", texts(&settings.advertise_peer_urls)),
            ("listen-peer-urls", texts(&settings.listen_peer_urls)),
            ("advertise-client-urls", texts(settings.advertise_client_urls.as_deref().unwrap_or_default())),
            ("listen-client-urls", texts(&settings.listen_client_urls)),
            ("listen-metrics-urls", texts(&settings.listen_metrics_urls)),
            ("initial-cluster", text(&settings.initial_cluster)),
            ("initial-cluster-state", text(&settings.initial_cluster_state)),
            ("initial-cluster-token", text(&settings.initial_cluster_token)),
            ("quota-backend-bytes", quota.into()),
            ("max-request-bytes", settings.max_request_bytes.into()),
            ("max-concurrent-streams", settings.max_concurrent_streams.into()),
            ("feature-gates", settings.features.to_string().into()),
            ("auto-compaction-mode", text(&settings.compaction_mode)),
            ("auto-compaction-retention", text(retention)),
        ],
    );
}

fn log_serving(settings: &MemberSettings, node: &Node, listeners: &[ListenerAddress]) {
    let status = node.status();
    for (side, tls) in [("peer", &settings.peer_tls), ("client", &settings.client_tls)] {
        if !tls.is_empty() {
            let fields =
                [("tls-info", Json::from(tls.summary())), ("cipher-suites", settings.cipher_suites.clone().into())];
            log::info(&format!("starting with {side} TLS"), &fields);
        }
    }
    log::info(
        "now serving peer/client/metrics",
        &[
            ("local-member-id", format!("{:x}", status.member_id).into()),
            ("initial-advertise-peer-urls", texts(&settings.advertise_peer_urls)),
            ("listen-peer-urls", texts(&settings.listen_peer_urls)),
            ("advertise-client-urls", texts(settings.advertise_client_urls.as_deref().unwrap_or_default())),
            ("listen-client-urls", texts(&settings.listen_client_urls)),
            ("listen-metrics-urls", texts(&settings.listen_metrics_urls)),
        ],
    );
    log::info("ready to serve client requests", &[]);
    for listener in listeners {
        let address = ("address", Json::from(listener.address.as_str()));
        let traffic = match listener.serves {
            Serves::Peers => {
                log::info("serving peer traffic", &[address]);
                continue;
            }
            Serves::Metrics => {
                log::info("serving metrics", &[address]);
                continue;
            }
            Serves::Everything => "grpc+http",
            Serves::Grpc => "grpc",
            Serves::Http => "http",
        };
        let traffic = ("traffic", Json::from(traffic));
        if listener.is_plain {
            let fields = [traffic.clone(), address.clone()];
            log::info("serving client traffic insecurely; this is strongly discouraged!", &fields);
        }
        if listener.is_secure {
            log::info("serving client traffic securely", &[traffic, address]);
        }
    }
}

/// Logs each peer once it is connected. The start script of Bitnami's image takes etcd's message as proof that this
/// member has not been removed, so it must come after the member has joined.
async fn log_peers(node: &Node) {
    let own = node.status().member_id;
    let mut logged = vec![own];
    while node.members().iter().any(|member| !logged.contains(&member.id)) {
        for peer in node.stats().peers {
            if peer.active && !logged.contains(&peer.id) {
                let ids = [("local-member-id", own), ("remote-peer-id", peer.id)];
                let fields = ids.map(|(name, id)| (name, Json::from(format!("{id:x}"))));
                log::info("established TCP streaming connection with remote peer", &fields);
                logged.push(peer.id);
            }
        }
        if tokio::time::timeout(PEER_CHECK_INTERVAL, node.stopped()).await.is_ok() {
            return;
        }
    }
}

/// Notifies the service manager.
fn notify_ready() {
    log::info("notifying init daemon", &[]);
    match notify::ready() {
        Ok(_) => log::info("successfully notified init daemon", &[]),
        Err(error) => {
            let fields = [("error", Json::from(sockets::plain(&error)))];
            log::log(log::Level::Error, "failed to notify systemd for readiness", &fields);
        }
    }
}
