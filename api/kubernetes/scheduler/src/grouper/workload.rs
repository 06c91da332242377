//! A pod or one of its owners, reduced to what decides the group.

use kelson_objects::json_view;
use kelson_wire::kube::{ObjectMeta, OwnerReference};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::convert;
use crate::grouper::rules::Rule;
use crate::grouper::terms::{self, Refusal};

/// As large as the object, and of no use on a PodGroup.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

#[derive(Debug, Default)]
pub struct Workload {
    pub meta: ObjectMeta,
    /// `spec.priorityClassName` of a pod.
    pub priority_class: String,
    /// The spec without the specs of pods, if it defines a gang.
    pub spec: Value,
}

convert::keyed!(Workload from RawWorkload);

/// Items in lists of built-in kinds have no `apiVersion` and `kind`. None of them defines a gang.
#[json_view]
struct RawWorkload {
    api_version: String,
    kind: String,
    metadata: ObjectMeta,
    spec: Option<Box<RawValue>>,
}

#[json_view]
struct RawPodSpec {
    priority_class_name: String,
}

impl From<RawWorkload> for Workload {
    fn from(raw: RawWorkload) -> Workload {
        let mut workload = Workload { meta: raw.metadata, ..Workload::default() };
        workload.meta.annotations.remove(LAST_APPLIED);
        let text = raw.spec.as_deref().map_or("null", RawValue::get);
        if Rule::of(&raw.api_version, &raw.kind).reads_spec() {
            workload.spec = serde_json::from_str(text).unwrap_or_default();
            remove_pod_specs(&mut workload.spec);
        } else if let Ok(spec) = serde_json::from_str::<RawPodSpec>(text) {
            workload.priority_class = spec.priority_class_name;
        }
        workload
    }
}

fn remove_pod_specs(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_pod_specs),
        Value::Object(members) => {
            members.retain(|_, member| member.get("containers").is_none());
            members.values_mut().for_each(remove_pod_specs);
        }
        _ => {}
    }
}

impl Workload {
    /// Returns the next link of the chain of owners: the controller, else the first owner.
    pub fn owner(&self) -> Option<&OwnerReference> {
        self.meta.controller().or(self.meta.owner_references.first())
    }

    /// An empty value is not set.
    pub fn label(&self, key: &str) -> Option<&str> {
        self.meta.labels.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// An empty value is not set.
    pub fn annotation(&self, key: &str) -> Option<&str> {
        self.meta.annotations.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns a label that the operator of a workload gives each pod.
    pub fn operator_label(&self, key: &str) -> Result<&str, Refusal> {
        self.label(key).ok_or_else(|| Refusal(format!("the pod lacks the label {key}; check the workload's operator")))
    }

    /// Returns the index in a label of the operator.
    pub fn index(&self, key: &str) -> Result<i64, Refusal> {
        terms::number(key, self.operator_label(key)?, 0)
    }

    pub fn is_skipped(&self) -> bool {
        self.annotation(terms::SKIP) == Some("true")
    }

    /// Whether two versions of an object give the same groups.
    pub fn has_same_terms(&self, other: &Workload) -> bool {
        self.meta.uid == other.meta.uid
            && self.meta.labels == other.meta.labels
            && self.meta.annotations == other.meta.annotations
            && self.owner() == other.owner()
            && self.spec == other.spec
    }
}
