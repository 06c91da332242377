//! Cells that are read from a parsed object, by JSON pointers: for kinds that are listed rarely.

use std::time::SystemTime;

use kelson_tree::Value;
use kelson_wire::kube::meta::LabelSelector;
use serde::Deserialize;

use super::duration;

/// An object and the time from which ages count.
pub(crate) struct Row<'a> {
    pub object: &'a Value,
    pub now: SystemTime,
}

/// The text at a JSON pointer; empty if there is none.
pub(crate) fn text_at<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

impl Row<'_> {
    pub fn name(&self) -> Value {
        self.text("/metadata/name")
    }

    pub fn text(&self, pointer: &str) -> Value {
        text_at(self.object, pointer).into()
    }

    /// A value as text, or another text where it is absent.
    pub fn or(&self, pointer: &str, other: &str) -> Value {
        match self.object.pointer(pointer) {
            Some(Value::String(text)) if !text.is_empty() => text.as_str().into(),
            Some(Value::Number(number)) => number.to_string().into(),
            _ => other.into(),
        }
    }

    pub fn number(&self, pointer: &str) -> Value {
        self.object.pointer(pointer).and_then(Value::as_i64).unwrap_or(0).into()
    }

    pub fn flag(&self, pointer: &str) -> bool {
        self.object.pointer(pointer) == Some(&Value::Bool(true))
    }

    pub fn list(&self, pointer: &str) -> &[Value] {
        self.object.pointer(pointer).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
    }

    pub fn count(&self, pointer: &str) -> Value {
        self.list(pointer).len().into()
    }

    pub fn strings(&self, pointer: &str, separator: &str) -> String {
        self.list(pointer).iter().filter_map(Value::as_str).collect::<Vec<_>>().join(separator)
    }

    pub fn join(&self, pointers: &[&str], separator: &str) -> Value {
        pointers.iter().map(|pointer| text_at(self.object, pointer)).collect::<Vec<_>>().join(separator).into()
    }

    /// The time since a timestamp.
    pub fn since(&self, pointer: &str) -> Value {
        duration::since(self.object.pointer(pointer).and_then(Value::as_str), self.now).into()
    }

    /// `a=b,c=d`.
    pub fn map(&self, pointer: &str, empty: &str) -> Value {
        let map = self.object.pointer(pointer).and_then(Value::as_object);
        let terms: Vec<String> = map
            .into_iter()
            .flatten()
            .map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default()))
            .collect();
        if terms.is_empty() { empty.into() } else { terms.join(",").into() }
    }

    pub fn selector(&self, pointer: &str) -> Value {
        let selector = self.object.pointer(pointer).and_then(|selector| LabelSelector::deserialize(selector).ok());
        let text = selector.as_ref().map(selector_text).unwrap_or_default();
        if text.is_empty() { "<none>".into() } else { text.into() }
    }

    /// One field of all elements of a list, such as the images of containers.
    pub fn each(&self, pointer: &str, field: &str) -> Value {
        self.list(pointer).iter().map(|element| text_at(element, field)).collect::<Vec<_>>().join(",").into()
    }

    /// A condition of the status.
    pub fn condition(&self, kind: &str) -> Option<&Value> {
        self.list("/status/conditions").iter().find(|condition| condition["type"] == kind)
    }

    /// The name, marked if one of the annotations makes the object the default one.
    pub fn default_name(&self, annotations: &[&str]) -> Value {
        let name = text_at(self.object, "/metadata/name");
        let is_default = annotations.iter().any(|key| self.object["metadata"]["annotations"][key] == "true");
        if is_default { format!("{name} (default)").into() } else { name.into() }
    }
}

/// A selector in the form that queries take.
pub fn selector_text(selector: &LabelSelector) -> String {
    let mut terms: Vec<String> = selector.match_labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    for requirement in &selector.match_expressions {
        let mut values = requirement.values.clone();
        values.sort();
        let values = values.join(",");
        let key = &requirement.key;
        terms.push(match requirement.operator.as_str() {
            "In" => format!("{key} in ({values})"),
            "NotIn" => format!("{key} notin ({values})"),
            "DoesNotExist" => format!("!{key}"),
            _ => key.clone(),
        });
    }
    terms.sort_by_cached_key(|term| term.trim_start_matches('!').split([' ', '=']).next().map(str::to_owned));
    terms.join(",")
}
