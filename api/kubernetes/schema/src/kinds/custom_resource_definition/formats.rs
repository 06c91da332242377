//! Warnings about formats of schemas that nothing checks.

use std::collections::HashSet;

use serde_json::Value;

use crate::custom::formats::is_known;
use crate::validate::read::{child, list, text};

/// The warnings about a definition; none about what `old` has too.
pub fn warnings(definition: &Value, old: Option<&Value>) -> Vec<String> {
    let mut seen: HashSet<&str> = old.map(unknown_formats).unwrap_or_default().into_iter().collect();
    let new = unknown_formats(definition).into_iter().filter(|format| seen.insert(format));
    new.map(|format| format!("unrecognized format {format:?}")).collect()
}

fn unknown_formats(definition: &Value) -> Vec<&str> {
    let mut found = Vec::new();
    for version in list(child(definition, "spec"), "versions") {
        collect(child(child(version, "schema"), "openAPIV3Schema"), &mut found);
    }
    found
}

fn collect<'a>(schema: &'a Value, found: &mut Vec<&'a str>) {
    let format = text(schema, "format");
    if !format.is_empty() && !is_known(format, text(schema, "type")) {
        found.push(format);
    }
    let properties = schema.get("properties").and_then(Value::as_object).into_iter().flat_map(|map| map.values());
    let inner = ["items", "not", "additionalProperties"].into_iter().filter_map(|name| schema.get(name));
    let combined = ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|name| list(schema, name));
    inner.chain(combined).chain(properties).for_each(|inner| collect(inner, found));
}
