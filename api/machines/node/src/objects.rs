//! What nodes and the cluster's add-ons read of Nodes and local volumes, and the annotations that connect them.
//!
//! The API server hides other fields of pods, namespaces and volumes from nodes. Add a new one to its `node_view` too.

use std::net::IpAddr;

use kelson_common::cidr::{self, IpNet, Ipv4Net};
use kelson_objects::json_view;
use kelson_wire::kube::meta::null_default;
use kelson_wire::kube::{Gvr, Keyed, ObjectMeta};

/// Label of nodes with real containers, for node selectors in clusters that also have simulated nodes.
pub const REAL_LABEL: &str = "kelson.dev/containers=real";
/// Annotation of a Node: the UDP port of its VXLAN link.
pub const VXLAN_PORT: &str = "kelson.dev/vxlan-port";
/// Annotation of a Node: the source address that servers see, if it is not the node's own.
pub const NAT_ADDRESS: &str = "kelson.dev/nat-address";
/// Annotation of a Node: the value of `--external-ip`.
pub const EXTERNAL_ADDRESS: &str = "kelson.dev/external-address";
/// Annotation of a Node: the folder of its local volumes.
pub const VOLUME_DIR: &str = "kelson.dev/volume-dir";
/// Annotation of a Node: the UIDs of released volumes whose data it has deleted, separated by commas.
pub const DELETED_VOLUMES: &str = "kelson.dev/deleted-volumes";
/// Annotation of a Node: the ports that its own programs use, such as `22/TCP,53/UDP`.
pub const LISTENING_PORTS: &str = "kelson.dev/listening-ports";
/// Label of a local volume: the name of its node.
pub const VOLUME_NODE: &str = "kelson.dev/volume-node";

pub const VOLUMES: Gvr = Gvr::VOLUMES;

/// Implements [`Keyed`] for views with a field `metadata`.
#[macro_export]
macro_rules! keyed_views {
    ($($view:ty),*) => {
        kelson_wire::keyed!($($view),*);
    };
}

keyed_views!(NodeView, VolumeView);

#[json_view]
#[derive(Debug)]
pub struct NodeView {
    pub metadata: ObjectMeta,
    spec: NodeSpec,
    status: NodeStatus,
}

#[json_view]
#[derive(Debug)]
struct NodeSpec {
    #[serde(rename = "podCIDRs")]
    pod_cidrs: Vec<String>,
    taints: Vec<NodeTaint>,
}

#[json_view]
#[derive(Debug)]
struct NodeTaint {
    effect: String,
}

#[json_view]
#[derive(Debug)]
struct NodeStatus {
    addresses: Vec<NodeAddress>,
    conditions: Vec<NodeCondition>,
}

#[json_view]
#[derive(Debug)]
struct NodeAddress {
    r#type: String,
    address: String,
}

#[json_view]
#[derive(Debug)]
struct NodeCondition {
    r#type: String,
    status: String,
    message: String,
}

impl NodeView {
    /// The first internal address.
    pub fn address(&self) -> Option<IpAddr> {
        self.addresses().next()
    }

    /// The internal addresses, with that of the primary family first.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        let internal = self.status.addresses.iter().filter(|address| address.r#type == "InternalIP");
        internal.filter_map(|address| address.address.parse().ok())
    }

    /// The address range of its pods in IPv4.
    pub fn pod_range(&self) -> Option<Ipv4Net> {
        self.spec.pod_cidrs.iter().find_map(|range| cidr::parse_ipv4(range)).map(|range| range.trunc())
    }

    /// The address ranges of its pods, with that of the primary family first.
    pub fn pod_ranges(&self) -> impl Iterator<Item = IpNet> {
        self.spec.pod_cidrs.iter().filter_map(|range| cidr::parse(range)).map(|range| range.trunc())
    }

    /// The value of an annotation, if it is there and valid.
    pub fn annotation<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.meta().annotations.get(name)?.parse().ok()
    }

    /// Whether it runs real containers.
    pub fn is_real(&self) -> bool {
        REAL_LABEL.split_once('=').is_some_and(|(key, value)| self.metadata.labels.get(key).is_some_and(|v| v == value))
    }

    /// Whether a machine runs it. The simulated copy of a real node in a fork has its label, and a loopback address.
    pub fn is_machine(&self) -> bool {
        self.is_real() && self.address().is_some_and(|address| !address.is_loopback())
    }

    /// Whether it takes pods without tolerations. A new node keeps a taint for a moment after it has become Ready.
    pub fn is_untainted(&self) -> bool {
        self.spec.taints.iter().all(|taint| taint.effect == "PreferNoSchedule")
    }

    /// Why it is not ready; `None` if it is.
    pub fn not_ready(&self) -> Option<&str> {
        match self.status.conditions.iter().find(|condition| condition.r#type == "Ready") {
            None => Some("its kubelet has not reported yet"),
            Some(ready) if ready.status == "True" => None,
            Some(ready) => Some(&ready.message),
        }
    }
}

#[json_view]
#[derive(Debug)]
pub struct VolumeView {
    pub metadata: ObjectMeta,
    pub spec: VolumeSpec,
    pub status: VolumeStatus,
}

#[json_view]
#[derive(Debug)]
pub struct VolumeSpec {
    pub persistent_volume_reclaim_policy: String,
    #[serde(deserialize_with = "null_default")]
    pub local: LocalSource,
}

#[json_view]
#[derive(Debug)]
pub struct LocalSource {
    pub path: String,
}

#[json_view]
#[derive(Debug)]
pub struct VolumeStatus {
    pub phase: String,
}

impl VolumeView {
    /// Whether its claim is gone, and its data is to go as well.
    pub fn is_discarded(&self) -> bool {
        self.status.phase == "Released" && self.spec.persistent_volume_reclaim_policy == "Delete"
    }
}
