//! DeviceClass: a named selection and configuration of devices.

use serde_json::Value;

use crate::features::Gate;
use crate::strategy::{Generation, Strategy};
use crate::table::{Column, Table};
use crate::validate::devices::{configurations, selectors};
use crate::validate::read::child;
use crate::validate::resources::is_extended;
use crate::validate::{Errors, Path, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Spec,
    returns_deleted: true,
    name_rule: format::subdomain_in_bytes,
    validate,
    table: Table::new(&[Column::NAME, Column::AGE]),
    gate: Some(Gate::DynamicResourceAllocation),
    ..Strategy::new("resource.k8s.io/v1", "DeviceClass")
};

/// The rules of a DeviceClass.
fn validate(object: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let path = Path::ROOT.field("spec");
    selectors(spec, &path, errors);
    configurations(spec, &path, None, errors);
    if let Some(name) = spec["extendedResourceName"].as_str().filter(|name| !is_extended(name)) {
        errors.invalid(&path.field("extendedResourceName"), name, "must be a valid extended resource name");
    }
}
