//! Reading of objects whose type is only known at run time. A missing field reads as empty.

use kelson_wire::kube::LabelSelector;
use serde_json::Value;

/// A field that is a string.
pub fn text<'a>(value: &'a Value, name: &str) -> &'a str {
    value[name].as_str().unwrap_or_default()
}

/// The items of a list.
pub fn items(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// The keys and values of a map.
pub fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// A value as text.
pub fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Removes a field of a map, and returns it.
pub fn take(value: &mut Value, name: &str) -> Value {
    value.as_object_mut().and_then(|fields| fields.remove(name)).unwrap_or_default()
}

/// The condition of a type in the status of an object.
pub fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    items(&object["status"]["conditions"]).iter().find(|condition| text(condition, "type") == kind)
}

/// A selector as the parameter `labelSelector` takes it.
pub fn selector_text(selector: &LabelSelector) -> String {
    let labels = selector.match_labels.iter().map(|(key, value)| format!("{key}={value}"));
    let expressions = selector.match_expressions.iter().map(|one| match one.operator.as_str() {
        "Exists" => one.key.clone(),
        "DoesNotExist" => format!("!{}", one.key),
        operator => format!("{} {} ({})", one.key, operator.to_lowercase(), one.values.join(",")),
    });
    labels.chain(expressions).collect::<Vec<_>>().join(",")
}
