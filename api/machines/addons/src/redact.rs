//! Keeps the values of a manifest out of its error, which reaches the log, health checks and support bundles.

use kelson_process::redact::REDACTED;
use serde_json::Value;

/// Shorter values would match ordinary words.
const MIN_VALUE_BYTES: usize = 6;
/// Fields that identify an object or an item of a list.
const IDENTIFIERS: [&str; 4] = ["apiVersion", "kind", "name", "namespace"];

/// The first line of an error, without any value of `manifest`. Further lines are a diff with the stored object.
pub fn without_values_of(manifest: &Value, message: &str) -> String {
    let mut values = Vec::new();
    collect(manifest, &mut values);
    // One value can contain another, so the longest go first.
    values.sort_unstable_by_key(String::len);
    let line = message.lines().next().unwrap_or_default().to_owned();
    let long = values.iter().rev().filter(|value| value.len() >= MIN_VALUE_BYTES);
    long.fold(line, |line, value| line.replace(value.as_str(), REDACTED))
}

fn collect(value: &Value, values: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            let others = fields.iter().filter(|(name, _)| !IDENTIFIERS.contains(&name.as_str()));
            others.for_each(|(_, field)| collect(field, values));
        }
        Value::Array(items) => items.iter().for_each(|item| collect(item, values)),
        Value::String(text) => {
            values.extend(text.lines().map(String::from));
            values.push(value.to_string());
        }
        other => values.push(other.to_string()),
    }
}
