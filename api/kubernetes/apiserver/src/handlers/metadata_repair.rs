//! Faults of metadata that a write repairs instead of refusing them.

use std::collections::HashSet;

use http::StatusCode;
use kelson_tree::Value;

use crate::admission::{self, Attributes};
use crate::field_manager;
use crate::request::ApiRequest;
use crate::status::{ApiResult, FailureClass, StatusError};

/// Runs the mutating phase of admission. `managedFields` that it makes malformed are restored, and repeated owners are
/// removed.
///
/// # Errors
/// Those of admission.
pub(super) async fn mutate(attributes: &mut Attributes<'_>, object: &mut Value) -> ApiResult<()> {
    let request = attributes.request;
    let before =
        field_manager::entries(object).filter(|_| admission::has_hooks(request, attributes.operation)).cloned();
    admission::mutate(attributes, object).await?;
    if attributes.is_hooked
        && field_manager::entries(object) != before.as_ref()
        && let Some(why) = field_manager::decode_error(object)
    {
        field_manager::put_entries(object, before);
        request.notes.warn(format!(
            ".metadata.managedFields was in an invalid state after admission; this could be caused by an outdated \
             mutating admission controller; please fix your requests: {why}"
        ));
    }
    deduplicate(request, object, " after mutating admission happens");
    Ok(())
}

/// Removes owner references that equal an earlier one, with a warning.
pub(super) fn deduplicate_owners(request: &ApiRequest<'_>, object: &mut Value) {
    deduplicate(request, object, "");
}

fn deduplicate(request: &ApiRequest<'_>, object: &mut Value, when: &str) {
    if object["metadata"]["ownerReferences"].get(1).is_none() {
        return;
    }
    let owners = object.get_mut("metadata").and_then(|metadata| metadata.get_mut("ownerReferences"));
    let Some(owners) = owners.and_then(Value::as_array_mut) else { return };
    let mut seen = HashSet::new();
    let repeated = owners.extract_if(.., |owner| !seen.insert(owner.to_string()));
    let uids: Vec<String> = repeated.map(|owner| owner["uid"].as_str().unwrap_or_default().into()).collect();
    if !uids.is_empty() {
        request.notes.warn(format!(
            ".metadata.ownerReferences contains duplicate entries{when}; API server dedups owner references in 1.20+, \
             and may reject such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: {}",
            uids.join(", ")
        ));
    }
}

/// Removes `managedFields` from an object that was too large to be stored. Returns whether the write
/// is worth another try. An apply needs its entries, so it fails.
pub(super) fn shrink(request: &ApiRequest<'_>, failure: &StatusError, object: &mut Value) -> bool {
    let is_too_large =
        failure.code() == StatusCode::PAYLOAD_TOO_LARGE || failure.class() == Some(FailureClass::StoreMessageTooLarge);
    is_too_large && !field_manager::is_apply(request) && field_manager::take_entries(object).is_some()
}
