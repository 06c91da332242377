//! Warnings about parts of schemas that have no effect.

use std::collections::HashSet;

use kelson_tree::Value;

use crate::custom::formats::{is_in_version, is_known};
use crate::validate::read::{child, list, text};
use crate::versions::since;

/// The warnings about a definition; none about what `old` has too.
pub fn warnings(definition: &Value, old: Option<&Value>) -> Vec<String> {
    let mut seen: HashSet<String> = old.map(all).unwrap_or_default().into_iter().collect();
    all(definition).into_iter().filter(|warning| seen.insert(warning.clone())).collect()
}

fn all(definition: &Value) -> Vec<String> {
    let mut found = Vec::new();
    for version in list(child(definition, "spec"), "versions") {
        collect(child(child(version, "schema"), "openAPIV3Schema"), &mut found);
    }
    found
}

fn collect(schema: &Value, found: &mut Vec<String>) {
    let format = text(schema, "format");
    let kind = text(schema, "type");
    let is_checked = is_known(format, kind) && is_in_version(format);
    if !format.is_empty() && !is_checked && since(if kind == "string" { 34 } else { 36 }) {
        found.push(format!("unrecognized format {format:?}"));
    }
    let item = text(child(schema, "items"), "type");
    if schema["x-kubernetes-list-type"] == "set" && matches!(item, "object" | "array") && since(37) {
        let detail = "is not supported by server-side apply or CEL validation rules";
        found.push(format!("x-kubernetes-list-type: set for items of type {item:?} {detail}"));
    }

    let properties = schema.get("properties").and_then(Value::as_object).into_iter().flat_map(|map| map.values());
    let inner = ["items", "not", "additionalProperties"].into_iter().filter_map(|name| schema.get(name));
    let combined = ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|name| list(schema, name));
    inner.chain(combined).chain(properties).for_each(|inner| collect(inner, found));
}
