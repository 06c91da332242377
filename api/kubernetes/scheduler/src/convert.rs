//! Conversion of API fields to the types of the scheduler core.

use crate::raw;
use kelson_sched::{
    LabelSelector, Labels, NodeSelectorTerm, Operator, Requirement, TaintEffect, Toleration, TolerationOperator,
};
use kelson_wire::kube::ObjectMeta;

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

pub fn requirement(raw: &raw::Requirement<'_>) -> Requirement {
    // An unknown operator matches nothing, like `In` without values.
    let operator = Operator::parse(&raw.operator);
    let values = if operator.is_some() { raw.values.as_slice() } else { &[] };
    Requirement {
        key: raw.key.as_str().into(),
        operator: operator.unwrap_or(Operator::In),
        values: values.iter().map(|value| value.as_str().into()).collect(),
    }
}

pub fn term(raw: &raw::Term<'_>) -> NodeSelectorTerm {
    NodeSelectorTerm {
        expressions: raw.match_expressions.iter().map(requirement).collect(),
        fields: raw.match_fields.iter().map(requirement).collect(),
    }
}

/// Returns `None` for an unknown effect, which matches no taint.
pub fn toleration(raw: &raw::Toleration<'_>) -> Option<Toleration> {
    let effect = if raw.effect.is_empty() { None } else { Some(TaintEffect::parse(&raw.effect)?) };
    let operator = match raw.operator.as_str() {
        "" | "Equal" => TolerationOperator::Equal,
        "Exists" => TolerationOperator::Exists,
        _ => TolerationOperator::Unknown,
    };
    Some(Toleration { key: raw.key.to_string(), operator, value: raw.value.to_string(), effect })
}

/// Converts a string map to pairs, sorted by key.
pub fn pairs(raw: &raw::StringMap<'_>) -> Labels {
    let mut pairs: Labels = raw.0.iter().map(|(key, value)| (key.as_str().into(), value.as_str().into())).collect();
    pairs.sort_unstable();
    pairs
}

/// Converts a label selector. A requirement with an unknown operator matches nothing.
pub fn selector(raw: &raw::LabelSelector<'_>) -> LabelSelector {
    let equal = |(key, value): &(raw::Text<'_>, raw::Text<'_>)| Requirement {
        key: key.as_str().into(),
        operator: Operator::In,
        values: vec![value.as_str().into()],
    };
    let mut requirements: Vec<Requirement> = raw.match_labels.0.iter().map(equal).collect();
    // Sorted, so that equivalent selectors compare as equal.
    requirements.sort_unstable_by(|a, b| a.key.cmp(&b.key));
    requirements.extend(raw.match_expressions.iter().map(requirement));
    LabelSelector { requirements }
}
