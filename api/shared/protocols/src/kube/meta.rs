//! Object metadata, in the part that every component reads.
//!
//! These are views: deserializing drops what is not named here, so an object is never written back through them.

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_objects::json_view;
use serde::Serialize;

use crate::url::{Escaped, label_equals};

/// Labels or annotations.
pub type StringMap = BTreeMap<String, String>;

/// `metadata` of any object.
#[json_view]
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ObjectMeta {
    pub name: Arc<str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub namespace: Arc<str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub uid: Arc<str>,
    /// Opaque, but an integer that grows with each write: the store's modification revision.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub resource_version: Arc<str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub generation: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub creation_timestamp: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deletion_timestamp: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deletion_grace_period_seconds: Option<i64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: StringMap,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: StringMap,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub owner_references: Vec<OwnerReference>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub finalizers: Vec<String>,
}

impl ObjectMeta {
    /// `namespace/name`, or `name` for a cluster-scoped object.
    pub fn key(&self) -> String {
        if self.namespace.is_empty() { self.name.to_string() } else { [&*self.namespace, "/", &*self.name].concat() }
    }

    /// The owner reference with `controller: true`, if there is one.
    pub fn controller(&self) -> Option<&OwnerReference> {
        self.owner_references.iter().find(|owner| owner.controller == Some(true))
    }

    /// Whether deletion has been asked for.
    pub fn is_terminating(&self) -> bool {
        self.deletion_timestamp.is_some()
    }

    /// The resource version as a number, 0 where it is absent.
    pub fn revision(&self) -> i64 {
        self.resource_version.parse().unwrap_or(0)
    }
}

/// `metadata.ownerReferences[]`.
#[json_view]
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct OwnerReference {
    pub api_version: String,
    pub kind: String,
    pub name: String,
    pub uid: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub controller: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub block_owner_deletion: Option<bool>,
}

/// A label selector as objects carry it (`spec.selector`).
#[json_view]
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct LabelSelector {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub match_labels: StringMap,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub match_expressions: Vec<LabelSelectorRequirement>,
}

/// One entry of `matchExpressions`.
#[json_view]
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct LabelSelectorRequirement {
    pub key: String,
    /// `In`, `NotIn`, `Exists` or `DoesNotExist`.
    pub operator: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<String>,
}

impl LabelSelector {
    /// The form of the parameter `labelSelector`: `app=web,tier in (a,b),!old`.
    pub fn to_query(&self) -> String {
        let labels = self.match_labels.iter().map(|(key, value)| label_equals(key, value));
        let expressions = self.match_expressions.iter().map(|one| {
            let key = Escaped::Label(&one.key);
            let values = one.values.iter().map(|value| Escaped::Label(value).to_string()).collect::<Vec<_>>().join(",");
            match one.operator.as_str() {
                "In" => format!("{key} in ({values})"),
                "NotIn" => format!("{key} notin ({values})"),
                "DoesNotExist" => format!("!{key}"),
                _ => key.to_string(),
            }
        });
        labels.chain(expressions).collect::<Vec<_>>().join(",")
    }

    /// Whether labels satisfy every requirement. An empty selector matches everything.
    pub fn matches(&self, labels: &StringMap) -> bool {
        self.match_labels.iter().all(|(key, value)| labels.get(key) == Some(value))
            && self.match_expressions.iter().all(|requirement| {
                let value = labels.get(&requirement.key);
                match requirement.operator.as_str() {
                    "In" => value.is_some_and(|value| requirement.values.contains(value)),
                    "NotIn" => value.is_none_or(|value| !requirement.values.contains(value)),
                    "Exists" => value.is_some(),
                    "DoesNotExist" => value.is_none(),
                    _ => false,
                }
            })
    }

    /// Whether there is no requirement at all.
    pub fn is_empty(&self) -> bool {
        self.match_labels.is_empty() && self.match_expressions.is_empty()
    }
}

pub use kelson_objects::null_default;
