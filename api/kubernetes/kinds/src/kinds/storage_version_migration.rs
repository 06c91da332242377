//! StorageVersionMigration: asks for all objects of a resource to be written again.

use kelson_tree::Value;

use crate::defaults::edit::keep_metadata;
use crate::features::Gate;
use crate::strategy::{Beta, Strategy};
use crate::table::{Column, Row, Table};
use crate::validate::check::joined;
use crate::validate::read::{child, has_condition, text};
use crate::validate::{Errors, Path, conditions, format, meta};

/// Objects are stored in the beta version, as in kube-apiserver 1.37, so that 1.36 reads them.
pub(crate) const STRATEGY: Strategy =
    Strategy { other_versions: &[Strategy { since: 37, ..V1 }], ..V1.in_beta("storagemigration.k8s.io/v1beta1", BETA) };

const BETA: Beta = Beta::new(35, 37).gated(Gate::StorageVersionMigrator).replaced_by(V1.api_version);

const V1: Strategy = Strategy {
    gate: Some(Gate::StorageVersionMigrator),
    conditional_updates: true,
    prepare_status: keep_metadata,
    validate_spec,
    immutable: &["spec"],
    validate_status_update,
    table: Table::new(COLUMNS),
    ..Strategy::new("storagemigration.k8s.io/v1", "StorageVersionMigration")
};

fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let resource = child(spec, "resource");
    let path = path.field("resource");
    if text(resource, "resource").is_empty() {
        errors.required(&path.field("resource"), "resource is required to be set");
    }
    for (name, rule) in [("resource", format::dns_1035_label as fn(&str) -> _), ("group", format::dns_subdomain)] {
        let value = text(resource, name);
        if !value.is_empty() {
            joined(rule(value), value, &path.field(name), errors);
        }
    }
}

/// The resource version and the outcome are written once.
fn validate_status_update(object: &Value, old: &Value, errors: &mut Errors) {
    let status = child(object, "status");
    let before = child(old, "status");
    let path = Path::ROOT.field("status");
    let version = text(status, "resourceVersion");
    if version.starts_with('0') || !version.bytes().all(|byte| byte.is_ascii_digit()) {
        let detail = format!("resource version is not well formed: {version}");
        errors.invalid(&path.field("resourceVersion"), version, detail);
    }
    conditions::validate(status, &path, errors);
    if !text(before, "resourceVersion").is_empty() {
        meta::immutable(status, before, "resourceVersion", &path, errors);
    }
    let is_undone = |kind: &str| is_true(before, kind) && !is_true(status, kind);
    let has_both = is_true(status, "Succeeded") && is_true(status, "Failed");
    for (is_broken, detail) in [
        (has_both, "Both success and failed conditions cannot be true at the same time"),
        (is_undone("Succeeded"), "Success condition cannot be set to false once it is true"),
        (is_undone("Failed"), "Failed condition cannot be set to false once it is true"),
    ] {
        if is_broken {
            errors.invalid(&path.field("conditions"), status["conditions"].clone(), detail);
        }
    }
}

fn is_true(status: &Value, kind: &str) -> bool {
    has_condition(status, kind, "True")
}

const COLUMNS: &[Column] = &[
    Column::string("Name").with(|row| row.name()),
    Column::string("Resource").with(resource_cell),
    Column::string("Status").with(status_cell),
];

fn resource_cell(row: &Row<'_>) -> Value {
    let resource = child(child(row.object, "spec"), "resource");
    format!("{}.{}", text(resource, "resource"), text(resource, "group")).trim_end_matches('.').into()
}

fn status_cell(row: &Row<'_>) -> Value {
    let state = ["Failed", "Succeeded", "Running"].into_iter().find(|kind| is_true(child(row.object, "status"), kind));
    state.unwrap_or("Unknown").into()
}
