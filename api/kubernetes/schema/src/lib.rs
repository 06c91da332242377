//! The objects of the Kubernetes API without I/O, as values of `serde_json`: their schema, defaults, validation, tables,
//! patches and encodings.
//!
//! The rules are in `kelson_kinds`, which works on the trees of the API server. A function here copies its arguments into
//! such trees, and its result back.

pub mod custom;
pub mod defaults;
pub mod features;
pub mod nesting;
pub mod patch;
pub mod protobuf;
pub mod schema;
pub mod table;
#[cfg(test)]
mod tests;
pub mod validate;

pub use kelson_kinds::{Subresource, cel, flat_object, json_scan, long_work, patterns, resources, strategy, versions};
use kelson_tree::change_plain;
use serde_json::Value;

use crate::validate::FieldError;
use crate::validate::read::{list, text};

/// The devices that are allocated to a ResourceClaim.
pub fn allocated_devices(claim: &Value) -> &[Value] {
    list(&claim["status"]["allocation"]["devices"], "results")
}

/// What identifies a device.
pub fn device_key(device: &Value) -> [&str; 4] {
    ["driver", "pool", "device", "shareID"].map(|name| text(device, name))
}

/// Completes the address families of a Service by those that are `configured`.
pub fn complete_service_addresses(service: &mut Value, old: Option<&Value>, configured: &[&str]) -> Vec<FieldError> {
    change_plain(service, |service| kelson_kinds::complete_service_addresses(service, tree(old).as_ref(), configured))
}

fn tree(value: Option<&Value>) -> Option<kelson_tree::Value> {
    value.map(Into::into)
}
