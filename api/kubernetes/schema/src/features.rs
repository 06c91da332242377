//! Feature gates: which features of Kubernetes are on.

pub use kelson_kinds::features::{Feature, FeatureGates, Gate, GateError, enabled};
use kelson_tree::change_plain;
use serde_json::Value;

/// Removes the fields of disabled features from an object of a built-in kind. `old` is the object that it replaces.
pub fn drop_disabled_fields(kind: &str, new: &mut Value, old: Option<&Value>) {
    change_plain(new, |new| kelson_kinds::features::drop_disabled_fields(kind, new, crate::tree(old).as_ref()));
}
