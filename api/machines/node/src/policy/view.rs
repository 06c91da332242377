//! What the enforcement of policies reads of NetworkPolicies, Pods and Namespaces.
//!
//! The API server hides other fields of pods, namespaces and volumes from nodes. Add a new one to its `node_view` too.

use std::net::IpAddr;

use kelson_objects::json_view;
use kelson_wire::kube::{LabelSelector, ObjectMeta};
use serde::Deserialize;

crate::keyed_views!(Policy, Pod, Namespace);

#[json_view]
pub struct Namespace {
    pub metadata: ObjectMeta,
}

#[json_view]
pub struct Policy {
    pub metadata: ObjectMeta,
    pub spec: PolicySpec,
}

#[json_view]
pub struct PolicySpec {
    pub pod_selector: LabelSelector,
    pub policy_types: Vec<String>,
    pub ingress: Vec<Rule>,
    pub egress: Vec<Rule>,
}

/// An empty list allows all peers, or all ports.
#[json_view]
pub struct Rule {
    #[serde(rename = "from", alias = "to")]
    pub peers: Vec<Peer>,
    pub ports: Vec<PolicyPort>,
}

#[json_view]
pub struct Peer {
    pub pod_selector: Option<LabelSelector>,
    pub namespace_selector: Option<LabelSelector>,
    pub ip_block: Option<IpBlock>,
}

#[json_view]
pub struct IpBlock {
    pub cidr: String,
    pub except: Vec<String>,
}

#[json_view]
pub struct PolicyPort {
    pub protocol: Protocol,
    pub port: Option<PortReference>,
    pub end_port: Option<u16>,
}

#[derive(Deserialize)]
#[serde(untagged)]
pub enum PortReference {
    Number(u16),
    Name(String),
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Protocol {
    #[default]
    Tcp,
    Udp,
    Sctp,
}

impl Protocol {
    /// Its name in nftables.
    pub fn keyword(self) -> &'static str {
        match self {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
            Protocol::Sctp => "sctp",
        }
    }
}

#[json_view]
pub struct Pod {
    pub metadata: ObjectMeta,
    pub spec: PodSpec,
    status: PodStatus,
}

#[json_view]
#[derive(PartialEq)]
pub struct PodSpec {
    pub node_name: String,
    host_network: bool,
    containers: Vec<Container>,
    init_containers: Vec<Container>,
}

#[json_view]
#[derive(PartialEq)]
struct Container {
    restart_policy: String,
    ports: Vec<ContainerPort>,
}

#[json_view]
#[derive(PartialEq)]
struct ContainerPort {
    name: String,
    container_port: u16,
    protocol: Protocol,
}

#[json_view]
#[derive(PartialEq)]
struct PodStatus {
    phase: String,
    #[serde(rename = "podIPs")]
    addresses: Vec<PodAddress>,
}

#[json_view]
#[derive(PartialEq)]
struct PodAddress {
    ip: String,
}

impl Pod {
    /// Whether a change can affect the rules.
    pub fn differs(&self, other: &Pod) -> bool {
        self.status != other.status || self.spec != other.spec || self.metadata.labels != other.metadata.labels
    }

    /// Whether it has or will get an address of its own. That of a finished pod may belong to another one.
    pub fn is_in_network(&self) -> bool {
        !self.spec.host_network && !matches!(self.status.phase.as_str(), "Succeeded" | "Failed")
    }

    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.status.addresses.iter().filter_map(|address| address.ip.parse().ok())
    }

    /// The number of a named port of its containers and sidecars.
    pub fn port(&self, name: &str, protocol: Protocol) -> Option<u16> {
        let sidecars = self.spec.init_containers.iter().filter(|container| container.restart_policy == "Always");
        let mut ports = self.spec.containers.iter().chain(sidecars).flat_map(|container| &container.ports);
        ports.find(|port| port.name == name && port.protocol == protocol).map(|port| port.container_port)
    }
}
