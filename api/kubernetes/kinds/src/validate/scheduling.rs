//! What decides where a pod may run: tolerations, affinity, spreading; and the taints of nodes.

use std::collections::{HashMap, HashSet};

use kelson_tree::Value;

use super::check::{among, at_least, each, non_empty, one_of, optional, problems, supported, within};
use super::error::{Errors, Reason};
use super::format;
use super::meta::{NameRule, label_name, labels};
use super::path::Path;
use super::read::{child, int, list, text};
use super::selector::{label_selector, node_requirement};
use crate::features::{Gate, enabled};
use crate::versions::since;

const EFFECTS: [&str; 3] = ["NoSchedule", "PreferNoSchedule", "NoExecute"];

/// `spec.tolerations`.
pub(crate) fn tolerations(tolerations: &[Value], path: &Path<'_>, errors: &mut Errors) {
    for (toleration, path) in path.items(tolerations) {
        let key = text(toleration, "key");
        let operator = text(toleration, "operator");
        let value = text(toleration, "value");
        let effect = text(toleration, "effect");
        if !key.is_empty() {
            label_name(key, &path.field("key"), errors);
        } else if operator != "Exists" {
            let detail = "operator must be Exists when `key` is empty, which means \"match all values and all keys\"";
            errors.invalid(&path.field("operator"), operator, detail);
        }
        if toleration.get("tolerationSeconds").is_some() && effect != "NoExecute" {
            let detail = "effect must be 'NoExecute' when `tolerationSeconds` is set";
            errors.invalid(&path.field("effect"), effect, detail);
        }
        match operator {
            "" | "Equal" => {
                let found = format::label_value(value);
                if !found.is_empty() {
                    errors.invalid(&path.field("operator"), value, found.join(";"));
                }
            }
            "Exists" if !value.is_empty() => {
                errors.invalid(&path.field("operator"), value, "value must be empty when `operator` is 'Exists'");
            }
            "Exists" => {}
            // An alpha feature; the message of kube-apiserver lists them although it refuses them.
            "Lt" | "Gt" if since(35) => {
                errors.not_supported(&path.field("operator"), operator, &["Equal", "Exists", "Lt", "Gt"])
            }
            _ => errors.not_supported(&path.field("operator"), operator, &["Equal", "Exists"]),
        }
        if !effect.is_empty() {
            one_of(toleration, "effect", &EFFECTS, &path, errors);
        }
    }
}

/// What distinguishes a toleration from others.
pub(crate) fn toleration_key(toleration: &Value) -> [&str; 4] {
    ["key", "operator", "value", "effect"].map(|name| text(toleration, name))
}

/// A pod's update may add tolerations and change how long they last, nothing else.
pub(crate) fn only_added_tolerations(new: &[Value], old: &[Value], path: &Path<'_>, errors: &mut Errors) {
    let kept: HashSet<[&str; 4]> = new.iter().map(toleration_key).collect();
    if old.iter().any(|old| !kept.contains(&toleration_key(old))) {
        errors.forbidden(path, "existing toleration can not be modified except its tolerationSeconds");
    }
}

/// `spec.taints` of a node; Kubernetes reports them below `metadata`.
pub(crate) fn taints(taints: &[Value], path: &Path<'_>, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for (taint, path) in path.items(taints) {
        let key = text(taint, "key");
        let value = text(taint, "value");
        let effect = text(taint, "effect");
        label_name(key, &path.field("key"), errors);
        let found = format::label_value(value);
        if !found.is_empty() {
            errors.invalid(&path.field("value"), value, found.join(";"));
        }
        one_of(taint, "effect", &EFFECTS, &path, errors);
        if !seen.insert((effect, key)) {
            let detail = "taints must be unique by key and effect pair";
            errors.push_internal(&path, Reason::Duplicate, taint, "core/Taint", detail);
        }
    }
}

/// `spec.affinity`.
pub(crate) fn affinity(affinity: &Value, path: &Path<'_>, errors: &mut Errors) {
    const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
    const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
    let node = child(affinity, "nodeAffinity");
    let node_path = path.field("nodeAffinity");
    optional(node, REQUIRED, required_nodes, &node_path, errors);
    for (term, path) in node_path.field(PREFERRED).items(list(node, PREFERRED)) {
        weight(term, &path, errors);
        node_term(child(term, "preference"), false, &path.field("preference"), errors);
    }
    for kind in ["podAffinity", "podAntiAffinity"] {
        let pod = child(affinity, kind);
        let pod_path = path.field(kind);
        each(pod, REQUIRED, pod_term, &pod_path, errors);
        for (term, path) in pod_path.field(PREFERRED).items(list(pod, PREFERRED)) {
            weight(term, &path, errors);
            pod_term(child(term, "podAffinityTerm"), &path.field("podAffinityTerm"), errors);
        }
    }
}

/// A `NodeSelector`: terms of which a node has to match one.
pub(crate) fn required_nodes(selector: &Value, path: &Path<'_>, errors: &mut Errors) {
    non_empty(selector, "nodeSelectorTerms", "must have at least one node selector term", path, errors);
    each(selector, "nodeSelectorTerms", |term, path, errors| node_term(term, true, path, errors), path, errors);
}

/// `matchLabelKeys` and `mismatchLabelKeys`, whose values in the pod are added to `labelSelector`.
fn label_keys(term: &Value, path: &Path<'_>, errors: &mut Errors) {
    let keys = |name: &str| list(term, name).iter().filter_map(Value::as_str).enumerate();
    let selector = child(term, "labelSelector");
    for name in ["matchLabelKeys", "mismatchLabelKeys"].into_iter().filter(|name| !list(term, name).is_empty()) {
        if selector.is_null() {
            errors.forbidden(&path.field(name), "must not be specified when labelSelector is not set");
        } else {
            keys(name).for_each(|(at, key)| label_name(key, &path.field(name).index(at), errors));
        }
    }
    let matched: HashMap<&str, usize> = keys("matchLabelKeys").map(|(at, key)| (key, at)).collect();
    let mut seen = HashSet::new();
    for key in list(selector, "matchExpressions").iter().map(|requirement| text(requirement, "key")) {
        if let Some(at) = matched.get(key).filter(|_| !seen.insert(key) || selector["matchLabels"].get(key).is_some()) {
            errors.invalid(&path.index(*at), key, "exists in both matchLabelKeys and labelSelector");
        }
    }
    for (key, at) in keys("mismatchLabelKeys").filter_map(|(_, key)| matched.get_key_value(key)) {
        let detail = "exists in both matchLabelKeys and mismatchLabelKeys";
        errors.invalid(&path.field("matchLabelKeys").index(*at), *key, detail);
    }
}

fn weight(term: &Value, path: &Path<'_>, errors: &mut Errors) {
    within(term, "weight", 1..=100, "must be in the range 1-100", path, errors);
}

fn node_term(term: &Value, is_required: bool, path: &Path<'_>, errors: &mut Errors) {
    for (name, fields) in [("matchExpressions", false), ("matchFields", true)] {
        for (requirement, path) in path.field(name).items(list(term, name)) {
            node_requirement(requirement, fields, &path, errors);
            let check: NameRule = match (fields, text(requirement, "key")) {
                (true, "metadata.name") => format::dns_subdomain,
                (false, _) if is_required => format::label_value,
                _ => continue,
            };
            for (at, value) in list(requirement, "values").iter().filter_map(Value::as_str).enumerate() {
                problems(check(value), value, &path.field("values").index(at), errors);
            }
        }
    }
}

fn pod_term(term: &Value, path: &Path<'_>, errors: &mut Errors) {
    label_selector(child(term, "labelSelector"), &path.field("labelSelector"), errors);
    label_selector(child(term, "namespaceSelector"), &path.field("namespaceSelector"), errors);
    for name in list(term, "namespaces").iter().filter_map(Value::as_str) {
        problems(format::dns_label(name), name, &path.field("namespace"), errors);
    }
    label_keys(term, path, errors);
    let key = text(term, "topologyKey");
    if key.is_empty() {
        errors.required(&path.field("topologyKey"), "can not be empty");
    }
    label_name(key, &path.field("topologyKey"), errors);
}

/// `spec.topologySpreadConstraints`.
pub(crate) fn topology_spread(constraints: &[Value], path: &Path<'_>, errors: &mut Errors) {
    let pairs = constraints.iter().map(|one| (text(one, "topologyKey"), text(one, "whenUnsatisfiable")));
    let last: HashMap<(&str, &str), usize> = pairs.zip(0..).collect();
    for (at, constraint) in constraints.iter().enumerate() {
        let path = path.index(at);
        let key = text(constraint, "topologyKey");
        let action = text(constraint, "whenUnsatisfiable");
        within(constraint, "maxSkew", 1..=i64::MAX, "must be greater than zero", &path, errors);
        if key.is_empty() {
            errors.required(&path.field("topologyKey"), "can not be empty");
        }
        among(constraint, "whenUnsatisfiable", &["DoNotSchedule", "ScheduleAnyway"], &path, errors);
        if last.get(&(key, action)) != Some(&at) {
            errors.duplicate(&path.field("{topologyKey, whenUnsatisfiable}"), format!("{{{key}, {action}}}"));
        }
        at_least(constraint, "minDomains", 1, "must be greater than zero", &path, errors);
        if let Some(domains) = int(constraint, "minDomains").filter(|_| action != "DoNotSchedule") {
            let detail = format!("can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {action}");
            errors.invalid(&path.field("minDomains"), domains, detail);
        }
        for name in ["nodeAffinityPolicy", "nodeTaintsPolicy"] {
            supported(constraint, name, &["Honor", "Ignore"], &path, errors);
        }
        label_keys(constraint, &path, errors);
        if !enabled(Gate::MatchLabelKeysInPodTopologySpreadSelectorMerge) {
            unmerged_keys(constraint, &path.field("matchLabelKeys"), errors);
        }
        label_selector(child(constraint, "labelSelector"), &path.field("labelSelector"), errors);
    }
}

/// `spec.nodeSelector`.
pub(crate) fn node_selector(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    labels(spec.get("nodeSelector"), &path.field("nodeSelector"), errors);
}

/// Whether two specs have the same affinity to other pods.
pub(crate) fn same_pod_affinity(spec: &Value, other: &Value) -> bool {
    ["podAffinity", "podAntiAffinity"].iter().all(|name| spec["affinity"][name] == other["affinity"][name])
}

/// Where the server does not add `matchLabelKeys` to the selector, the selector has none of them.
fn unmerged_keys(constraint: &Value, path: &Path<'_>, errors: &mut Errors) {
    let selector = child(constraint, "labelSelector");
    let required: HashSet<&str> = list(selector, "matchExpressions").iter().map(|one| text(one, "key")).collect();
    for (at, key) in list(constraint, "matchLabelKeys").iter().filter_map(Value::as_str).enumerate() {
        if required.contains(key) || selector["matchLabels"].get(key).is_some() {
            errors.invalid(&path.index(at), key, "exists in both matchLabelKeys and labelSelector");
        }
    }
}
