//! What the kinds that keep pods running share: selector, template, and the counters of their status.

use kelson_tree::{Map, Value, json};

use super::check::{among, non_negative};
use super::error::{Errors, Reason};
use super::internal;
use super::path::Path;
use super::pod_spec;
use super::read::{child, int};
use super::selector::{self, label_selector};
use super::warnings::Warnings;
use crate::defaults::edit::{map_text, set_default};

/// Where most workloads have the spec of their pods.
pub(crate) const POD_SPEC: Option<&str> = Some("/spec/template/spec");

/// The structure of selectors, for messages that show one.
pub(crate) const SELECTOR: &str = "meta/LabelSelector";

/// The selector and template of a Deployment or ReplicaSet.
pub(crate) fn replicated(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    non_negative(spec, &["replicas", "minReadySeconds"], path, errors);
    let wanted = child(spec, "selector");
    let selector_path = path.field("selector");
    if wanted.is_null() {
        errors.required(&selector_path, "");
    } else {
        label_selector(wanted, &selector_path, errors);
        if selector::is_empty(wanted) {
            errors.invalid(&selector_path, wanted.clone(), "empty selector is invalid for deployment");
        }
    }
    let template = child(spec, "template");
    let template_path = path.field("template");
    if !selector::is_valid(wanted) {
        return errors.invalid_internal(&selector_path, wanted, SELECTOR, "invalid label selector");
    }
    if selector::matches(wanted, labels_of(template)) == Some(false) {
        mismatch(template, &template_path, errors);
    }
    long_running(template, "ReplicaSet", &template_path, errors);
}

pub(crate) fn labels_of(template: &Value) -> &Value {
    child(child(template, "metadata"), "labels")
}

pub(crate) fn mismatch(template: &Value, path: &Path<'_>, errors: &mut Errors) {
    let labels = labels_of(template).clone();
    errors.invalid(&path.field("metadata").field("labels"), labels, "`selector` does not match template `labels`");
}

/// The template of pods that are meant to stay up.
pub(crate) fn long_running(template: &Value, owner: &str, path: &Path<'_>, errors: &mut Errors) {
    pod_spec::template(template, path, errors);
    stays_up(template, owner, path, errors);
}

/// The rules that only templates of pods that are meant to stay up have.
pub(crate) fn stays_up(template: &Value, owner: &str, path: &Path<'_>, errors: &mut Errors) {
    let spec = child(template, "spec");
    let spec_path = path.field("spec");
    among(spec, "restartPolicy", &["Always"], &spec_path, errors);
    if spec.get("activeDeadlineSeconds").is_some() {
        let detail = format!("activeDeadlineSeconds in {owner} is not Supported");
        errors.forbidden(&spec_path.field("activeDeadlineSeconds"), detail);
    }
}

/// What Deployments, ReplicaSets and DaemonSets keep for life.
pub(crate) fn keeps_selector(object: &Value, old: &Value, errors: &mut Errors) {
    let path = Path::ROOT.field("spec");
    internal::immutable(child(object, "spec"), child(old, "spec"), "selector", SELECTOR, &path, errors);
}

/// The rolling update of a strategy that is one, or will be when its type is defaulted.
pub(crate) fn default_rolling_update(strategy: &mut Map) {
    if matches!(map_text(strategy, "type"), "" | "RollingUpdate") {
        set_default(strategy, "rollingUpdate", json!({}));
    }
}

/// Refuses an update strategy whose type is none of `types`. `structure` is its name in the group `apps`.
pub(crate) fn unknown_strategy(
    strategy: &Value,
    structure: &str,
    types: &[&str],
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let detail = format!("supported values: \"{}\"", types.join("\", \""));
    errors.push_internal(path, Reason::NotSupported, strategy, &format!("apps/{structure}"), &detail);
}

/// Counters of workloads. Those after the first one cannot exceed it.
const REPLICAS: [&str; 7] = [
    "replicas",
    "availableReplicas",
    "currentReplicas",
    "fullyLabeledReplicas",
    "readyReplicas",
    "updatedReplicas",
    "terminatingReplicas",
];

const OTHERS: [&str; 10] = [
    "observedGeneration",
    "collisionCount",
    "unavailableReplicas",
    "currentNumberScheduled",
    "numberMisscheduled",
    "desiredNumberScheduled",
    "numberReady",
    "updatedNumberScheduled",
    "numberAvailable",
    "numberUnavailable",
];

/// The counters of a written status.
pub(crate) fn validate_counters(object: &Value, old: &Value, errors: &mut Errors) {
    let status = child(object, "status");
    let old = child(old, "status");
    let path = Path::ROOT.field("status");
    non_negative(status, &REPLICAS, &path, errors);
    non_negative(status, &OTHERS, &path, errors);
    let count = |name: &str| int(status, name).unwrap_or_default();
    for name in REPLICAS.into_iter().filter(|name| *name != "terminatingReplicas" && has_counter(object, name)) {
        if count(name) > count("replicas") {
            errors.invalid(&path.field(name), count(name), "cannot be greater than status.replicas");
        }
    }
    if count("availableReplicas") > count("readyReplicas") {
        let available = count("availableReplicas");
        let ready = if object["kind"] == "StatefulSet" { "status.readyReplicas" } else { "readyReplicas" };
        errors.invalid(&path.field("availableReplicas"), available, format!("cannot be greater than {ready}"));
    }
    if int(status, "collisionCount") < int(old, "collisionCount") {
        errors.invalid(&path.field("collisionCount"), count("collisionCount"), "cannot be decremented");
    }
}

/// Whether the kind has a counter. An absent one counts as 0, and exceeds a negative number of replicas.
fn has_counter(object: &Value, name: &str) -> bool {
    match name {
        "currentReplicas" => object["kind"] == "StatefulSet",
        "updatedReplicas" => object["kind"] == "StatefulSet" || object["kind"] == "Deployment",
        "fullyLabeledReplicas" => object["kind"] == "ReplicaSet" || object["kind"] == "ReplicationController",
        _ => true,
    }
}

/// Warns about a name that the names of pods begin with.
pub(crate) fn warn_name(object: &Value, warnings: &mut Warnings) {
    let why = "metadata.name: this is used in Pod names and hostnames, which can result in surprising behavior; a DNS \
               label is recommended";
    warnings.unless_label(object, why);
}

/// Warnings about `spec.template`.
pub(crate) fn warn_template(object: &Value, warnings: &mut Warnings) {
    warnings.template(&object["spec"]["template"], &Path::ROOT.field("spec").field("template"));
}
