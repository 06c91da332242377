//! Volumes of a pod.

use std::collections::{HashMap, HashSet};

use kelson_tree::Value;

use super::environment;
use super::volume_source::{self, LONG_INTERFACE, has_long_interface};
use crate::kinds::persistent_volume_claim;
use crate::validate::check::{descending_path, file_mode, named, one_of, present, token_life};
use crate::validate::error::Errors;
use crate::validate::path::Path;
use crate::validate::read::{child, int, list, text};
use crate::validate::{format, meta, signers};
use crate::versions::since;

/// Volume types in the order in which upstream looks at them.
const TYPES: [&str; 30] = [
    "emptyDir",
    "hostPath",
    "gitRepo",
    "gcePersistentDisk",
    "awsElasticBlockStore",
    "secret",
    "nfs",
    "iscsi",
    "glusterfs",
    "flocker",
    "persistentVolumeClaim",
    "rbd",
    "cinder",
    "cephfs",
    "quobyte",
    "downwardAPI",
    "fc",
    "flexVolume",
    "configMap",
    "azureFile",
    "vsphereVolume",
    "photonPersistentDisk",
    "portworxVolume",
    "azureDisk",
    "storageos",
    "projected",
    "scaleIO",
    "csi",
    "ephemeral",
    "image",
];

/// Checks `spec.volumes` and returns those that can be mounted, by name. `pod_name` is `None` for a template.
pub(super) fn volumes<'a>(
    volumes: &'a [Value],
    pod_name: Option<&str>,
    path: &Path<'_>,
    errors: &mut Errors,
) -> HashMap<&'a str, &'a Value> {
    let own_claim = |volume: &Value| {
        let pod_name = pod_name.filter(|name| !name.is_empty() && volume.get("ephemeral").is_some())?;
        Some(format!("{pod_name}-{}", text(volume, "name")))
    };
    let own_claims: HashSet<String> = volumes.iter().filter_map(own_claim).collect();
    let mut valid = HashMap::new();
    for (volume, path) in path.items(volumes) {
        let name = text(volume, "name");
        let before = errors.0.len();
        volume_source::exactly_one(volume, &TYPES, &path, errors, |kind, source, path, errors| {
            one_source(kind, source, pod_name.is_some(), path, errors);
        });
        if has_long_interface(name, child(volume, "iscsi")) {
            errors.invalid(&path.field("name"), name, LONG_INTERFACE);
        }
        if let Some(claim) = own_claim(volume).filter(|_| !name.is_empty())
            && TYPES.into_iter().find(|kind| volume.get(kind).is_some()) == Some("ephemeral")
        {
            for problem in format::dns_subdomain(&claim) {
                errors.invalid(&path.field("name"), name, format!("PVC name {claim:?}: {problem}"));
            }
        }
        named(volume, "name", format::dns_label, &path, errors);
        if valid.contains_key(name) {
            errors.duplicate(&path.field("name"), name);
        }
        if errors.0.len() == before {
            valid.insert(name, volume);
        }
        let claim = text(child(volume, "persistentVolumeClaim"), "claimName");
        if own_claims.contains(claim) {
            let detail = "must not reference a PVC that gets created for an ephemeral volume";
            errors.invalid(&path.field("persistentVolumeClaim").field("claimName"), claim, detail);
        }
    }
    valid
}

fn one_source(kind: &str, source: &Value, is_pod: bool, path: &Path<'_>, errors: &mut Errors) {
    file_mode(source, "defaultMode", path, errors);
    match kind {
        "emptyDir" if text(source, "sizeLimit").starts_with('-') => {
            errors.forbidden(&path.field("sizeLimit"), "SizeLimit field must be a valid resource quantity");
        }
        "secret" => keys(source, "secretName", path, errors),
        "configMap" => keys(source, "name", path, errors),
        "persistentVolumeClaim" => present(source, "claimName", path, errors),
        "downwardAPI" => downward_files(source, path, errors),
        "projected" => projected(source, path, errors),
        "ephemeral" => claim_template(source, &path.field("volumeClaimTemplate"), errors),
        "image" => {
            if is_pod || since(37) {
                present(source, "reference", path, errors);
            }
            one_of(source, "pullPolicy", &["Always", "IfNotPresent", "Never"], path, errors);
        }
        _ => volume_source::source(kind, source, false, path, errors),
    }
}

/// The claim of an ephemeral volume gets its name, namespace and owner from the pod.
fn claim_template(source: &Value, path: &Path<'_>, errors: &mut Errors) {
    let Some(template) = source.get("volumeClaimTemplate") else { return errors.required(path, "") };
    meta::of_template(child(template, "metadata"), &path.field("metadata"), errors);
    persistent_volume_claim::validate_spec(child(template, "spec"), &path.field("spec"), errors);
}

/// The keys of a config map or secret that become files. `name`: the field that names the object.
fn keys(source: &Value, name: &str, path: &Path<'_>, errors: &mut Errors) {
    present(source, name, path, errors);
    for (item, path) in path.field("items").items(list(source, "items")) {
        present(item, "key", &path, errors);
        file(item, &path, errors);
    }
}

fn downward_files(source: &Value, path: &Path<'_>, errors: &mut Errors) {
    const FIELDS: [&str; 5] =
        ["metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid"];
    for item in list(source, "items") {
        file(item, path, errors);
        match (item.get("fieldRef"), item.get("resourceFieldRef")) {
            (Some(reference), other) => {
                environment::pod_field(reference, &FIELDS, &path.field("fieldRef"), errors);
                if other.is_some() {
                    let detail = "fieldRef and resourceFieldRef can not be specified simultaneously";
                    errors.invalid(path, "resource", detail);
                }
            }
            (None, Some(reference)) => {
                environment::resource_field(reference, true, &path.field("resourceFieldRef"), errors);
            }
            (None, None) => errors.required(path, "one of fieldRef and resourceFieldRef is required"),
        }
    }
}

/// A file that the kubelet writes: it lies below the volume, and does not clash with the volume's own bookkeeping.
fn file(item: &Value, path: &Path<'_>, errors: &mut Errors) {
    present(item, "path", path, errors);
    file_name(text(item, "path"), &path.field("path"), errors);
    file_mode(item, "mode", path, errors);
}

fn file_name(value: &str, path: &Path<'_>, errors: &mut Errors) {
    descending_path(value, path, errors);
    if value.starts_with("..") && !value.starts_with("../") {
        errors.invalid(path, value, "must not start with '..'");
    }
}

fn projected(projection: &Value, path: &Path<'_>, errors: &mut Errors) {
    const KINDS: [&str; 6] =
        ["secret", "configMap", "downwardAPI", "serviceAccountToken", "clusterTrustBundle", "podCertificate"];
    let mut files = HashSet::new();
    for (source, source_path) in path.field("sources").items(list(projection, "sources")) {
        let mut count = 0;
        for (kind, part) in KINDS.iter().filter_map(|kind| Some((*kind, source.get(*kind)?))) {
            count += 1;
            let part_path = source_path.field(kind);
            match kind {
                "downwardAPI" => downward_files(part, &part_path, errors),
                "serviceAccountToken" => {
                    let seconds = int(part, "expirationSeconds").unwrap_or_default();
                    token_life(seconds, &part_path.field("expirationSeconds"), errors);
                    file(part, path, errors);
                }
                "clusterTrustBundle" => {
                    signers::bundle_projection(part, &part_path, errors);
                    file(part, &part_path, errors);
                    if !files.insert(text(part, "path")) {
                        errors.invalid(path, text(part, "path"), "conflicting duplicate paths");
                    }
                }
                "podCertificate" => {
                    signers::certificate_projection(part, &part_path, errors);
                    for field in signers::CERTIFICATE_FILES.into_iter().filter(|field| !text(part, field).is_empty()) {
                        file_name(text(part, field), &part_path.field(field), errors);
                        if !files.insert(text(part, field)) {
                            errors.invalid(path, text(part, field), "conflicting duplicate paths");
                        }
                    }
                }
                _ => keys(part, "name", &part_path, errors),
            }
            for name in list(part, "items").iter().map(|item| text(item, "path")) {
                if !name.is_empty() && !files.insert(name) {
                    let shown = if kind == "downwardAPI" { name } else { text(part, "name") };
                    errors.invalid(path, shown, "conflicting duplicate paths");
                }
            }
        }
        if count > 1 {
            errors.forbidden(&source_path, "may not specify more than 1 volume type per source");
        }
    }
}

/// A pod gets tokens only for a service account of its own.
pub(super) fn tokens_have_account(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    if !text(spec, "serviceAccountName").is_empty() {
        return;
    }
    for (at, volume) in list(spec, "volumes").iter().enumerate() {
        for (position, source) in list(child(volume, "projected"), "sources").iter().enumerate() {
            if source.get("serviceAccountToken").is_some() {
                let field = format!("volumes[{at}].projected.sources[{position}].serviceAccountToken");
                errors.forbidden(&path.field(&field), "must not be specified when serviceAccountName is not set");
            }
        }
    }
}
