//! JSON patches, merge patches and strategic merge patches.

use kelson_kinds::patch;
pub use kelson_kinds::patch::{MAX_JSON_COPY_BYTES, MAX_JSON_OPERATIONS, PatchError};
use serde_json::Value;

use crate::schema::Type;

/// A value as Go prints it: `map[a:1 b:[x y]]`.
pub fn go_text(value: &Value) -> String {
    patch::go_text(&value.into())
}

/// Applies a merge patch: maps merge, `null` deletes, everything else replaces. Unlike RFC 7386, Kubernetes
/// also drops the null members of maps within a new list.
///
/// # Errors
/// If the patch is no object or array.
pub fn merge(object: Value, patch: Value) -> Result<Value, PatchError> {
    patch::merge(object.into(), patch.into()).map(Value::from)
}

/// Applies a strategic merge patch to an object of that kind.
///
/// # Errors
/// If the patch is malformed, or merges lists without naming the elements by their keys.
pub fn strategic(object: Value, patch: Value, ty: &'static Type) -> Result<Value, PatchError> {
    patch::strategic(object.into(), patch.into(), ty).map(Value::from)
}

/// Applies a JSON patch.
///
/// # Errors
/// If the patch is malformed, has too many operations or does not apply.
pub fn json(object: Value, patch: Value) -> Result<Value, PatchError> {
    Ok(patch::apply_json(object.into(), patch.into())?.into())
}
