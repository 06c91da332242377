//! The fields of pods whose removal takes more than a path in `features/fields.rs`.
//!
//! An object that has such a field already may keep it.

use std::collections::HashSet;

use kelson_tree::{Map, Value};

use super::edit::{items_mut, remove_items, wanted_items_mut};
use crate::features::{Gate, enabled};
use crate::validate::read::{child, list, text};
use crate::versions::since;

const CONTAINERS: [&str; 3] = ["containers", "initContainers", "ephemeralContainers"];

/// The spec of a pod or of a template; `old` is null for a new object.
pub(crate) fn from_pod_spec(spec: &mut Map, old: &Value) {
    if !enabled(Gate::ContainerRestartRules) && since(34) {
        remove_restart_policies(spec, old);
    }
    let mut old_containers = CONTAINERS.iter().flat_map(|name| list(old, name));
    let has_stop_signal = |container: &Value| child(container, "lifecycle").get("stopSignal").is_some();
    if !old_containers.any(has_stop_signal) {
        for name in CONTAINERS {
            wanted_items_mut(spec, name, has_stop_signal).for_each(remove_stop_signal);
        }
    }
}

fn remove_stop_signal(container: &mut Map) {
    if let Some(Value::Object(lifecycle)) = container.get_mut("lifecycle")
        && lifecycle.remove("stopSignal").is_some()
        && lifecycle.is_empty()
    {
        container.remove("lifecycle");
    }
}

/// Without restart rules, only a sidecar has a restart policy of its own.
fn remove_restart_policies(spec: &mut Map, old: &Value) {
    let is_gated = |name: &str, policy: Option<&Value>| {
        policy.is_some_and(|policy| name != "initContainers" || policy != "Always")
    };
    if CONTAINERS.iter().any(|name| list(old, name).iter().any(|one| is_gated(name, one.get("restartPolicy")))) {
        return;
    }
    for name in CONTAINERS {
        for container in wanted_items_mut(spec, name, |container| is_gated(name, container.get("restartPolicy"))) {
            container.remove("restartPolicy");
        }
    }
}

/// Removes the volumes that are images, and their mounts.
pub(crate) fn remove_image_volumes(spec: &mut Map) {
    let mut names = HashSet::new();
    remove_items(spec, "volumes", |volume| {
        names.extend(volume.get("image").map(|_| text(volume, "name").to_owned()));
        volume.get("image").is_some()
    });
    for name in CONTAINERS {
        for container in items_mut(spec, name) {
            remove_items(container, "volumeMounts", |mount| names.contains(text(mount, "name")));
        }
    }
}
