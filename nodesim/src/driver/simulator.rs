//! Starts and stops a simulator, with its watches of nodes and pods.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use kelson_wire::kube::{Cache, Client, Delta, Gvr, Keyed, ListParams, Recorder, Reflector};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::handle::Handle;
use super::node_connections::NodeConnections;
use super::shared::{Clock, LockedState, SimulatorState, contain};
use crate::agents::Agents;
use crate::config::Config;
use crate::error::Error;
use crate::inline_volume::InlineDriver;
use crate::kubelet::KubeletListener;
use crate::pod_update::PodUpdate;
use crate::view::{Node, TakeOnce};

/// Time that calls in flight can take after a shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait for the settings of the simulation before pods start.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(30);

/// Simulator that is ready to run.
pub struct Simulator {
    shared: Arc<SimulatorState>,
    listener: Option<KubeletListener>,
}

/// Runs a simulator until `shutdown`, without a [`Handle`].
///
/// # Errors
/// Returns an error if the configuration is invalid or the kubelet address is not available.
pub async fn run(client: Client, config: Config, shutdown: CancellationToken) -> Result<(), Error> {
    let (simulator, _) = Simulator::new(client, config).await?;
    simulator.run(shutdown).await;
    Ok(())
}

impl Simulator {
    /// Checks the configuration and opens the kubelet port. No requests are sent yet.
    ///
    /// # Errors
    /// Returns an error if the configuration is invalid or the kubelet address is not available.
    pub async fn new(client: Client, mut config: Config) -> Result<(Simulator, Handle), Error> {
        let sizes = config.checked_sizes()?;
        let listener = match &config.kubelet {
            Some(kubelet) => Some(KubeletListener::bind(kubelet).await?),
            None => None,
        };
        let mut port = 0;
        if let Some(listener) = &listener {
            config.address = listener.address.ip();
            port = listener.address.port();
        }
        let clock = Clock::new();
        let agents = Agents::new(&config, &sizes, port, clock.now());
        let recorder = Recorder::new(client.clone(), "kubelet", config.events_per_second);
        let shared = Arc::new(SimulatorState {
            core: Mutex::new(LockedState { agents, callers: 0, reached: 0, skips_heartbeats: false, has_ended: false }),
            clock,
            client,
            node_connections: OnceLock::new(),
            inline_driver: OnceLock::new(),
            pods: Cache::new(),
            recorder,
            settings_known: CancellationToken::new(),
            wake: Notify::new(),
            source_watches: Mutex::default(),
            sleeps_until: AtomicU64::new(0),
            concurrency: config.concurrency,
        });
        Ok((Simulator { shared: shared.clone(), listener }, Handle { shared }))
    }

    /// Gives each node a client of its own from `connect`, for its calls and for the watches of a kubelet. A node for
    /// which `connect` returns `None` uses the shared client. Only the first call of this function has an effect.
    #[must_use]
    pub fn with_node_connections(self, connect: impl Fn() -> Option<Client> + Send + Sync + 'static) -> Simulator {
        self.shared.node_connections.get_or_init(|| NodeConnections::new(Box::new(connect)));
        self
    }

    /// Takes the files of the inline volumes of one CSI driver from `driver`. Only the first call has an effect.
    #[must_use]
    pub fn with_inline_driver(self, driver: impl InlineDriver) -> Simulator {
        let name = self.shared.inline_driver.get_or_init(|| Box::new(driver)).name();
        self.shared.core.lock().agents.runtime.sources.inline.driver = Some(name.into());
        self
    }

    /// Takes the values of [`KUBELET_GATES`](crate::KUBELET_GATES) from `is_on`, which gets the minor version of a
    /// node's kubelet and the name of a gate. Without it they are on.
    #[must_use]
    pub fn with_gates(self, is_on: impl Fn(u32, &str) -> bool + Send + Sync + 'static) -> Simulator {
        self.shared.core.lock().agents.set_gates(Box::new(is_on));
        self
    }

    /// Sets the version of the nodes of the configuration and of the provider, without a leading `v`.
    #[must_use]
    pub fn with_kubelet_version(self, version: &str) -> Simulator {
        self.shared.core.lock().agents.set_kubelet_version(version);
        self
    }

    /// Runs until `shutdown`. Failed calls are retried without limit.
    pub async fn run(self, shutdown: CancellationToken) {
        self.simulate(shutdown).await
    }

    /// Boxed, so that only this crate compiles it.
    #[inline(never)]
    fn simulate(self, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Simulator { shared, listener } = self;
            let nodes = Cache::new();
            let pods = shared.pods.clone();
            // The watches run as separate tasks.
            let mut tasks = JoinSet::new();
            tasks.spawn(super::settings_watch::run(shared.clone()));
            tasks.spawn(watch_nodes(shared.clone(), nodes.clone()));
            tasks.spawn(watch_pods(shared.clone(), nodes, pods.clone()));
            tasks.spawn({
                let shared = shared.clone();
                async move {
                    pods.wait_synced().await;
                    shared.update_agents(|agents, now| agents.start(now));
                    std::future::pending::<()>().await;
                }
            });
            if let Some(listener) = listener {
                tasks.spawn(listener.serve(shared.clone()));
            }
            tokio::select! {
                () = shutdown.cancelled() => {}
                () = shared.run_loop() => {}
                // These tasks only end if they fail.
                Some(ended) = tasks.join_next() => tracing::error!(?ended, "the node simulator cannot go on"),
            }
            tasks.shutdown().await;
            shared.source_watches.lock().abort_all();
            shared.core.lock().has_ended = true;
            let end = Instant::now() + DRAIN_TIMEOUT;
            while shared.core.lock().callers > 0 && Instant::now() < end {
                let _ = tokio::time::timeout(Duration::from_millis(20), shared.wake.notified()).await;
            }
            shared.node_connections.get().inspect(|nodes| nodes.close_all());
        })
    }
}

async fn watch_nodes(shared: Arc<SimulatorState>, nodes: Arc<Cache<TakeOnce<Node>>>) {
    let changed = |deltas: Vec<Delta<TakeOnce<Node>>>| {
        shared.update_agents(|agents, now| {
            for delta in deltas {
                if delta.new.is_none() {
                    let meta = delta.latest().meta();
                    contain(|| agents.node_deleted(&meta.name, &meta.uid));
                    shared.node_connections.get().inspect(|nodes| nodes.close(&meta.name));
                } else if let Some(node) = delta.latest().take() {
                    contain(|| agents.node_updated(now, *node));
                }
            }
        });
    };
    Reflector::all(shared.client.clone(), Gvr::NODES).run(nodes, changed).await;
}

async fn watch_pods(shared: Arc<SimulatorState>, nodes: Arc<Cache<TakeOnce<Node>>>, pods: Arc<Cache<PodUpdate>>) {
    let changed = |deltas: Vec<Delta<PodUpdate>>| {
        shared.update_agents(|agents, now| {
            for delta in deltas {
                let meta = delta.latest().meta();
                contain(|| match &delta.new {
                    Some(pod) => agents.pod_received(now, pod),
                    None => agents.pod_deleted(&meta.key(), &meta.uid),
                });
            }
        });
    };

    // Admission uses labels and taints of nodes, so nodes are listed first.
    nodes.wait_synced().await;
    if tokio::time::timeout(SETTINGS_TIMEOUT, shared.settings_known.cancelled()).await.is_err() {
        tracing::warn!(
            "pods start without the settings of the simulation; the nodes must be allowed to watch ConfigMaps"
        );
    }
    let params = ListParams { field_selector: "spec.nodeName!=".into(), ..ListParams::default() };
    Reflector { params, ..Reflector::all(shared.client.clone(), Gvr::PODS) }.run(pods, changed).await;
}
