//! The refusal of privileged containers (`--allow-privileged=false`). kube-apiserver reports it as a validation error.

use serde_json::Value;

use super::Attributes;
use super::pod_security::template_pointer;
use crate::object::metadata_text;
use crate::registry::Subresource;
use crate::status::{ApiResult, Cause, StatusError};

/// Checks the containers of a pod or of a pod template.
///
/// # Errors
/// 422 with a cause for each privileged container.
pub fn check(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let resource = attributes.resource();
    let pointer = if resource.is("", "pods") { Some("") } else { template_pointer(resource) };
    // Other subresources do not change containers.
    let changes_containers = matches!(attributes.subresource, None | Some(Subresource::EphemeralContainers));
    let Some(pointer) = pointer.filter(|_| changes_containers) else { return Ok(()) };
    let mut causes = Vec::new();
    for list in ["containers", "initContainers", "ephemeralContainers"] {
        let pointer = format!("{pointer}/spec/{list}");
        let containers = object.pointer(&pointer).and_then(Value::as_array).into_iter().flatten();
        for (at, _) in containers.enumerate().filter(|(_, one)| one["securityContext"]["privileged"] == true) {
            causes.push(Cause {
                reason: "FieldValueForbidden".into(),
                message: "Forbidden: disallowed by cluster policy".into(),
                field: format!("{}[{at}].securityContext.privileged", pointer[1..].replace('/', ".")),
            });
        }
    }
    if causes.is_empty() { Ok(()) } else { Err(StatusError::invalid(resource, metadata_text(object, "name"), causes)) }
}
