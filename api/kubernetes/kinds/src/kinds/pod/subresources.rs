//! Pods that are changed through `/binding`, `/ephemeralcontainers` and `/resize`.

use std::collections::HashMap;

use kelson_tree::Text;
use kelson_tree::Value;

use super::qos::qos_class;
use super::{prepare, update};
use crate::Subresource;
use crate::defaults::edit::{copy_field, items_mut, keep_all_but, restore};
use crate::features::{Gate, enabled};
use crate::strategy::SubresourceStrategy;
use crate::validate::read::{child, list, map, text};
use crate::validate::resources::amount;
use crate::validate::{Errors, FieldError, Path, meta, pod_spec, ratchet};
use crate::versions::since;

/// Its handler sets the node, which an ordinary update could not, and copies labels and annotations to the pod.
pub(super) const BINDING: SubresourceStrategy = SubresourceStrategy {
    validates_as_update: false,
    validate: binding,
    ..SubresourceStrategy::new(Subresource::Binding)
};

pub(super) const EPHEMERAL_CONTAINERS: SubresourceStrategy = SubresourceStrategy {
    restore: |pod, old| keep_all_but(pod, old, "spec", "ephemeralContainers"),
    prepare: |pod, old| pod.as_object_mut().into_iter().for_each(|pod| prepare::update(pod, old)),
    validates_as_update: false,
    validate: |pod, old, errors| errors.0.extend(ephemeral_containers(pod, old)),
    ..SubresourceStrategy::new(Subresource::EphemeralContainers)
};

pub(super) const RESIZE: SubresourceStrategy = SubresourceStrategy {
    restore: keep_all_but_resources,
    prepare: prepare::resize,
    validates_as_update: false,
    validate: |pod, old, errors| errors.0.extend(resize(pod, old)),
    ..SubresourceStrategy::new(Subresource::Resize)
};

/// Restores everything but the resources of the pod and of its containers.
fn keep_all_but_resources(pod: &mut Value, old: &Value) {
    let written = restore(pod, old);
    let (Some(Value::Object(spec)), written) = (pod.get_mut("spec"), child(&written, "spec")) else { return };
    fn names(list: Option<&Value>) -> Vec<&Value> {
        list.and_then(Value::as_array).into_iter().flatten().map(|container| &container["name"]).collect()
    }
    for name in ["containers", "initContainers"] {
        // Other containers than before are taken over as they are, for the rules to reject them.
        if names(written.get(name)) != names(spec.get(name)) {
            copy_field(spec, written, name);
            continue;
        }
        for (container, written) in items_mut(spec, name).zip(list(written, name)) {
            copy_field(container, written, "resources");
            copy_field(container, written, "resizePolicy");
        }
    }
    if enabled(Gate::InPlacePodLevelResourcesVerticalScaling) {
        copy_field(spec, written, "resources");
    }
}

/// Checks the annotations that a Binding has added to a pod.
fn binding(pod: &Value, old: &Value, errors: &mut Errors) {
    let metadata = child(pod, "metadata");
    if map(metadata, "annotations") != map(child(old, "metadata"), "annotations") {
        update::annotations(pod, old, errors);
        meta::annotations(metadata, &Path::ROOT.field("metadata.annotations"), errors);
    }
}

/// Checks a pod with changed ephemeral containers: new ones can be added, and that is all.
fn ephemeral_containers(object: &Value, old: &Value) -> Vec<FieldError> {
    let mut errors = Errors::default();
    if is_static(old) {
        errors.forbidden(&Path::ROOT.entry(""), "static pods do not support ephemeral containers");
        return errors.0;
    }
    whole(object, old, &mut errors);
    let spec = child(object, "spec");
    let spec_path = Path::ROOT.field("spec");
    let path = spec_path.field("ephemeralContainers");
    let by_name: HashMap<&str, &Value> =
        list(spec, "ephemeralContainers").iter().map(|container| (text(container, "name"), container)).collect();
    for before in list(child(old, "spec"), "ephemeralContainers") {
        let name = text(before, "name");
        match by_name.get(name).copied() {
            None => errors.forbidden(&path, format!("existing ephemeral containers {name:?} may not be removed\n")),
            Some(container) if container != before => {
                let detail =
                    format!("existing ephemeral containers {name:?} may not be changed\n- {before}\n+ {container}\n");
                errors.forbidden(&path, detail);
            }
            Some(_) => {}
        }
    }
    errors.0
}

/// Checks a pod whose containers have other resources. The caller has restored everything else.
fn resize(object: &Value, old: &Value) -> Vec<FieldError> {
    let mut errors = Errors::default();
    let spec = child(object, "spec");
    let old_spec = child(old, "spec");
    let has_own = ["requests", "limits"].iter().any(|part| old_spec["resources"].get(part).is_some());
    let reason = if has_own && !since(35) {
        Some("pods with pod-level resources cannot be resized")
    } else if is_static(old) {
        Some("static pods cannot be resized")
    } else if text(child(old_spec, "os"), "name") == "windows" {
        Some("windows pods cannot be resized")
    } else {
        None
    };
    if let Some(reason) = reason {
        errors.forbidden(&Path::ROOT.entry(""), reason);
        return errors.0;
    }
    whole(object, old, &mut errors);
    let path = Path::ROOT.field("spec");
    let class = text(child(old, "status"), "qosClass");
    if qos_class(object) != if class.is_empty() { qos_class(old) } else { class } {
        errors.invalid(&path, class, "Pod QOS Class may not change as a result of resizing");
    }
    if !is_supported(old) {
        errors.forbidden(&path, "Pod running on node without support for resize");
    }
    if has_own && !enabled(Gate::InPlacePodLevelResourcesVerticalScaling) {
        let detail = "resize of pods with pod-level resources is forbidden when \
                      InPlacePodLevelResourcesVerticalScalingEnabled feature gate is disabled";
        errors.forbidden(&Path::ROOT.entry(""), detail);
        return errors.0;
    }
    pod_level(spec, old_spec, &path, &mut errors);
    if same_containers(spec, old_spec, &path, &mut errors) {
        containers(spec, old_spec, &path, &mut errors);
    }
    errors.0
}

fn pod_level(spec: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    let resources = child(spec, "resources");
    let before = child(old, "resources");
    if resources.is_null() && !before.is_null() {
        return errors.forbidden(&path.field("resources"), "pod-level resources cannot be removed");
    }
    none_removed(resources, before, "pod-level ", &path.field("resources"), errors);
    if !same_others(resources, before) {
        errors.forbidden(path, "only cpu and memory resources are mutable at pod-level");
    }
}

fn containers(spec: &Value, old: &Value, spec_path: &Path<'_>, errors: &mut Errors) {
    for name in ["initContainers", "containers"] {
        let list_path = spec_path.field(name);
        for (at, (container, before)) in list(spec, name).iter().zip(list(old, name)).enumerate() {
            let path = list_path.index(at);
            let resources = child(container, "resources");
            let old_resources = child(before, "resources");
            let runs_once = name == "initContainers" && container["restartPolicy"] != "Always";
            if runs_once && container != before && !enabled(Gate::InPlacePodVerticalScalingInitContainers) {
                errors.forbidden(spec_path, "resources for non-sidecar init containers are immutable");
                continue;
            }
            none_removed(resources, old_resources, "", &path.field("resources"), errors);
            if !since(34) {
                memory_limit(container, before, &path.field("resources.limits"), errors);
            }
            // Before 1.37, Kubernetes resizes no container that has claims.
            let is_resizable = (list(old_resources, "claims").is_empty() || since(37))
                && list(container, "resizePolicy") == list(before, "resizePolicy");
            match name {
                _ if is_resizable && same_others(resources, old_resources) => {}
                "containers" => errors.forbidden(spec_path, "only cpu and memory resources are mutable"),
                _ if !since(36) => {
                    errors.forbidden(spec_path, "only cpu and memory resources for sidecar containers are mutable")
                }
                _ => {
                    errors.forbidden(&path, "only cpu and memory resources for init or sidecar containers are mutable")
                }
            }
            let restarts = list(container, "resizePolicy").iter().any(|one| one["restartPolicy"] == "RestartContainer");
            if runs_once && restarts && container != before {
                let detail = "non-sidecar init containers with a resize policy of RestartContainer cannot be resized";
                errors.forbidden(&path, detail);
            }
        }
    }
}

/// A running container may use all of its memory, so only a restart makes room for a tighter limit.
fn memory_limit(container: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    let restarts = |one: &Value| one["resourceName"] == "memory" && one["restartPolicy"] == "RestartContainer";
    let change = match [container, old].map(|one| one["resources"]["limits"].get("memory").map(amount)) {
        _ if list(container, "resizePolicy").iter().any(restarts) => return,
        [Some(_), None] => "added",
        [Some(limit), Some(before)] if limit < before => "decreased",
        _ => return,
    };
    let detail = format!("memory limits cannot be {change} unless resizePolicy is RestartContainer");
    errors.forbidden(&path.entry("memory"), detail);
}

fn none_removed(resources: &Value, old: &Value, level: &str, path: &Path<'_>, errors: &mut Errors) {
    for part in ["requests", "limits"] {
        if map(old, part).into_iter().flatten().any(|(name, _)| child(resources, part).get(name).is_none()) {
            errors.forbidden(&path.field(part), format!("{level}resource {part} cannot be removed"));
        }
    }
}

/// Whether all but CPU and memory is as before. Until 1.34, the first requests or limits may be of any resource.
fn same_others(resources: &Value, old: &Value) -> bool {
    let is_same = |part: &str| others(child(resources, part)) == others(child(old, part));
    list(resources, "claims") == list(old, "claims")
        && ["requests", "limits"].into_iter().all(|part| is_same(part) || old.get(part).is_none() && !since(35))
}

/// The rules of every update, and those of the whole specification.
fn whole(object: &Value, old: &Value, errors: &mut Errors) {
    meta::update(child(object, "metadata"), child(old, "metadata"), &Path::ROOT.field("metadata"), errors);
    ratchet::check(object, old, errors, pod_spec::spec_of_pod);
}

fn is_static(pod: &Value) -> bool {
    child(child(pod, "metadata"), "annotations").get(pod_spec::MIRROR).is_some()
}

/// Whether the pod's kubelet reports resources of containers. One that does not cannot change them.
fn is_supported(pod: &Value) -> bool {
    let statuses = list(child(pod, "status"), "containerStatuses");
    let running = statuses.iter().find(|status| child(status, "state").get("running").is_some());
    running.is_none_or(|status| status.get("resources").is_some())
}

/// Whether the containers are those of before, in the same order.
fn same_containers(spec: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) -> bool {
    let known = errors.0.len();
    for name in ["containers", "initContainers"] {
        let containers = list(spec, name);
        let before = list(old, name);
        let path = path.field(name);
        if containers.len() != before.len() {
            errors.forbidden(&path, format!("{name} may not be added or removed on resize"));
            continue;
        }
        for (at, (container, before)) in containers.iter().zip(before).enumerate() {
            if text(container, "name") != text(before, "name") {
                let detail = format!("{name} may not be renamed or reordered on resize");
                errors.forbidden(&path.index(at).field("name"), detail);
            }
        }
    }
    errors.0.len() == known
}

/// Amounts of a resource list that no resize changes.
fn others(amounts: &Value) -> Vec<(&Text, &Value)> {
    let amounts = amounts.as_object().into_iter().flatten();
    amounts.filter(|(name, _)| !["cpu", "memory"].contains(&name.as_str())).collect()
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;
    use crate::{defaults, schema};

    /// A running pod with one container, or with other members of its specification.
    fn pod(members: &Value) -> Value {
        let mut pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": "web", "namespace": "default", "uid": "u", "creationTimestamp": "2026-01-01T00:00:00Z"},
            "spec": {"containers": [{"name": "main", "image": "a", "resources": {"requests": {"cpu": "1"}}}]},
        });
        for (name, value) in members.as_object().into_iter().flatten() {
            pod["spec"][name] = value.clone();
        }
        let ty = schema::kind("", "v1", "Pod").unwrap();
        defaults::apply(&mut pod, ty);
        defaults::prepare_create(&mut pod, ty);
        pod["metadata"]["resourceVersion"] = "1".into();
        pod
    }

    fn texts(errors: &[FieldError]) -> Vec<String> {
        errors.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn ephemeral_containers_are_only_added() {
        let container = |name: &str, image: &str| json!({"name": name, "image": image});
        let with = |containers: &[Value]| pod(&json!({"ephemeralContainers": containers}));
        let one = with(&[container("debugger", "a")]);
        assert_eq!(texts(&ephemeral_containers(&one, &pod(&json!({})))), [""; 0]);
        let two = with(&[container("second", "a"), container("debugger", "a")]);
        assert_eq!(texts(&ephemeral_containers(&two, &one)), [""; 0]);
        let removed = texts(&ephemeral_containers(&pod(&json!({})), &one));
        let text = "spec.ephemeralContainers: Forbidden: existing ephemeral containers \"debugger\" may not be ";
        assert_eq!(removed, [format!("{text}removed\n")]);
        let changed = texts(&ephemeral_containers(&with(&[container("debugger", "b")]), &one));
        assert!(changed.len() == 1 && changed[0].starts_with(&format!("{text}changed\n")), "{changed:?}");
    }

    #[test]
    fn a_resize_changes_amounts_alone() {
        let with = |name: &str, requests: Value| {
            pod(&json!({"containers": [{"name": name, "image": "a", "resources": {"requests": requests}}]}))
        };
        let old = with("main", json!({"cpu": "1"}));
        assert_eq!(texts(&resize(&with("main", json!({"cpu": "2", "memory": "1Gi"})), &old)), [""; 0]);
        // A pod with a debugger can be resized, too.
        let mut debugged = old.clone();
        debugged["spec"]["ephemeralContainers"] =
            pod(&json!({"ephemeralContainers": [{"name": "d", "image": "a"}]}))["spec"]["ephemeralContainers"].clone();
        assert_eq!(texts(&resize(&debugged, &debugged)), [""; 0]);
        assert_eq!(
            texts(&resize(&with("main", json!({"memory": "1Gi"})), &old)),
            ["spec.containers[0].resources.requests: Forbidden: resource requests cannot be removed"]
        );
        assert_eq!(
            texts(&resize(&with("other", json!({"cpu": "1"})), &old)),
            ["spec.containers[0].name: Forbidden: containers may not be renamed or reordered on resize"]
        );
        assert_eq!(
            texts(&resize(&with("main", json!({"cpu": "1", "example.com/gpu": "1"})), &old)).last().unwrap(),
            "spec: Forbidden: only cpu and memory resources are mutable"
        );
    }
}
