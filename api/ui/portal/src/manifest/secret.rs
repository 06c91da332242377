//! Keeps the values of Secrets off a page until the user asks for them.

use base64::Engine as _;
use serde_json::Value;

pub fn is_secret(object: &Value) -> bool {
    object["apiVersion"] == "v1" && object["kind"] == "Secret"
}

/// The content of a value in base64.
pub fn secret_bytes(value: &Value) -> Vec<u8> {
    base64::engine::general_purpose::STANDARD.decode(value.as_str().unwrap_or_default()).unwrap_or_default()
}

/// An object with marks in the place of secret values. The marks say which values differ from those of `before`.
pub fn without_secrets(object: &Value, before: Option<&Value>) -> Value {
    let mut shown = object.clone();
    if !is_secret(object) {
        return shown;
    }
    for field in ["data", "stringData"] {
        for (key, value) in shown.get_mut(field).and_then(Value::as_object_mut).into_iter().flatten() {
            let is_changed = before.is_some_and(|before| before[field][key] != *value);
            *value = if is_changed { "(hidden, changed)" } else { "(hidden)" }.into();
        }
    }
    // Tools such as `kubectl apply` keep a copy of the whole object in an annotation.
    for value in shown
        .pointer_mut("/metadata/annotations")
        .and_then(Value::as_object_mut)
        .into_iter()
        .flat_map(|all| all.values_mut())
    {
        if value.as_str().is_some_and(|text| text.contains("\"data\"") || text.contains("\"stringData\"")) {
            *value = "(hidden)".into();
        }
    }
    shown
}
