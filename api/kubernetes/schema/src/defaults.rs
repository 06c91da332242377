//! Defaulting: what kube-apiserver adds to an object before it is validated and stored.

use kelson_kinds::defaults;
use kelson_tree::change_plain;
use serde_json::Value;

use crate::Subresource;
use crate::schema::Type;

/// Adds the defaults of its kind to a decoded object. Applying them twice changes nothing more.
pub fn apply(object: &mut Value, ty: &'static Type) {
    change_plain(object, |object| defaults::apply(object, ty));
}

/// Removes the empty lists and maps of a valid object, except those that `old` has: earlier releases stored them, also
/// in immutable fields. `old` is null for a new object.
pub fn remove_empty(object: &mut Value, old: &Value, ty: &Type) {
    change_plain(object, |object| defaults::remove_empty(object, &old.into(), ty));
}

/// Prepares a defaulted object for its creation; `metadata.name` and `metadata.uid` are already set.
pub fn prepare_create(object: &mut Value, ty: &'static Type) {
    change_plain(object, |object| defaults::prepare_create(object, ty));
}

/// Prepares a defaulted object for an update of the main resource (not of `/status`).
pub fn prepare_update(object: &mut Value, old: &Value, ty: &'static Type) {
    change_plain(object, |object| defaults::prepare_update(object, &old.into(), ty));
}

/// Prepares a defaulted object that was written through a subresource. The caller has restored the rest.
pub fn prepare_subresource(object: &mut Value, old: &Value, ty: &'static Type, written: Subresource) {
    change_plain(object, |object| defaults::prepare_subresource(object, &old.into(), ty, written));
}

/// Status of the APIService of an API that this server has itself.
pub fn local_availability() -> Value {
    defaults::local_availability().into()
}

/// Whether a new object is a Job without labels. Ask before it gets its defaults.
pub fn inherits_labels(object: &Value) -> bool {
    defaults::inherits_labels(&object.into())
}

/// Removes the labels that such a Job got as defaults, after admission has seen them. Its preparation copies them
/// again, together with the generated ones.
pub fn remove_inherited_labels(job: &mut Value) {
    change_plain(job, |job| defaults::remove_inherited_labels(job));
}

/// The quality of service class of a pod: `Guaranteed`, `Burstable` or `BestEffort`.
///
/// CPU and memory count. Guaranteed: every container has limits for both and requests equal to them.
pub fn qos_class(pod: &Value) -> &'static str {
    defaults::qos_class(&pod.into())
}
