//! From settings to a running member, and back down in order.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use kelson_common::duration::GoDuration;
use kelson_common::tasks::Tasks;
use kelson_etcd::{Listener, ServerOptions, Serves};
use kelson_follow::SourceOptions;
use kelson_follow::migration::Migration;
use kelson_raft::Node;
use serde_json::Value as Json;

use crate::directory::{self, DirectoryState};
use crate::listeners::{self, ListenerAddress};
use crate::migration::Ports;
use crate::settings::MemberSettings;
use crate::signals::{Signals, StopSignal};
use crate::url::texts;
use crate::{discovery, first_start, log, member_config, migration, notify, sockets};

/// Time for which a start may ignore a signal. Name lookups and the disk can block it for much longer.
const BLOCKED_START: Duration = Duration::from_secs(1);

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
pub async fn run(mut settings: MemberSettings, source: Option<&SourceOptions>) -> Result<Exit, String> {
    // Signals are received for as long as the process runs: one that arrives between two runs of the member must not be
    // lost.
    let mut signals = Signals::listen().map_err(|error| error.to_string())?;
    if source.is_some() {
        log::rewrite_events(migration::adapt_logged_remedy);
    }
    let mut ports = None;
    loop {
        // A member has received a snapshot or a new copy of etcd now, and starts from it as after any restart.
        match once(&mut settings, &mut signals, source, &mut ports).await {
            Ok(Some(exit)) => return Ok(exit),
            Ok(None) => log::info("restarting from the state that another member has sent", &[]),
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
    Failed(String),
}

/// A member whose data is open, and what it serves.
struct StartedMember {
    node: Node,
    listeners: Vec<Listener>,
    addresses: Vec<ListenerAddress>,
    options: ServerOptions,
    migration: Option<Migration>,
}

async fn start(
    settings: &mut MemberSettings,
    source: Option<&SourceOptions>,
    ports: &mut Option<Ports>,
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
    let mut options = member_config::server_options(settings)?;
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
    let (config, migration) = first_start::refusing_connections(peers, configured).await?;
    options.corruption.dial = config.dial.clone();
    log_start(settings, found);
    // A restart within this process must not discard the members again.
    settings.force_new_cluster = false;
    migration::check_forced_start(settings, &config, source).await?;
    let node = Node::open(config).await.map_err(|error| error.to_string())?;
    if (source.is_none() || found != DirectoryState::Empty)
        && let Err(refusal) = migration::check_restart(settings, &node, source).await
    {
        // The refusal is the error to report.
        let _ = node.shutdown().await;
        return Err(refusal);
    }
    directory::renew_marker(settings);
    Ok(StartedMember { node, listeners, addresses, options, migration })
}

/// One run; `None` when it has to begin again.
async fn once(
    settings: &mut MemberSettings,
    signals: &mut Signals,
    source: Option<&SourceOptions>,
    ports: &mut Option<Ports>,
) -> Result<Option<Exit>, String> {
    let watchdog = tokio::spawn(end_blocked_start(Signals::listen().map_err(|error| error.to_string())?));
    let started = tokio::select! {
        started = start(settings, source, ports) => started,
        asked = signals.next() => {
            // The data on disk is consistent at any moment.
            log_signal(asked);
            return Ok(Some(Exit::Signal(asked)));
        }
    };
    watchdog.abort();
    let StartedMember { node, listeners, addresses, options, migration } = started?;
    let mut tasks = Tasks::default();
    let has_new_copy = migration.as_ref().map_or_else(|| pending().boxed(), Migration::replaced);
    match migration {
        Some(migration) => tasks.start("server", migration.serve(node.clone(), listeners, options, tasks.token())),
        None => tasks.start("server", kelson_etcd::serve_all(node.clone(), listeners, options, tasks.token())),
    }
    let failed = |error: kelson_raft::Error| match error {
        kelson_raft::Error::Replaced => RunEnd::Replaced,
        kelson_raft::Error::Removed => RunEnd::Removed,
        error => RunEnd::Failed(error.to_string()),
    };
    let running = async {
        // Others are served from the first moment; a cluster of several needs most of them before it is ready.
        if let Err(error) = node.joined().await {
            return failed(error);
        }
        log_serving(settings, &node, &addresses);
        notify_ready();
        node.stopped().await.map_or_else(failed, |()| RunEnd::Failed("the node has stopped".into()))
    };
    let mut ended = tokio::select! {
        ended = running => ended,
        () = has_new_copy => RunEnd::Replaced,
        asked = signals.next() => RunEnd::Signal(asked),
        failure = tasks.failed() => RunEnd::Failed(format!("{failure:#}")),
    };
    if let RunEnd::Signal(asked) = ended {
        log_signal(asked);
    }
    let mut closing = pin!(close(settings, &node, tasks));
    let closed = loop {
        tokio::select! {
            closed = &mut closing => break closed,
            asked = signals.next() => match ended {
                // It closes to start again, and now does not.
                RunEnd::Replaced => {
                    log_signal(asked);
                    ended = RunEnd::Signal(asked);
                }
                // A second signal does not wait for anything.
                _ => crate::signals::end(asked),
            },
        }
    };
    match ended {
        RunEnd::Signal(asked) => closed.map(|()| Some(Exit::Signal(asked))),
        RunEnd::Removed => {
            log::warn("server error", &[("error", kelson_raft::Error::Removed.to_string().into())]);
            log::warn("data-dir used by this member must be removed", &[]);
            closed.map(|()| Some(Exit::Removed))
        }
        RunEnd::Replaced => Ok(None),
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

async fn close(settings: &MemberSettings, node: &Node, tasks: Tasks) -> Result<(), String> {
    let fields = [
        ("name", Json::from(settings.name.as_str())),
        ("data-dir", settings.data_dir.as_str().into()),
        ("advertise-peer-urls", texts(&settings.advertise_peer_urls)),
        ("advertise-client-urls", texts(settings.advertise_client_urls.as_deref().unwrap_or_default())),
    ];
    log::info("closing etcd server", &fields);
    // The successor connects to the listeners, and running requests of this member's clients are forwarded to it.
    node.hand_over().await;
    let served = tasks.stop().await.map_err(|error| format!("{error:#}"));
    directory::renew_marker(settings);
    let closed = match node.shutdown().await {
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
