//! Any fields as names and values: tables for lists of records, ages for times, links for references.

use kelson_common::sort;
use kelson_objects::{Map, Object, json_object};
use maud::{Html, html};
use serde_json::Value;

use crate::format::{count, number, plain};
use crate::pages::parts::{grid, link};
use crate::request::Request;
use crate::{manifest, time};

/// Levels that are laid out. What is deeper is shown as YAML.
const MAX_DEPTH: usize = 4;
/// Items of a list that are shown at once, and at all.
const MAX_OPEN: usize = 12;
const MAX_ITEMS: usize = 500;
/// Columns of a list of records that is shown as a table.
const MAX_COLUMNS: usize = 6;
/// Bytes of a text that is shown at once.
const MAX_INLINE: usize = 200;

/// Fields whose keys are data and not names of fields.
const MAPS: &[&str] = &[
    "labels",
    "matchLabels",
    "nodeSelector",
    "selector",
    "requests",
    "limits",
    "capacity",
    "allocatable",
    "hard",
    "used",
    "overhead",
    "allocatedResources",
    "parameters",
    "volumeAttributes",
    "options",
    "extra",
    "max",
    "min",
    "default",
    "defaultRequest",
    "maxLimitRequestRatio",
];
/// Fields that the API server writes also when they are empty.
const ALWAYS_THERE: &[&str] = &["securityContext", "resources", "metadata", "annotations", "lastState", "loadBalancer"];

/// What the various references to an object have besides its name.
#[json_object]
struct Reference {
    kind: String,
    api_version: Option<String>,
    api_group: Option<String>,
    group: Option<String>,
    namespace: Option<String>,
}

/// The resource that a field, or the `name` in it, refers to.
fn referenced(field: &str) -> Option<&'static str> {
    Some(match field {
        "nodeName" | "nominatedNodeName" => "nodes",
        "namespace" => "namespaces",
        "serviceAccountName" | "serviceAccount" => "serviceaccounts",
        "secretName" | "secret" | "secrets" | "secretRef" | "secretKeyRef" | "imagePullSecrets" => "secrets",
        "configMap" | "configMapRef" | "configMapKeyRef" => "configmaps",
        "claimName" => "persistentvolumeclaims",
        "volumeName" => "persistentvolumes",
        "serviceName" | "service" => "services",
        "storageClassName" => "storageclasses",
        "priorityClassName" => "priorityclasses",
        "ingressClassName" => "ingressclasses",
        "runtimeClassName" => "runtimeclasses",
        _ => return None,
    })
}

/// `Pod IP` of `podIP`.
fn label(name: &str) -> String {
    match name {
        "uid" => return "UID".into(),
        "apiVersion" => return "API version".into(),
        _ => {}
    }
    let letters: Vec<char> = name.chars().collect();
    let is_upper = |at: usize| letters.get(at).is_some_and(char::is_ascii_uppercase);
    let is_lower = |at: usize| letters.get(at).is_some_and(char::is_ascii_lowercase);
    let mut label = String::new();
    for (at, letter) in letters.iter().enumerate() {
        // The `s` of `IPs` does not begin a word.
        let begins_word = is_upper(at) && is_lower(at + 1) && (at + 2 < letters.len() || letters[at + 1] != 's');
        if at > 0 && is_upper(at) && (!is_upper(at - 1) || begins_word) {
            label.push(' ');
        }
        label.push(match () {
            () if at == 0 => letter.to_ascii_uppercase(),
            () if begins_word => letter.to_ascii_lowercase(),
            () => *letter,
        });
    }
    label
}

fn is_scalar(value: &Value) -> bool {
    !value.is_object() && !value.is_array()
}

/// Lays out the fields of one object.
pub struct Fields<'a> {
    pub request: &'a Request,
    pub namespace: &'a str,
    /// Fields of custom resources keep their names, and only `kind` with `name` is taken as a reference.
    pub is_custom: bool,
}

impl Fields<'_> {
    /// All fields of a map.
    pub fn all(&self, value: &Value) -> Html {
        html! { @if value.is_object() { (self.map("", value, 0)) } @else if !value.is_null() { p { (self.value("", value, 0)) } } }
    }

    fn label(&self, name: &str) -> String {
        if self.is_custom || !name.chars().all(|letter| letter.is_ascii_alphanumeric()) {
            name.into()
        } else {
            label(name)
        }
    }

    fn map(&self, field: &str, map: &Value, depth: usize) -> Html {
        let is_empty = |name: &str, value: &Value| {
            value.is_null() || ALWAYS_THERE.contains(&name) && value.as_object().is_some_and(|map| map.is_empty())
        };
        // Name and state come first.
        let filled = Map::<Value>::of(map).iter().filter(|(name, value)| !is_empty(name, value));
        let (mut shown, others): (Vec<_>, Vec<_>) = filled.partition(|(name, _)| matches!(*name, "name" | "state"));
        shown.extend(others);
        html! { @if !shown.is_empty() { dl.fields { @for (name, value) in shown {
            dt { (self.label(name)) } dd { (self.member(field, map, name, value, depth)) }
        } } } }
    }

    /// The field `name` of `map`, which is the value of `field`.
    fn member(&self, field: &str, map: &Value, name: &str, value: &Value, depth: usize) -> Html {
        match value.as_str().filter(|_| name == "name") {
            Some(target) => link(self.reference(field, map, target), target),
            None => self.value(name, value, depth + 1),
        }
    }

    /// Address of the object that a field refers to. `map` may have its kind and namespace.
    pub fn reference(&self, field: &str, map: &Value, name: &str) -> Option<String> {
        let resources = &self.request.resources;
        let reference = Reference::of(map);
        let resource = match (reference.kind(), reference.api_version(), reference.api_group().or(reference.group())) {
            ("", ..) => resources.named(referenced(field).filter(|_| !self.is_custom)?),
            (kind, Some(version), _) => resources.of_kind(version, kind),
            (kind, None, Some(group)) => resources.of_kind(&format!("{group}/"), kind),
            (kind, None, None) => resources.0.iter().find(|resource| resource.kind == kind),
        }?;
        let namespace = reference.namespace().unwrap_or(self.namespace);
        (!name.is_empty() && (!resource.namespaced || !namespace.is_empty()))
            .then(|| resource.object_url(namespace, name))
    }

    fn value(&self, field: &str, value: &Value, depth: usize) -> Html {
        match value {
            Value::String(text) => self.text(field, text),
            Value::Array(items) if items.is_empty() => html! { span.muted { "none" } },
            Value::Object(map) if map.is_empty() => {
                html! { span.muted { @if field.to_lowercase().ends_with("selector") { "everything" } @else { "{}" } } }
            }
            Value::Array(_) | Value::Object(_) if depth > MAX_DEPTH => long_text(&manifest::print(value)),
            Value::Array(items) => self.list(field, items, depth),
            Value::Object(map) if field == "annotations" => html! {
                @for (key, value) in map { div.annotation { code { (key) } " " (self.value("", value, depth + 1)) } }
            },
            Value::Object(map) if MAPS.contains(&field) && map.values().all(is_scalar) => html! {
                @for (key, value) in map { span.label { (key) "=" (plain(value)) } " " }
            },
            Value::Object(_) => self.map(field, value, depth),
            other => html! { (plain(other)) },
        }
    }

    fn text(&self, field: &str, text: &str) -> Html {
        let now = self.request.now;
        match time::parse(text) {
            Some(at) if at <= now => {
                html! { (time::minute(at)) " UTC " span.muted { "(" (time::age(at, now)) " ago)" } }
            }
            _ if text.len() > MAX_INLINE || text.contains('\n') => long_text(text),
            _ if text.is_empty() => html! { span.muted { "\"\"" } },
            _ => link(self.reference(field, &Value::Null, text), text),
        }
    }

    fn list(&self, field: &str, all: &[Value], depth: usize) -> Html {
        let items = &all[..all.len().min(MAX_ITEMS)];
        let is_cell =
            |value: &Value| is_scalar(value) || value.as_array().is_some_and(|items| items.iter().all(is_scalar));
        let mut names: Vec<&str> = items.iter().flat_map(|item| Map::<Value>::of(item).keys()).collect();
        sort::by_key(&mut names, |name| (!matches!(*name, "name" | "key" | "type"), *name));
        names.dedup();
        let is_flat = items.iter().all(|item| item.as_object().is_some_and(|map| map.values().all(is_cell)));
        let shown = if items.iter().all(is_scalar) {
            html! { @for item in items { span.label { @if item == "" { "\"\"" } @else { (plain(item)) } } " " } }
        } else if is_flat && (1..=MAX_COLUMNS).contains(&names.len()) {
            let labels: Vec<String> = names.iter().map(|name| self.label(name)).collect();
            let columns: Vec<(&str, &str)> = labels.iter().map(|label| (label.as_str(), "")).collect();
            let rows = html! { @for item in items { tr { @for name in &names { td { (self.member(field, item, name, &item[*name], 0)) } } } } };
            grid(&self.label(field), &columns, &rows)
        } else {
            html! { @for item in items { div.item { (self.value(field, item, depth)) } } }
        };
        html! {
            @if all.len() > MAX_OPEN && field != "rules" { details { summary { (count(all.len(), "item")) } (shown) } } @else { (shown) }
            @if all.len() > items.len() { p.muted { "The YAML has " (number(all.len() - items.len())) " more." } }
        }
    }
}

/// A text in a box; a long one opens on request.
pub fn long_text(text: &str) -> Html {
    let lines = text.lines().count();
    let shown = html! { pre tabindex="0" { "\n" (text) } };
    let size = if lines > 1 { count(lines, "line") } else { count(text.len(), "byte") };
    html! { @if lines > MAX_OPEN || text.len() > MAX_INLINE * 4 { details { summary { (size) } (shown) } } @else { (shown) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_fields_become_words() {
        let names = ["restartPolicy", "podIP", "podIPs", "hostPID", "nonResourceURLs", "systemUUIDName", "a", "isAs"];
        let labels =
            ["Restart policy", "Pod IP", "Pod IPs", "Host PID", "Non resource URLs", "System UUID name", "A", "Is As"];
        assert_eq!(names.map(label), labels);
    }
}
