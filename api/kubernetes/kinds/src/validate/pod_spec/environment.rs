//! Environment variables of containers, and the fields of a pod that variables and files can show.

use std::collections::HashMap;

use kelson_tree::{Fact, Value};

use crate::marks::Marks;
use crate::validate::check::{formatted, maybe, named, no_backsteps, present, problems};
use crate::validate::error::Errors;
use crate::validate::format;
use crate::validate::path::Path;
use crate::validate::read::{child, list, text};

/// Fields of a pod that a variable can show.
const VARIABLE_FIELDS: [&str; 9] = [
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
];

/// The other fields that the downward API knows.
const OTHER_FIELDS: [&str; 5] =
    ["metadata.annotations", "metadata.labels", "spec.restartPolicy", "spec.schedulerName", "status.phase"];

/// `env` of a container. `volumes`: the valid volumes of the pod.
pub(super) fn variables(container: &Value, volumes: &HashMap<&str, &Value>, path: &Path<'_>, errors: &mut Errors) {
    child(container, "env").check_once(Marks::new(Fact::Valid).of(0), || {
        let before = errors.0.len();
        each_variable(container, volumes, path, errors);
        // Only the rules of a file read more than the variable.
        let names_file = |variable: &Value| child(variable, "valueFrom").get("fileKeyRef").is_some();
        errors.0.len() == before && !errors.is_full() && !list(container, "env").iter().any(names_file)
    });
}

fn each_variable(container: &Value, volumes: &HashMap<&str, &Value>, path: &Path<'_>, errors: &mut Errors) {
    for (variable, path) in path.field("env").items(list(container, "env")) {
        named(variable, "name", format::env_name, &path, errors);
        let Some(Value::Object(source)) = variable.get("valueFrom") else { continue };
        let source_path = path.field("valueFrom");
        for (kind, reference) in source {
            let path = source_path.field(kind);
            match kind.as_str() {
                "fieldRef" => pod_field(reference, &VARIABLE_FIELDS, &path, errors),
                "resourceFieldRef" => resource_field(reference, false, &path, errors),
                "fileKeyRef" => file_key(reference, volumes, &path, errors),
                _ => {
                    formatted(reference, "name", format::dns_subdomain, &path, errors);
                    named(reference, "key", format::config_key, &path, errors);
                }
            }
        }
        let detail = match source.len() {
            0 => {
                "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`"
            }
            _ if !text(variable, "value").is_empty() => "may not be specified when `value` is not empty",
            1 => continue,
            _ => "may not have more than one field specified at a time",
        };
        errors.invalid(&source_path, "", detail);
    }
}

/// The kubelet reads this file with its own rights, so the file must lie in a directory that belongs to the pod.
fn file_key(reference: &Value, volumes: &HashMap<&str, &Value>, path: &Path<'_>, errors: &mut Errors) {
    named(reference, "key", format::env_name, path, errors);
    named(reference, "volumeName", format::dns_label, path, errors);
    present(reference, "path", path, errors);
    no_backsteps(text(reference, "path"), &path.field("path"), errors);
    let name = text(reference, "volumeName");
    match volumes.get(name) {
        None => errors.not_found(&path.field("volumeName"), name),
        Some(volume) if child(volume, "emptyDir").is_null() => {
            errors.invalid(&path.field("volumeName"), name, "referenced volume must be of type emptyDir");
        }
        Some(_) => {}
    }
}

/// A `fieldRef`: one of the `allowed` fields, or one label or annotation.
pub(super) fn pod_field(reference: &Value, allowed: &[&str], path: &Path<'_>, errors: &mut Errors) {
    let version = text(reference, "apiVersion");
    let field = text(reference, "fieldPath");
    let field = if field == "spec.host" { "spec.nodeName" } else { field };
    let why = match field.strip_suffix("']").and_then(|rest| rest.split_once("['")) {
        _ if field.is_empty() => return errors.required(&path.field("fieldPath"), ""),
        _ if version != "v1" => format!("unsupported pod version: {version}"),
        Some(("metadata.labels", key)) => return problems(format::qualified_name(key), key, path, errors),
        Some(("metadata.annotations", key)) => {
            let key = key.to_lowercase();
            return problems(format::qualified_name(&key), &key, path, errors);
        }
        Some(_) => format!("field label does not support subscript: {field}"),
        None if allowed.contains(&field) => return,
        None if VARIABLE_FIELDS.contains(&field) || OTHER_FIELDS.contains(&field) => {
            return errors.not_supported(&path.field("fieldPath"), field, allowed);
        }
        None => format!("field label not supported: {field}"),
    };
    errors.invalid(&path.field("fieldPath"), field, format!("error converting fieldPath: {why}"));
}

/// A `resourceFieldRef`. That of a volume has to name its container.
pub(super) fn resource_field(reference: &Value, is_volume: bool, path: &Path<'_>, errors: &mut Errors) {
    const RESOURCES: [&str; 6] = [
        "limits.cpu",
        "limits.ephemeral-storage",
        "limits.memory",
        "requests.cpu",
        "requests.ephemeral-storage",
        "requests.memory",
    ];
    const BYTES: [&str; 13] = ["1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei"];
    let resource = text(reference, "resource");
    let name = resource.strip_prefix("limits.").or_else(|| resource.strip_prefix("requests.")).unwrap_or_default();
    let is_huge = name.starts_with("hugepages-");
    if is_volume && text(reference, "containerName").is_empty() {
        errors.required(&path.field("containerName"), "");
    } else if resource.is_empty() {
        errors.required(&path.field("resource"), "");
    } else if !is_huge && !RESOURCES.contains(&resource) {
        errors.not_supported(&path.field("resource"), resource, &RESOURCES);
    }
    let (divisors, separator, shown): (&[&str], _, _) = match name {
        "cpu" => (&["1m", "1"], " and ", "cpu"),
        "memory" => (&BYTES, ", ", "memory"),
        "ephemeral-storage" => (&BYTES, ", ", "local ephemeral storage"),
        _ if is_huge => (&BYTES, ", ", "hugepages"),
        _ => return,
    };
    let divisor = text(reference, "divisor");
    if !matches!(divisor, "" | "0") && !divisors.contains(&divisor) {
        let detail =
            format!("only divisor's values {} are supported with the {shown} resource", divisors.join(separator));
        errors.invalid(&path.field("divisor"), resource, detail);
    }
}

/// `envFrom` of a container.
pub(super) fn sources(container: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.field("envFrom");
    for (source, one_path) in path.items(list(container, "envFrom")) {
        maybe(source, "prefix", format::env_name, &one_path, errors);
        let mut count = 0;
        for name in ["configMapRef", "secretRef"] {
            if let Some(reference) = source.get(name) {
                count += 1;
                // kube-apiserver checks this name as a prefix of one.
                let check = |name: &str| format::generate_name(name, format::dns_subdomain);
                named(reference, "name", check, &one_path.field(name), errors);
            }
        }
        match count {
            0 => errors.invalid(&path, "", "must specify one of: `configMapRef` or `secretRef`"),
            1 => {}
            _ => errors.invalid(&path, "", "may not have more than one field specified at a time"),
        }
    }
}
