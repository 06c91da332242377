//! ConfigMap and Secret: in an immutable one, an empty map in place of an absent one counts as a change.

use serde_json::{Map, Value};

use crate::registry::strategy;
use crate::request::ApiRequest;
use crate::status::ApiResult;
use crate::validate::{Errors, Path};

/// Remembers the empty maps of a written object, before decoding drops them. Does nothing for other kinds.
pub fn note_empty_data(request: &ApiRequest<'_>, written: &Value) {
    let resource = request.resource();
    let names: &[&'static str] = match (resource.group.as_str(), resource.plural.as_str()) {
        ("", "configmaps") => &["data", "binaryData"],
        ("", "secrets") => &["data"],
        _ => return,
    };
    let is_empty = |name: &&str| written[*name].as_object().is_some_and(Map::is_empty);
    *request.notes.empty_data.lock() = names.iter().copied().filter(is_empty).collect();
}

/// Checks the maps of [`note_empty_data`] in an update that is otherwise valid.
///
/// # Errors
/// 422 if the stored object is immutable and lacks one of them.
pub fn check_empty_data(request: &ApiRequest<'_>, new: &Value, old: &Value) -> ApiResult<()> {
    if old["immutable"] != true {
        return Ok(());
    }
    let mut errors = Errors::default();
    for name in request.notes.empty_data.lock().iter().filter(|name| old.get(**name).is_none()) {
        errors.forbidden(&Path::ROOT.field(name), "field is immutable when `immutable` is set");
    }
    strategy::reject_invalid(request.resource(), new, &errors.0)
}
