//! `kelson nodesim`: simulated nodes against any API server.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Args;
use kelson_common::tasks::Tasks;
use kelson_kube::KubernetesVersion;
use kelson_nodesim::Simulator;

use crate::certificates::Certificates;
use crate::client::{self, ClientOptions};
use crate::{components, limits, shutdown, standalone};

/// Nodes with own connections for each call that may be under way, and the most such calls. Real nodes do not wait for
/// each other. With too few calls, a slow API server makes the leases of all nodes late.
const NODES_PER_CALL: usize = 32;
const MAX_CALLS: usize = 1_024;

#[derive(Args)]
pub struct NodesimOptions {
    #[command(flatten)]
    client: ClientOptions,
    /// Number of simulated nodes.
    #[arg(long, visible_alias = "node-count", default_value_t = 100, value_name = "N", allow_negative_numbers = true, value_parser = clap::value_parser!(u32).range(0..=1_000_000))]
    nodes: u32,
    /// The API server's certificate dir, for the serving certificate of the simulated kubelets.
    #[arg(long, default_value = "pki", value_name = "DIR")]
    cert_dir: PathBuf,
    /// Address the simulated kubelets serve on; port 0 picks a free one.
    #[arg(long, default_value = "127.0.0.1:0", value_name = "ADDR")]
    kubelet_listen: SocketAddr,
    /// Give each node a TLS connection of its own, with the watches of a kubelet.
    #[arg(long)]
    node_connections: bool,
}

/// Runs the nodes until a signal.
pub async fn run(options: NodesimOptions) -> Result<()> {
    let stop = shutdown::token()?;
    let context = options.client.context()?;
    let client = client::new(&context, "kelson-nodesim")?.with_field_manager("kubelet");
    let certificates = Certificates::existing(&options.cert_dir).context("--cert-dir")?;
    let mut settings = components::nodesim_config(options.nodes, options.kubelet_listen, &certificates)?;
    if options.node_connections {
        settings.concurrency = (settings.nodes / NODES_PER_CALL).clamp(settings.concurrency, MAX_CALLS);
    }
    let (mut simulator, _) = Simulator::new(client.clone(), settings).await?;
    if options.node_connections {
        let (most, limit) = limits::max_connections();
        ensure!(u64::from(options.nodes) <= most, "--node-connections is possible for {most} nodes; raise `{limit}`");
        let connect = move || Some(client::new(&context, "kelson-nodesim").ok()?.with_field_manager("kubelet"));
        simulator = simulator.with_node_connections(connect);
    }

    let Some(gates) = stop.run_until_cancelled(standalone::wait_for_gates(&client)).await else { return Ok(()) };
    let version = KubernetesVersion::of_minor(gates.emulated_minor()).unwrap_or(KubernetesVersion::NEWEST);
    let simulator = simulator.with_gates(standalone::kubelet_gates(gates)).with_kubelet_version(&version.to_string());
    let mut tasks = Tasks::default();
    components::start_simulator(&mut tasks, "nodesim", simulator);
    shutdown::until_stopped(stop, tasks).await
}
