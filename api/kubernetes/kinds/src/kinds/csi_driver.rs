//! CSIDriver: what a volume driver says of itself.

use std::collections::HashSet;

use kelson_tree::{Map, Value};

use crate::defaults::edit::set_default;
use crate::features::{Gate, enabled};
use crate::strategy::{Generation, Strategy};
use crate::table::view::or;
use crate::table::{Column, Table};
use crate::validate::check::{at_least, required, supported, token_life};
use crate::validate::meta::immutable;
use crate::validate::read::{child, int, list, text};
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path};
use crate::versions::since;

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Spec,
    conditional_updates: true,
    returns_deleted: true,
    defaults: &[("CSIDriverSpec", default_spec)],
    prepare_create,
    validate_spec,
    validate_update,
    warn_create: |driver, warnings| warn_update(driver, &Value::Null, warnings),
    warn_update,
    table: Table::new(COLUMNS),
    ..Strategy::new("storage.k8s.io/v1", "CSIDriver")
};

fn default_spec(spec: &mut Map) {
    if enabled(Gate::VolumeLimitScaling) && since(36) {
        set_default(spec, "preventPodSchedulingIfMissing", false);
    }
}

/// Unlike other kinds, a driver has no generation until its first change.
fn prepare_create(driver: &mut Map) {
    if let Some(Value::Object(metadata)) = driver.get_mut("metadata") {
        metadata.remove("generation");
    }
}

/// The rules of a CSIDriver.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    // Upstream names the first field differently in its messages.
    for (name, shown) in [("attachRequired", "attachedRequired"), ("podInfoOnMount", ""), ("storageCapacity", "")] {
        if spec.get(name).is_none() {
            errors.required(&path.field(if shown.is_empty() { name } else { shown }), "");
        }
    }
    supported(spec, "fsGroupPolicy", &["File", "None", "ReadWriteOnceWithFSType"], path, errors);
    token_requests(spec, &path.field("tokenRequests"), errors);
    for mode in list(spec, "volumeLifecycleModes").iter().filter(|mode| *mode != "Persistent" && *mode != "Ephemeral") {
        errors.not_supported(&path.field("volumeLifecycleModes"), mode.clone(), &["Persistent", "Ephemeral"]);
    }
    required(spec, "seLinuxMount", "", path, errors);
    let detail = "must be greater than or equal to 10 seconds";
    at_least(spec, "nodeAllocatableUpdatePeriodSeconds", 10, detail, path, errors);
    if let Some(value) = spec.get("serviceAccountTokenInSecrets")
        && list(spec, "tokenRequests").is_empty()
    {
        let detail = "serviceAccountTokenInSecrets is set but no tokenRequests are specified";
        errors.invalid(&path.field("serviceAccountTokenInSecrets"), value.clone(), detail);
    }
}

fn token_requests(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let mut audiences = HashSet::new();
    for (request, path) in path.items(list(spec, "tokenRequests")) {
        let audience = text(request, "audience");
        if !audiences.insert(audience) {
            errors.duplicate(&path.field("audience"), audience);
        } else if let Some(seconds) = int(request, "expirationSeconds") {
            token_life(seconds, &path.field("expirationSeconds"), errors);
        }
    }
}

/// What an update may not change.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let old = child(old, "spec");
    let path = Path::ROOT.field("spec");
    if spec.get("attachRequired") != old.get("attachRequired") {
        errors.invalid(&path.field("attachedRequired"), child(spec, "attachRequired").clone(), "field is immutable");
    }
    immutable(spec, old, "volumeLifecycleModes", &path, errors);
}

fn warn_update(driver: &Value, old: &Value, warnings: &mut Warnings) {
    let spec = child(driver, "spec");
    let before = list(child(old, "spec"), "tokenRequests");
    let requests = list(spec, "tokenRequests");
    if !requests.is_empty()
        && requests != before
        && spec.get("serviceAccountTokenInSecrets").is_none()
        && enabled(Gate::CSIServiceAccountTokenSecrets)
    {
        warnings.push(
            "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent \
             possible logging of tokens in volume attributes",
        );
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::boolean("AttachRequired").with(|row| row.flag("/spec/attachRequired").into()),
    Column::boolean("PodInfoOnMount").with(|row| row.flag("/spec/podInfoOnMount").into()),
    Column::boolean("StorageCapacity").with(|row| row.flag("/spec/storageCapacity").into()),
    Column::string("TokenRequests").with(|row| match row.list("/spec/tokenRequests") {
        [] => "<unset>".into(),
        _ => row.each("/spec/tokenRequests", "/audience"),
    }),
    Column::boolean("RequiresRepublish").with(|row| row.flag("/spec/requiresRepublish").into()),
    Column::string("Modes").with(|row| or(&row.strings("/spec/volumeLifecycleModes", ","), "<none>").into()),
    Column::AGE,
];
