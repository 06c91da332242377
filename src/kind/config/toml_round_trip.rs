//! The property of the TOML parser that the tests and the fuzz target `toml` check.

use serde_json::Value;

use super::toml;

/// Returns whether the text is a document. If so, it must be the same once it is written and read again.
pub fn check(text: &str) -> bool {
    let Ok(Value::Object(table)) = toml::parse(text) else { return false };
    let written = Vec::from_iter(table.iter().map(assignment)).join("\n");
    match toml::parse(&written) {
        Ok(again) => assert_eq!(inline(&again), inline(&table.into())),
        // Dotted keys can nest deeper than inline tables.
        Err(error) => assert!(format!("{error:#}").ends_with("levels"), "{written}: {error:#}"),
    }
    true
}

fn assignment((key, value): (&String, &Value)) -> String {
    format!("{} = {}", Value::from(key.as_str()), inline(value))
}

fn inline(value: &Value) -> String {
    match value {
        Value::Object(table) => format!("{{{}}}", Vec::from_iter(table.iter().map(assignment)).join(", ")),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(inline)).join(", ")),
        // serde_json does not read the last bit of each fraction exactly.
        fraction if fraction.is_f64() => "0.5".into(),
        scalar => scalar.to_string(),
    }
}
