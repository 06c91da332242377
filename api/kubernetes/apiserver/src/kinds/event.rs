//! Event: `events.k8s.io/v1` has stricter rules than `v1`, in which events are stored.

use kelson_kinds::validate;
use kelson_tree::Value;

use crate::object::metadata_mut;
use crate::registry::{ObjectType, strategy};
use crate::request::ApiRequest;
use crate::status::ApiResult;

/// Checks an event that is written through `events.k8s.io`; does nothing for other requests. Both objects have the
/// stored form. It runs before the strategy, so that a refusal has all causes and names the requested group.
///
/// # Errors
/// 422 if the event breaks a rule of either version.
pub fn check_event(request: &ApiRequest<'_>, event: &Value, old: Option<&Value>) -> ApiResult<()> {
    let served = &request.target.served.resource;
    let (true, ObjectType::BuiltIn(ty)) = (served.is("events.k8s.io", "events"), &request.resource().object) else {
        return Ok(());
    };
    let mut errors = match old {
        None => validate::create(event, ty),
        Some(old) => {
            // The strategy checks the metadata, once the server has completed it.
            let mut versioned = event.clone();
            versioned["metadata"] = old["metadata"].clone();
            metadata_mut(&mut versioned)?.insert("resourceVersion".into(), "1".into());
            validate::update(&versioned, old, ty)
        }
    };
    validate::events_v1(event, old, &mut errors);
    strategy::reject_invalid(served, event, &errors)
}
