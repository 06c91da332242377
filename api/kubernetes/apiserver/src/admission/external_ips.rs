//! DenyServiceExternalIPs: a Service may lose external addresses and get no new ones.

use kelson_objects::tree::Object;
use kelson_objects::tree::core::Service;
use kelson_tree::Value;

use super::Attributes;
use crate::status::ApiResult;

/// # Errors
/// 403 for a new address.
pub fn check(attributes: &Attributes<'_>, service: &Value) -> ApiResult<()> {
    let old = Service::of(attributes.old.unwrap_or(&Value::Null)).spec().external_ips();
    if Service::of(service).spec().external_ips().iter().all(|address| old.contains(address)) {
        return Ok(());
    }
    Err(attributes.forbidden(service, "Use of external IPs is denied by admission control."))
}
