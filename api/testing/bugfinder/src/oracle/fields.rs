//! An object as a flat map of paths, and the fields that no run compares.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::mask::mask;
use super::names::ObjectName;
use super::secrets::{HIDDEN, digest};

/// The values at each path, such as `status.conditions[Ready].reason`. Elements of a list that have no name or type
/// are scalars that share a path, or objects with their position between two [`POSITION`] marks.
pub(super) type Fields = BTreeMap<String, Vec<String>>;

/// The path that marks a deleted object.
pub(super) const DELETION: &str = "metadata.deletionTimestamp";

const POSITION: char = '\u{1}';

/// Paths that identify an object, or record how it reached its state.
const BOOKKEEPING: &[&str] = &[
    "apiVersion",
    "metadata.name",
    "metadata.namespace",
    "metadata.generateName",
    "metadata.annotations.kubectl.kubernetes.io/last-applied-configuration",
    "metadata.annotations.deployment.kubernetes.io/revision",
    "metadata.annotations.deployment.kubernetes.io/revision-history",
    "metadata.annotations.endpoints.kubernetes.io/last-change-trigger-time",
];

/// Ends of paths, in lower case, whose values count writes.
const COUNTERS: &[&str] = &["resourceversion", "observedgeneration", ".generation", "-generation", "/generation"];

/// Ends of paths whose values the cluster allocates, or which follow from the choice of a node.
const ALLOCATED: &[&str] = &[
    ".nodePort",
    ".healthCheckNodePort",
    ".containerID",
    "endpoints.zone",
    "loadBalancer.ingress.ip",
    "labels.topology.kubernetes.io/zone",
    "spec.nodeAffinity.required.nodeSelectorTerms.matchExpressions.values",
];

pub(super) fn flatten(object: &Value) -> Fields {
    let mut fields = Fields::new();
    collect(object, "", &mut fields);
    fields
}

fn collect(value: &Value, path: &str, fields: &mut Fields) {
    let mut add = |text: String| fields.entry(path.to_owned()).or_default().push(text);
    match value {
        _ if matches!(path, "metadata.managedFields" | "metadata.resourceVersion") => {}
        Value::Null => {}
        Value::String(text) => add(text.clone()),
        Value::Bool(_) | Value::Number(_) => add(value.to_string()),
        // A schema can have 100,000 fields.
        Value::Object(_) if path.ends_with(".openAPIV3Schema") => add(digest(value.to_string().as_bytes()).to_string()),
        // An empty rule or selector allows everything, and an absent one nothing.
        Value::Object(members) if members.is_empty() && path.starts_with("spec.") && !path.contains(".metadata") => {
            add("{}".to_owned())
        }
        Value::Object(members) => {
            let separator = if path.is_empty() { "" } else { "." };
            for (key, member) in members {
                collect(member, &format!("{path}{separator}{key}"), fields);
            }
        }
        // The order of a command line matters.
        Value::Array(_) if path.ends_with(".args") || path.ends_with(".command") => add(value.to_string()),
        Value::Array(elements) => {
            if path.ends_with(".initContainers") {
                add(Vec::from_iter(elements.iter().filter_map(element_key)).join(", "));
            }
            for (position, element) in elements.iter().enumerate() {
                match element_key(element) {
                    Some(key) => collect(element, &format!("{path}[{key}]"), fields),
                    None if element.is_object() => {
                        collect(element, &format!("{path}{POSITION}{position}{POSITION}"), fields)
                    }
                    None => collect(element, path, fields),
                }
            }
        }
    }
}

fn element_key(element: &Value) -> Option<&str> {
    ["name", "type"].iter().find_map(|key| element.get(key)?.as_str())
}

pub(super) fn without_positions(path: &str) -> String {
    path.split(POSITION).step_by(2).collect()
}

/// The paths of the unnamed list elements that contain a field.
pub(super) fn elements(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices(POSITION).skip(1).step_by(2).map(|(at, _)| &path[..=at])
}

pub(super) fn first<'a>(fields: &'a Fields, path: &str) -> Option<&'a str> {
    fields.get(path)?.first().map(String::as_str)
}

pub(super) fn differing<'a>(left: &'a Fields, right: &'a Fields) -> Vec<&'a str> {
    let paths = left.keys().chain(right.keys().filter(|path| !left.contains_key(*path)));
    paths.map(String::as_str).filter(|path| left.get(*path) != right.get(*path)).collect()
}

/// Tools copy a whole Secret into its annotations.
pub(super) fn is_secret(object: &ObjectName, path: &str) -> bool {
    object.is_core("Secret") && (path.starts_with("data.") || path.starts_with("metadata.annotations."))
}

/// The fields without what is incidental in any cluster, and with digests for the values of a Secret.
pub(super) fn normalize(object: &ObjectName, fields: &Fields, nodes: &BTreeSet<String>) -> Fields {
    let mut normal = Fields::new();
    for (path, values) in fields {
        let plain = without_positions(path);
        let lower_case = plain.to_ascii_lowercase();
        let is_counter = !path.starts_with("data.") && COUNTERS.iter().any(|end| lower_case.ends_with(end));
        if is_counter || BOOKKEEPING.contains(&path.as_str()) {
            continue;
        }

        let values = values.iter().map(|value| {
            if is_secret(object, path) && !value.is_empty() {
                format!("{HIDDEN}{}", digest(mask(value, nodes).as_bytes()))
            } else if ALLOCATED.iter().any(|end| plain.ends_with(end)) {
                "<allocated>".to_owned()
            } else {
                mask(value, nodes)
            }
        });
        normal.entry(mask(path, nodes)).or_default().extend(values);
    }

    let path = "status.observedGeneration";
    if let Some((observed, generation)) = first(fields, path).zip(first(fields, "metadata.generation")) {
        let progress = if observed == generation { "<current>" } else { "<outdated>" };
        normal.insert(path.to_owned(), vec![progress.to_owned()]);
    }
    normal
}
