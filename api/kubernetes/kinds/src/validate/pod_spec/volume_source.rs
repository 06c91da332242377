//! Sources of storage that both the volumes of pods and PersistentVolumes have.

use std::sync::LazyLock;

use kelson_tree::Value;
use regex::Regex;

use crate::validate::check::{
    between, descending_path, if_set, maybe, named, no_backsteps, non_empty, present, problems, required, supported,
};
use crate::validate::error::Errors;
use crate::validate::format;
use crate::validate::path::Path;
use crate::validate::read::{boolean, child, list, map, text};
use crate::validate::storage::driver_name;

/// Most bytes of `<volume name>:<portal>`, which becomes the name of an iSCSI interface.
const MAX_INTERFACE: usize = 64;

pub(crate) const LONG_INTERFACE: &str = "Total length of <volume name>:<iscsi.targetPortal> must be under 64 \
                                         characters if iscsi.initiatorName is specified.";

/// Checks the first of the `kinds` that a volume has with `check`, and refuses the others.
pub(crate) fn exactly_one(
    volume: &Value,
    kinds: &[&str],
    path: &Path<'_>,
    errors: &mut Errors,
    check: impl FnOnce(&str, &Value, &Path<'_>, &mut Errors),
) {
    // Upstream's messages have other names for some kinds.
    let mut sources = kinds.iter().filter_map(|kind| Some((*kind, volume.get(*kind)?)));
    match sources.next() {
        None => errors.required(path, "must specify a volume type"),
        Some((kind @ "gcePersistentDisk", source)) => check(kind, source, &path.field("persistentDisk"), errors),
        Some((kind, source)) => check(kind, source, &path.field(kind), errors),
    }
    for (kind, _) in sources {
        let shown = match kind {
            "cephfs" => "cephFS",
            "downwardAPI" => "downwarAPI",
            kind => kind,
        };
        errors.forbidden(&path.field(shown), "may not specify more than 1 volume type");
    }
}

/// Texts that a kind of source cannot do without.
fn required_fields(kind: &str) -> &'static [&'static str] {
    match kind {
        "awsElasticBlockStore" | "cinder" | "portworxVolume" => &["volumeID"],
        "azureDisk" => &["diskName", "diskURI"],
        "azureFile" => &["secretName", "shareName"],
        "flexVolume" => &["driver"],
        "gcePersistentDisk" => &["pdName"],
        "gitRepo" => &["repository"],
        "glusterfs" => &["endpoints", "path"],
        "hostPath" | "local" => &["path"],
        "iscsi" => &["targetPortal", "iqn"],
        "nfs" => &["server", "path"],
        "photonPersistentDisk" => &["pdID"],
        "quobyte" => &["volume"],
        "rbd" => &["image"],
        "scaleIO" => &["gateway", "system", "volumeName"],
        "vsphereVolume" => &["volumePath"],
        _ => &[],
    }
}

/// Checks a source. That of a PersistentVolume (`is_persistent`) names its Secrets with their namespaces.
pub(crate) fn source(kind: &str, source: &Value, is_persistent: bool, path: &Path<'_>, errors: &mut Errors) {
    for name in required_fields(kind) {
        present(source, name, path, errors);
    }
    match kind {
        "hostPath" if !text(source, "path").is_empty() => {
            const TYPES: [&str; 8] =
                ["", "BlockDevice", "CharDevice", "Directory", "DirectoryOrCreate", "File", "FileOrCreate", "Socket"];
            no_backsteps(text(source, "path"), &path.field("path"), errors);
            supported(source, "type", &TYPES, path, errors);
        }
        "local" => no_backsteps(text(source, "path"), &path.field("path"), errors),
        "gitRepo" => descending_path(text(source, "directory"), &path.field("directory"), errors),
        "nfs" if !text(source, "path").starts_with('/') => {
            errors.invalid(&path.field("path"), text(source, "path"), "must be an absolute path");
        }
        "awsElasticBlockStore" | "gcePersistentDisk" if source["partition"] != 0 => {
            between(source, "partition", 1..=255, path, errors);
        }
        "cephfs" | "rbd" => non_empty(source, "monitors", "", path, errors),
        "glusterfs" if source["endpointsNamespace"] == "" => {
            let detail = "if the endpointnamespace is set, it must be a valid namespace name";
            errors.invalid(&path.field("endpointsNamespace"), "", detail);
        }
        "glusterfs" => if_set(source, "endpointsNamespace", format::dns_label, path, errors),
        "azureFile" if source["secretNamespace"] == "" => errors.required(&path.field("secretNamespace"), ""),
        "cinder" => secret(source, is_persistent, path, errors),
        "storageos" => {
            named(source, "volumeName", format::dns_label, path, errors);
            maybe(source, "volumeNamespace", format::dns_label, path, errors);
            secret(source, is_persistent, path, errors);
        }
        "azureDisk" => azure_disk(source, path, errors),
        "csi" => csi(source, is_persistent, path, errors),
        "fc" => fibre_channel(source, path, errors),
        "flexVolume" => flex_options(source, &path.field("options"), errors),
        "flocker" => flocker(source, path, errors),
        "iscsi" => iscsi(source, is_persistent, path, errors),
        "quobyte" => quobyte(source, path, errors),
        _ => {}
    }
}

fn secret(source: &Value, has_namespace: bool, path: &Path<'_>, errors: &mut Errors) {
    let (Some(reference), path) = (source.get("secretRef"), path.field("secretRef")) else { return };
    present(reference, "name", &path, errors);
    if has_namespace {
        present(reference, "namespace", &path, errors);
    }
}

fn csi(source: &Value, is_persistent: bool, path: &Path<'_>, errors: &mut Errors) {
    driver_name(text(source, "driver"), &path.field("driver"), errors);
    if !is_persistent {
        match source.get("nodePublishSecretRef").map(|reference| text(reference, "name")) {
            Some("") => errors.required(&path.field("nodePublishSecretRef").field("name"), ""),
            Some(name) => problems(format::dns_subdomain(name), name, &path.field("name"), errors),
            None => {}
        }
        return;
    }
    present(source, "volumeHandle", path, errors);
    for name in
        ["controllerPublishSecretRef", "controllerExpandSecretRef", "nodePublishSecretRef", "nodeExpandSecretRef"]
    {
        let Some(reference) = source.get(name) else { continue };
        named(reference, "name", format::dns_subdomain, &path.field(name), errors);
        named(reference, "namespace", format::dns_label, &path.field(name), errors);
    }
}

/// Options in Kubernetes' own domains carry the pod's identity from the kubelet to the driver.
fn flex_options(source: &Value, path: &Path<'_>, errors: &mut Errors) {
    for key in map(source, "options").into_iter().flat_map(|options| options.keys()) {
        let domain = format!(".{}", key.split('/').next().unwrap_or_default().to_lowercase());
        if domain.ends_with(".kubernetes.io") || domain.ends_with(".k8s.io") {
            errors.invalid(&path.entry(key), key.as_str(), "kubernetes.io and k8s.io namespaces are reserved");
        }
    }
}

fn azure_disk(source: &Value, path: &Path<'_>, errors: &mut Errors) {
    supported(source, "cachingMode", &["None", "ReadOnly", "ReadWrite"], path, errors);
    supported(source, "kind", &["Dedicated", "Managed", "Shared"], path, errors);
    let (start, rest) = match source["kind"].as_str() {
        None => return,
        Some("Managed") => {
            ("/subscriptions/", "{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}")
        }
        Some(_) => ("https://", "{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd"),
    };
    if !text(source, "diskURI").starts_with(start) {
        errors.not_supported(&path.field("diskURI"), text(source, "diskURI"), &[&format!("{start}{rest}")]);
    }
}

fn fibre_channel(source: &Value, path: &Path<'_>, errors: &mut Errors) {
    let targets = list(source, "targetWWNs");
    let targets_path = path.field("targetWWNs");
    match (targets.is_empty(), list(source, "wwids").is_empty()) {
        (true, true) => errors.required(&targets_path, "must specify either targetWWNs or wwids, but not both"),
        (false, false) => {
            errors.invalid(&targets_path, targets.to_vec(), "targetWWNs and wwids can not be specified simultaneously");
        }
        _ => {}
    }
    if !targets.is_empty() {
        required(source, "lun", "lun is required if targetWWNs is specified", path, errors);
        between(source, "lun", 0..=255, path, errors);
    }
}

fn flocker(source: &Value, path: &Path<'_>, errors: &mut Errors) {
    let name = text(source, "datasetName");
    match (name.is_empty(), text(source, "datasetUUID").is_empty()) {
        (true, true) => errors.required(path, "one of datasetName and datasetUUID is required"),
        (false, false) => {
            errors.invalid(path, "resource", "datasetName and datasetUUID can not be specified simultaneously");
        }
        _ => {}
    }
    if name.contains('/') {
        errors.invalid(&path.field("datasetName"), name, "must not contain '/'");
    }
}

fn iscsi(source: &Value, is_persistent: bool, path: &Path<'_>, errors: &mut Errors) {
    static NAME: LazyLock<Option<Regex>> = LazyLock::new(|| {
        let qualified = r"iqn\.[0-9]{4}-[0-9]{2}\.[-.[:alnum:]]+:[^,;*&$|\s]+";
        Regex::new(&format!("^({qualified}|eui.[[:alnum:]]{{16}}|naa.[[:alnum:]]{{32}})$")).ok()
    });
    let target = Some(text(source, "iqn")).filter(|name| !name.is_empty());
    for (shown, name) in [("iqn", target), ("initiatorname", source["initiatorName"].as_str())] {
        let Some(name) = name.filter(|name| !NAME.as_ref().is_some_and(|form| form.is_match(name))) else { continue };
        let is_known = is_persistent || ["iqn", "eui", "naa"].iter().any(|start| name.starts_with(start));
        let hint = if is_known { "" } else { " starting with iqn, eui, or naa" };
        errors.invalid(&path.field(shown), name, format!("must be valid format{hint}"));
    }
    between(source, "lun", 0..=255, path, errors);
    let authenticates = boolean(source, "chapAuthDiscovery") || boolean(source, "chapAuthSession");
    if authenticates && child(source, "secretRef").is_null() {
        errors.required(&path.field("secretRef"), "");
    }
    if is_persistent {
        secret(source, false, path, errors);
    }
}

/// Whether the interface of an iSCSI volume with its own initiator would have too long a name.
pub(crate) fn has_long_interface(volume_name: &str, iscsi: &Value) -> bool {
    iscsi.get("initiatorName").is_some() && volume_name.len() + 1 + text(iscsi, "targetPortal").len() > MAX_INTERFACE
}

fn quobyte(source: &Value, path: &Path<'_>, errors: &mut Errors) {
    const FORM: &str = "must be a host:port pair or multiple pairs separated by commas";
    let registry = text(source, "registry");
    let is_pair = |pair: &str| {
        pair.rsplit_once(':')
            .is_some_and(|(host, _)| !host.contains(':') || host.starts_with('[') && host.ends_with(']'))
    };
    if registry.is_empty() {
        errors.required(&path.field("registry"), FORM);
    } else if text(source, "tenant").len() > 64 {
        errors.required(&path.field("tenant"), "must be a UUID and may not exceed a length of 64 characters");
    } else if !registry.split(',').all(is_pair) {
        errors.invalid(&path.field("registry"), registry, FORM);
    }
}
