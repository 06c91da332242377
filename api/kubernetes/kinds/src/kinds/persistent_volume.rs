//! PersistentVolume: a piece of storage that a claim can bind. VolumeAttachments can have its spec inline.

use kelson_tree::{Map, Value, json};
use kelson_wire::kube::timestamp;

use super::persistent_volume_claim::{
    MODES, STATUS, access_modes, access_modes_cell, class_cell, not_negative, phase_cell, warn_class_annotation,
};
use crate::defaults::edit::{child_mut, copy_field, map_text, set_default, status_of};
use crate::strategy::{Revalidation, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::{absent, maybe, named, problems, required, supported};
use crate::validate::meta::{IMMUTABLE, immutable};
use crate::validate::pod_spec::volume_source::{self, LONG_INTERFACE, has_long_interface};
use crate::validate::read::{child, list, map, text};
use crate::validate::resources::amount;
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, ZERO_TIME, format, node_labels, scheduling};

pub(crate) const STRATEGY: Strategy = Strategy {
    returns_deleted: true,
    defaults: &[("PersistentVolume", default_volume)],
    resets_status: false,
    prepare_create,
    prepare_status,
    validate,
    revalidation: Revalidation::ContentOrAnnotations,
    validate_skipped: options_annotation,
    validate_update,
    subresources: &[STATUS],
    warn_write: warn,
    table: Table::new(COLUMNS),
    ..Strategy::new("v1", "PersistentVolume")
};

/// Sources in the order in which upstream looks at them.
const TYPES: [&str; 22] = [
    "hostPath",
    "gcePersistentDisk",
    "awsElasticBlockStore",
    "glusterfs",
    "flocker",
    "nfs",
    "rbd",
    "quobyte",
    "cephfs",
    "iscsi",
    "cinder",
    "fc",
    "flexVolume",
    "azureFile",
    "vsphereVolume",
    "photonPersistentDisk",
    "portworxVolume",
    "azureDisk",
    "scaleIO",
    "local",
    "storageos",
    "csi",
];

/// Sources that no longer work: the field, its name in the warning, and the versions that deprecated and ended it.
const REMOVED_TYPES: [(&str, &str, u32, u32); 6] = [
    ("cephfs", "cephfs", 28, 31),
    ("photonPersistentDisk", "photonPersistentDisk", 11, 16),
    ("scaleIO", "scaleIO", 16, 22),
    ("storageos", "storageOS", 22, 25),
    ("glusterfs", "glusterfs", 25, 26),
    ("rbd", "rbd", 28, 31),
];

/// The annotation that came before `mountOptions`, and the sources that never supported it.
const OPTIONS_ANNOTATION: &str = "volume.beta.kubernetes.io/mount-options";
const WITHOUT_OPTIONS: [&str; 9] =
    ["csi", "fc", "flexVolume", "flocker", "hostPath", "local", "portworxVolume", "scaleIO", "storageos"];

const NEEDS_AFFINITY: &str = "Local volume requires node affinity";

const PHASE_TIME: &str = "lastPhaseTransitionTime";

const ATTRIBUTES: &str = "volumeAttributesClassName";

const RECLAIM: &str = "persistentVolumeReclaimPolicy";

/// The inline spec of a VolumeAttachment does not get these.
fn default_volume(volume: &mut Map) {
    if let Some(spec) = child_mut(volume, "spec") {
        set_default(spec, RECLAIM, "Retain");
        set_default(spec, "volumeMode", "Filesystem");
    }
}

fn prepare_create(volume: &mut Map) {
    volume.insert("status".into(), json!({"phase": "Pending", PHASE_TIME: timestamp::now()}));
}

/// A new phase gets the current time, unless the client gives it a new one. The zero time removes the time.
fn prepare_status(volume: &mut Value, old: &Value) {
    let (Some(status), before) = (status_of(volume), child(old, "status")) else { return };
    let written = status.get(PHASE_TIME).filter(|time| !time.is_null());
    if status.get("phase") == before.get("phase") {
        if written.is_none() {
            copy_field(status, before, PHASE_TIME);
        }
    } else if written.is_none() || written == before.get(PHASE_TIME) {
        status.insert(PHASE_TIME.into(), timestamp::now().into());
    }
    if map_text(status, PHASE_TIME) == ZERO_TIME {
        status.remove(PHASE_TIME);
    }
}

/// The rules of a PersistentVolume.
fn validate(object: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let path = Path::ROOT.field("spec");
    access_modes(spec, "", &path, errors);
    capacity(child(spec, "capacity"), &path.field("capacity"), errors);
    supported(spec, RECLAIM, &["Delete", "Recycle", "Retain"], &path, errors);
    let affinity_path = path.field("nodeAffinity");
    match spec.get("nodeAffinity").map(|affinity| affinity.get("required")) {
        Some(Some(required)) => scheduling::required_nodes(required, &affinity_path.field("required"), errors),
        Some(None) => errors.required(&affinity_path.field("required"), "must specify required node constraints"),
        None if first_type(spec) == Some("local") => errors.required(&affinity_path, NEEDS_AFFINITY),
        None => {}
    }
    source(spec, text(child(object, "metadata"), "name"), &path, errors);
    options_annotation(object, errors);
    // Recycling deletes all files of the volume.
    let host = text(child(spec, "hostPath"), "path");
    if spec[RECLAIM] == "Recycle" && host.starts_with('/') && host.split('/').all(|part| matches!(part, "" | ".")) {
        errors.forbidden(&path.field(RECLAIM), "may not be 'recycle' for a hostPath mount of '/'");
    }
    maybe(spec, "storageClassName", format::dns_subdomain, &path, errors);
    supported(spec, "volumeMode", &MODES, &path, errors);
    match spec[ATTRIBUTES].as_str() {
        None => return,
        Some("") => errors.required(&path.field(ATTRIBUTES), "an empty string is disallowed"),
        Some(_) => named(spec, ATTRIBUTES, format::dns_subdomain, &path, errors),
    }
    required(spec, "csi", "has to be specified when using volumeAttributesClassName", &path, errors);
}

/// The annotation that came before `spec.mountOptions`.
fn options_annotation(object: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let takes_options = |kind: &&str| !WITHOUT_OPTIONS.contains(kind) && spec.get(*kind).is_some();
    if object["metadata"]["annotations"].get(OPTIONS_ANNOTATION).is_some() && !TYPES.iter().any(takes_options) {
        let path = Path::ROOT.field("metadata.annotations");
        errors.forbidden(&path.field(OPTIONS_ANNOTATION), "may not specify mount options for this volume type");
    }
}

fn capacity(capacity: &Value, path: &Path<'_>, errors: &mut Errors) {
    let count = capacity.as_object().map_or(0, kelson_tree::Map::len);
    if count == 0 {
        errors.required(path, "");
    }
    if count != 1 || capacity.get("storage").is_none() {
        errors.not_supported(path, capacity.clone(), &["storage"]);
    }
    for (name, value) in capacity.as_object().into_iter().flatten().filter(|(_, value)| amount(value) <= 0) {
        not_negative(value, &path.entry(name), errors);
        errors.invalid(&path.entry(name), value.clone(), "must be greater than zero");
    }
}

/// The source that is checked if a volume has several.
fn first_type(spec: &Value) -> Option<&'static str> {
    TYPES.into_iter().find(|kind| spec.get(*kind).is_some())
}

fn source(spec: &Value, name: &str, path: &Path<'_>, errors: &mut Errors) {
    // Upstream accepts a FlexVolume beside a source that it has looked at before.
    let first = first_type(spec);
    let kinds: Vec<&str> = TYPES.into_iter().filter(|kind| *kind != "flexVolume" || first == Some(*kind)).collect();
    if let Some(flex) = spec.get("flexVolume").filter(|_| first != Some("flexVolume")) {
        volume_source::source("flexVolume", flex, true, &path.field("flexVolume"), errors);
    }
    volume_source::exactly_one(spec, &kinds, path, errors, |kind, source, path, errors| {
        volume_source::source(kind, source, true, path, errors);
        if kind == "iscsi" && has_long_interface(name, source) {
            problems(vec![LONG_INTERFACE.into()], text(source, "targetPortal"), &path.field("targetportal"), errors);
        }
    });
}

/// `inlineVolumeSpec` of a VolumeAttachment: a volume of a pod, translated for a CSI driver.
pub(super) fn validate_inline(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    const CONTEXT: &str = "in the context of inline volumes";
    let fields = ["claimRef", "capacity", "nodeAffinity", "storageClassName"];
    absent(spec, &fields, &format!("may not be specified {CONTEXT}"), path, errors);
    required(spec, "csi", &format!("has to be specified {CONTEXT}"), path, errors);
    access_modes(spec, "", path, errors);
    if !matches!(text(spec, RECLAIM), "" | "Retain") {
        errors.forbidden(&path.field(RECLAIM), format!("may only be Retain {CONTEXT}"));
    }
    source(spec, "", path, errors);
    if first_type(spec) == Some("local") {
        errors.required(&path.field("nodeAffinity"), NEEDS_AFFINITY);
    }
    if spec.get("volumeMode").is_some_and(|mode| mode != "Filesystem") {
        let detail = format!("may not specify volumeMode other than Filesystem {CONTEXT}");
        errors.forbidden(&path.field("volumeMode"), detail);
    }
}

/// A changed PersistentVolume: the claim that is bound to it keeps the same storage.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    const EXPANSION: &str = "controllerExpandSecretRef";
    let spec = child(object, "spec");
    let old_spec = child(old, "spec");
    let path = Path::ROOT.field("spec");
    for kind in TYPES {
        let mut source = child(spec, kind).clone();
        let before = child(old_spec, kind);
        if let Some(source) = source.as_object_mut().filter(|_| before.get(EXPANSION).is_none()) {
            source.remove(EXPANSION);
        }
        if source != *before {
            let detail = format!("spec.persistentvolumesource is immutable after creation\n- {before}\n+ {source}\n");
            errors.forbidden(&path.field("persistentvolumesource"), detail);
            break;
        }
    }
    immutable(spec, old_spec, "volumeMode", &Path::ROOT, errors);
    let affinity = child(spec, "nodeAffinity");
    if old_spec.get("nodeAffinity").is_some_and(|before| !same_nodes(affinity, before)) {
        let detail = format!("{IMMUTABLE}, except for updating from beta label to GA");
        errors.invalid_internal(&Path::ROOT.field("nodeAffinity"), affinity, "core/VolumeNodeAffinity", &detail);
    }
    if old_spec.get(ATTRIBUTES).is_some() && spec.get(ATTRIBUTES).is_none() {
        errors.forbidden(&path.field(ATTRIBUTES), "update from non-nil value to nil is forbidden");
    }
}

/// Whether two node affinities are equal but for labels that have got their present names.
fn same_nodes(affinity: &Value, old: &Value) -> bool {
    fn pairwise(new: &Value, old: &Value, name: &str, is_same: impl Fn(&Value, &Value) -> bool) -> bool {
        let new = list(new, name);
        let old = list(old, name);
        new.len() == old.len() && new.iter().zip(old).all(|(new, old)| is_same(new, old))
    }
    let same_requirement = |new: &Value, old: &Value| {
        let keys = (text(old, "key"), text(new, "key"));
        (keys.0 == keys.1 || node_labels::RENAMED.iter().any(|(beta, name, _)| (*beta, *name) == keys))
            && ["operator", "values"].iter().all(|name| new[name] == old[name])
    };
    map(affinity, "required").is_some() == map(old, "required").is_some()
        && pairwise(child(affinity, "required"), child(old, "required"), "nodeSelectorTerms", |new, old| {
            ["matchExpressions", "matchFields"].iter().all(|name| pairwise(new, old, name, same_requirement))
        })
}

fn warn(volume: &Value, warnings: &mut Warnings) {
    let spec = child(volume, "spec");
    let path = Path::ROOT.field("spec");
    warn_class_annotation(volume, warnings);
    if volume["metadata"]["annotations"].get(OPTIONS_ANNOTATION).is_some() {
        let advice = "deprecated since v1.31; use \"mountOptions\" attribute instead";
        warnings.add(&Path::ROOT.field("metadata.annotations").entry(OPTIONS_ANNOTATION), advice);
    }
    if spec[RECLAIM] == "Recycle" {
        let advice = "The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning.";
        warnings.add(&path.field(RECLAIM), advice);
    }
    for (at, term) in list(&spec["nodeAffinity"]["required"], "nodeSelectorTerms").iter().enumerate() {
        node_labels::warn_term(term, &path.field("nodeAffinity.required.nodeSelectorTerms").index(at), warnings);
    }
    for (_, shown, since, until) in REMOVED_TYPES.iter().filter(|(kind, ..)| spec.get(*kind).is_some()) {
        warnings.add(&path.field(shown), format!("deprecated in v1.{since}, non-functional in v1.{until}+"));
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Capacity").with(|row| row.or("/spec/capacity/storage", "0")),
    Column::string("Access Modes").with(|row| access_modes_cell(row, "/spec/accessModes")),
    Column::string("Reclaim Policy").with(|row| row.text("/spec/persistentVolumeReclaimPolicy")),
    Column::string("Status").with(phase_cell),
    Column::string("Claim").with(|row| match row.object.pointer("/spec/claimRef") {
        Some(_) => row.join(&["/spec/claimRef/namespace", "/spec/claimRef/name"], "/"),
        None => "".into(),
    }),
    Column::string("StorageClass").with(class_cell),
    Column::string("VolumeAttributesClass").with(|row| row.or("/spec/volumeAttributesClassName", "<unset>")),
    Column::string("Reason").with(|row| row.text("/status/reason")),
    Column::AGE,
    Column::string("VolumeMode").wide().with(|row| row.or("/spec/volumeMode", "<unset>")),
];
