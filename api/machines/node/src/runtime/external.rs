//! A runtime that the administrator runs, such as CRI-O, or Docker with cri-dockerd.
//!
//! The node never starts, stops or configures it. It only adds one file to the standard folder of network plugins.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kelson_common::cidr::IpNet;
use kelson_common::file::unless_absent;
use serde_json::{Map, Value};

use super::cri::RuntimeEndpoint;
use crate::features::PodNetwork;
use crate::files::{self, NodeLayout};

/// Runtimes use the first file in this folder.
pub const NETWORK_FOLDER: &str = "/etc/cni/net.d";
pub const NETWORK_NAME: &str = "10-kelson.conflist";
const KUBELET_PORT: u16 = 10_250;
/// Pause between two calls to a runtime that has not started, and the number of calls between two warnings.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const CALLS_PER_WARNING: u64 = 30;

/// The endpoint of a node: the given one, or that of its last start. `None` stands for its own containerd.
///
/// # Errors
/// The node has used another runtime, in which its pods would run a second time.
pub fn choose(layout: &NodeLayout, given: Option<RuntimeEndpoint>) -> Result<Option<RuntimeEndpoint>> {
    let file = layout.runtime_record();
    let recorded = file.exists().then(|| std::fs::read_to_string(&file)?.trim().parse().map_err(anyhow::Error::msg));
    let recorded: Option<RuntimeEndpoint> = recorded.transpose().with_context(|| file.display().to_string())?;
    let Some(given) = given else { return Ok(recorded) };
    ensure!(
        !layout.has_node() || recorded.as_ref().is_some_and(|recorded| is_same(recorded, &given)),
        "this node's runtime is {}; to change it, drain the node and run `kelson node leave --data-dir {}`",
        recorded.map_or("its own containerd".into(), |endpoint| endpoint.to_string()),
        layout.folder.display()
    );
    Ok(Some(given))
}

/// `/var/run` is a link to `/run`. The socket may not exist yet.
fn is_same(one: &RuntimeEndpoint, other: &RuntimeEndpoint) -> bool {
    one.socket.replacen("/var/run/", "/run/", 1) == other.socket.replacen("/var/run/", "/run/", 1)
}

/// Records the endpoint, and waits for the runtime, which may start after the node at a boot.
///
/// # Errors
/// A file cannot be written.
pub async fn attach(endpoint: &RuntimeEndpoint, layout: &NodeLayout, network: PodNetwork) -> Result<()> {
    files::replace(&layout.runtime_record(), &endpoint.to_string())?;
    if network == PodNetwork::External {
        remove_network()?;
    }

    for call in 0_u64.. {
        let Err(error) = endpoint.ping().await else { break };
        if call % CALLS_PER_WARNING == 0 {
            tracing::warn!("the node waits for its container runtime; start it: {error}");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Keeps the kubelet from deleting images, unless its `config` or `flags` ask for that. Docker also holds the user's
/// own builds, which cannot be pulled again.
pub fn keep_images(config: &mut Map<String, Value>, flags: &[String]) {
    let is_configured = config.keys().any(|field| field.starts_with("image") && field.contains("GC"))
        || flags.iter().any(|flag| flag.starts_with("image-gc-"));
    if !is_configured {
        // 100 years. Unlike the thresholds, the age also applies under disk pressure.
        config.insert("imageMinimumGCAge".into(), "876000h".into());
    }
}

/// Writes the configuration of the pod network to where the runtime reads it, if the node has such a runtime.
///
/// # Errors
/// It cannot be written.
pub fn publish_network(layout: &NodeLayout, ranges: &[IpNet]) -> Result<()> {
    if !layout.runtime_record().exists() {
        return Ok(());
    }
    std::fs::create_dir_all(NETWORK_FOLDER).with_context(|| format!("cannot create {NETWORK_FOLDER}"))?;
    files::replace(&Path::new(NETWORK_FOLDER).join(NETWORK_NAME), &files::filled_network(layout, ranges)?)
}

/// Removes the pods, and then the configuration of their network, which the runtime needs for that.
///
/// # Errors
/// Another kubelet runs, or a pod cannot be ended.
pub async fn detach(endpoint: &RuntimeEndpoint) -> Result<()> {
    ensure_no_kubelet(endpoint)?;
    match endpoint.ping().await {
        // It may be broken or uninstalled.
        Err(error) if !has_pod_processes()? => tracing::warn!("stopped pods may remain in the runtime: {error}"),
        _ => endpoint.remove_pods().await?,
    }
    remove_network()
}

/// For a node that is stopped.
///
/// # Errors
/// A kubelet runs, so the runtime's pods may be those of another node.
pub fn ensure_no_kubelet(endpoint: &RuntimeEndpoint) -> Result<()> {
    let bound = TcpListener::bind((Ipv4Addr::UNSPECIFIED, KUBELET_PORT));
    let is_taken = bound.is_err_and(|error| error.kind() == ErrorKind::AddrInUse);
    ensure!(!is_taken, "another kubelet has port {KUBELET_PORT}; stop it if all pods in {endpoint} may end");
    Ok(())
}

fn has_pod_processes() -> Result<bool> {
    let processes = std::fs::read_dir("/proc")?.flatten();
    let mut groups = processes.filter_map(|process| std::fs::read_to_string(process.path().join("cgroup")).ok());
    Ok(groups.any(|group| group.contains(":/kubepods")))
}

fn remove_network() -> Result<()> {
    let file = Path::new(NETWORK_FOLDER).join(NETWORK_NAME);
    unless_absent(std::fs::remove_file(&file)).map(drop).with_context(|| format!("cannot delete {}", file.display()))
}

/// The first network configuration in a folder that is not the node's.
pub fn other_network(folder: &Path) -> Option<String> {
    let names = folder.read_dir().ok()?.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    names
        .filter(|name| name != NETWORK_NAME && [".conf", ".conflist", ".json"].iter().any(|end| name.ends_with(end)))
        .min()
}
