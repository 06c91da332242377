//! What the enforcement of policies reads of NetworkPolicies, Pods and Namespaces.

use std::net::IpAddr;

use kelson_wire::kube::meta::null_default;
use kelson_wire::kube::{LabelSelector, ObjectMeta};
use serde::Deserialize;

crate::keyed_views!(Policy, Pod, Namespace);

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Namespace {
    pub metadata: ObjectMeta,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Policy {
    pub metadata: ObjectMeta,
    pub spec: PolicySpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PolicySpec {
    pub pod_selector: LabelSelector,
    #[serde(deserialize_with = "null_default")]
    pub policy_types: Vec<String>,
    #[serde(deserialize_with = "null_default")]
    pub ingress: Vec<Rule>,
    #[serde(deserialize_with = "null_default")]
    pub egress: Vec<Rule>,
}

/// An empty list allows all peers, or all ports.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Rule {
    #[serde(rename = "from", alias = "to", deserialize_with = "null_default")]
    pub peers: Vec<Peer>,
    #[serde(deserialize_with = "null_default")]
    pub ports: Vec<PolicyPort>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Peer {
    pub pod_selector: Option<LabelSelector>,
    pub namespace_selector: Option<LabelSelector>,
    pub ip_block: Option<IpBlock>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct IpBlock {
    pub cidr: String,
    #[serde(deserialize_with = "null_default")]
    pub except: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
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

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Pod {
    pub metadata: ObjectMeta,
    pub spec: PodSpec,
    status: PodStatus,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodSpec {
    pub node_name: String,
    host_network: bool,
    #[serde(deserialize_with = "null_default")]
    containers: Vec<Container>,
    #[serde(deserialize_with = "null_default")]
    init_containers: Vec<Container>,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Container {
    restart_policy: String,
    #[serde(deserialize_with = "null_default")]
    ports: Vec<ContainerPort>,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ContainerPort {
    name: String,
    container_port: u16,
    protocol: Protocol,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default)]
struct PodStatus {
    phase: String,
    #[serde(rename = "podIPs", deserialize_with = "null_default")]
    addresses: Vec<PodAddress>,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default)]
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
