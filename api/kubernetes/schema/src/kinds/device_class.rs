//! DeviceClass: a named selection and configuration of devices.

use serde_json::Value;

use crate::strategy::{Generation, Strategy};
use crate::table::{Column, Table};
use crate::validate::devices::{configurations, selectors};
use crate::validate::read::child;
use crate::validate::{Errors, Path, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Spec,
    returns_deleted: true,
    name_rule: long_name,
    validate,
    table: Table::new(&[Column::NAME, Column::AGE]),
    ..Strategy::new("resource.k8s.io/v1", "DeviceClass")
};

/// A DNS subdomain, whose length this kind counts in bytes.
fn long_name(name: &str) -> format::Problems {
    format::dns_subdomain(name).into_iter().map(|problem| problem.replace("253 characters", "253 bytes")).collect()
}

/// The rules of a DeviceClass.
fn validate(object: &Value, errors: &mut Errors) {
    let (spec, path) = (child(object, "spec"), Path::ROOT.field("spec"));
    selectors(spec, &path, errors);
    configurations(spec, &path, None, errors);
    let is_extended = |name: &str| {
        let is_native = !name.contains('/') || name.contains("kubernetes.io/");
        !is_native && !name.starts_with("requests.") && format::qualified_name(&format!("requests.{name}")).is_empty()
    };
    if let Some(name) = spec["extendedResourceName"].as_str().filter(|name| !is_extended(name)) {
        errors.invalid(&path.field("extendedResourceName"), name, "must be a valid extended resource name");
    }
}
