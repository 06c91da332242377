//! The annotation of client-side apply, which lets kubectl move to server-side apply and back.

use kelson_tree::Value;

use super::compare::compare;
use super::configuration;
use super::merge::field_set;
use super::set::{FieldSet, go_json};
use super::typed::TypeRef;

/// The only manager for which the annotation counts.
pub const MANAGER: &str = "kubectl";
pub const ANNOTATION: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// Bytes of the names and values of an object's annotations at most.
const MAX_ANNOTATIONS: usize = 256 << 10;

fn annotation(object: &Value) -> &str {
    object["metadata"]["annotations"][ANNOTATION].as_str().unwrap_or_default()
}

/// Whether an object was written by client-side apply.
pub fn is_present(object: &Value) -> bool {
    !annotation(object).is_empty()
}

/// The fields that still have the values of the last client-side apply. kubectl takes them without a conflict.
pub fn unchanged_fields(live: &Value, ty: TypeRef<'_>) -> FieldSet {
    let config: Value = serde_json::from_str(annotation(live)).unwrap_or_default();
    if config["apiVersion"] != live["apiVersion"] || configuration::check(&config, ty).is_err() {
        return FieldSet::default();
    }
    let changes = compare(&config, live, ty);
    let mut fields = field_set(&config, ty);
    fields.subtract(&changes.written);
    fields.subtract(&changes.removed);
    fields
}

/// Writes a configuration into the annotation, if the object has one. The annotation is removed if it does not fit.
pub fn refresh(object: &mut Value, config: &Value) {
    if !is_present(object) {
        return;
    }
    let mut config = config.clone();
    if let Some(Value::Object(annotations)) = config.pointer_mut("/metadata/annotations") {
        annotations.remove(ANNOTATION);
    }
    let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations") else { return };
    annotations.insert(ANNOTATION.into(), format!("{}\n", go_json(&config)).into());
    let size: usize = annotations.iter().map(|(name, value)| name.len() + value.as_str().map_or(0, str::len)).sum();
    if size > MAX_ANNOTATIONS {
        annotations.remove(ANNOTATION);
    }
}
