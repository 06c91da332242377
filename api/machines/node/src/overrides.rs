//! A user's settings for the programs of a node.

use std::net::Ipv6Addr;

use anyhow::{Result, ensure};
use serde_json::{Map, Value};

/// The kubelet's flags and fields without which the node does not join, or that other settings stand for.
const OWNED: [&str; 24] = [
    "bootstrap-kubeconfig",
    "cert-dir",
    "cgroup-driver",
    "client-ca-file",
    "config",
    "container-runtime-endpoint",
    "hostname-override",
    "kubeconfig",
    "node-ip",
    "node-labels",
    "register-node",
    "register-with-taints",
    "root-dir",
    "rotate-server-certificates",
    "apiVersion",
    "authentication",
    "cgroupDriver",
    "clusterDomain",
    "containerRuntimeEndpoint",
    "kind",
    "podLogsDir",
    "registerNode",
    "registerWithTaints",
    "serverTLSBootstrap",
];

/// The same for kube-proxy.
const OWNED_BY_PROXY: [&str; 6] =
    ["apiVersion", "clientConnection", "featureGates", "hostnameOverride", "kind", "mode"];

/// What [`NodeSettings`](crate::NodeSettings) has no field for.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ProgramOverrides {
    /// Further flags of the kubelet, each as `NAME=VALUE`.
    pub kubelet_flags: Vec<String>,
    /// Fields that replace those of kube-proxy's configuration.
    pub kube_proxy: Map<String, Value>,
    /// Flags for kube-proxy's log, each as `NAME=VALUE`.
    pub(crate) kube_proxy_flags: Vec<String>,
    /// Whether the node fails when the kubelet or kube-proxy keeps ending from its first start, as with a wrong flag.
    pub(crate) fails_with_programs: bool,
    /// The second address of a dual-stack node. Its pods then have both families.
    pub ipv6_address: Option<Ipv6Addr>,
    /// Whether containerd has its default folders, and the runtime handler of Kubernetes' tests. That is for a node
    /// with a root file system of its own, where no other containerd runs.
    pub has_standard_runtime: bool,
}

impl ProgramOverrides {
    /// Checks the name of a flag of the kubelet, or of a field of its configuration.
    ///
    /// # Errors
    /// If the node sets it.
    pub fn check_kubelet_setting(name: &str) -> Result<()> {
        refuse_owned(name, &OWNED)
    }

    /// Checks the name of a field of kube-proxy's configuration.
    ///
    /// # Errors
    /// If the node sets it.
    pub fn check_proxy_setting(name: &str) -> Result<()> {
        refuse_owned(name, &OWNED_BY_PROXY)
    }
}

fn refuse_owned(name: &str, owned: &[&str]) -> Result<()> {
    ensure!(!owned.contains(&name), "Kelson decides {name} itself: remove it");
    Ok(())
}
