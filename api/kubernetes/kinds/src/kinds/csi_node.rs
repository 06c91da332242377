//! CSINode: the volume drivers of a node.

use std::collections::HashSet;

use kelson_tree::Value;

use crate::defaults::edit::keep_metadata;
use crate::features::{Gate, enabled};
use crate::strategy::Strategy;
use crate::table::{Column, Table};
use crate::validate::check::{non_negative, problems, unique};
use crate::validate::meta::IMMUTABLE;
use crate::validate::read::{child, list, text};
use crate::validate::storage::driver_name;
use crate::validate::{Errors, Path, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    conditional_updates: true,
    returns_deleted: true,
    prepare_status: keep_metadata,
    validate_spec,
    validate_update,
    table: Table::new(&[Column::NAME, Column::integer("Drivers").with(|row| row.count("/spec/drivers")), Column::AGE]),
    ..Strategy::new("storage.k8s.io/v1", "CSINode")
};

/// Longest id of a node at its driver.
const MAX_NODE_ID: usize = 256;

/// The rules of a CSINode.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let mut names = HashSet::new();
    for (driver, path) in path.field("drivers").items(list(spec, "drivers")) {
        let name = text(driver, "name");
        driver_name(name, &path.field("name"), errors);
        match text(driver, "nodeID") {
            "" => errors.required(&path.field("nodeID"), ""),
            id if id.len() > MAX_NODE_ID => {
                errors.invalid(&path.field("nodeID"), id, format!("must be {MAX_NODE_ID} characters or less"));
            }
            _ => {}
        }
        non_negative(child(driver, "allocatable"), &["count"], &path.field("allocatable"), errors);
        unique(name, &mut names, &path.field("name"), errors);
        let mut keys = HashSet::new();
        for key in list(driver, "topologyKeys").iter().filter_map(Value::as_str) {
            if key.is_empty() {
                errors.required(&path, "");
            }
            unique(key, &mut keys, &path, errors);
            problems(format::qualified_name(key), key, &path, errors);
        }
    }
}

/// A changed CSINode: a driver may only change what it can take.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    let fixed = |driver: &Value| {
        let mut driver = driver.clone();
        if let Some(driver) = driver.as_object_mut().filter(|_| enabled(Gate::MutableCSINodeAllocatableCount)) {
            driver.remove("allocatable");
        }
        driver
    };
    let spec = Path::ROOT.field("spec");
    for old in list(child(old, "spec"), "drivers") {
        let same = |driver: &&Value| text(driver, "name") == text(old, "name");
        for new in list(child(object, "spec"), "drivers").iter().filter(same) {
            if fixed(new) != fixed(old) {
                errors.invalid_internal(&spec.field("drivers"), &fixed(new), "storage/CSINodeDriver", IMMUTABLE);
            }
        }
    }
}
