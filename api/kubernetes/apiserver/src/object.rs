//! Access to the members and the metadata of an object.

pub(crate) use kelson_kinds::table::selector_text;
use kelson_tree::{Map, Value, json};

use crate::nesting::MAX_STORED;
use crate::status::{ApiResult, StatusError};

/// The string at a JSON pointer, empty if there is none.
pub(crate) fn text_at<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// The list at a JSON pointer, empty if there is none.
pub(crate) fn list_at<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    value.pointer(pointer).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
}

/// A string member of `metadata`, empty if it is absent.
pub(crate) fn metadata_text<'a>(value: &'a Value, field: &str) -> &'a str {
    value.get("metadata").and_then(|metadata| metadata.get(field)).and_then(Value::as_str).unwrap_or("")
}

/// `metadata` as a map, created if it is absent. `value` must be an object.
pub(crate) fn metadata_mut(value: &mut Value) -> ApiResult<&mut Map> {
    let broken = || StatusError::internal("the object has no metadata");
    let map = value.as_object_mut().ok_or_else(broken)?;
    // `Map::entry` would allocate the key each time.
    if !map.contains_key("metadata") {
        map.insert("metadata".into(), json!({}));
    }
    map.get_mut("metadata").and_then(Value::as_object_mut).ok_or_else(broken)
}

/// A uid for a new object.
pub(crate) fn new_uid() -> String {
    uuid::Builder::from_random_bytes(rand::random()).into_uuid().to_string()
}

/// Whether a list in `metadata` has entries.
pub(crate) fn has_finalizers(value: &Value) -> bool {
    value["metadata"]["finalizers"].as_array().is_some_and(|list| !list.is_empty())
}

/// The finalizers of the garbage collector.
pub(crate) const ORPHAN: &str = "orphan";
pub(crate) const FOREGROUND: &str = "foregroundDeletion";

/// A list of finalizers with this one of the garbage collector's, or with none of them. Null if it is empty.
pub(crate) fn with_collector_finalizer(finalizers: &Value, wanted: Option<&str>) -> Value {
    let mut finalizers: Vec<Value> = finalizers.as_array().cloned().unwrap_or_default();
    finalizers.retain(|one| wanted.is_some_and(|wanted| one == wanted) || (one != ORPHAN && one != FOREGROUND));
    if let Some(wanted) = wanted.filter(|wanted| !finalizers.iter().any(|one| one == wanted)) {
        finalizers.push(wanted.into());
    }
    if finalizers.is_empty() { Value::Null } else { Value::Array(finalizers.into()) }
}

/// [`with_collector_finalizer`] in the metadata of an object.
pub(crate) fn set_collector_finalizer(metadata: &mut Map, wanted: Option<&str>) {
    let finalizers = with_collector_finalizer(&metadata.remove("finalizers").unwrap_or_default(), wanted);
    if !finalizers.is_null() {
        metadata.insert("finalizers".into(), finalizers);
    }
}

/// Checks an object that is to be stored.
///
/// # Errors
/// 400 if it is deeper than [`MAX_STORED`].
pub(crate) fn check_depth(object: &Value) -> ApiResult<()> {
    if object.depth() <= MAX_STORED {
        return Ok(());
    }
    Err(StatusError::bad_request(format!(
        "the object is nested more than {MAX_STORED} levels deep: remove the nested value, or store it as a string"
    )))
}
