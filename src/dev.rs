//! `kelson dev`: all components in one process. Prints their addresses when the cluster is ready.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use comfy_table::{Table, presets};
use futures_util::FutureExt;
use kelson_common::shell_words::quote_path;
use kelson_common::umask;
use kelson_embedded::{ClusterSettings, EmbeddedCluster, MAX_NODES, StoreServer};
use kelson_install::LocalNode;
use kelson_kube::{FeatureGates, KubernetesVersion};
use kelson_kubectl::{kubeconfig, wait_for_default_namespace};
use kelson_managed::logs::collector::Demand;
use kelson_nodesim::Handle;
use kelson_process::folder::Folder;
use kelson_process::progress::Progress;
use kelson_process::{interval, listen, shutdown, store_quota};
use kelson_raft::Data;
use kelson_wire::kube::Client;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::dev_flags::ComponentOptions;
use crate::portal::PortalListen;
use crate::{logs, portal};

/// Time without progress after which the start goes on without the missing objects. A large cluster gets a second more
/// for each [`NODES_PER_SECOND`] nodes, because all nodes and pods are listed before the first one is Ready.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const NODES_PER_SECOND: u32 = 1_000;
const DEFAULT_NODES: u32 = 100;
/// Most nodes that a restart keeps without --nodes. More need a larger quota, which is set before the store opens.
const MAX_INHERITED_NODES: u32 = 250_000;
/// What can keep the API server from taking the cluster's own objects.
const ADMISSION: &str = "validatingadmissionpolicies,validatingwebhookconfigurations,mutatingwebhookconfigurations";
/// Address of the store port unless a flag names another one.
const STORE_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 2379);
/// Entries of the data directory that released builds created with access for other users.
const PRIVATE: &[&str] = &["log", "state", "incoming", "logs", "control-plane.log"];

#[derive(Args)]
pub struct DevOptions {
    /// Number of simulated nodes. Extra nodes from a previous run are deleted [default: 100, or more if the data
    /// directory has more; none with --real-node].
    #[arg(long, visible_alias = "node-count", value_name = "N", allow_negative_numbers = true, value_parser = clap::value_parser!(u32).range(0..=i64::from(MAX_NODES)))]
    nodes: Option<u32>,
    /// Kubernetes version, such as 1.35 or v1.35.2. An existing cluster can be upgraded by one minor version [default:
    /// the existing cluster's version, or the newest].
    #[arg(long, value_name = "VERSION")]
    kubernetes_version: Option<KubernetesVersion>,
    /// Also run this machine as a node with real containers. Requires kubelet, containerd and the other node binaries.
    /// The API server then listens on the machine's address.
    #[arg(long)]
    real_node: bool,
    /// Directory to search for node binaries, before PATH.
    #[arg(long, value_name = "DIR", requires = "real_node")]
    program_dir: Vec<PathBuf>,
    /// Image archive to load into the real node, in `docker save` format.
    #[arg(long, value_name = "FILE", requires = "real_node")]
    image: Vec<PathBuf>,
    /// Where the store, the certificates and the kubeconfig are kept
    /// [default: $XDG_DATA_HOME/kelson or ~/.local/share/kelson].
    #[arg(long, value_name = "DIR", conflicts_with = "ephemeral")]
    data_dir: Option<PathBuf>,
    /// Address for etcd clients of this user; port 0 picks a free one. Any but a loopback address also serves other
    /// machines, without authentication [default: 127.0.0.1:2379; none with --real-node].
    #[arg(long, value_name = "ADDR")]
    client_listen: Option<SocketAddr>,
    /// Address for Kubernetes clients; port 0 picks a free one.
    #[arg(long, default_value = "127.0.0.1:6443", value_name = "ADDR")]
    api_listen: SocketAddr,
    /// Additional host name or address in the API server's certificate, such as the name of a CI service.
    #[arg(long, env = "KELSON_TLS_SAN", value_name = "NAME", value_delimiter = ',', value_parser = parse_tls_san)]
    tls_san: Vec<String>,
    #[command(flatten)]
    portal: PortalListen,
    /// Kubeconfig to add the `kelson` context to while the cluster runs [default: a separate file in the data
    /// directory].
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Interval between compactions of the store's history; 0 disables them on this API server. A store that is close
    /// to its quota is compacted regardless.
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = interval::parse)]
    etcd_compaction_interval: Duration,
    /// Size at which the store refuses new data, such as 16Gi. Deletions always work [default: 8Gi, or 32Ki per
    /// node if that is more; 2Gi with --ephemeral].
    #[arg(long, value_name = "SIZE", value_parser = store_quota::parse)]
    store_quota: Option<i64>,
    /// Keep everything in memory and leave nothing behind.
    #[arg(long)]
    ephemeral: bool,
    #[command(flatten)]
    components: ComponentOptions,
}

/// Runs until a signal, or until a component fails.
pub async fn run(options: DevOptions) -> Result<()> {
    let stop = shutdown::token()?;
    umask::set_private();
    options.kubeconfig.as_deref().map_or(Ok(()), kubeconfig::check)?;
    let real_node = options.real_node.then(|| LocalNode::new(&options.program_dir, options.image)).transpose()?;
    let mut api_listen = options.api_listen;
    if let Some(node) = real_node.as_ref().filter(|_| api_listen.ip().is_loopback()) {
        // Pods cannot reach loopback addresses of the machine.
        api_listen.set_ip(node.address());
    }
    let etcd_listener = open_store_port(store_address(options.client_listen, options.real_node))?;
    let api_listener = listen::on(api_listen, "--api-listen")?;
    let portal_listener = options.portal.open().await?;
    let folder = if options.ephemeral { Folder::temporary()? } else { Folder::kept(options.data_dir)? };
    folder.make_private(PRIVATE)?;
    logs::local::open(folder.path()).context("cannot write the log file of the data dir")?;
    let data = if options.ephemeral { Data::Memory } else { Data::Dir(folder.path().to_path_buf()) };
    let quota_on_disk = StoreServer::quota_for(options.nodes.unwrap_or(MAX_INHERITED_NODES));
    let quota_bytes = options.store_quota.unwrap_or(if options.ephemeral { 0 } else { quota_on_disk });
    let store_options = kelson_etcd::ServerOptions { quota_bytes, ..Default::default() };
    let store = StoreServer::start(data, etcd_listener, store_options).await?.with_space_management();
    let node_count = match options.nodes {
        Some(count) => count,
        None => default_node_count(store.simulated_nodes(MAX_NODES).await?, options.real_node)?,
    };

    let version = match options.kubernetes_version {
        Some(version) => version,
        None => KubernetesVersion::of_cluster(&*store.local, None).await?,
    };
    let flagged = options.components.flagged(version.minor)?;
    let compaction_interval = options.etcd_compaction_interval;
    let settings = ClusterSettings {
        nodes: node_count,
        version,
        pki: &folder.path().join("pki"),
        api_server: &|usual| kelson_kube::Config { compaction_interval, ..flagged.api_server(usual) },
        controllers: flagged.controller_features(FeatureGates::new(version.minor, &[].into())?),
        scheduler: options.components.scheduler(version.minor)?,
    };
    let mut cluster = EmbeddedCluster::start_with_names(&store, api_listener, settings, options.tls_san).await?;
    let api_url = cluster.url.clone();
    let certificates = &cluster.certificates;
    let own = folder.path().join("kubeconfig");
    // Until the end of this function.
    let _added = match &options.kubeconfig {
        Some(file) => Some(kubeconfig::add(file, &certificates.admin()?)?),
        None => certificates.write_admin(&own).map(|()| None)?,
    };
    let file = options.kubeconfig.unwrap_or(own);

    let user = cluster.admin();
    let collector = cluster.client("kelson:logs");
    let clients = &mut cluster.clients;
    let admin = Client::new(user.clone(), "kelson-dev");
    let mut real = None;
    if let Some(local) = real_node {
        let name = local.name().to_string();
        let node = local.node(&admin, &api_url, certificates.ca_pem(), &folder.path().join("node")).await?;
        let (sender, ready) = oneshot::channel();
        clients.start("real node", node.run(clients.token(), sender));
        real = Some(StartingNode { name, ready });
    }
    // Events and the inventory are collected from the first query on them.
    let objects = Demand::on_request();
    let log_api = Arc::new(logs::local::LogApi::new(folder.path(), objects.clone()));
    clients.start("log queries", logs::local::serve_demand(folder.path(), objects.clone(), clients.token()));
    let id = logs::local::ID.to_owned();
    clients.start("logs", logs::collect(collector, folder.path().to_path_buf(), id, objects, clients.token()));
    let access = portal::store_access(store.local.clone(), &store.node, log_api);
    let (portal, portal_url) = portal::of_cluster(user, access, &api_url, certificates.ca_pem(), &portal_listener)?;
    clients.start("portal", portal.serve(portal_listener, folder.path(), clients.token()));
    let etcd_url = store.url.clone().unwrap_or_else(|| "closed (open it with --client-listen)".into());
    let addresses = [["Kubernetes API", &*api_url], ["etcd API", &*etcd_url], ["portal", &*portal_url]];

    let nodes = cluster.nodes.clone();
    let earlier = cluster.node_config.clone();
    let ready = async {
        let remedy = format!("look at the log, and at `kubectl --kubeconfig {} get {ADMISSION}`", quote_path(&file));
        let timeout = STALL_TIMEOUT + Duration::from_secs(1) * node_count / NODES_PER_SECOND;
        if tokio::time::timeout(timeout, wait_for_default_namespace(&admin)).await.is_err() {
            tracing::warn!("the namespace default lacks its ServiceAccount or its ConfigMap; {remedy}");
        }
        if options.nodes.is_some()
            && let Err(error) = kelson_nodesim::delete_surplus_nodes(&admin, &earlier).await
        {
            // The error comes last, because the log redacts everything after a policy's denial.
            tracing::warn!("cannot delete the nodes of an earlier start ({remedy}): {error}");
        }
        wait_for_nodes(node_count, &nodes, timeout, &remedy).await;
        let ready_nodes = nodes.progress().ready.min(node_count as usize);
        let mut table = Table::new();
        table.load_preset(presets::NOTHING).add_rows(addresses);
        table.add_row(["kubeconfig", &file.display().to_string()]);
        table.add_row(["data", &data_location(&folder)]);
        table.add_row(["version", &version.to_string()]);
        table.add_row(["nodes", &format!("{ready_nodes} Ready")]);
        announce(table, real, &file, &stop).await;
    };
    cluster.run_until(store, stop.run_until_cancelled(ready).map(|_| Ok(()))).await
}

/// The number of simulated nodes without --nodes. Only that flag deletes any of the `stored` ones.
fn default_node_count(stored: u32, has_real_node: bool) -> Result<u32> {
    let (default, most) = if has_real_node { (0, 0) } else { (DEFAULT_NODES, MAX_INHERITED_NODES) };
    ensure!(
        stored <= most,
        "the data dir has simulated nodes: pass --nodes {stored} to keep them, or a lower number to delete the rest \
         with their pods"
    );
    Ok(stored.max(default))
}

/// Allows underscores, which the names of containers often have. An empty value adds no name.
fn parse_tls_san(text: &str) -> Result<String> {
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let is_host = text.strip_prefix("*.").unwrap_or(text).split('.').all(is_label);
    ensure!(
        text.is_empty() || is_host || text.parse::<IpAddr>().is_ok(),
        "expected a host name or an IP address, without a scheme or port"
    );
    Ok(text.to_ascii_lowercase())
}

/// Where the store port listens. By default a real node has none: its pods with `hostNetwork` reach loopback addresses,
/// and may run as the user of this process.
fn store_address(named: Option<SocketAddr>, has_real_node: bool) -> Option<SocketAddr> {
    named.or((!has_real_node).then_some(STORE_ADDRESS))
}

/// Opens the store port, and warns if other machines can reach it.
fn open_store_port(address: Option<SocketAddr>) -> Result<Option<TcpListener>> {
    let Some(address) = address else { return Ok(None) };
    let listener = listen::on(address, "--client-listen")?;
    if !address.ip().to_canonical().is_loopback() {
        tracing::warn!(
            "--client-listen {address}: every machine and container that reaches this address can read and change the \
             whole cluster, including its Secrets; use a loopback address to prevent that"
        );
    }
    Ok(Some(listener))
}

/// Shows the number of Ready nodes until all are, or until it has not grown for `timeout`.
async fn wait_for_nodes(total: u32, nodes: &Handle, timeout: Duration, remedy: &str) {
    let mut progress = Progress::new("nodes ready", u64::from(total));
    let most = kelson_embedded::wait_for_nodes(nodes, total, timeout, &mut |ready| progress.set(ready.into())).await;
    progress.finish();
    if most < total {
        tracing::warn!("only {most} of {total} nodes are Ready; {remedy}");
    }
}

/// The node with real containers, while it starts.
struct StartingNode {
    name: String,
    /// Receives a message when the node is Ready.
    ready: oneshot::Receiver<()>,
}

fn data_location(folder: &Folder) -> String {
    match folder {
        Folder::Kept(path) => path.display().to_string(),
        Folder::Temporary(_) => "in memory (--ephemeral)".into(),
    }
}

/// Prints the table of addresses and `ready`, and waits for the shutdown.
async fn announce(mut table: Table, real: Option<StartingNode>, kubeconfig: &Path, stop: &CancellationToken) {
    if let Some(StartingNode { name, ready }) = real {
        if ready.await.is_err() {
            // The node has failed, which ends the process.
            return std::future::pending().await;
        }
        table.add_row(["real node", &name]);
    }
    let kubectl = format!("kubectl --kubeconfig {}", quote_path(kubeconfig));
    println!("{table}\n\ntry\n  {kubectl} get nodes");
    println!("  {kubectl} create deployment web --image=nginx --replicas=50\n\nready");
    stop.cancelled().await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_real_node_does_not_replace_simulated_nodes_without_the_flag() {
        assert_eq!(default_node_count(0, true).unwrap(), 0);
        assert!(default_node_count(3, true).unwrap_err().to_string().contains("--nodes 3"));
        assert_eq!(default_node_count(3, false).unwrap(), DEFAULT_NODES);
    }

    #[test]
    fn a_real_node_closes_the_store_port_unless_it_is_named() {
        assert_eq!(store_address(None, false), Some(STORE_ADDRESS));
        assert_eq!(store_address(None, true), None);
        assert_eq!(store_address(Some(STORE_ADDRESS), true), Some(STORE_ADDRESS));
    }
}
