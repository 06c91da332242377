//! VolumeAttributesClass: volume parameters that can change after the volume was created.

use kelson_tree::Value;

use crate::features::Gate;
use crate::strategy::{Beta, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::problems;
use crate::validate::read::text;
use crate::validate::storage::parameters;
use crate::validate::{Errors, Path, format};

pub(crate) const STRATEGY: Strategy = Strategy { other_versions: &[V1.in_beta("storage.k8s.io/v1beta1", BETA)], ..V1 };

const BETA: Beta = Beta::new(31, 34).gated(Gate::VolumeAttributesClass).replaced_by("storage.k8s.io/v1");

const V1: Strategy = Strategy {
    returns_deleted: true,
    validate,
    validate_update,
    table: Table::new(&[Column::NAME, Column::string("DriverName").with(|row| row.text("/driverName")), Column::AGE]),
    gate: Some(Gate::VolumeAttributesClass),
    ..Strategy::new("storage.k8s.io/v1", "VolumeAttributesClass")
};

/// The rules of a VolumeAttributesClass.
fn validate(object: &Value, errors: &mut Errors) {
    let driver = text(object, "driverName");
    let path = Path::ROOT.field("driverName");
    if driver.is_empty() {
        errors.required(&path, "");
    } else {
        let name = driver.to_lowercase();
        problems(format::qualified_name(&name), &name, &path, errors);
    }
    parameters(object, false, errors);
}

/// What an update may not change.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    for name in ["driverName", "parameters"] {
        if object.get(name) != old.get(name) {
            errors.forbidden(&Path::ROOT.field(name), format!("updates to {name} are forbidden."));
        }
    }
}
