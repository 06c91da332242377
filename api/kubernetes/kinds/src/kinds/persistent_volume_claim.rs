//! PersistentVolumeClaim: a request for storage. StatefulSets and ephemeral volumes have its spec as a template.

use kelson_tree::{Map, Value, json};

use crate::Subresource;
use crate::defaults::edit::copy_field;
use crate::strategy::{Revalidation, Strategy, SubresourceStrategy};
use crate::table::row::text_at;
use crate::table::{Column, Row, Table};
use crate::validate::check::{maybe, present, problems, supported};
use crate::validate::meta::{IMMUTABLE, immutable};
use crate::validate::read::{child, list, map, text};
use crate::validate::resources::{UNIT, amount};
use crate::validate::selector::label_selector;
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, format, meta, ratchet};

pub(crate) const STRATEGY: Strategy = Strategy {
    returns_deleted: true,
    resets_status: false,
    prepare_create,
    prepare_update,
    validate_spec,
    revalidation: Revalidation::ContentOrAnnotations,
    validate_update,
    validate_status,
    subresources: &[STATUS],
    warn_write: warn,
    table: Table::new(COLUMNS),
    ..Strategy::new("v1", "PersistentVolumeClaim")
};

/// `/status` of claims and volumes. It can change annotations without the rules that read them.
pub(super) const STATUS: SubresourceStrategy = SubresourceStrategy {
    validates_as_update: false,
    validate: validate_metadata,
    ..SubresourceStrategy::new(Subresource::Status)
};

pub(super) const MODES: [&str; 2] = ["Block", "Filesystem"];

const ACCESS_MODES: [&str; 4] = ["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod"];

const ATTRIBUTES: &str = "volumeAttributesClassName";

const CLASS: &str = "storageClassName";

/// The annotation that came before `storageClassName`, and has precedence.
const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";

fn prepare_create(claim: &mut Map) {
    claim.insert("status".into(), json!({"phase": "Pending"}));
    data_sources(claim, &Value::Null);
}

fn prepare_update(claim: &mut Map, old: &Value) {
    data_sources(claim, &old["spec"]);
}

/// A claim's two names for the object that it is filled from say the same. That object lies in the claim's namespace,
/// and `dataSource` alone names only claims and snapshots. `old`: the spec before, whose sources stay.
fn data_sources(claim: &mut Map, old: &Value) {
    let Some(Value::Object(spec)) = claim.get_mut("spec") else { return };
    if old.get("dataSourceRef").is_none() {
        let field = |source: &Value, name: &str| source[name].as_str().unwrap_or_default().to_owned();
        if spec.get("dataSourceRef").is_some_and(|source| !field(source, "namespace").is_empty()) {
            spec.remove("dataSourceRef");
        }
        let kind =
            spec.get("dataSource").map(|source| format!("{}/{}", field(source, "apiGroup"), field(source, "kind")));
        let is_known =
            matches!(kind.as_deref(), Some("/PersistentVolumeClaim" | "snapshot.storage.k8s.io/VolumeSnapshot"));
        if !is_known && !spec.contains_key("dataSourceRef") && old.get("dataSource").is_none() {
            spec.remove("dataSource");
        }
    }
    pair_sources(spec);
}

/// Sets the name of the source that is absent.
pub(crate) fn pair_sources(spec: &mut Map) {
    for (from, to) in [("dataSource", "dataSourceRef"), ("dataSourceRef", "dataSource")] {
        // Only one of them can name an object in another namespace.
        let source = spec.get(from).filter(|source| text(source, "namespace").is_empty()).cloned();
        if let (Some(Value::Object(mut source)), None) = (source, spec.get(to)) {
            source.remove("namespace");
            spec.insert(to.into(), Value::Object(source));
        }
    }
}

/// The spec of a claim.
pub(crate) fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    access_modes(spec, "at least 1 access mode is required", path, errors);
    label_selector(child(spec, "selector"), &path.field("selector"), errors);
    if size(spec).is_null() {
        errors.required(&path.field("resources").entry("storage"), "");
    } else if amount(size(spec)) <= 0 {
        errors.invalid(&path.field("resources").entry("storage"), size(spec).clone(), "must be greater than zero");
    }
    for name in [CLASS, ATTRIBUTES] {
        maybe(spec, name, format::dns_subdomain, path, errors);
    }
    supported(spec, "volumeMode", &MODES, path, errors);
    for name in ["dataSource", "dataSourceRef"] {
        let (Some(source), path) = (spec.get(name), path.field(name)) else { continue };
        present(source, "name", &path, errors);
        present(source, "kind", &path, errors);
        if text(source, "apiGroup").is_empty() && source["kind"] != "PersistentVolumeClaim" {
            let detail = "must be 'PersistentVolumeClaim' when referencing the default apiGroup";
            errors.invalid(&path, text(source, "kind"), detail);
        }
        maybe(source, "apiGroup", format::dns_subdomain, &path, errors);
        maybe(source, "namespace", format::dns_label, &path, errors);
    }
    if let (Some(source), Some(reference)) = (spec.get("dataSource"), spec.get("dataSourceRef")) {
        if !text(reference, "namespace").is_empty() {
            errors.invalid(path, json!({}), "may not be specified when dataSourceRef.namespace is specified");
        } else if ["apiGroup", "kind", "name"].iter().any(|name| source[name] != reference[name]) {
            errors.invalid(path, json!({}), "must match dataSourceRef");
        }
    }
}

/// `accessModes` of a volume or claim. `missing`: the message if there is none.
pub(super) fn access_modes(spec: &Value, missing: &str, path: &Path<'_>, errors: &mut Errors) {
    let path = path.field("accessModes");
    let modes = || list(spec, "accessModes").iter().filter_map(Value::as_str);
    if modes().next().is_none() {
        errors.required(&path, missing);
    }
    for mode in modes().filter(|mode| !ACCESS_MODES.contains(mode)) {
        errors.not_supported(&path, mode, &ACCESS_MODES);
    }
    if modes().any(|mode| mode == "ReadWriteOncePod") && modes().any(|mode| ACCESS_MODES[..3].contains(&mode)) {
        errors.forbidden(&path, "may not use ReadWriteOncePod with other access modes");
    }
}

fn size(spec: &Value) -> &Value {
    &spec["resources"]["requests"]["storage"]
}

/// A changed claim: it may be bound and get its first class; a bound one may change its size and attributes.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let old_spec = child(old, "spec");
    let path = Path::ROOT.field("spec");
    let mut restored = spec.as_object().cloned().unwrap_or_default();
    if text(old_spec, "volumeName").is_empty() {
        copy_field(&mut restored, old_spec, "volumeName");
    }
    if gets_first_class(object, old, errors) {
        restored.remove(CLASS);
    }
    if object["status"]["phase"] == "Bound" {
        copy_field(&mut restored, old_spec, ATTRIBUTES);
        if let Some(Value::Object(requests)) = restored.get_mut("resources").and_then(|all| all.get_mut("requests")) {
            copy_field(requests, &old_spec["resources"]["requests"], "storage");
        }
    }
    let mut restored = Value::Object(restored);
    // Two spellings of one size are no change.
    if let Some(size) = restored.pointer_mut("/resources/requests/storage")
        && amount(size) == amount(self::size(old_spec))
    {
        *size = self::size(old_spec).clone();
    }
    if restored != with_both_sources(old_spec) {
        let detail = "spec is immutable after creation except resources.requests and volumeAttributesClassName for \
                      bound claims";
        errors.forbidden(&path, format!("{detail}\n- {old_spec}\n+ {restored}\n"));
    }
    let wanted = amount(size(spec));
    if wanted < amount(size(old_spec)) && wanted <= amount(&old["status"]["capacity"]["storage"]) {
        errors.forbidden(&path.field("resources.requests.storage"), "field can not be less than status.capacity");
    }
    immutable(spec, old_spec, "volumeMode", &Path::ROOT, errors);
    let is_in_use = old["status"].get("currentVolumeAttributesClassName").is_some();
    if is_in_use && spec[ATTRIBUTES] != old_spec[ATTRIBUTES] && text(spec, ATTRIBUTES).is_empty() {
        let new = if spec[ATTRIBUTES].is_null() { "nil" } else { "empty string" };
        let detail = format!("update to {new} is forbidden when status.currentVolumeAttributesClassName is not nil");
        errors.forbidden(&path.field(ATTRIBUTES), detail);
    }
}

/// The spec of a claim that was stored before `dataSourceRef` existed, as an update would make it.
fn with_both_sources(spec: &Value) -> Value {
    let mut spec = spec.as_object().cloned().unwrap_or_default();
    if let Some(Value::Object(source)) = spec.get_mut("dataSource") {
        source.retain(|_, value| !value.is_null());
    }
    pair_sources(&mut spec);
    Value::Object(spec)
}

/// Whether the field gets a class where there was none, or the class of the annotation. Only then may the annotation
/// be removed; quotas count a claim by its class.
fn gets_first_class(object: &Value, old: &Value, errors: &mut Errors) -> bool {
    let [annotation, before] = [object, old].map(|claim| claim["metadata"]["annotations"][CLASS_ANNOTATION].as_str());
    let class = object["spec"][CLASS].as_str();
    let is_first = old["spec"][CLASS].is_null() && class.is_some() && (before.is_none() || before == class);
    if annotation.unwrap_or_default() != before.unwrap_or_default() && !(is_first && annotation.is_none()) {
        let path = Path::ROOT.field("metadata.annotations");
        errors.invalid(&path.field(CLASS_ANNOTATION), annotation.unwrap_or_default(), IMMUTABLE);
    }
    is_first
}

fn validate_metadata(object: &Value, old: &Value, errors: &mut Errors) {
    let path = Path::ROOT.field("metadata");
    meta::changes(child(object, "metadata"), child(old, "metadata"), &path, errors);
    ratchet::check(object, old, errors, |object, errors| {
        meta::contents(child(object, "metadata"), &path, errors);
        meta::reserved_finalizers(object, errors);
    });
}

fn validate_status(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    const RESIZE_STATES: [&str; 5] = [
        "ControllerResizeInProgress",
        "ControllerResizeInfeasible",
        "NodeResizeInProgress",
        "NodeResizeInfeasible",
        "NodeResizePending",
    ];
    for (name, value) in map(status, "capacity").into_iter().flatten() {
        not_negative(value, &path.field("capacity").entry(name), errors);
    }
    let states_path = path.field("allocatedResourceStatuses");
    for (name, state) in map(status, "allocatedResourceStatuses").into_iter().flatten() {
        resized_resource(name, &states_path, errors);
        if !RESIZE_STATES.iter().any(|known| state == known) {
            errors.not_supported(&states_path, name.as_str(), &RESIZE_STATES);
        }
    }
    let path = path.field("allocatedResources");
    for (name, value) in map(status, "allocatedResources").into_iter().flatten() {
        if resized_resource(name, &path, errors) {
            not_negative(value, &path.entry(name), errors);
        }
    }
}

/// Checks that a resource is `storage` or has a domain of its own, and returns whether that is so.
fn resized_resource(name: &str, path: &Path<'_>, errors: &mut Errors) -> bool {
    let found = format::qualified_name(name);
    let is_known = name == "storage" || name.contains('/') && !name.contains("kubernetes.io/");
    let is_qualified = found.is_empty();
    problems(found, name, path, errors);
    if is_qualified && !is_known {
        errors.not_supported(path, name, &["storage"]);
    }
    is_qualified && is_known
}

/// An amount of storage. The message shows it in whole units.
pub(super) fn not_negative(value: &Value, path: &Path<'_>, errors: &mut Errors) {
    if amount(value) < 0 {
        let units = i64::try_from(amount(value).div_euclid(UNIT)).unwrap_or(i64::MIN);
        errors.invalid(path, units, "must be a valid resource quantity");
    }
}

fn warn(claim: &Value, warnings: &mut Warnings) {
    warn_class_annotation(claim, warnings);
    warn_spec(child(claim, "spec"), &Path::ROOT.field("spec"), warnings);
}

/// Warns of the annotation of a claim or volume that names its class.
pub(super) fn warn_class_annotation(object: &Value, warnings: &mut Warnings) {
    if object["metadata"]["annotations"].get(CLASS_ANNOTATION).is_some() {
        let advice = "deprecated since v1.8; use \"storageClassName\" attribute instead";
        warnings.add(&Path::ROOT.field("metadata.annotations").entry(CLASS_ANNOTATION), advice);
    }
}

/// Warns of sizes such as `100m`, where `100M` was meant.
pub(crate) fn warn_spec(spec: &Value, path: &Path<'_>, warnings: &mut Warnings) {
    for part in ["requests", "limits"] {
        let size = &spec["resources"][part]["storage"];
        if amount(size) % UNIT != 0 {
            let detail = format!("fractional byte value {size} is invalid, must be an integer");
            warnings.add(&path.field("resources").field(part).entry("storage"), detail);
        }
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Status").with(phase_cell),
    Column::string("Volume").with(|row| row.text("/spec/volumeName")),
    Column::string("Capacity").with(|row| if_bound(row, row.or("/status/capacity/storage", "0"))),
    Column::string("Access Modes").with(|row| if_bound(row, access_modes_cell(row, "/status/accessModes"))),
    Column::string("StorageClass").with(class_cell),
    Column::string("VolumeAttributesClass")
        .with(|row| row.object["spec"][ATTRIBUTES].as_str().unwrap_or("<unset>").into()),
    Column::AGE,
    Column::string("VolumeMode").wide().with(|row| row.or("/spec/volumeMode", "<unset>")),
];

fn if_bound(row: &Row<'_>, cell: Value) -> Value {
    if text_at(row.object, "/spec/volumeName").is_empty() { "".into() } else { cell }
}

pub(super) fn class_cell(row: &Row<'_>) -> Value {
    let annotation = row.object["metadata"]["annotations"].get(CLASS_ANNOTATION);
    annotation.cloned().unwrap_or_else(|| row.text("/spec/storageClassName"))
}

pub(super) fn phase_cell(row: &Row<'_>) -> Value {
    if row.object.pointer("/metadata/deletionTimestamp").is_some() {
        return "Terminating".into();
    }
    row.text("/status/phase")
}

/// `RWO,ROX`.
pub(super) fn access_modes_cell(row: &Row<'_>, pointer: &str) -> Value {
    let listed = row.list(pointer);
    let modes =
        [("ReadWriteOnce", "RWO"), ("ReadOnlyMany", "ROX"), ("ReadWriteMany", "RWX"), ("ReadWriteOncePod", "RWOP")];
    let shown = modes.iter().filter(|(mode, _)| listed.iter().any(|one| one == mode)).map(|(_, short)| *short);
    shown.collect::<Vec<_>>().join(",").into()
}
