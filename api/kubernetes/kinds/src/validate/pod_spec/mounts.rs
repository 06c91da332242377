//! Volumes as a container gets them: mounted, or as block devices.

use std::collections::{HashMap, HashSet};

use kelson_tree::Value;

use crate::validate::check::{descending_path, present, supported};
use crate::validate::error::Errors;
use crate::validate::path::Path;
use crate::validate::read::{boolean, child, list, text};

fn texts<'a>(items: &'a [Value], name: &str) -> HashSet<&'a str> {
    items.iter().map(|item| text(item, name)).collect()
}

/// `volumeMounts`. `volumes`: the valid volumes of the pod.
pub(super) fn mounts(container: &Value, volumes: &HashMap<&str, &Value>, path: &Path<'_>, errors: &mut Errors) {
    let devices = list(container, "volumeDevices");
    let path = path.field("volumeMounts");
    let device_names = texts(devices, "name");
    let device_places = texts(devices, "devicePath");
    let mut places = HashSet::new();
    for (mount, one_path) in path.items(list(container, "volumeMounts")) {
        let name = text(mount, "name");
        let place = text(mount, "mountPath");
        present(mount, "name", &one_path, errors);
        if !volumes.contains_key(name) {
            errors.not_found(&one_path.field("name"), name);
        }
        present(mount, "mountPath", &one_path, errors);
        if !places.insert(place) {
            errors.invalid(&one_path.field("mountPath"), place, "must be unique");
        }
        if device_names.contains(name) {
            errors.invalid(&one_path.field("name"), name, "must not already exist in volumeDevices");
        }
        if device_places.contains(place) {
            errors.invalid(&one_path.field("mountPath"), place, "must not already exist as a path in volumeDevices");
        }
        let sub = text(mount, "subPath");
        let expression = text(mount, "subPathExpr");
        descending_path(sub, &path.field("subPath"), errors);
        if !expression.is_empty() && !sub.is_empty() {
            let detail = "subPathExpr and subPath are mutually exclusive";
            errors.invalid(&one_path.field("subPathExpr"), expression, detail);
        }
        descending_path(expression, &path.field("subPathExpr"), errors);
        propagation(mount, container, &path, errors);
    }
}

/// Mounts that a container makes below a bidirectional mount appear on the node.
fn propagation(mount: &Value, container: &Value, path: &Path<'_>, errors: &mut Errors) {
    supported(mount, "mountPropagation", &["Bidirectional", "HostToContainer", "None"], path, errors);
    let propagation = mount["mountPropagation"].as_str().unwrap_or("None");
    if propagation == "Bidirectional" && !boolean(child(container, "securityContext"), "privileged") {
        let detail = "Bidirectional mount propagation is available only to privileged containers";
        errors.forbidden(&path.field("mountPropagation"), detail);
    }
    supported(mount, "recursiveReadOnly", &["Disabled", "Enabled", "IfPossible"], path, errors);
    if matches!(text(mount, "recursiveReadOnly"), "Enabled" | "IfPossible") {
        let path = path.field("recursiveReadOnly");
        if !boolean(mount, "readOnly") {
            errors.forbidden(&path, "may only be specified when readOnly is true");
        }
        if propagation != "None" {
            errors.forbidden(&path, "may only be specified when mountPropagation is None or not specified");
        }
    }
}

/// `volumeDevices`.
pub(super) fn devices(container: &Value, volumes: &HashMap<&str, &Value>, path: &Path<'_>, errors: &mut Errors) {
    let devices = list(container, "volumeDevices");
    if devices.is_empty() {
        return;
    }
    let mounts = list(container, "volumeMounts");
    let mount_names = texts(mounts, "name");
    let mount_places = texts(mounts, "mountPath");
    let mut names = HashSet::new();
    let mut places = HashSet::new();
    for (device, path) in path.field("volumeDevices").items(devices) {
        let name = text(device, "name");
        let name_path = path.field("name");
        let place = text(device, "devicePath");
        let place_path = path.field("devicePath");
        present(device, "name", &path, errors);
        if !name.is_empty() && !names.insert(name) {
            errors.invalid(&name_path, name, "must be unique");
        }
        match volumes.get(name) {
            None => errors.not_found(&name_path, name),
            Some(volume) if volume.get("persistentVolumeClaim").or(volume.get("ephemeral")).is_none() => {
                let detail = "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode";
                errors.invalid(&name_path, name, detail);
            }
            Some(_) => {}
        }
        present(device, "devicePath", &path, errors);
        if place.split('/').any(|part| part == "..") {
            errors.invalid(&place_path, place, "can not contain backsteps ('..')");
        } else if !places.insert(place) {
            errors.invalid(&place_path, place, "must be unique");
        }
        if mount_names.contains(name) {
            errors.invalid(&name_path, name, "must not already exist in volumeMounts");
        }
        if mount_places.contains(place) {
            errors.invalid(&place_path, place, "must not already exist as a path in volumeMounts");
        }
    }
}
