//! The fields that pages read of objects whose kind is only known at run time.

use kelson_objects::core::PodTemplateSpec;
use kelson_objects::meta::{ListMeta, ObjectMeta};
use kelson_objects::{List, Object, json_object};
use serde_json::Value;

#[json_object]
pub struct AnyObject {
    api_version: String,
    kind: String,
    metadata: ObjectMeta,
    spec: AnySpec,
    status: AnyStatus,
    /// Of a PodTemplate.
    template: PodTemplateSpec,
}

#[json_object]
pub struct AnySpec {
    replicas: Option<i64>,
    /// A map of labels or a label selector, depending on the kind.
    selector: Value,
    template: PodTemplateSpec,
    job_template: AnyObject,
}

#[json_object]
pub struct AnyStatus {
    conditions: List<Condition>,
}

/// Each kind has at most one of the last three times.
#[json_object]
pub struct Condition {
    r#type: String,
    status: String,
    reason: String,
    message: String,
    last_transition_time: String,
    last_heartbeat_time: String,
    last_probe_time: String,
    last_update_time: String,
}

#[json_object]
pub struct AnyList {
    api_version: String,
    kind: String,
    metadata: ListMeta,
    items: List<AnyObject>,
}

impl AnyObject {
    /// The object as a type of its kind.
    pub fn cast<T: Object>(&self) -> &T {
        T::of(self.json())
    }

    pub fn condition(&self, kind: &str) -> Option<&Condition> {
        self.status().conditions().iter().find(|condition| condition.r#type() == kind)
    }
}
