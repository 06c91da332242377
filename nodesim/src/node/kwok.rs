//! Nodes that a client creates for KWOK: their status and their lease.
//!
//! The client owns such a Node. Its agent adds only what the stage `node-initialize` of KWOK adds.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use kelson_objects::json_view;
use kelson_wire::kube::{ObjectMeta, timestamp};
use serde_json::{Map, Value, json};

use super::{ClusterSettings, Node, format_time};
use crate::digest::mix;
use crate::{Millis, view};

/// Annotation of a Node for KWOK, with its value.
const ANNOTATION: (&str, &str) = ("kwok.x-k8s.io/node", "fake");
/// 240.0.0.0/5, of which a pod gets an address if its node has none left. A Node for KWOK can have any number of pods.
const SPARE_NETWORK: (u32, u32) = (0xf000_0000, 1 << 27);

pub(crate) fn is_for_kwok(node: &view::Node) -> bool {
    node.metadata.annotations.get(ANNOTATION.0).is_some_and(|value| value == ANNOTATION.1)
}

/// Whether a Node looks as if a kwok controller has made it ready. That fills empty versions with its own.
pub(crate) fn is_initialized_by_kwok(node: &view::Node) -> bool {
    let info = &node.status.node_info;
    node.status.has_condition("Ready", true)
        && [&info.kernel_version, &info.kubelet_version].iter().any(|version| version.starts_with("kwok-"))
}

/// What the agent knows of a Node for KWOK.
#[derive(Default)]
pub(crate) struct KwokNode {
    /// The fields of the status that the Node lacks.
    defaults: Map<String, Value>,
    has_pod_network: bool,
}

impl KwokNode {
    pub(super) fn of(node: &view::Node, settings: &ClusterSettings) -> KwokNode {
        let status = &node.status;
        let mut defaults = Map::new();
        for (field, amounts) in [("capacity", &status.capacity), ("allocatable", &status.allocatable)] {
            if amounts.is_empty() {
                defaults.insert(field.into(), json!({"cpu": "1k", "memory": "1Ti", "pods": "1M"}));
            }
        }

        let own = [("InternalIP", &*settings.address), ("Hostname", &*node.metadata.name)];
        let missing = own.into_iter().filter(|(kind, _)| status.addresses.iter().all(|known| known.r#type != *kind));
        let addresses: Vec<Value> = missing.map(|(kind, address)| json!({"type": kind, "address": address})).collect();
        if !addresses.is_empty() {
            defaults.insert("addresses".into(), addresses.into());
        }

        let info = &status.node_info;
        let fields = [
            ("architecture", &info.architecture, "amd64"),
            ("operatingSystem", &info.operating_system, "linux"),
            ("kubeletVersion", &info.kubelet_version, "fake"),
        ];
        let empty = fields.into_iter().filter(|(_, present, _)| present.is_empty());
        let info: Map<String, Value> = empty.map(|(field, _, default)| (field.into(), default.into())).collect();
        if !info.is_empty() {
            defaults.insert("nodeInfo".into(), info.into());
        }
        KwokNode { defaults, has_pod_network: !node.spec.pod_cidr.is_empty() }
    }

    /// The patch of the status, with the conditions of a kubelet.
    pub(super) fn status(&self, mut conditions: Value, since: Millis, settings: &ClusterSettings) -> Value {
        if let Some(conditions) = conditions.as_array_mut() {
            conditions.push(json!({
                "type": "NetworkUnavailable", "status": "False", "reason": "RouteCreated",
                "message": "the network of the node is simulated", "lastTransitionTime": format_time(since),
            }));
        }

        let mut status = self.defaults.clone();
        status.insert("conditions".into(), conditions);
        status.insert("phase".into(), "Running".into());
        if settings.port != 0 {
            status.insert("daemonEndpoints".into(), json!({"kubeletEndpoint": {"Port": settings.port}}));
        }
        status.into()
    }
}

impl Node {
    /// Returns an address for a new pod outside of the host's network.
    pub fn pod_address(&mut self, uid: &str) -> Option<Ipv4Addr> {
        let Some(kwok) = &self.kwok else { return self.allocate_address() };
        let own = if kwok.has_pod_network { self.allocate_address() } else { None };
        let (first, count) = SPARE_NETWORK;
        own.or(Some(Ipv4Addr::from(first + mix(0, uid) as u32 % count)))
    }
}

/// A lease as the API has it.
#[json_view]
pub(crate) struct FoundLease {
    pub metadata: ObjectMeta,
    spec: FoundLeaseSpec,
}

#[json_view]
struct FoundLeaseSpec {
    holder_identity: Option<String>,
}

/// An attempt to take or renew the lease of a Node for KWOK.
#[derive(Debug)]
pub(crate) struct KwokLease {
    pub node: Arc<str>,
    pub node_uid: Arc<str>,
    pub holder: Arc<str>,
    /// Resource version of the last own write. Empty if the lease has to be read first.
    pub version: Arc<str>,
    pub now: Millis,
    /// See [`is_initialized_by_kwok`]. It is the only sign of a controller that runs without leases.
    pub is_initialized: bool,
}

impl KwokLease {
    /// Whether another program has taken this Node. The lease of an earlier Node with its name does not count.
    pub fn is_foreign(&self, found: &FoundLease) -> bool {
        let holder = found.spec.holder_identity.as_deref().unwrap_or_default();
        let is_current = found.metadata.owner_references.iter().all(|owner| *owner.uid == *self.node_uid);
        if is_current && !holder.is_empty() { *holder != *self.holder } else { self.is_initialized }
    }

    /// The lease to write. It has no duration, so that a kwok controller takes it over without waiting for its end.
    /// The node controller reads only the time of the renewal.
    pub fn object(&self, version: &str) -> Value {
        let owner = json!({"apiVersion": "v1", "kind": "Node", "name": &*self.node, "uid": &*self.node_uid});
        let renewed = timestamp::format_micro(UNIX_EPOCH + Duration::from_millis(self.now));
        json!({
            "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {"name": &*self.node, "resourceVersion": version, "ownerReferences": [owner]},
            "spec": {"holderIdentity": &*self.holder, "renewTime": renewed},
        })
    }
}
