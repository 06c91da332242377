//! The VMs of a pool, and how their nodes register.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use serde::{Deserialize, Serialize};

use super::labels::ZONE;
use super::taint::NodeTaint;
use super::{Pool, PoolRecord};
use crate::test_cluster::TestProfile;

/// Where a VM is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodePhase {
    /// It runs, or is about to.
    Running,
    /// It is new under an old name: the Node and the pods of its predecessor are still to be removed.
    Replacing,
    /// It is gone or about to go, and so are its Node and its pods.
    Removing,
}

/// A VM that exists.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeVm {
    /// Name of the VM and of its Node.
    pub name: String,
    pub pool: String,
    /// Zone within the region, empty for none.
    pub zone: String,
    /// Kubernetes version of its kubelet.
    pub version: String,
    /// OS image.
    pub image: String,
    /// An extra node of an upgrade, which goes with its end.
    pub surge: bool,
    /// The autoscaler chose it to go first.
    pub unneeded: bool,
    pub phase: NodePhase,
    /// When the VM was allocated, in milliseconds since 1970.
    pub created: u64,
    /// The `networkPolicy` that it has booted with; empty for none.
    #[serde(default)]
    pub network_policy: String,
}

impl NodeVm {
    /// A running VM with the version and the image of its pool, and without a network policy.
    pub fn new(name: String, record: &PoolRecord, zone: String, created: u64) -> NodeVm {
        NodeVm {
            name,
            pool: record.pool.name.clone(),
            zone,
            version: record.target_version.clone(),
            image: record.target_image.clone(),
            surge: false,
            unneeded: false,
            phase: NodePhase::Running,
            created,
            network_policy: String::new(),
        }
    }

    pub fn names(vms: &[NodeVm]) -> Vec<String> {
        vms.iter().map(|vm| vm.name.clone()).collect()
    }
}

/// What a VM offers, for the process that runs its agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SizeSpec {
    pub name: String,
    pub vcpus: u32,
    pub memory_mib: u32,
    pub temp_disk_gib: u32,
    pub data_disks: u32,
    pub gpus: u32,
    pub arch: String,
    pub premium_storage: bool,
}

/// The size of a node, and what remains of it for pods.
pub struct NodeCapacity {
    pub size: SizeSpec,
    pub cpu_millis: u64,
    pub memory_mib: u64,
    pub os_disk_gib: u32,
}

/// One VM and how its node registers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeSpec {
    pub name: String,
    /// When the VM was created: with another time it is another VM. Milliseconds since 1970.
    pub created: u64,
    pub size: SizeSpec,
    /// Zone within the region, empty for none.
    pub zone: String,
    pub pool: String,
    pub labels: BTreeMap<String, String>,
    pub taints: Vec<NodeTaint>,
    pub max_pods: u32,
    /// Version of the kubelet, without a leading `v`.
    pub version: String,
    /// `linux` or `windows`.
    pub os: String,
    pub os_image: String,
    pub kernel_version: String,
}

impl NodeSpec {
    /// A node with the labels and taints of its pool. A zone that is no number is a label as it stands.
    pub fn new(vm: &NodeVm, pool: &Pool, size: SizeSpec) -> NodeSpec {
        let mut labels = pool.node_labels.clone();
        if !vm.zone.is_empty() && vm.zone.parse::<u32>().is_err() {
            labels.entry(ZONE.into()).or_insert_with(|| vm.zone.clone());
        }
        NodeSpec {
            name: vm.name.clone(),
            created: vm.created,
            size,
            zone: vm.zone.clone(),
            pool: pool.name.clone(),
            labels,
            taints: pool.taints(),
            max_pods: pool.max_pods,
            version: vm.version.clone(),
            os: if pool.is_windows() { "windows" } else { "linux" }.into(),
            os_image: vm.image.clone(),
            kernel_version: String::new(),
        }
    }
}

/// A simulated VM: how its node registers, and what it boots with.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SimulatedVm {
    pub node: NodeSpec,
    /// Size of the OS disk in GiB. `None`: the default of the VM's size.
    pub os_disk_gib: Option<u32>,
    /// Whether its node is not ready until the user installs a network plugin.
    pub needs_network_plugin: bool,
    /// Names and patterns of the unsafe sysctls that pods may set.
    #[serde(default)]
    pub allowed_sysctls: Vec<String>,
    /// The start of its provider ID, if it belongs to no cloud.
    #[serde(default)]
    pub provider_prefix: Option<String>,
    /// The start of the IPv6 range of pods in a dual-stack cluster.
    #[serde(default)]
    pub ipv6_pods: Option<Ipv6Addr>,
}

impl From<NodeSpec> for SimulatedVm {
    fn from(node: NodeSpec) -> SimulatedVm {
        SimulatedVm {
            node,
            os_disk_gib: None,
            needs_network_plugin: false,
            allowed_sysctls: Vec::new(),
            provider_prefix: None,
            ipv6_pods: None,
        }
    }
}

impl SimulatedVm {
    pub fn new(node: NodeSpec, pool: &Pool, has_network_plugin: bool, profile: Option<&TestProfile>) -> SimulatedVm {
        SimulatedVm {
            node: NodeSpec { taints: pool.registration_taints(), ..node },
            os_disk_gib: Some(pool.os_disk_size_gb).filter(|gib| *gib > 0),
            needs_network_plugin: !has_network_plugin,
            allowed_sysctls: allowed_sysctls(pool, profile),
            provider_prefix: None,
            ipv6_pods: None,
        }
    }
}

/// `kubeletConfig.allowedUnsafeSysctls` of a pool, from a request or from a cluster file.
fn allowed_sysctls(pool: &Pool, profile: Option<&TestProfile>) -> Vec<String> {
    let of_file = profile.and_then(|all| all.pools.get(&pool.name)).map(|own| &own.kubelet_config);
    let of_api = pool.rest.get("kubeletConfig").and_then(|config| config.as_object());
    let lists = of_file.into_iter().chain(of_api).filter_map(|config| config.get("allowedUnsafeSysctls")?.as_array());
    lists.flatten().filter_map(|name| name.as_str()).map(String::from).collect()
}
