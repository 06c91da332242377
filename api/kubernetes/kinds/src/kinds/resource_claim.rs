//! ResourceClaim: a request for devices. Its status has the allocation, its consumers, and the reports of drivers.

use std::collections::HashSet;

use kelson_tree::{Map, Value};
use uuid::Uuid;

use super::resource_slice::beta;
use crate::defaults::edit::{keep_metadata, map_text, set_default, status_of};
use crate::features::Gate;
use crate::strategy::Strategy;
use crate::table::{Column, Row, Table};
use crate::validate::check::{at_most, bounded, formatted, max_bytes, one_of, optional, present};
use crate::validate::devices::{self, claim_spec, keyed_list, pool_name, reference, request_names};
use crate::validate::internal::immutable;
use crate::validate::read::{child, list, text};
use crate::validate::storage::driver_name;
use crate::validate::{Errors, Path, Reason, conditions, format, network, ratchet, scheduling};
use crate::versions::since;

pub(crate) const STRATEGY: Strategy = Strategy { other_versions: &[beta::v1beta2(V1), V1BETA1], ..V1 };

const V1BETA1: Strategy = Strategy {
    converter: beta::CLAIM,
    conversion: crate::compat::conversion!(beta::CLAIM),
    defaults: &[("DeviceRequest", default_beta_request), ("DeviceSubRequest", default_count)],
    ..beta::v1beta1(V1)
};

const V1: Strategy = Strategy {
    returns_deleted: true,
    defaults: &[("DeviceSubRequest", default_count), ("ExactDeviceRequest", default_count)],
    prepare_status,
    validate_spec: claim_spec,
    ratchets: false,
    validate_update,
    validate_status_update,
    table: Table::new(&[Column::NAME, Column::string("State").with(|row| claim_state(row).into()), Column::AGE]),
    gate: Some(Gate::DynamicResourceAllocation),
    ..Strategy::new("resource.k8s.io/v1", "ResourceClaim")
};

const MAX_CONSUMERS: usize = 256;

const MAX_RESULTS: usize = 32;

/// Most configurations of an allocation: those of the claim and of a class.
const MAX_CONFIGURATIONS: usize = 64;

/// Most conditions and addresses in the report of a driver.
const MAX_CONDITIONS: usize = 8;
const MAX_ADDRESSES: usize = 16;

/// What identifies a device, or a share of one, in an allocation and in a driver's report.
pub fn device_key(device: &Value) -> [&str; 4] {
    ["driver", "pool", "device", "shareID"].map(|name| text(device, name))
}

/// The devices that are allocated to a claim.
pub fn allocated(claim: &Value) -> &[Value] {
    list(&claim["status"]["allocation"]["devices"], "results")
}

/// A request for an exact number of devices is for one.
fn default_count(request: &mut Map) {
    if matches!(map_text(request, "allocationMode"), "" | "ExactCount") {
        set_default(request, "count", 1);
    }
}

/// A request without a class has subrequests, and no amount of its own.
fn default_beta_request(request: &mut Map) {
    if !map_text(request, "deviceClassName").is_empty() {
        set_default(request, "allocationMode", "ExactCount");
        default_count(request);
    }
}

fn prepare_status(claim: &mut Value, old: &Value) {
    keep_metadata(claim, old);
    drop_released_devices(claim, old);
}

/// Removes the reports of drivers about devices that this write releases.
fn drop_released_devices(claim: &mut Value, old: &Value) {
    let mut released: HashSet<[&str; 4]> = allocated(old).iter().map(device_key).collect();
    let kept: HashSet<[&str; 4]> = allocated(claim).iter().map(device_key).collect();
    released.retain(|key| !kept.contains(key));
    let Some(status) = status_of(claim) else { return };
    if let Some(Value::Array(reports)) = status.get_mut("devices") {
        reports.retain(|report| !released.contains(&device_key(report)));
        if reports.is_empty() {
            status.remove("devices");
        }
    }
}

fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    immutable(object, old, "spec", "resource/ResourceClaimSpec", &Path::ROOT, errors);
}

/// A written status. Pods run with the allocated devices, so an allocation is only added or removed.
fn validate_status_update(claim: &Value, old: &Value, errors: &mut Errors) {
    let status = child(claim, "status");
    let before = child(old, "status");
    let path = Path::ROOT.field("status");
    ratchet::check(claim, old, errors, |claim, errors| {
        consumers(child(claim, "status"), &path, errors);
        reports(claim, &path.field("devices"), errors);
    });
    if claim["metadata"].get("deletionTimestamp").is_some() && status.get("allocation").is_some() {
        let known: HashSet<&Value> = list(before, "reservedFor").iter().collect();
        if list(status, "reservedFor").iter().any(|one| !known.contains(one)) {
            let detail = "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set";
            errors.forbidden(&path.field("reservedFor"), detail);
        }
    }
    match (status.get("allocation"), before.get("allocation")) {
        (Some(_), Some(_)) => immutable(status, before, "allocation", "resource/AllocationResult", &path, errors),
        (Some(new), None) => allocation(new, claim, &path.field("allocation"), errors),
        (None, _) => {}
    }
}

fn consumers(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    let consumers = list(status, "reservedFor");
    let path = path.field("reservedFor");
    keyed_list(consumers, MAX_CONSUMERS, "uid", &path, errors, |consumer, path, errors| {
        ["resource", "name", "uid"].into_iter().for_each(|name| present(consumer, name, path, errors));
    });
    if !consumers.is_empty() && status.get("allocation").is_none() {
        errors.forbidden(&path, "may not be specified when `allocated` is not set");
    }
}

fn reports(claim: &Value, path: &Path<'_>, errors: &mut Errors) {
    let known: HashSet<[&str; 4]> = allocated(claim).iter().map(device_key).collect();
    let mut seen = HashSet::new();
    for (report, path) in path.items(list(child(claim, "status"), "devices")) {
        let key = device_key(report);
        let shown = || {
            let [driver, pool, device, share] = key.map(Value::from);
            format!(r#"{{"Driver":{driver},"Pool":{pool},"Device":{device},"ShareID":{share}}}"#)
        };
        identity(report, &path, errors);
        if !known.contains(&key) {
            errors.invalid_without_value(&path, format!("{}: must be an allocated device in the claim", shown()));
        }
        at_most(report, "conditions", MAX_CONDITIONS, &path, errors);
        conditions::validate(report, &path, errors);
        if !report["data"].is_null() {
            devices::opaque_data(&report["data"], &path.field("data"), errors);
        }
        network_data(child(report, "networkData"), &path.field("networkData"), errors);
        if !seen.insert(key) {
            errors.push(&path, Reason::Duplicate, None, shown());
        }
    }
}

/// The fields of [`device_key`].
fn identity(device: &Value, path: &Path<'_>, errors: &mut Errors) {
    driver_name(text(device, "driver"), &path.field("driver"), errors);
    pool_name(text(device, "pool"), &path.field("pool"), errors);
    formatted(device, "device", format::dns_label, path, errors);
    let Some(share) = device["shareID"].as_str() else { return };
    let detail = match Uuid::try_parse(share) {
        Ok(id) if id.to_string() == share => return,
        Ok(_) => "uid must be in RFC 4122 normalized form, `xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx` with lowercase \
                  hexadecimal characters"
            .to_owned(),
        Err(_) if [32, 36].contains(&share.len()) => "error validating uid: invalid UUID format".to_owned(),
        Err(_) => format!("error validating uid: invalid UUID length: {}", share.len()),
    };
    errors.invalid(&path.field("shareID"), share, detail);
}

fn network_data(data: &Value, path: &Path<'_>, errors: &mut Errors) {
    max_bytes(data, "interfaceName", 256, path, errors);
    max_bytes(data, "hardwareAddress", 128, path, errors);
    let path = path.field("ips");
    let addresses = bounded(list(data, "ips"), MAX_ADDRESSES, &path, errors);
    for (at, address) in addresses.iter().enumerate() {
        network::interface_address(address.as_str().unwrap_or_default(), &path.index(at), errors);
        if addresses[..at].contains(address) {
            errors.duplicate(&path.index(at), address.clone());
        }
    }
}

fn allocation(allocation: &Value, claim: &Value, path: &Path<'_>, errors: &mut Errors) {
    let requests = request_names(&claim["spec"]["devices"]);
    let results_path = path.field("devices.results");
    for (result, path) in results_path.items(bounded(allocated(claim), MAX_RESULTS, &results_path, errors)) {
        reference(text(result, "request"), &requests, &path.field("request"), errors);
        identity(result, &path, errors);
        devices::binding_conditions(result, &path, errors);
        if since(37) {
            devices::tolerations(result, &path, errors);
        }
    }
    let configurations = list(child(allocation, "devices"), "config");
    let list_path = path.field("devices.config");
    for (one, path) in list_path.items(bounded(configurations, MAX_CONFIGURATIONS, &list_path, errors)) {
        one_of(one, "source", &["FromClaim", "FromClass"], &path, errors);
        devices::configuration(one, Some(&requests), &path, errors);
    }
    optional(allocation, "nodeSelector", scheduling::required_nodes, path, errors);
}

fn claim_state(row: &Row<'_>) -> String {
    let deleted = row.object.pointer("/metadata/deletionTimestamp").is_some();
    let mut states = Vec::new();
    if deleted {
        states.push("deleted");
    }
    if row.object.pointer("/status/allocation").is_some() {
        states.push("allocated");
        if !row.list("/status/reservedFor").is_empty() {
            states.push("reserved");
        }
    } else if !deleted {
        states.push("pending");
    }
    states.join(",")
}
