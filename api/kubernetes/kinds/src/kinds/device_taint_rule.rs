//! DeviceTaintRule: taints all devices that match a selector, as if their slices had the taint.

use kelson_tree::{Map, Value};
use kelson_wire::kube::timestamp;

use crate::defaults::edit::keep_metadata;
use crate::strategy::{Beta, Generation, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::{at_most, if_set};
use crate::validate::read::child;
use crate::validate::storage::driver_name;
use crate::validate::{Errors, Path, conditions, devices, format};

pub(crate) const STRATEGY: Strategy = Strategy { since: 37, other_versions: &[BETA], conditional_updates: true, ..V1 };

const BETA: Strategy = Strategy { returns_deleted: true, ..V1.in_beta("resource.k8s.io/v1beta2", Beta::new(36, 39)) };

const V1: Strategy = Strategy {
    generation: Generation::Spec,
    prepare_update,
    prepare_status: keep_metadata,
    validate_spec,
    validate_status,
    table: Table::new(COLUMNS),
    ..Strategy::new("resource.k8s.io/v1", "DeviceTaintRule")
};

const MAX_CONDITIONS: usize = 8;

/// Tolerations count from `timeAdded`, so another effect starts their time again.
fn prepare_update(rule: &mut Map, old: &Value) {
    let before = &old["spec"]["taint"];
    if let Some(Value::Object(taint)) = rule.get_mut("spec").and_then(|spec| spec.get_mut("taint"))
        && taint.get("effect") != before.get("effect")
        && taint.get("timeAdded") == before.get("timeAdded")
    {
        taint.insert("timeAdded".into(), timestamp::now().into());
    }
}

fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let selector = child(spec, "deviceSelector");
    let selector_path = path.field("deviceSelector");
    if let Some(driver) = selector["driver"].as_str() {
        driver_name(driver, &selector_path.field("driver"), errors);
    }
    if let Some(pool) = selector["pool"].as_str() {
        devices::pool_name(pool, &selector_path.field("pool"), errors);
    }
    if_set(selector, "device", format::dns_label, &selector_path, errors);
    devices::taint(child(spec, "taint"), &path.field("taint"), errors);
}

fn validate_status(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    conditions::validate(status, path, errors);
    at_most(status, "conditions", MAX_CONDITIONS, path, errors);
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Key").with(|row| row.text("/spec/taint/key")),
    Column::string("Value").with(|row| row.text("/spec/taint/value")),
    Column::string("Effect").with(|row| row.text("/spec/taint/effect")),
    Column::string("TimeAdded").with(|row| row.since("/spec/taint/timeAdded")),
    Column::AGE,
];
