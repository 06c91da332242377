//! Keeps the values of Secrets off a page until the user asks for them.

use base64::Engine as _;
use kelson_objects::Map;
use kelson_objects::core::Secret;
use serde_json::Value;

use crate::any_object::AnyObject;

pub fn is_secret(object: &AnyObject) -> bool {
    object.api_version() == "v1" && object.kind() == "Secret"
}

/// The content of a value in base64.
pub fn secret_bytes(value: &str) -> Vec<u8> {
    base64::engine::general_purpose::STANDARD.decode(value).unwrap_or_default()
}

/// An object with marks in the place of secret values. The marks say which values differ from those of `before`.
pub fn without_secrets(object: &AnyObject, before: Option<&AnyObject>) -> AnyObject {
    if !is_secret(object) {
        return object.clone();
    }
    let secret = object.cast::<Secret>();
    let mark = |field: fn(&Secret) -> &Map<String>, key: &str| {
        let is_changed = before.is_some_and(|before| field(before.cast()).get(key) != field(secret).get(key));
        if is_changed { "(hidden, changed)" } else { "(hidden)" }
    };

    let mut shown = secret.clone();
    for key in secret.data().keys() {
        shown.data_mut().insert(key, mark(Secret::data, key));
    }
    for key in secret.string_data().keys() {
        shown.string_data_mut().insert(key, mark(Secret::string_data, key));
    }
    // Tools such as `kubectl apply` keep a copy of the whole object in an annotation.
    for (key, text) in secret.metadata().annotations().iter() {
        if text.contains("\"data\"") || text.contains("\"stringData\"") {
            shown.metadata_mut().annotations_mut().insert(key, "(hidden)");
        }
    }
    AnyObject::from(Value::from(shown))
}
