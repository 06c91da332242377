//! What the server changes in a pod beyond its defaults.

use std::collections::HashMap;

use kelson_tree::{Map, Value, json};

use super::defaults;
use super::qos::class_of_spec;
use crate::defaults::disabled;
use crate::defaults::edit::{
    child_mut, copy_field, copy_metadata, items_mut, map_text, remove_items, set_default, status_of,
};
use crate::features::{Gate, enabled};
use crate::validate::pod_spec::profiles::{APP_ARMOR, app_armor_field};
use crate::validate::read::{list, text};
use crate::versions::since;

const OBSERVED: &str = "observedGeneration";

/// A new pod is pending. Quotas and kubelets trust its quality of service class, so in no version can a client choose
/// it, although Kubernetes allows that before 1.37.
pub(super) fn create(pod: &mut Map) {
    new_spec(pod);
    let spec = pod.get("spec").unwrap_or(&Value::Null);
    let mut status = json!({"phase": "Pending", "qosClass": class_of_spec(spec)});
    if spec.get("schedulingGates").is_some() {
        status["conditions"] = json!([{
            "type": "PodScheduled",
            "status": "False",
            "reason": "SchedulingGated",
            "message": "Scheduling is blocked due to non-empty scheduling gates",
        }]);
        if let Some(now) = pod.get("metadata").and_then(|metadata| metadata.get("creationTimestamp")) {
            status["conditions"][0]["lastTransitionTime"] = now.clone();
        }
    }
    pod.insert("status".into(), status);
}

pub(super) fn update(pod: &mut Map, old: &Value) {
    if let Some(Value::Object(spec)) = pod.get_mut("spec") {
        keep_resources(spec, old);
        disabled::from_pod_spec(spec, &old["spec"]);
    }
}

pub(super) fn resize(pod: &mut Value, old: &Value) {
    if let Some(Value::Object(spec)) = pod.get_mut("spec") {
        keep_resources(spec, old);
        defaults::pod_level(spec);
    }
}

/// Clients that do not know the resources of a pod leave them out.
fn keep_resources(spec: &mut Map, old: &Value) {
    if !spec.contains_key("resources") && enabled(Gate::PodLevelResourcesFixDefaulting) {
        copy_field(spec, &old["spec"], "resources");
    }
}

/// A written status changes no owners. It may leave out the fields that older kubelets do not know.
pub(super) fn status(pod: &mut Value, old: &Value) {
    copy_metadata(pod, old, &["deletionTimestamp", "ownerReferences"]);
    let (Some(status), old) = (status_of(pod), &old["status"]) else { return };
    for name in ["qosClass", OBSERVED] {
        if !status.contains_key(name) {
            copy_field(status, old, name);
        }
    }
    keep_observed_generations(status, list(old, "conditions"));
    for name in ["resourceClaimStatuses", "extendedResourceClaimStatus"] {
        if old.get(name).is_some() && !status.contains_key(name) && since(37) {
            copy_field(status, old, name);
        }
    }
    // Decoding has kept an empty list, by which a client clears it.
    remove_items(status, "resourceClaimStatuses", |_| false);
}

/// A condition without a generation keeps that of the old one. Conditions of one type are paired in their order.
fn keep_observed_generations(status: &mut Map, old: &[Value]) {
    if old.iter().all(|condition| condition.get(OBSERVED).is_none()) {
        return;
    }
    let mut by_type: HashMap<&str, Vec<&Value>> = HashMap::new();
    for condition in old.iter().rev() {
        by_type.entry(text(condition, "type")).or_default().push(condition);
    }
    for condition in items_mut(status, "conditions") {
        let before = by_type.get_mut(map_text(condition, "type")).and_then(Vec::pop);
        if let Some(before) = before.filter(|_| !condition.contains_key(OBSERVED)) {
            copy_field(condition, before, OBSERVED);
        }
    }
}

/// Prepares the spec of a new pod.
fn new_spec(pod: &mut Map) {
    let mut metadata = &Value::Null;
    let mut spec = None;
    for (name, value) in pod.iter_mut() {
        match name.as_str() {
            "metadata" => metadata = &*value,
            "spec" => spec = value.as_object_mut(),
            _ => {}
        }
    }
    let Some(spec) = spec else { return };
    disabled::from_pod_spec(spec, &Value::Null);
    select_own_labels(spec, &metadata["labels"]);
    app_armor_fields(spec, &metadata["annotations"]);
    defaults::pod_level(spec);
    if !since(34) {
        app_armor_annotations(pod);
    }
}

/// Adds the pod's values of `matchLabelKeys` and `mismatchLabelKeys` to the selectors, so that a later change of its
/// labels does not change which pods it avoids.
fn select_own_labels(spec: &mut Map, labels: &Value) {
    if enabled(Gate::MatchLabelKeysInPodTopologySpreadSelectorMerge) {
        items_mut(spec, "topologySpreadConstraints").for_each(|constraint| extend_selector(constraint, labels));
    }
    for kind in ["podAffinity", "podAntiAffinity"] {
        let Some(Value::Object(rules)) = spec.get_mut("affinity").and_then(|all| all.get_mut(kind)) else { continue };
        items_mut(rules, "requiredDuringSchedulingIgnoredDuringExecution")
            .for_each(|term| extend_selector(term, labels));
        items_mut(rules, "preferredDuringSchedulingIgnoredDuringExecution")
            .filter_map(|weighted| weighted.get_mut("podAffinityTerm")?.as_object_mut())
            .for_each(|term| extend_selector(term, labels));
    }
}

fn extend_selector(term: &mut Map, labels: &Value) {
    let mut added = Vec::new();
    for (name, operator) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
        for key in term.get(name).and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str) {
            added.extend(labels.get(key).map(|value| json!({"key": key, "operator": operator, "values": [value]})));
        }
    }
    if let Some(Value::Object(selector)) = term.get_mut("labelSelector").filter(|_| !added.is_empty())
        && let Value::Array(requirements) = selector.entry("matchExpressions").or_insert_with(|| json!([]))
    {
        requirements.append(&mut added);
    }
}

/// Gives each container the AppArmor profile of its annotation as a field, which is what kubelets and policies read.
fn app_armor_fields(spec: &mut Map, annotations: &Value) {
    let mut keys = annotations.as_object().into_iter().flat_map(Map::keys);
    if !keys.any(|key| key.starts_with(APP_ARMOR)) || spec.get("os").is_some_and(|os| os["name"] == "windows") {
        return;
    }
    let of_pod = spec.get("securityContext").and_then(|context| context.get("appArmorProfile")).cloned();
    for name in ["containers", "initContainers"] {
        for container in items_mut(spec, name) {
            let annotation = annotations[format!("{APP_ARMOR}{}", map_text(container, "name"))].as_str();
            if let Some(profile) = annotation.and_then(app_armor_field).filter(|own| Some(own) != of_pod.as_ref())
                && let Some(context) = child_mut(container, "securityContext")
            {
                context.entry("appArmorProfile").or_insert(profile);
            }
        }
    }
}

/// Repeats the AppArmor profile of each container in its annotation, for kubelets before 1.30.
fn app_armor_annotations(pod: &mut Map) {
    let Some(spec) = pod.get("spec").filter(|spec| spec["os"]["name"] != "windows") else { return };
    let annotation = |container: &Value| {
        let profile = [container, spec].iter().find_map(|owner| owner["securityContext"].get("appArmorProfile"))?;
        let value = match text(profile, "type") {
            "Unconfined" => "unconfined".to_owned(),
            "RuntimeDefault" => "runtime/default".to_owned(),
            "Localhost" => format!("localhost/{}", profile["localhostProfile"].as_str()?),
            _ => return None,
        };
        Some((format!("{APP_ARMOR}{}", text(container, "name")), value))
    };
    let containers = ["containers", "initContainers"].into_iter().flat_map(|name| list(spec, name));
    let found: Vec<_> = containers.filter_map(annotation).collect();

    for (key, value) in found {
        if let Some(annotations) = child_mut(pod, "metadata").and_then(|metadata| child_mut(metadata, "annotations")) {
            set_default(annotations, &key, value);
        }
    }
}
