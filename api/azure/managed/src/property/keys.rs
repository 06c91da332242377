//! Merges the JSON properties of a request into stored ones.

use serde_json::{Map, Value};

/// Renames the keys that differ from `name` in letter case only.
pub fn respell_key(fields: &mut Map<String, Value>, name: &str) {
    let others: Vec<String> =
        fields.keys().filter(|key| *key != name && key.eq_ignore_ascii_case(name)).cloned().collect();
    for key in others {
        if let Some(value) = fields.remove(&key) {
            overlay(fields, name, &value);
        }
    }
}

/// Settings are merged at their first level, so that a client that knows fewer of them keeps the others.
pub fn overlay(properties: &mut Map<String, Value>, name: &str, value: &Value) {
    match (properties.get_mut(name), value) {
        (_, Value::Null) => {}
        (Some(Value::Object(known)), Value::Object(new)) => {
            let given = new.iter().filter(|(_, value)| !value.is_null());
            known.extend(given.map(|(key, value)| (key.clone(), value.clone())));
        }
        _ => {
            properties.insert(name.into(), value.clone());
        }
    }
}
