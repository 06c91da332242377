//! Nodes and their leases.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use kelson_objects::json_view;
use kelson_wire::kube::meta::{StringMap, null_default};
use kelson_wire::kube::{Interner, ObjectMeta, Toleration, quantity, timestamp};
use serde::{Deserialize, Serialize};

use super::AttachedVolume;
use super::fields::Condition;

/// Nodes that reported in the same second have equal conditions.
static CONDITIONS: LazyLock<Interner<Vec<Condition>>> = LazyLock::new(Interner::new);
static ZONES: LazyLock<Interner<str>> = LazyLock::new(Interner::new);

/// A Node.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(from = "RawNode")]
pub(crate) struct Node {
    pub metadata: ObjectMeta,
    pub spec: NodeSpec,
    /// Without reasons and messages, which no controller reads.
    pub conditions: Arc<Vec<Condition>>,
    /// `status.volumesAttached`, written by the attachment controller.
    pub volumes_attached: Vec<AttachedVolume>,
    /// `status.volumesInUse`: names of the volumes that the node has mounted.
    pub volumes_in_use: Vec<String>,
    /// `status.allocatable.cpu` in thousandths.
    pub cpu: i64,
    /// Value of the annotation [`Node::TTL`].
    pub ttl: Option<u32>,
    /// Region and zone, as one key.
    pub zone: Arc<str>,
    /// Whether the node counts in the health of its zone.
    pub counts_for_zone: bool,
}

impl Node {
    /// Annotation with the seconds for which a kubelet may cache Secrets and ConfigMaps.
    pub(crate) const TTL: &str = "node.alpha.kubernetes.io/ttl";
}

#[json_view]
struct Allocatable {
    cpu: String,
}

#[json_view]
struct RawNode {
    metadata: ObjectMeta,
    spec: NodeSpec,
    status: RawStatus,
}

#[json_view]
struct RawStatus {
    #[serde(deserialize_with = "null_default")]
    allocatable: Allocatable,
    conditions: Vec<Condition>,
    volumes_attached: Vec<AttachedVolume>,
    volumes_in_use: Vec<String>,
}

fn zone(labels: &StringMap) -> Arc<str> {
    let label = |names: [&str; 2]| names.iter().find_map(|name| labels.get(*name)).map_or("", String::as_str);
    let region = label(["failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"]);
    let zone = label(["failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"]);
    ZONES.share(format!("{region}:{zone}"))
}

impl From<RawNode> for Node {
    fn from(raw: RawNode) -> Node {
        let mut metadata = raw.metadata;
        let ttl = metadata.annotations.get(Node::TTL).and_then(|seconds| seconds.parse().ok());
        metadata.annotations = StringMap::new();
        let mut conditions = raw.status.conditions;
        for condition in &mut conditions {
            (condition.reason, condition.message) = Default::default();
        }
        Node {
            zone: zone(&metadata.labels),
            counts_for_zone: !metadata.labels.contains_key("node.kubernetes.io/exclude-disruption"),
            metadata,
            spec: raw.spec,
            conditions: CONDITIONS.share(conditions),
            volumes_attached: raw.status.volumes_attached,
            volumes_in_use: raw.status.volumes_in_use,
            cpu: quantity::millis(&raw.status.allocatable.cpu).unwrap_or(0),
            ttl,
        }
    }
}

#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct NodeSpec {
    pub unschedulable: bool,
    pub taints: Vec<Taint>,
    /// Address ranges of the node's pods.
    #[serde(rename = "podCIDRs")]
    pub pod_cidrs: Vec<String>,
}

/// `spec.taints[]`.
#[json_view]
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Taint {
    pub key: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub value: String,
    /// `NoSchedule`, `PreferNoSchedule` or `NoExecute`.
    pub effect: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_added: Option<String>,
}

impl Taint {
    /// Whether a toleration matches the taint.
    pub(crate) fn is_tolerated_by(&self, toleration: &Toleration) -> bool {
        let order = match toleration.operator.as_str() {
            "Gt" => Ordering::Greater,
            "Lt" => Ordering::Less,
            _ => return toleration.tolerates(&self.key, &self.value, &self.effect),
        };
        let numbers = self.value.parse::<i64>().ok().zip(toleration.value.parse::<i64>().ok());
        toleration.key == self.key
            && (toleration.effect.is_empty() || toleration.effect == self.effect)
            && numbers.is_some_and(|(value, bound)| value.cmp(&bound) == order)
    }

    /// Whether the taint has this key and effect.
    pub(crate) fn is(&self, key: &str, effect: &str) -> bool {
        self.key == key && self.effect == effect
    }
}

/// A Lease.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(from = "RawLease")]
pub(crate) struct Lease {
    pub metadata: ObjectMeta,
    /// `spec.renewTime` in microseconds since 1970. 0 if the lease was never renewed.
    pub renewed: u64,
}

#[json_view]
struct RawLease {
    metadata: ObjectMeta,
    spec: LeaseSpec,
}

#[json_view]
struct LeaseSpec {
    renew_time: Option<String>,
}

impl From<RawLease> for Lease {
    fn from(raw: RawLease) -> Lease {
        let mut metadata = raw.metadata;
        metadata.labels = BTreeMap::new();
        metadata.annotations = BTreeMap::new();
        let renewed = raw.spec.renew_time.as_deref().and_then(timestamp::parse);
        let since = renewed.and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
        Lease { metadata, renewed: since.map_or(0, |age| u64::try_from(age.as_micros()).unwrap_or(u64::MAX)) }
    }
}
