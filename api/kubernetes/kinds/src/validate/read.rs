//! Reading decoded values: an absent field reads as its zero value, as it does in Go.

use kelson_tree::{Map, Value};

/// A string field; empty if absent.
pub fn text<'a>(value: &'a Value, name: &str) -> &'a str {
    value.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// An integer field.
pub(crate) fn int(value: &Value, name: &str) -> Option<i64> {
    value.get(name).and_then(Value::as_i64)
}

/// A boolean field; false if absent.
pub(crate) fn boolean(value: &Value, name: &str) -> bool {
    value.get(name).and_then(Value::as_bool).unwrap_or_default()
}

/// A list field; empty if absent.
pub fn list<'a>(value: &'a Value, name: &str) -> &'a [Value] {
    value.get(name).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
}

/// A map or structure field.
pub(crate) fn map<'a>(value: &'a Value, name: &str) -> Option<&'a Map> {
    value.get(name).and_then(Value::as_object)
}

/// A field that is a structure; null if absent, so that reading on finds nothing.
pub(crate) fn child<'a>(value: &'a Value, name: &str) -> &'a Value {
    value.get(name).unwrap_or(&Value::Null)
}

/// Whether a status has a condition of this type and value.
pub(crate) fn has_condition(status: &Value, kind: &str, value: &str) -> bool {
    list(status, "conditions").iter().any(|condition| condition["type"] == kind && condition["status"] == value)
}
