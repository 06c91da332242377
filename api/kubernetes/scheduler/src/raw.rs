//! Fields of pods and nodes that the scheduler reads. Strings are borrowed from the JSON text.
//!
//! Each derived parser is costly to compile, so parts that few pods have are read as typed objects.

use std::borrow::Cow;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use kelson_objects::{List, Map, core, json_view, meta};
use kelson_wire::kube::meta::null_default;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::grouper::terms::KeptAnnotations;

/// String that is borrowed if it has no escapes. Numbers are accepted because quantities can be numbers. `null` is an
/// empty string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Text<'a>(Cow<'a, str>);

impl Text<'_> {
    /// Returns the string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Copies a string.
pub fn shared(text: &Text<'_>) -> Arc<str> {
    text.as_str().into()
}

impl Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl<'a> From<&'a str> for Text<'a> {
    fn from(text: &'a str) -> Text<'a> {
        Text(Cow::Borrowed(text))
    }
}

impl PartialEq<&str> for Text<'_> {
    fn eq(&self, other: &&str) -> bool {
        self.0 == *other
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Text<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Text<'a>, D::Error> {
        struct TextVisitor;
        impl<'de> Visitor<'de> for TextVisitor {
            type Value = Cow<'de, str>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("text or a number")
            }
            fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Self::Value, E> {
                Ok(Cow::Borrowed(text))
            }
            fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
                Ok(Cow::Owned(text.to_string()))
            }
            fn visit_u64<E>(self, number: u64) -> Result<Self::Value, E> {
                Ok(Cow::Owned(number.to_string()))
            }
            fn visit_i64<E>(self, number: i64) -> Result<Self::Value, E> {
                Ok(Cow::Owned(number.to_string()))
            }
            fn visit_f64<E>(self, number: f64) -> Result<Self::Value, E> {
                Ok(Cow::Owned(number.to_string()))
            }
            fn visit_unit<E>(self) -> Result<Self::Value, E> {
                Ok(Cow::Borrowed(""))
            }
        }
        deserializer.deserialize_any(TextVisitor).map(Text)
    }
}

/// String map, in the order of the JSON text.
#[derive(Clone, Debug, Default)]
pub struct StringMap<'a>(pub Vec<(Text<'a>, Text<'a>)>);

impl<'de: 'a, 'a> Deserialize<'de> for StringMap<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<StringMap<'a>, D::Error> {
        struct PairsVisitor;
        impl<'de> Visitor<'de> for PairsVisitor {
            type Value = StringMap<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map of text")
            }
            fn visit_unit<E>(self) -> Result<Self::Value, E> {
                Ok(StringMap::default())
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut pairs = Vec::new();
                while let Some(pair) = map.next_entry()? {
                    pairs.push(pair);
                }
                Ok(StringMap(pairs))
            }
        }
        deserializer.deserialize_any(PairsVisitor)
    }
}

#[json_view]
pub struct Meta<'a> {
    pub name: Text<'a>,
    pub namespace: Text<'a>,
    pub uid: Text<'a>,
    pub resource_version: Text<'a>,
    pub creation_timestamp: Option<Text<'a>>,
    pub deletion_timestamp: Option<Text<'a>>,
    pub generation: Option<i64>,
    pub labels: StringMap<'a>,
    #[serde(deserialize_with = "null_default")]
    pub annotations: Annotations<'a>,
    pub owner_references: Vec<OwnerReference<'a>>,
}

#[json_view]
pub struct OwnerReference<'a> {
    pub api_version: Text<'a>,
    pub kind: Text<'a>,
    pub name: Text<'a>,
    pub uid: Text<'a>,
    #[serde(deserialize_with = "null_default")]
    pub controller: bool,
}

#[json_view]
pub struct Annotations<'a> {
    /// Those of the pod grouper that have no field here.
    #[serde(flatten)]
    pub others: KeptAnnotations,
    #[serde(rename = "pod-group-name")]
    pub pod_group: Text<'a>,
    #[serde(rename = "kai.scheduler/stale-podgroup-timestamp")]
    pub stale_since: Text<'a>,
    #[serde(rename = "kai.scheduler/last-eviction-timestamp")]
    pub last_eviction: Text<'a>,
    #[serde(rename = "kelson.dev/reached-minima")]
    pub reached_minima: Text<'a>,
    #[serde(rename = "kai.scheduler/topology")]
    pub topology: Text<'a>,
    #[serde(rename = "kai.scheduler/topology-required-placement")]
    pub required_level: Text<'a>,
    #[serde(rename = "kai.scheduler/topology-preferred-placement")]
    pub preferred_level: Text<'a>,
    #[serde(rename = "gpu-fraction")]
    pub gpu_fraction: Text<'a>,
    #[serde(rename = "gpu-memory")]
    pub gpu_memory: Text<'a>,
    #[serde(rename = "gpu-fraction-num-devices")]
    pub gpu_devices: Text<'a>,
    #[serde(rename = "gpu-fraction-container-name")]
    pub gpu_container: Text<'a>,
    #[serde(rename = "kelson.dev/gpu-groups")]
    pub gpu_groups: Text<'a>,
    #[serde(rename = "kelson.dev/visible-devices")]
    pub visible_devices: Text<'a>,
    #[serde(rename = "run.ai/reserve_for_gpu_index")]
    pub reserved_gpu: Text<'a>,
    #[serde(rename = "queue.kelson.dev/name")]
    pub admitted_queue: Text<'a>,
    #[serde(rename = "queue.kelson.dev/preemptible")]
    pub admitted_preemptible: Text<'a>,
    #[serde(rename = "queue.kelson.dev/milli-gpus")]
    pub admitted_gpus: Text<'a>,
    #[serde(rename = "queue.kelson.dev/protected")]
    pub admitted_protected: Text<'a>,
    #[serde(rename = "queue.kelson.dev/milli-cpu")]
    pub admitted_cpu: Text<'a>,
    #[serde(rename = "queue.kelson.dev/memory")]
    pub admitted_memory: Text<'a>,
    #[serde(rename = "queue.kelson.dev/namespaces")]
    pub namespaces: Option<Text<'a>>,
    #[serde(rename = "kelson.dev/simulated")]
    pub simulated: Text<'a>,
    #[serde(rename = "kwok.x-k8s.io/node")]
    pub kwok: Text<'a>,
}

/// An object of any kind, with the parts of its spec and status that are read.
#[derive(Default, Deserialize)]
#[serde(default, bound = "'de: 'a, Spec: Default + Deserialize<'de>, Status: Default + Deserialize<'de>")]
pub struct Object<'a, Spec, Status = IgnoredAny> {
    #[serde(deserialize_with = "null_default")]
    pub metadata: Meta<'a>,
    #[serde(deserialize_with = "null_default")]
    pub spec: Spec,
    #[serde(deserialize_with = "null_default")]
    pub status: Status,
}

pub type Pod<'a> = Object<'a, PodSpec<'a>, PodStatus<'a>>;

#[json_view]
pub struct PodStatus<'a> {
    pub phase: Text<'a>,
    pub start_time: Option<Text<'a>>,
    pub nominated_node_name: Text<'a>,
    pub conditions: Vec<Condition<'a>>,
    pub observed_generation: Option<i64>,
    pub container_statuses: List<core::ContainerStatus>,
    pub init_container_statuses: List<core::ContainerStatus>,
    pub allocated_resources: Map<String>,
    pub resources: core::ResourceRequirements,
    pub resource_claim_statuses: Vec<PodClaim<'a>>,
    pub extended_resource_claim_status: Option<IgnoredAny>,
}

/// Resource claim of a pod. In the status: the name of a generated claim, if one was needed.
#[json_view]
pub struct PodClaim<'a> {
    pub name: Text<'a>,
    pub resource_claim_name: Option<Text<'a>>,
}

#[json_view]
pub struct Condition<'a> {
    #[serde(rename = "type")]
    pub kind: Text<'a>,
    pub status: Text<'a>,
    pub reason: Text<'a>,
    pub message: Text<'a>,
    pub last_transition_time: Option<Text<'a>>,
}

#[json_view]
pub struct PodSpec<'a> {
    pub node_name: Text<'a>,
    pub scheduler_name: Text<'a>,
    pub priority: Option<i32>,
    pub preemption_policy: Text<'a>,
    pub restart_policy: Text<'a>,
    pub priority_class_name: Text<'a>,
    pub active_deadline_seconds: Option<i64>,
    #[serde(deserialize_with = "null_default")]
    pub host_network: bool,
    pub scheduling_gates: Vec<IgnoredAny>,
    #[serde(deserialize_with = "null_default")]
    pub scheduling_group: SchedulingGroup<'a>,
    pub containers: Vec<Container<'a>>,
    pub init_containers: Vec<Container<'a>>,
    pub resources: Option<Requirements<'a>>,
    pub overhead: StringMap<'a>,
    pub node_selector: StringMap<'a>,
    pub affinity: Option<Affinity<'a>>,
    pub tolerations: Vec<Toleration<'a>>,
    pub topology_spread_constraints: List<core::TopologySpreadConstraint>,
    pub volumes: List<core::Volume>,
    pub resource_claims: Vec<PodClaim<'a>>,
}

#[json_view]
pub struct Container<'a> {
    pub name: Text<'a>,
    pub image: Text<'a>,
    pub restart_policy: Text<'a>,
    pub restart_policy_rules: List<core::ContainerRestartRule>,
    #[serde(deserialize_with = "null_default")]
    pub resources: Requirements<'a>,
    pub ports: Vec<Port<'a>>,
    pub env: Vec<Variable<'a>>,
}

#[json_view]
pub struct Variable<'a> {
    pub name: Text<'a>,
    pub value_from: Option<core::EnvVarSource>,
}

#[json_view]
pub struct Requirements<'a> {
    pub requests: StringMap<'a>,
    pub limits: StringMap<'a>,
}

#[json_view]
pub struct Port<'a> {
    #[serde(deserialize_with = "null_default")]
    pub host_port: i64,
    #[serde(deserialize_with = "null_default")]
    pub container_port: i64,
    #[serde(rename = "hostIP")]
    pub host_ip: Text<'a>,
    pub protocol: Text<'a>,
}

#[json_view]
pub struct Affinity<'a> {
    pub node_affinity: Option<NodeAffinity<'a>>,
    pub pod_affinity: core::PodAffinity,
    /// Anti-affinity has the fields of affinity.
    pub pod_anti_affinity: core::PodAffinity,
}

#[json_view]
pub struct NodeAffinity<'a> {
    #[serde(rename = "requiredDuringSchedulingIgnoredDuringExecution")]
    pub required: Option<NodeSelector<'a>>,
    #[serde(rename = "preferredDuringSchedulingIgnoredDuringExecution")]
    pub preferred: Vec<Preferred<'a>>,
}

#[json_view]
pub struct NodeSelector<'a> {
    pub node_selector_terms: Vec<Term<'a>>,
}

#[json_view]
pub struct Preferred<'a> {
    #[serde(deserialize_with = "null_default")]
    pub weight: i32,
    #[serde(deserialize_with = "null_default")]
    pub preference: Term<'a>,
}

#[json_view]
pub struct Term<'a> {
    pub match_expressions: Vec<Requirement<'a>>,
    pub match_fields: Vec<Requirement<'a>>,
}

#[json_view]
pub struct Requirement<'a> {
    pub key: Text<'a>,
    pub operator: Text<'a>,
    pub values: Vec<Text<'a>>,
}

#[json_view]
pub struct Toleration<'a> {
    pub key: Text<'a>,
    pub operator: Text<'a>,
    pub value: Text<'a>,
    pub effect: Text<'a>,
}

pub type Node<'a> = Object<'a, NodeSpec<'a>, NodeStatus<'a>>;

#[json_view]
pub struct NodeSpec<'a> {
    #[serde(deserialize_with = "null_default")]
    pub unschedulable: bool,
    pub taints: Vec<Taint<'a>>,
    #[serde(rename = "providerID")]
    pub provider_id: Text<'a>,
}

#[json_view]
pub struct Taint<'a> {
    pub key: Text<'a>,
    pub value: Text<'a>,
    pub effect: Text<'a>,
}

#[json_view]
pub struct NodeStatus<'a> {
    pub allocatable: StringMap<'a>,
    pub images: Vec<Image<'a>>,
    pub declared_features: Vec<Text<'a>>,
}

#[json_view]
pub struct Image<'a> {
    pub names: Vec<Text<'a>>,
    #[serde(deserialize_with = "null_default")]
    pub size_bytes: i64,
}

pub type Namespace<'a> = Object<'a, IgnoredAny>;

pub type DisruptionBudget<'a> = Object<'a, SelectorSpec, BudgetStatus>;

#[json_view]
pub struct SelectorSpec {
    pub selector: meta::LabelSelector,
}

#[json_view]
pub struct BudgetStatus {
    #[serde(deserialize_with = "null_default")]
    pub disruptions_allowed: i32,
    pub disrupted_pods: Map<String>,
}

/// A Service or ReplicationController.
pub type PairsOwner<'a> = Object<'a, PairsSpec<'a>>;

#[json_view]
pub struct PairsSpec<'a> {
    pub selector: StringMap<'a>,
}

/// A ReplicaSet or StatefulSet.
pub type SelectorOwner<'a> = Object<'a, SelectorSpec>;

#[json_view]
pub struct SchedulingGroup<'a> {
    pub pod_group_name: Text<'a>,
}
