//! Pod templates: the fields of a pod that scheduling depends on.

use std::hash::Hash;
use std::sync::Arc;

use crate::devices::objects::{DeviceBackedResource, PodResourceClaim};
use crate::nodes::selector::NodeSelectorTerm;
use crate::nodes::taint::Toleration;
use crate::pods::resources::PodRequests;
use crate::topology::constraints::{Labels, PodAffinityTerm, SpreadConstraint};
use crate::volumes::objects::PodVolume;

/// Number that the caller assigns to a pod. It must be unique among the pods in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PodId(pub u64);

/// Transport protocol of a host port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Protocol {
    Tcp,
    Udp,
    Sctp,
}

/// Host port of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct HostPort {
    pub protocol: Protocol,
    pub port: u16,
    /// Address to listen on. Empty or `0.0.0.0` for all addresses.
    pub ip: Arc<str>,
}

/// All fields of a pod that filters and scores depend on. Pods with equal templates form a class.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct PodTemplate {
    pub requests: PodRequests,
    /// `spec.nodeName` of a pod that requests a node by name.
    pub node_name: Option<Arc<str>>,
    /// `spec.nodeSelector`, sorted by key.
    pub node_selector: Vec<(Arc<str>, Arc<str>)>,
    /// Required node affinity: a node must match one of the terms. `None` if the pod has none.
    pub required: Option<Vec<NodeSelectorTerm>>,
    /// Preferred node affinity, with weights from 1 to 100.
    pub preferred: Vec<(i32, NodeSelectorTerm)>,
    pub tolerations: Vec<Toleration>,
    pub host_ports: Vec<HostPort>,
    /// Images of all containers, including init containers, as written in the pod.
    pub images: Vec<Arc<str>>,
    pub namespace: Arc<str>,
    /// Labels, sorted by key.
    pub labels: Labels,
    pub spread: Vec<SpreadConstraint>,
    /// `spread` holds default constraints of the cluster. They also score nodes without the topology keys.
    pub spread_defaulted: bool,
    /// Required pod affinity: all terms must match.
    pub affinity: Vec<PodAffinityTerm>,
    /// Required pod anti-affinity: no term may match.
    pub anti_affinity: Vec<PodAffinityTerm>,
    /// Preferred pod affinity, with weights from 1 to 100.
    pub preferred_affinity: Vec<(i32, PodAffinityTerm)>,
    /// Preferred pod anti-affinity, with weights from 1 to 100.
    pub preferred_anti_affinity: Vec<(i32, PodAffinityTerm)>,
    /// Index of the scheduler profile in the list that the cluster was created with.
    pub profile: usize,
    pub volumes: Vec<PodVolume>,
    /// ResourceClaims that the pod uses.
    pub claims: Vec<PodResourceClaim>,
    /// The pod's uid if it owns ephemeral volumes or claims. `None` otherwise, so that equal pods form one class.
    pub uid: Option<Arc<str>>,
    /// Features that the node must declare, sorted.
    pub features: Vec<Arc<str>>,
    /// CSI driver and volume handle of each inline volume of an in-tree plugin. They count for the driver's limit.
    pub migrated_volumes: Vec<(Arc<str>, Arc<str>)>,
    /// The extended resources in `requests` that a DeviceClass provides.
    pub device_backed: Vec<DeviceBackedResource>,
}

impl PodTemplate {
    /// Returns the fields that a ranking of nodes depends on, apart from the pods that constraints select.
    pub(crate) fn ranking_key(&self) -> impl Hash + Eq + '_ {
        let PodTemplate {
            requests,
            node_name,
            node_selector,
            required,
            preferred,
            tolerations,
            host_ports,
            images,
            spread,
            spread_defaulted,
            profile,
            features,
            device_backed,
            // These decide which pods are counted. `TopologyCounts::retarget` compares the counts that result.
            namespace: _,
            labels: _,
            affinity,
            anti_affinity,
            preferred_affinity,
            preferred_anti_affinity,
            // `ClaimFilters` checks these on the ranked nodes.
            volumes: _,
            claims: _,
            uid: _,
            migrated_volumes: _,
        } = self;
        let spread: Vec<_> =
            spread.iter().map(|one| (&one.topology_key, one.hard, one.honor_affinity, one.honor_taints)).collect();
        let weighted = preferred_affinity.iter().chain(preferred_anti_affinity).map(|(_, term)| term);
        let terms = affinity.iter().chain(anti_affinity).chain(weighted);
        let topology_keys: Vec<_> = terms.map(|term| &term.topology_key).collect();
        let nodes = (node_name, node_selector, required, preferred, tolerations, features);
        (requests, device_backed, host_ports, images, profile, nodes, spread, spread_defaulted, topology_keys)
    }

    pub(crate) fn has_volumes(&self) -> bool {
        !self.volumes.is_empty() || !self.migrated_volumes.is_empty()
    }

    pub(crate) fn has_devices(&self) -> bool {
        !self.claims.is_empty() || !self.device_backed.is_empty()
    }
}
