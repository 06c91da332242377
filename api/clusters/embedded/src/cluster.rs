//! API server, controllers, scheduler and simulated nodes, which call each other without a network.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result};
use kelson_chaos::faults::chaos::ChaosInterceptor;
use kelson_common::tasks::Tasks;
use kelson_kube::{FeatureGates, Gateway, KubernetesVersion, User};
use kelson_nodesim::{Handle, Simulator};
use kelson_process::listen;
use kelson_programs::certificates::{Certificates, SIMULATED_NODES};
use kelson_programs::node_tokens::NodeTokens;
use kelson_programs::{components, standalone};
use kelson_wire::kube::{Client, Transport};
use tokio::net::TcpListener;

use crate::store::StoreServer;

/// Most simulated nodes of a cluster.
pub const MAX_NODES: u32 = 1_000_000;
/// Nodes for each further write at a time, and the most of these.
const NODES_PER_CALL: usize = 500;
const MAX_FURTHER_CALLS: usize = 200;
/// Workers that the node lifecycle controller has by default.
const MIN_LIFECYCLE_WORKERS: usize = 8;
/// Time between two counts of the Ready nodes.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The settings in which clusters differ.
pub struct ClusterSettings<'a> {
    /// Number of simulated nodes.
    pub nodes: u32,
    pub version: KubernetesVersion,
    /// Folder of the certificates.
    pub pki: &'a Path,
    /// Changes the usual settings of the API server. The nodes follow its feature gates.
    pub api_server: &'a dyn Fn(kelson_kube::Config) -> kelson_kube::Config,
    pub controllers: kelson_controllers::Features,
    pub scheduler: kelson_scheduler::Settings,
}

/// A running cluster.
pub struct EmbeddedCluster {
    /// URL of the API server.
    pub url: String,
    pub certificates: Certificates,
    pub nodes: Handle,
    pub node_config: kelson_nodesim::Config,
    /// The clients of the API server, which stop before it. Callers may add their own.
    pub clients: Tasks,
    servers: Tasks,
    gateway: Gateway,
}

impl EmbeddedCluster {
    /// Starts all components. It moves an existing cluster to the version of `settings`, which cannot be undone.
    pub async fn start(store: &StoreServer, listener: TcpListener, settings: ClusterSettings<'_>) -> Result<Self> {
        Self::start_with_names(store, listener, settings, Vec::new()).await
    }

    /// As [`EmbeddedCluster::start`], with further host names and addresses in the API server's certificate.
    pub async fn start_with_names(
        store: &StoreServer,
        listener: TcpListener,
        settings: ClusterSettings<'_>,
        names: Vec<String>,
    ) -> Result<Self> {
        let address = listener.local_addr()?;
        let advertise = SocketAddr::new(listen::reachable(address.ip()), address.port());
        let certificates = Certificates::open(settings.pki, address)?.with_names(names);
        let version = KubernetesVersion::of_cluster(&*store.local, Some(settings.version)).await?;
        let usual_gates = FeatureGates::new(version.minor, &[].into())?;

        let mut config = (settings.api_server)(kelson_kube::Config {
            version: version.numbers(),
            features: usual_gates,
            ..components::gateway_config(&certificates, advertise)?
        });
        if config.max_writes == kelson_kube::Config::default().max_writes {
            config.max_writes += 2 * further_calls(settings.nodes);
        }
        let kubelet_gates = standalone::kubelet_gates(config.features);
        let interceptor = NodeTokens::around(ChaosInterceptor::alone());
        let gateway =
            Gateway::start_with(store.local.clone(), config, Some(interceptor)).await.context("API server")?;
        let tls = certificates.server_tls(advertise.ip())?;
        let mut servers = Tasks::default();
        servers.start("API server", gateway.clone().serve(listener, tls, servers.token()));

        let mut clients = Tasks::default();
        let client =
            client_of(&gateway, "system:kube-controller-manager").with_field_manager("kube-controller-manager");
        let config = controllers_config(settings.nodes, &certificates)?;
        let accounts = components::controller_accounts(&gateway, &[]);
        let controllers =
            kelson_controllers::run_in_process(client, accounts, config, settings.controllers, clients.token());
        clients.start("controllers", controllers);

        let client = client_of(&gateway, "system:kube-scheduler").with_field_manager("kube-scheduler");
        components::publish_scheduler(&mut clients, &gateway, &settings.scheduler, usual_gates);
        clients.start("scheduler", components::run_scheduler(client, settings.scheduler, clients.token()));

        let client = client_of(&gateway, SIMULATED_NODES).with_field_manager("kubelet");
        let node_config = node_config(settings.nodes, &certificates)?;
        let (simulator, nodes) = Simulator::new(client, node_config.clone()).await?;
        let simulator = simulator.with_gates(kubelet_gates).with_kubelet_version(&version.to_string());
        components::start_simulator(&mut clients, "nodesim", simulator);

        let url = format!("https://{address}");
        Ok(EmbeddedCluster { url, certificates, nodes, node_config, clients, servers, gateway })
    }

    /// A client with the rights of the user `name`.
    pub fn client(&self, name: &str) -> Client {
        client_of(&self.gateway, name)
    }

    /// The administrator's connection.
    pub fn admin(&self) -> Arc<dyn Transport> {
        self.gateway.transport(User::new("kubernetes-admin", &["system:masters", "system:authenticated"]))
    }

    /// Runs until `work` ends or a component fails. Then it stops the clients, the API server and the store, in this
    /// order, so that none of them loses a component that it needs.
    pub async fn run_until(mut self, mut store: StoreServer, work: impl Future<Output = Result<()>>) -> Result<()> {
        let ended = tokio::select! {
            ended = work => ended,
            ended = store.ended() => ended,
            failure = self.clients.failed() => Err(failure.into()),
            failure = self.servers.failed() => Err(failure.into()),
        };
        let stopped = self.clients.stop().await.and(self.servers.stop().await);
        ended.and(stopped.map_err(Error::from)).and(store.stop().await)
    }
}

fn client_of(gateway: &Gateway, name: &str) -> Client {
    Client::new(gateway.transport(User::new(name, &["system:authenticated"])), name).without_managed_fields()
}

/// Further writes at a time that the nodes may make, and the controller that removes their first taints. A write of a
/// large cluster takes several milliseconds, and the usual number of them would leave the cores waiting for the disk.
fn further_calls(nodes: u32) -> usize {
    (nodes as usize / NODES_PER_CALL).min(MAX_FURTHER_CALLS)
}

/// The controllers wait longer for nodes that renew their leases less often, and scan them less often.
fn controllers_config(nodes: u32, certificates: &Certificates) -> Result<kelson_controllers::Config> {
    let mut config = components::controllers_config(certificates)?;
    let lease_interval = components::lease_interval(nodes);
    config.node_monitor_grace_period = config.node_monitor_grace_period.max(5 * lease_interval);
    config.node_monitor_period = config.node_monitor_period.max(lease_interval / 2);
    config.pod_gc_period = config.pod_gc_period.max(lease_interval);
    if further_calls(nodes) > MIN_LIFECYCLE_WORKERS {
        config.workers.insert("node-lifecycle-controller".into(), further_calls(nodes));
    }
    Ok(config)
}

fn node_config(nodes: u32, certificates: &Certificates) -> Result<kelson_nodesim::Config> {
    let mut config = components::nodesim_config(nodes, (Ipv4Addr::LOCALHOST, 0).into(), certificates)?;
    let lease = u64::try_from(components::lease_interval(nodes).as_millis())?;
    config.timings.heartbeat *= lease.div_ceil(config.timings.lease);
    config.timings.lease = lease;
    config.concurrency += further_calls(nodes);
    Ok(config)
}

/// Reports the number of Ready nodes until it is `total`, or until it has not grown for `timeout`. Returns the last.
pub async fn wait_for_nodes(nodes: &Handle, total: u32, timeout: Duration, report: &mut dyn FnMut(u32)) -> u32 {
    let mut most = 0;
    let mut grown = Instant::now();
    while most < total && grown.elapsed() < timeout {
        tokio::time::sleep(POLL_INTERVAL).await;
        let ready = nodes.progress().ready.min(total as usize) as u32;
        if ready > most {
            (most, grown) = (ready, Instant::now());
        }
        report(most);
    }
    most
}
