//! Proposes changes of an object's spec. The rules know types and Kubernetes' conventions, and no operator.

use std::collections::BTreeMap;

use kelson_common::sort;
use kelson_objects::{Map, Object, json_object};
use kelson_wire::kube::PatchKind;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Deepest field below `spec` that is changed, and deepest one that is added.
const MAX_DEPTH: usize = 8;
const MAX_ABSENT_DEPTH: usize = 2;
/// A larger number is no count of replicas that a run could afford.
const MAX_REPLICAS: i64 = 10;
/// Two more replicas keep an odd number odd, which a quorum needs.
const ADDED_REPLICAS: i64 = 2;
/// The words below are compared in lower case. These are endings of counts.
const COUNTS: [&str; 9] =
    ["replicas", "size", "count", "instances", "nodes", "members", "shards", "workers", "parallelism"];
/// Words in the path of a volume's size, which cannot shrink.
const STORAGE: [&str; 5] = ["storage", "volume", "disk", "persist", "capacity"];
const UNITS: [&str; 8] = ["Ki", "Mi", "Gi", "Ti", "k", "M", "G", "T"];
/// Endings of fields that select or name other objects, which a change would only miss.
const REFERENCES: [&str; 5] = ["selector", "affinity", "tolerations", "ref", "refs"];
/// Endings of texts that have a meaning which the schema does not show.
const IDENTIFIERS: [&str; 13] = [
    "name",
    "secret",
    "class",
    "namespace",
    "path",
    "url",
    "key",
    "kind",
    "version",
    "policy",
    "type",
    "protocol",
    "mode",
];

#[json_object]
struct Schema {
    #[json("type")]
    kind: String,
    properties: Map<Schema>,
    additional_properties: Schema,
    items: Schema,
    #[json("enum")]
    choices: Value,
    pattern: String,
    format: String,
    maximum: Option<f64>,
}

/// The kinds of changes. Those to which operators react with more work come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::check) enum Rule {
    Scale,
    Grow,
    Image,
    Toggle,
    Switch,
    Extend,
    Shorten,
    Stop,
    Raise,
    Edit,
}

/// Another value for one field.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::check) struct Change {
    pub rule: Rule,
    /// Keys and indices below `spec`. The last one is a key.
    path: Vec<String>,
    is_in_list: bool,
    /// Null if the field is absent.
    pub before: Value,
    pub after: Value,
    pub is_reversible: bool,
}

impl Change {
    pub fn field(&self) -> String {
        self.path.join(".")
    }

    /// The field as a JSON pointer into the object.
    pub fn pointer(&self) -> String {
        self.path.iter().fold("/spec".into(), |start, key| start + "/" + &key.replace('~', "~0").replace('/', "~1"))
    }

    /// The patch that gives the field a value. Null removes it.
    pub fn patch(&self, value: &Value) -> (PatchKind, Value) {
        // A merge patch replaces whole lists, and keeps the entries of a map that it does not name.
        if !self.is_in_list && !self.after.is_object() {
            let spec = self.path.iter().rfold(value.clone(), |inner, key| json!({key: inner}));
            return (PatchKind::Merge, json!({"spec": spec}));
        }
        let operation = match value {
            Value::Null => json!({"op": "remove", "path": self.pointer()}),
            _ => json!({"op": "add", "path": self.pointer(), "value": value}),
        };
        (PatchKind::Json, json!([operation]))
    }
}

/// The changes of `stored`, which is `sample` with its defaults. The best one of each rule comes before any second one.
pub(super) fn propose(sample: &Value, stored: &Value, schema: &Value, replicas_path: &str) -> Vec<Change> {
    let mut search = Search { replicas_path, path: Vec::new(), lists: 0, found: Vec::new() };
    search.visit_members(stored.get("spec").unwrap_or(&Value::Null), Schema::of(schema));
    let mut changes = search.found;
    sort::by_key(&mut changes, |change| {
        let is_in_sample = sample.pointer(&change.pointer()).is_some();
        (change.is_reversible, !is_in_sample, change.before.is_null(), change.path.len(), change.field())
    });

    let mut counts = BTreeMap::new();
    let mut ranked = Vec::new();
    for change in changes {
        let count: &mut usize = counts.entry(change.rule).or_default();
        *count += 1;
        ranked.push((*count, change));
    }
    sort::by_key(&mut ranked, |(count, change)| (*count, change.rule));
    ranked.into_iter().map(|(_, change)| change).collect()
}

struct Search<'a> {
    replicas_path: &'a str,
    path: Vec<String>,
    /// The number of lists around the current field.
    lists: usize,
    found: Vec<Change>,
}

impl Search<'_> {
    fn visit_members(&mut self, object: &Value, schema: &Schema) {
        if self.path.len() >= MAX_DEPTH {
            return;
        }
        for (key, value) in object.as_object().into_iter().flatten() {
            self.visit(key, value, schema.properties().get(key).unwrap_or(schema.additional_properties()));
        }
        if self.path.len() < MAX_ABSENT_DEPTH {
            for (key, schema) in schema.properties().iter().filter(|(key, _)| object.get(key).is_none()) {
                self.visit(key, &Value::Null, schema);
            }
        }
    }

    fn visit(&mut self, key: &str, value: &Value, schema: &Schema) {
        let name = key.to_lowercase();
        if ends_with_any(&name, &REFERENCES) {
            return;
        }
        self.path.push(key.into());
        let is_absent = |kind| value.is_null() && schema.kind() == kind;
        let choice = schema.choices().as_array().map(|choices| choices.iter().rfind(|choice| *choice != value));

        if let Some(choice) = choice {
            choice.into_iter().for_each(|choice| self.add(Rule::Switch, value, choice.clone()));
        } else if value.is_boolean() || is_absent("boolean") {
            self.add(Rule::Toggle, value, (*value != true).into());
        } else if value.is_i64() || is_absent("integer") {
            self.visit_number(&name, value, schema);
        } else if let Some(text) = value.as_str() {
            self.visit_text(&name, text, schema);
        } else if let Some(items) = value.as_array() {
            self.visit_list(items, schema);
        } else if ends_with_any(&name, &["labels", "annotations"]) && (value.is_object() || is_absent("object")) {
            let mut entries = value.as_object().cloned().unwrap_or_default();
            entries.insert("example.com/checked".into(), "true".into());
            self.add(Rule::Extend, value, entries.into());
        } else if value.is_object() {
            self.visit_members(value, schema);
        }
        self.path.pop();
    }

    fn visit_number(&mut self, name: &str, value: &Value, schema: &Schema) {
        let number = value.as_i64().unwrap_or(1);
        let is_scale = self.replicas_path.strip_prefix(".spec.") == Some(&self.path.join("."));
        let is_count = ends_with_any(name, &COUNTS) && !name.starts_with("min") && !name.starts_with("max");
        if !(is_scale || is_count) || number > MAX_REPLICAS {
            if !value.is_null() {
                self.add(Rule::Raise, value, number.saturating_add(1).into());
            }
            return;
        }

        let most = schema.maximum().map_or(i64::MAX, |most| most as i64);
        self.add(Rule::Scale, value, (number + ADDED_REPLICAS).min(most).into());
        self.add(Rule::Stop, value, 0.into());
    }

    fn visit_text(&mut self, name: &str, text: &str, schema: &Schema) {
        let value = Value::from(text);
        if let Some(twice) = doubled(text) {
            let field = self.path.join(".").to_lowercase();
            let is_storage = STORAGE.iter().any(|word| field.contains(word));
            // A larger request could exceed its limit.
            if is_storage || !self.path.iter().any(|key| key == "requests") {
                self.found.push(Change { is_reversible: !is_storage, ..self.change(Rule::Grow, &value, twice.into()) });
            }
        } else if name.ends_with("image") {
            let has_tag = text.rsplit('/').next().is_some_and(|last| last.contains(':'));
            if !text.is_empty() && !text.contains('@') {
                self.add(Rule::Image, &value, format!("{text}{}next", if has_tag { '-' } else { ':' }).into());
            }
        } else if schema.pattern().is_empty() && schema.format().is_empty() && !ends_with_any(name, &IDENTIFIERS) {
            // A text with other characters is a duration, a schedule, or the content of a file.
            if text.chars().all(|letter| letter.is_ascii_alphabetic() || "- ".contains(letter)) {
                self.add(Rule::Edit, &value, format!("{text}x").into());
            }
        }
    }

    fn visit_list(&mut self, items: &[Value], schema: &Schema) {
        if let [kept @ .., _] = items
            && !kept.is_empty()
        {
            self.add(Rule::Shorten, &items.into(), kept.into());
        }
        if let Some(first) = items.first().filter(|first| first.is_object()) {
            self.path.push("0".into());
            self.lists += 1;
            self.visit_members(first, schema.items());
            self.lists -= 1;
            self.path.pop();
        }
    }

    fn change(&self, rule: Rule, before: &Value, after: Value) -> Change {
        let path = self.path.clone();
        Change { rule, path, is_in_list: self.lists > 0, before: before.clone(), after, is_reversible: true }
    }

    fn add(&mut self, rule: Rule, before: &Value, after: Value) {
        if *before != after {
            self.found.push(self.change(rule, before, after));
        }
    }
}

fn ends_with_any(name: &str, endings: &[&str]) -> bool {
    endings.iter().any(|ending| name.ends_with(ending))
}

/// Twice a quantity of bytes.
fn doubled(text: &str) -> Option<String> {
    let (number, unit) = text.split_at(text.find(|letter: char| !letter.is_ascii_digit())?);
    let number = number.parse::<u32>().ok().filter(|number| *number > 0 && UNITS.contains(&unit))?;
    Some(format!("{}{unit}", 2 * u64::from(number)))
}

#[cfg(test)]
mod tests {
    use kelson_schema::patch;

    use super::*;

    fn proposals() -> (Value, Vec<Change>) {
        let sample = json!({"spec": {
            "cells": 1, "port": 80, "greeting": "hello", "secretName": "a", "nodeSelector": {"zone": "a"},
            "groups": [{"image": "registry:5000/db", "labels": {"a/b": "c"}}, {}],
        }});
        let mut stored = sample.clone();
        stored["spec"]["disk"] = json!({"size": "10Gi"});
        stored["spec"]["resources"] = json!({"requests": {"memory": "1Gi"}, "limits": {"memory": "1Gi"}});
        let schema = json!({"properties": {
            "cells": {"type": "integer", "maximum": 2}, "paused": {"type": "boolean"}, "tier": {"enum": ["a", "b"]},
            "timeout": {"type": "integer"}, "tls": {"type": "object", "properties": {"only": {"type": "boolean"}}},
        }});
        let changes = propose(&sample, &stored, &schema, ".spec.cells");
        (stored, changes)
    }

    #[test]
    fn each_rule_has_one_change_before_any_has_two() {
        let describe = |one: &Change| format!("{:?} {} {} {}", one.rule, one.field(), one.after, one.is_reversible);
        let expected = [
            "Scale cells 2 true",
            r#"Grow disk.size "20Gi" false"#,
            r#"Image groups.0.image "registry:5000/db:next" true"#,
            "Toggle paused true true",
            r#"Switch tier "b" true"#,
            r#"Extend groups.0.labels {"a/b":"c","example.com/checked":"true"} true"#,
            r#"Shorten groups [{"image":"registry:5000/db","labels":{"a/b":"c"}}] true"#,
            "Stop cells 0 true",
            "Raise port 81 true",
            r#"Edit greeting "hellox" true"#,
            r#"Grow resources.limits.memory "2Gi" true"#,
        ];
        assert_eq!(Vec::from_iter(proposals().1.iter().map(describe)), expected);
    }

    #[test]
    fn the_way_back_restores_the_object() {
        let (stored, changes) = proposals();
        for change in changes {
            let apply = |object, value| match change.patch(value) {
                (PatchKind::Json, body) => patch::json(object, body).unwrap(),
                (_, body) => patch::merge(object, body).unwrap(),
            };
            let changed = apply(stored.clone(), &change.after);
            assert_eq!(changed.pointer(&change.pointer()), Some(&change.after));
            assert_eq!(apply(changed, &change.before), stored);
        }
    }
}
