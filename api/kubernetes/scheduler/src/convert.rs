//! Conversion of API fields to the types of the scheduler core.

use std::hash::Hash;
use std::sync::Arc;

use kelson_common::json::Cursor;
use kelson_common::json::Retention::{Keep, Omit};
use kelson_objects::{List, Object, core, meta};
use kelson_sched::{
    LabelSelector, Labels, NodeSelectorTerm, Operator, Requirement, TaintEffect, Toleration, TolerationOperator,
};
use kelson_wire::kube::ObjectMeta;
use rustc_hash::FxHashMap;

use crate::raw;

/// Implements `Keyed` for views with a field `meta`, and `Deserialize` by `From` of the named type.
macro_rules! keyed {
    ($($view:ident from $source:ty),* $(,)?) => {$(
        impl kelson_wire::kube::Keyed for $view {
            fn meta(&self) -> &kelson_wire::kube::ObjectMeta {
                &self.meta
            }

            fn decode(text: &str) -> serde_json::Result<$view> {
                serde_json::from_str($crate::convert::without_managed_fields(text).as_deref().unwrap_or(text))
            }
        }

        impl<'de> serde::Deserialize<'de> for $view {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<$view, D::Error> {
                <$source as serde::Deserialize>::deserialize(deserializer).map($view::from)
            }
        }
    )*};
}
pub(crate) use keyed;

/// `managedFields` is often most of an object's tree, and no view reads it. `None` for unusual text.
pub fn without_managed_fields(object: &str) -> Option<String> {
    let mut cursor = Cursor::new(object);
    let retention = |key: &str| if key == "managedFields" { Omit } else { Keep };
    cursor.members(|key, cursor| match key {
        "metadata" => cursor.members(|key, cursor| cursor.skip(retention(key))).map(|()| Keep),
        _ => cursor.skip(Keep),
    })?;
    cursor.is_at_end().then(|| cursor.into_kept())
}

pub fn meta(raw: &raw::Meta<'_>) -> ObjectMeta {
    ObjectMeta {
        name: raw.name.as_str().into(),
        namespace: raw.namespace.as_str().into(),
        uid: raw.uid.as_str().into(),
        resource_version: raw.resource_version.as_str().into(),
        creation_timestamp: raw.creation_timestamp.as_deref().map(str::to_string),
        deletion_timestamp: raw.deletion_timestamp.as_deref().map(str::to_string),
        ..ObjectMeta::default()
    }
}

/// Returns the metadata that the scheduler uses of storage and devices.
pub fn object_meta(metadata: &meta::ObjectMeta) -> ObjectMeta {
    ObjectMeta {
        name: metadata.name().into(),
        namespace: metadata.namespace().into(),
        uid: metadata.uid().into(),
        resource_version: metadata.resource_version().into(),
        deletion_timestamp: metadata.deletion_timestamp().map(str::to_string),
        ..ObjectMeta::default()
    }
}

/// Returns the uid of the controlling owner.
pub fn controller_uid(metadata: &meta::ObjectMeta) -> Option<Arc<str>> {
    let controller = metadata.owner_references().iter().find(|owner| owner.controller() == Some(true))?;
    Some(controller.uid().into())
}

/// Sets the entry of an object, or removes that of a deleted one. Returns the earlier value.
pub fn set_entry<K: Clone + Eq + Hash, V>(map: &mut FxHashMap<K, V>, key: &K, value: Option<V>) -> Option<V> {
    match value {
        Some(value) => map.insert(key.clone(), value),
        None => map.remove(key),
    }
}

/// Copies strings.
pub fn texts(list: &List<String>) -> Vec<Arc<str>> {
    list.iter().map(Arc::from).collect()
}

fn requirement(key: &str, operator: &str, values: Vec<Arc<str>>) -> Requirement {
    match Operator::parse(operator) {
        Some(operator) => Requirement { key: key.into(), operator, values },
        // An unknown operator matches nothing, like `In` without values.
        None => Requirement { key: key.into(), operator: Operator::In, values: Vec::new() },
    }
}

pub fn term(raw: &raw::Term<'_>) -> NodeSelectorTerm {
    let one =
        |raw: &raw::Requirement<'_>| requirement(&raw.key, &raw.operator, raw.values.iter().map(raw::shared).collect());
    NodeSelectorTerm {
        expressions: raw.match_expressions.iter().map(one).collect(),
        fields: raw.match_fields.iter().map(one).collect(),
    }
}

/// Returns the terms of a node selector, unless it is absent.
pub fn terms(selector: &core::NodeSelector) -> Option<Vec<NodeSelectorTerm>> {
    let one = |one: &core::NodeSelectorRequirement| requirement(one.key(), one.operator(), texts(one.values()));
    let term = |term: &core::NodeSelectorTerm| NodeSelectorTerm {
        expressions: term.match_expressions().iter().map(one).collect(),
        fields: term.match_fields().iter().map(one).collect(),
    };
    Some(selector.present()?.node_selector_terms().iter().map(term).collect())
}

/// Returns `None` for an unknown effect, which matches no taint.
pub fn toleration(key: &str, operator: &str, value: &str, effect: &str) -> Option<Toleration> {
    let effect = if effect.is_empty() { None } else { Some(TaintEffect::parse(effect)?) };
    let value = match operator {
        "Lt" => format!("<{value}"),
        "Gt" => format!(">{value}"),
        _ => value.to_string(),
    };
    let operator = match operator {
        "" | "Equal" => TolerationOperator::Equal,
        "Exists" => TolerationOperator::Exists,
        _ => TolerationOperator::Unknown,
    };
    Some(Toleration { key: key.to_string(), operator, value, effect })
}

/// Converts a string map to pairs, sorted by key.
pub fn pairs(raw: &raw::StringMap<'_>) -> Labels {
    let mut pairs: Labels = raw.0.iter().map(|(key, value)| (key.as_str().into(), value.as_str().into())).collect();
    pairs.sort_unstable();
    pairs
}

/// Converts a label selector, unless it is absent. A requirement with an unknown operator matches nothing.
pub fn selector(selector: &meta::LabelSelector) -> Option<LabelSelector> {
    let mut requirements = Vec::new();
    // The labels come in the order of their keys, so equivalent selectors compare as equal.
    for (key, value) in selector.present()?.match_labels().iter() {
        requirements.push(Requirement { key: key.into(), operator: Operator::In, values: vec![value.into()] });
    }
    for one in selector.match_expressions() {
        requirements.push(requirement(one.key(), one.operator(), texts(one.values())));
    }
    Some(LabelSelector { requirements })
}
