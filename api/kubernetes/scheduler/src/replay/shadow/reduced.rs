//! Objects of any kind, without the fields that change often, are large, or can be secret.

use std::sync::Arc;

use kelson_objects::Object;
use kelson_objects::core::Pod;
use kelson_objects::resource::ResourceClaim;
use kelson_wire::kube::{Keyed, ObjectMeta};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::replay::dates::rfc3339;
use crate::view::PREEMPTED;

/// The fields that the scheduler reads of a container, and of the status of any kind.
const CONTAINER_FIELDS: [&str; 6] = ["name", "image", "resources", "ports", "restartPolicy", "restartPolicyRules"];
const STATUS_FIELDS: [&str; 13] = [
    "allocatable",
    "declaredFeatures",
    "images",
    "phase",
    "startTime",
    "resourceClaimStatuses",
    "extendedResourceClaimStatus",
    "allocation",
    "reservedFor",
    "devices",
    "capacity",
    "disruptionsAllowed",
    "disruptedPods",
];
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

#[derive(Debug)]
pub(super) struct Reduced {
    /// Without labels and annotations, which `text` has.
    meta: ObjectMeta,
    /// JSON. It is the same for two versions that differ only in what was removed.
    pub text: Arc<str>,
    /// The object is a ResourceClaim with devices.
    pub is_allocated: bool,
    /// Meaningless for other kinds.
    pub pod: PodFacts,
}

#[derive(Debug)]
pub(super) struct PodFacts {
    /// Empty if the pod is not bound.
    pub node: Arc<str>,
    pub has_ended: bool,
    pub is_gated: bool,
    pub is_preempted: bool,
    /// `status.startTime`, in milliseconds since 1970.
    pub started: Option<u64>,
}

impl Keyed for Reduced {
    fn meta(&self) -> &ObjectMeta {
        &self.meta
    }
}

impl<'de> Deserialize<'de> for Reduced {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Reduced, D::Error> {
        let mut object = Pod::from(Value::deserialize(deserializer)?);
        let mut meta = ObjectMeta::deserialize(object.metadata().json()).map_err(serde::de::Error::custom)?;
        meta.labels.clear();
        meta.annotations.clear();
        let status = object.status();
        let pod = PodFacts {
            node: object.spec().node_name().into(),
            has_ended: matches!(status.phase(), "Succeeded" | "Failed"),
            is_gated: !object.spec().scheduling_gates().is_empty(),
            is_preempted: status.conditions().iter().any(|one| one.reason() == PREEMPTED && one.status() == "True"),
            started: status.start_time().and_then(rfc3339),
        };
        let is_allocated = ResourceClaim::of(object.json()).status().allocation().json().is_object();

        if object.metadata().annotations().contains_key(LAST_APPLIED) {
            object.metadata_mut().annotations_mut().remove(LAST_APPLIED);
        }
        let mut object = Value::from(object);
        retain(object.get_mut("metadata"), &|field| !matches!(field, "managedFields" | "resourceVersion"));
        retain(object.get_mut("status"), &|field| STATUS_FIELDS.contains(&field));
        reduce_containers(&mut object);
        Ok(Reduced { meta, text: object.to_string().into(), is_allocated, pod })
    }
}

fn retain(object: Option<&mut Value>, is_kept: &dyn Fn(&str) -> bool) {
    if let Some(Value::Object(fields)) = object {
        fields.retain(|field, _| is_kept(field));
    }
}

/// Workloads have containers at any depth.
fn reduce_containers(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(reduce_containers),
        Value::Object(fields) => {
            for (field, value) in fields {
                match (field.as_str(), value) {
                    ("containers" | "initContainers" | "ephemeralContainers", Value::Array(containers)) => {
                        containers.iter_mut().for_each(|one| retain(Some(one), &|key| CONTAINER_FIELDS.contains(&key)));
                    }
                    (_, value) => reduce_containers(value),
                }
            }
        }
        _ => {}
    }
}
