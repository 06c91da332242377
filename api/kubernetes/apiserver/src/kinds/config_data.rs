//! ConfigMap and Secret: in an immutable one, an empty map of bytes in place of an absent one counts as a change.

use std::sync::atomic::Ordering;

use kelson_kinds::validate::{Errors, Path};
use kelson_tree::{Map, Value};

use crate::registry::{Resource, strategy};
use crate::request::ApiRequest;
use crate::status::ApiResult;

/// The field with that map. kube-apiserver gives `data` of a ConfigMap an empty default, so that one is never absent.
fn bytes_field(resource: &Resource) -> Option<&'static str> {
    match (resource.group.as_str(), resource.plural.as_str()) {
        ("", "configmaps") => Some("binaryData"),
        ("", "secrets") => Some("data"),
        _ => None,
    }
}

/// Remembers whether the map of a written object is empty, before decoding drops it. Does nothing for other kinds.
pub fn note_empty_data(request: &ApiRequest<'_>, written: &Value) {
    if let Some(name) = bytes_field(request.resource()) {
        let is_empty = written[name].as_object().is_some_and(Map::is_empty);
        request.notes.has_empty_data.store(is_empty, Ordering::Relaxed);
    }
}

/// Checks the map of [`note_empty_data`] in an update that is otherwise valid.
///
/// # Errors
/// 422 if it is empty, and the stored object is immutable and lacks it.
pub fn check_empty_data(request: &ApiRequest<'_>, new: &Value, old: &Value) -> ApiResult<()> {
    let mut errors = Errors::default();
    if request.notes.has_empty_data.load(Ordering::Relaxed)
        && let Some(name) = bytes_field(request.resource())
        && old["immutable"] == true
        && old.get(name).is_none()
    {
        errors.forbidden(&Path::ROOT.field(name), "field is immutable when `immutable` is set");
    }
    strategy::reject_invalid(request.resource(), new, &errors.0)
}
