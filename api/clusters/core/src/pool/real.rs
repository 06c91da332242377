//! Pools of real VMs: the tags that ask for them, and what the host needs to run them.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use kelson_common::cidr::Ipv4Net;
use serde::{Deserialize, Serialize};

use super::taint::NodeTaint;
use crate::error::{ClusterError, ClusterResult};

/// Tag of a pool with the value `real` or `simulated`.
pub const KIND_TAG: &str = "kelson-vms";
/// Beginning of the tags of other machines in a pool. The name of the node follows, and the value is its address.
pub const MACHINE_TAG: &str = "kelson-machine-";
/// Label that real nodes have with the value `real`.
pub const REAL_LABEL: &str = "kelson.dev/containers";
/// Label of the nodes that enforce NetworkPolicies, with the value of `networkPolicy`.
pub const POLICY_LABEL: &str = "kubernetes.azure.com/network-policy";
/// The same label in a cluster that has none of AKS.
pub const PLAIN_POLICY_LABEL: &str = "kelson.dev/network-policy";
/// Label with the name of a node's pool in such a cluster.
pub const POOL_LABEL: &str = "kelson.dev/pool";
/// The subnet of the real VMs of each cluster: the default one of AKS.
pub const NODE_SUBNET: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 224, 0, 0), 16);
/// Address of the router in that subnet. VMs and pods reach the API server there.
pub const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 224, 0, 1);
/// The public addresses of a region.
pub const PUBLIC_RANGE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(198, 18, 0, 0), 15);

/// Everything real that a cluster is to have.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RealVmPlan {
    /// Address of the DNS Service.
    pub dns_address: Ipv4Addr,
    /// Range of the pods on real nodes.
    pub pod_cidr: String,
    pub vms: Vec<RealVm>,
    pub machines: Vec<PoolMachine>,
}

/// How a real node registers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeRegistration {
    pub name: String,
    pub labels: BTreeMap<String, String>,
    pub taints: Vec<NodeTaint>,
    pub max_pods: u32,
}

impl NodeRegistration {
    /// Whether the node enforces NetworkPolicies.
    pub fn enforces_policies(&self) -> bool {
        self.labels.contains_key(POLICY_LABEL) || self.labels.contains_key(PLAIN_POLICY_LABEL)
    }
}

/// A VM that runs containers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RealVm {
    pub node: NodeRegistration,
    /// When the VM was created: with another time it is another VM. Milliseconds since 1970.
    pub created: u64,
    /// Kubernetes version, `1.35.0`.
    pub version: String,
    pub provider_id: String,
    pub vcpus: u32,
    pub memory_mib: u64,
    pub data_disks: u32,
    /// What pods can use.
    pub allocatable_cpu_millis: u64,
    pub allocatable_memory_mib: u64,
}

/// Another machine that may join a pool.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PoolMachine {
    pub node: NodeRegistration,
    /// Address at which the region's machine reaches it.
    pub address: Ipv4Addr,
}

pub fn invalid_tag(tag: &str, why: &str) -> ClusterError {
    ClusterError::parameter("tags", format!("The tag {tag} of the agent pool is invalid: {why}."))
}

/// Whether the value of [`KIND_TAG`] asks for real VMs.
pub fn parse_kind(value: &str) -> ClusterResult<bool> {
    match value.to_lowercase().as_str() {
        "real" => Ok(true),
        "simulated" => Ok(false),
        _ => Err(invalid_tag(KIND_TAG, "its value must be real or simulated")),
    }
}

/// Name and address of the machine of a tag; `None` for other tags.
pub fn parse_machine<'a>(tag: &'a str, value: &str) -> Option<ClusterResult<(&'a str, Ipv4Addr)>> {
    let name = tag.strip_prefix(MACHINE_TAG)?;
    let is_plain = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit();
    let is_label = name.starts_with(is_plain) && name.ends_with(is_plain) && name.len() <= 63;
    // The names of VMs begin with `aks`.
    if !is_label || !name.chars().all(|one| is_plain(one) || one == '-') || name.starts_with("aks") {
        return Some(Err(invalid_tag(tag, "it must end with a host name in lower case that does not begin with aks")));
    }
    let is_of_machine = |address: &Ipv4Addr| {
        let is_special = address.is_loopback() || address.is_link_local() || !(1..224).contains(&address.octets()[0]);
        !is_special && !NODE_SUBNET.contains(address) && !PUBLIC_RANGE.contains(address)
    };
    let address = value.parse().ok().filter(is_of_machine);
    let why = "its value must be the IPv4 address of another machine";
    Some(address.map(|address| (name, address)).ok_or_else(|| invalid_tag(tag, why)))
}
