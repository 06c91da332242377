//! ResourceSlice: the devices of a pool that a driver offers.

mod capacity;
mod device;

use kelson_wire::kube::timestamp;
use serde_json::{Map, Value};

use crate::defaults::edit::{count_change, items_mut, map_text};
use crate::strategy::{Generation, SelectableField, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::at_least;
use crate::validate::devices::{keyed_list, pool_name};
use crate::validate::meta::{IMMUTABLE, immutable};
use crate::validate::read::{boolean, child, int, list, map, text};
use crate::validate::storage::driver_name;
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path};

pub(crate) const STRATEGY: Strategy = Strategy {
    selectable_fields: &[SelectableField::new("spec.nodeName"), SelectableField::new("spec.driver")],
    generation: Generation::Spec,
    returns_deleted: true,
    defaults: &[("DeviceTaint", default_time)],
    prepare_create: |slice| drop_disabled(slice, &Value::Null),
    prepare_update: |slice, old| {
        count_change(slice, old, "spec");
        drop_disabled(slice, old);
    },
    validate,
    validate_update,
    warn_create: warn,
    warn_update: |object, _, warnings| warn(object, warnings),
    table: Table::new(COLUMNS),
    ..Strategy::new("resource.k8s.io/v1", "ResourceSlice")
};

/// Most devices of a slice, and of one whose devices have taints or consume counters.
const MAX_DEVICES: usize = 128;

const MAX_ADVANCED_DEVICES: usize = 64;

const MAX_COUNTER_SETS: usize = 8;

fn default_time(taint: &mut Map<String, Value>) {
    if map_text(taint, "timeAdded").is_empty() {
        taint.insert("timeAdded".to_owned(), timestamp::now().into());
    }
}

/// Removes the fields of DRANodeAllocatableResources and DRAListTypeAttributes, which are off, unless `old` uses them.
fn drop_disabled(slice: &mut Map<String, Value>, old: &Value) {
    const MAPPINGS: &str = "nodeAllocatableResourceMappings";
    const LISTS: [&str; 4] = ["bools", "ints", "strings", "versions"];
    let before = list(child(old, "spec"), "devices");
    let has_mappings = before.iter().any(|device| device.get(MAPPINGS).is_some());
    let mut attributes = before.iter().filter_map(|device| map(device, "attributes")).flat_map(Map::values);
    let has_lists = attributes.any(|value| LISTS.iter().any(|name| value.get(*name).is_some()));
    let Some(Value::Object(spec)) = slice.get_mut("spec") else { return };
    for device in items_mut(spec, "devices") {
        if !has_mappings {
            device.remove(MAPPINGS);
        }
        if let Some(Value::Object(attributes)) = device.get_mut("attributes").filter(|_| !has_lists) {
            for value in attributes.values_mut().filter_map(Value::as_object_mut) {
                value.retain(|name, _| !LISTS.contains(&name.as_str()));
            }
        }
    }
}

/// The rules of a ResourceSlice.
fn validate(object: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let path = Path::ROOT.field("spec");
    driver_name(text(spec, "driver"), &path.field("driver"), errors);
    pool(child(spec, "pool"), &path.field("pool"), errors);
    nodes(spec, &path, errors);
    if spec.get("sharedCounters").is_some() && spec.get("devices").is_some() {
        errors.invalid(&path, "", "only one of `sharedCounters` or `devices` is allowed");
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
    let number = |name: &str| int(pool, name).unwrap_or_default();
    if number("resourceSliceCount") <= 0 {
        errors.invalid(&path.field("resourceSliceCount"), number("resourceSliceCount"), "must be greater than zero");
    }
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
    immutable(child(spec, "pool"), child(old, "pool"), "name", &path.field("pool"), errors);
    immutable(spec, old, "driver", &path, errors);
    if spec["nodeName"] != old["nodeName"] {
        errors.invalid(&path.field("nodeName"), spec["nodeName"].clone(), IMMUTABLE);
    }
}

fn warn(slice: &Value, warnings: &mut Warnings) {
    let driver = text(child(slice, "spec"), "driver");
    if driver.contains(char::is_uppercase) {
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
