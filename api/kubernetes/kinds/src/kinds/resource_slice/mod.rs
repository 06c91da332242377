//! ResourceSlice: the devices of a pool that a driver offers.

pub(super) mod beta;
mod capacity;
mod device;

use kelson_tree::{Map, Value};
use kelson_wire::kube::timestamp;

use crate::defaults::edit::map_text;
use crate::features::Gate;
use crate::strategy::{Generation, SelectableField, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::{at_least, within};
use crate::validate::devices::{keyed_list, pool_name};
use crate::validate::meta::{IMMUTABLE, immutable};
use crate::validate::read::{boolean, child, list, text};
use crate::validate::storage::driver_name;
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path};
use crate::versions::since;

pub(crate) const STRATEGY: Strategy = Strategy {
    other_versions: &[
        beta::v1beta2(V1),
        Strategy { converter: beta::SLICE, conversion: crate::compat::conversion!(beta::SLICE), ..beta::v1beta1(V1) },
    ],
    ..V1
};

const V1: Strategy = Strategy {
    selectable_fields: &[
        SelectableField::new("spec.nodeName"),
        SelectableField::new("spec.driver"),
        SelectableField::new("spec.pool.name"),
    ],
    generation: Generation::Spec,
    returns_deleted: true,
    defaults: &[("DeviceTaint", default_time)],
    validate_spec,
    validate_update,
    warn_write: warn,
    table: Table::new(COLUMNS),
    gate: Some(Gate::DynamicResourceAllocation),
    ..Strategy::new("resource.k8s.io/v1", "ResourceSlice")
};

/// Most devices of a slice, and of one whose devices have taints or consume counters.
const MAX_DEVICES: usize = 128;

const MAX_ADVANCED_DEVICES: usize = 64;

const MAX_COUNTER_SETS: usize = 8;

fn default_time(taint: &mut Map) {
    if map_text(taint, "timeAdded").is_empty() {
        taint.insert("timeAdded".into(), timestamp::now().into());
    }
}

/// The rules of a ResourceSlice.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    driver_name(text(spec, "driver"), &path.field("driver"), errors);
    pool(child(spec, "pool"), &path.field("pool"), errors);
    nodes(spec, path, errors);
    if spec.get("sharedCounters").is_some() && spec.get("devices").is_some() {
        errors.invalid(path, "", "only one of `sharedCounters` or `devices` is allowed");
    }
    let devices = list(spec, "devices");
    let is_advanced = |device: &Value| ["taints", "consumesCounters"].iter().any(|name| !list(device, name).is_empty());
    let most = if devices.iter().any(is_advanced) { MAX_ADVANCED_DEVICES } else { MAX_DEVICES };
    keyed_list(devices, most, "name", &path.field("devices"), errors, |one, path, errors| {
        device::validate(one, boolean(spec, "perDeviceNodeSelection"), path, errors);
    });
    let sets = list(spec, "sharedCounters");
    let path = path.field("sharedCounters");
    keyed_list(sets, MAX_COUNTER_SETS, "name", &path, errors, |set, path, errors| {
        device::counters(set, "name", path, errors);
    });
}

fn pool(pool: &Value, path: &Path<'_>, errors: &mut Errors) {
    pool_name(text(pool, "name"), &path.field("name"), errors);
    within(pool, "resourceSliceCount", 1..=i64::MAX, "must be greater than zero", path, errors);
    at_least(pool, "generation", 0, "must be greater than or equal to zero", path, errors);
}

/// Which nodes reach the devices: exactly one way to say it.
fn nodes(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    const WAYS: &str = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required";
    let flags = ["allNodes", "perDeviceNodeSelection"];
    let given = device::node_selection(spec, &flags, "must be either unset or set to a non-empty string", path, errors);
    let terms = spec.get("nodeSelector").map(|selector| child(selector, "nodeSelectorTerms"));
    if let Some(terms) = terms.filter(|terms| terms.as_array().is_none_or(|terms| terms.len() != 1)) {
        let path = path.field("nodeSelector.nodeSelectorTerms");
        errors.invalid_internal(&path, terms, "core/NodeSelectorTerm", "must have exactly one node selector term");
    }
    match given.len() {
        0 => errors.required(path, WAYS),
        1 => {}
        _ => errors.invalid(path, format!("{{{}}}", given.join(", ")), format!("{WAYS}, but multiple fields are set")),
    }
}

/// What an update may not change.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let old = child(old, "spec");
    let path = Path::ROOT.field("spec");
    if since(37) && !errors.0.is_empty() {
        allow_unchanged_capacities(spec, old, errors);
    }
    immutable(child(spec, "pool"), child(old, "pool"), "name", &path.field("pool"), errors);
    immutable(spec, old, "driver", &path, errors);
    if spec["nodeName"] != old["nodeName"] {
        errors.invalid(&path.field("nodeName"), spec["nodeName"].clone(), IMMUTABLE);
    }
}

/// Takes back the errors about capacities that a device had before, also if it is no longer shared.
fn allow_unchanged_capacities(spec: &Value, old: &Value, errors: &mut Errors) {
    if errors.is_full() {
        return;
    }
    for (at, device) in list(spec, "devices").iter().enumerate().take(MAX_DEVICES) {
        if list(old, "devices")
            .iter()
            .any(|before| ["name", "capacity"].iter().all(|name| before[name] == device[name]))
        {
            let path = format!("spec.devices[{at}].capacity");
            errors.0.retain(|error| !error.field.starts_with(&path));
        }
    }
}

fn warn(slice: &Value, warnings: &mut Warnings) {
    let driver = text(child(slice, "spec"), "driver");
    if driver.contains(char::is_uppercase) && since(35) {
        warnings
            .push(format!("spec.driver: driver names should be lowercase; {driver:?} contains uppercase characters"));
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Node").with(|row| row.text("/spec/nodeName")),
    Column::string("Driver").with(|row| row.text("/spec/driver")),
    Column::string("Pool").with(|row| row.text("/spec/pool/name")),
    Column::AGE,
];
