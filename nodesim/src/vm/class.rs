//! What the VMs of an agent pool have in common beside their size: labels, taints, versions, operating system.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

/// Version of the kubelet on VMs without a class of their own.
const KUBELET_VERSION: &str = "1.37.3";
/// Memory that Windows itself takes from pods, in bytes.
const WINDOWS_MEMORY: i64 = 2 << 30;

/// A taint that nodes register with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTaint {
    pub key: String,
    #[serde(default)]
    pub value: String,
    /// `NoSchedule`, `PreferNoSchedule` or `NoExecute`.
    pub effect: String,
}

/// How the agents of a pool register their nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeClass {
    /// Agent pool.
    pub pool: String,
    /// Labels beside those that every node has, or in their place.
    pub labels: BTreeMap<String, String>,
    pub taints: Vec<NodeTaint>,
    /// Most pods of a node, 1 to 250.
    pub max_pods: u32,
    /// Version of the kubelet, without a leading `v`.
    pub kubelet_version: String,
    /// `linux` or `windows`.
    pub os: String,
    /// Name of the operating system as `kubectl get nodes -o wide` shows it.
    pub os_image: String,
    pub kernel_version: String,
}

/// What a VM boots with beside its size and its class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct VmOptions {
    /// Size of the OS disk in GiB. `None`: the default of the VM's size.
    pub os_disk_gib: Option<u32>,
    /// Whether its node is not ready until the pod of a network plugin runs on it.
    pub needs_network_plugin: bool,
    /// The start of the provider ID of a node outside of a cloud. Such a node has only the labels of any kubelet.
    pub provider_prefix: Option<&'static str>,
    /// The start of the IPv6 range of pods in a dual-stack cluster. Its last 32 bits must be free.
    pub ipv6_pods: Option<Ipv6Addr>,
}

impl VmOptions {
    /// The IPv6 address of a pod ends with its IPv4 address.
    pub(crate) fn pod_ipv6(&self, ipv4: Ipv4Addr) -> Option<Ipv6Addr> {
        self.ipv6_pods.map(|range| range | ipv4.to_ipv6_compatible())
    }
}

impl Default for NodeClass {
    fn default() -> NodeClass {
        NodeClass {
            pool: "nodepool1".into(),
            labels: BTreeMap::new(),
            taints: Vec::new(),
            max_pods: 110,
            kubelet_version: KUBELET_VERSION.into(),
            os: "linux".into(),
            os_image: "Ubuntu 24.04.3 LTS".into(),
            kernel_version: "6.8.0-1021-azure".into(),
        }
    }
}

impl NodeClass {
    /// Minor version of the kubelet. One that cannot be read counts as the newest.
    pub(crate) fn minor(&self) -> u32 {
        self.kubelet_version.split('.').nth(1).and_then(|minor| minor.parse().ok()).unwrap_or(u32::MAX)
    }

    /// Memory that the operating system takes from pods beyond the usual reservation, in bytes.
    pub(crate) fn system_memory(&self) -> i64 {
        if self.os == "windows" { WINDOWS_MEMORY } else { 0 }
    }
}
