//! Profiles of seccomp and AppArmor: their fields, and the annotations that came before the fields.

use std::collections::HashSet;

use kelson_tree::{Value, json};

use super::visit::each_container;
use crate::validate::check::descending_path;
use crate::validate::error::{Errors, quote};
use crate::validate::path::Path;
use crate::validate::read::{child, map, text};
use crate::validate::warnings::Warnings;

/// Start of the annotation with the AppArmor profile of a container; the container's name follows.
pub(crate) const APP_ARMOR: &str = "container.apparmor.security.beta.kubernetes.io/";

const SECCOMP_OF_CONTAINER: &str = "container.seccomp.security.alpha.kubernetes.io/";

const SECCOMP_OF_POD: &str = "seccomp.security.alpha.kubernetes.io/pod";

const TYPES: [&str; 3] = ["Localhost", "RuntimeDefault", "Unconfined"];

/// Longest name of an AppArmor profile, in bytes.
const MAX_NAME: usize = 4095;

/// `seccompProfile` and `appArmorProfile` of a security context.
pub(super) fn fields(context: &Value, path: &Path<'_>, errors: &mut Errors) {
    for (name, shown) in [("seccompProfile", "seccomp"), ("appArmorProfile", "AppArmor")] {
        let (Some(profile), path) = (context.get(name), path.field(name)) else { continue };
        let kind = text(profile, "type");
        let is_seccomp = shown == "seccomp";
        if kind.is_empty() {
            errors.required(&path.field("type"), format!("type is required when {name} is set"));
        } else if !TYPES.contains(&kind) {
            errors.not_supported(&path.field("type"), kind, &TYPES);
        }
        let path = path.field("localhostProfile");
        let detail = |start: &str| format!("{start} be set when {shown} type is Localhost");
        match (kind, profile["localhostProfile"].as_str()) {
            ("Localhost", Some(file)) if is_seccomp => descending_path(file, &path, errors),
            ("Localhost", None | Some("")) => errors.required(&path, detail("must")),
            ("Localhost", Some(name)) if name.trim() != name => {
                errors.invalid(&path, name, "must not be padded with whitespace");
            }
            ("Localhost", Some(name)) if name.len() > MAX_NAME => errors.too_long(&path, MAX_NAME),
            (_, Some(_)) if is_seccomp => {
                errors.invalid_structure(&path, profile, &["type", "localhostProfile"], &detail("can only"));
            }
            ("RuntimeDefault" | "Unconfined", Some(name)) => errors.invalid(&path, name, detail("can only")),
            _ => {}
        }
    }
}

/// The field that an annotation's value stands for.
fn from_annotation(value: &str) -> Option<Value> {
    match value {
        "unconfined" => Some(json!({"type": "Unconfined"})),
        "runtime/default" => Some(json!({"type": "RuntimeDefault"})),
        _ => Some(json!({"type": "Localhost", "localhostProfile": value.strip_prefix("localhost/")?})),
    }
}

/// The `appArmorProfile` that an annotation's value stands for, if that is a valid one.
pub(crate) fn app_armor_field(annotation: &str) -> Option<Value> {
    let is_name = |name: &str| !name.is_empty() && name.trim() == name && name.len() <= MAX_NAME;
    from_annotation(annotation).filter(|field| field["localhostProfile"].as_str().is_none_or(is_name))
}

/// The annotations of a pod or template that name profiles; `path` is that of the annotations.
pub(super) fn annotations(metadata: &Value, spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let mut containers = HashSet::new();
    for (key, value) in map(metadata, "annotations").into_iter().flatten() {
        let value = value.as_str().unwrap_or_default();
        let file = value.strip_prefix("localhost/");
        if let Some(container) = key.strip_prefix(APP_ARMOR) {
            if containers.is_empty() {
                each_container(spec, path, |container, _| {
                    containers.insert(text(container, "name"));
                });
            }
            if !containers.contains(container) {
                errors.invalid(&path.entry(key), container, "container not found");
            }
            if file.is_none() && !["", "runtime/default", "unconfined"].contains(&value) {
                errors.invalid(&path.entry(key), value, format!("invalid AppArmor profile name: {}", quote(value)));
            }
        } else if key == SECCOMP_OF_POD || key.starts_with(SECCOMP_OF_CONTAINER) {
            match file {
                Some(file) => descending_path(file, &path.field(key), errors),
                None if ["docker/default", "runtime/default", "unconfined"].contains(&value) => {}
                None => errors.invalid(&path.field(key), value, "must be a valid seccomp profile"),
            }
        }
    }
}

/// Where a profile is given by an annotation and by a field, both say the same. `path` is that of the spec.
pub(crate) fn agree(metadata: &Value, spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let Some(annotations) = map(metadata, "annotations") else { return };
    let mut compare = |key: &str, profile: &Value, (name, shown): (&str, &str), path: &Path<'_>| {
        let annotation = annotations.get(key).and_then(Value::as_str);
        let Some(annotation) = annotation.filter(|_| TYPES.contains(&text(profile, "type"))) else { return };
        let annotation =
            if shown == "seccomp" && annotation == "docker/default" { "runtime/default" } else { annotation };
        let wanted = from_annotation(annotation).unwrap_or_default();
        let (field, what) = match wanted.get("localhostProfile") {
            _ if wanted["type"] != profile["type"] => ("type", "type"),
            Some(file) if *file != profile["localhostProfile"] => ("localhostProfile", "profile"),
            _ => return,
        };
        let detail = format!("{shown} {what} in annotation and field must match");
        errors.forbidden(&path.field("securityContext").field(name).field(field), detail);
    };
    let seccomp = ("seccompProfile", "seccomp");
    let app_armor = ("appArmorProfile", "apparmor");
    let of_pod = child(spec, "securityContext");
    compare(SECCOMP_OF_POD, child(of_pod, seccomp.0), seccomp, path);
    each_container(spec, path, |container, path| {
        let name = text(container, "name");
        let context = child(container, "securityContext");
        if let Some(profile) = context.get(seccomp.0) {
            compare(&format!("{SECCOMP_OF_CONTAINER}{name}"), profile, seccomp, path);
        }
        if let Some(profile) = context.get(app_armor.0).or(of_pod.get(app_armor.0)).filter(|_| !is_windows(spec)) {
            compare(&format!("{APP_ARMOR}{name}"), profile, app_armor, path);
        }
    });
}

pub(crate) fn is_windows(spec: &Value) -> bool {
    spec["os"]["name"] == "windows"
}

/// Warns about seccomp annotations for which there is no field. `path` is that of the annotations.
pub(super) fn warn_seccomp(pod: &Value, path: &Path<'_>, warnings: &mut Warnings) {
    let Some(annotations) = map(child(pod, "metadata"), "annotations") else { return };
    let mut check = |key: &str, owner: &Value| {
        if annotations.contains_key(key) && owner["securityContext"].get("seccompProfile").is_none() {
            warnings.add(&path.entry(key), "non-functional in v1.27+; use the \"seccompProfile\" field instead");
        }
    };
    check(SECCOMP_OF_POD, &pod["spec"]);
    each_container(&pod["spec"], path, |container, _| {
        check(&format!("{SECCOMP_OF_CONTAINER}{}", text(container, "name")), container);
    });
}

/// Warns about AppArmor annotations that say more than the fields. `path` is that of the annotations.
pub(crate) fn warn_app_armor(pod: &Value, path: &Path<'_>, warnings: &mut Warnings) {
    let Some(annotations) = map(child(pod, "metadata"), "annotations") else { return };
    let of_pod = pod["spec"]["securityContext"].get("appArmorProfile");
    each_container(&pod["spec"], path, |container, _| {
        let key = format!("{APP_ARMOR}{}", text(container, "name"));
        if let Some(annotation) = annotations.get(&key).and_then(Value::as_str)
            && container["securityContext"].get("appArmorProfile").is_none()
            && (of_pod.is_none() || of_pod != app_armor_field(annotation).as_ref())
        {
            warnings.add(&path.entry(&key), "deprecated since v1.30; use the \"appArmorProfile\" field instead");
        }
    });
}
