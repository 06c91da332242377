//! Which requests a webhook or policy is for: rules about resources, and selectors of namespaces and objects.

use std::sync::Arc;

use kelson_kinds::validate::selector_matches;
use kelson_tree::Value;

use super::super::{Attributes, Operation};
use super::constraints::{MatchConstraints, Rule};
use super::policy::Binding;
use crate::registry::{Served, Subresource};

fn has(items: &[String], wanted: &str) -> bool {
    items.iter().any(|item| item == "*" || item == wanted)
}

impl Rule {
    /// Whether the rule has the operation and the resource of a request, in any group and version.
    fn concerns(&self, attributes: &Attributes<'_>) -> bool {
        let (requested, subresource) = attributes.resource_names();
        let of_resource = |item: &String| {
            let (plural, below) = item.split_once('/').unwrap_or((item, ""));
            (plural == "*" || plural == requested) && (below == "*" || below == subresource)
        };
        has(&self.operations, attributes.operation.name()) && self.resources.iter().any(of_resource)
    }

    fn matches(&self, attributes: &Attributes<'_>, served: &Served) -> bool {
        let resource = &served.resource;
        let is_cluster_scoped = !resource.namespaced;
        self.concerns(attributes)
            && has(&self.groups, &resource.group)
            && has(&self.versions, &resource.version)
            && match self.scope.as_str() {
                "Cluster" => is_cluster_scoped,
                "Namespaced" => !is_cluster_scoped,
                _ => true,
            }
            && (self.names.is_empty() || self.names.iter().any(|name| *name == *attributes.name))
    }
}

/// Whether a selector, which may be absent, matches labels.
fn selects(selector: &Value, labels: &Value) -> bool {
    selector.is_null() || selector_matches(selector, labels) == Some(true)
}

fn is_empty(selector: &Value) -> bool {
    let empty = |field: &str| match &selector[field] {
        Value::Object(map) => map.is_empty(),
        Value::Array(list) => list.is_empty(),
        _ => true,
    };
    empty("matchLabels") && empty("matchExpressions")
}

impl MatchConstraints {
    /// Whether [`MatchConstraints::find`] may find anything for some object.
    pub fn concerns(&self, attributes: &Attributes<'_>) -> bool {
        self.rules.as_ref().is_none_or(|rules| rules.iter().any(|rule| rule.concerns(attributes)))
    }

    /// The resource in the version that the hook is to see. `None`: the request is not for it.
    pub fn find(&self, attributes: &Attributes<'_>, object: Option<&Value>) -> Option<Arc<Served>> {
        if self.find_rule(&self.excluded, attributes).is_some() {
            return None;
        }
        let served = match &self.rules {
            None => attributes.request.target.served.clone(),
            Some(rules) => self.find_rule(rules, attributes)?,
        };
        (self.selects_namespace(attributes, object) && self.selects_object(attributes, object)).then_some(served)
    }

    fn find_rule(&self, rules: &[Rule], attributes: &Attributes<'_>) -> Option<Arc<Served>> {
        let requested = &attributes.request.target.served;
        if rules.iter().any(|rule| rule.matches(attributes, requested)) {
            return Some(requested.clone());
        }
        if !self.matches_equivalent || rules.is_empty() {
            return None;
        }
        let catalog = attributes.request.cluster.catalog.load();
        let others = || catalog.served().filter(|other| Arc::ptr_eq(&other.storage.cache, &requested.storage.cache));
        rules.iter().find_map(|rule| others().find(|other| rule.matches(attributes, other)).cloned())
    }

    fn selects_namespace(&self, attributes: &Attributes<'_>, object: Option<&Value>) -> bool {
        let is_namespace = attributes.resource().is("", "namespaces");
        if is_empty(&self.namespaces) || !attributes.resource().namespaced && !is_namespace {
            return true;
        }
        let own = object.filter(|_| is_namespace && attributes.subresource.is_none());
        if let Some(namespace) = own.filter(|_| attributes.operation != Operation::Delete) {
            return selects(&self.namespaces, &namespace["metadata"]["labels"]);
        }
        selects(&self.namespaces, &attributes.namespace_labels())
    }

    fn selects_object(&self, attributes: &Attributes<'_>, object: Option<&Value>) -> bool {
        if is_empty(&self.objects) {
            return true;
        }
        match (attributes.operation, attributes.subresource) {
            // The options of a connection have no metadata.
            (Operation::Connect, _) => false,
            // A Scale lacks the labels of its object.
            (_, Some(Subresource::Scale)) => selects(&self.objects, &Value::Null),
            _ => [object, attributes.old]
                .into_iter()
                .flatten()
                .any(|object| selects(&self.objects, &object["metadata"]["labels"])),
        }
    }
}

impl Binding {
    /// Whether the binding applies the policy to a request.
    pub fn matches(&self, attributes: &Attributes<'_>, object: Option<&Value>) -> bool {
        self.matcher.as_ref().is_none_or(|matcher| matcher.find(attributes, object).is_some())
    }
}
