//! The refusal of privileged containers (`--allow-privileged=false`). kube-apiserver reports it as a validation error.

use kelson_tree::Value;

use super::Attributes;
use super::pod_security::template_pointer;
use crate::object::metadata_text;
use crate::status::{ApiResult, Cause, StatusError};

const CONTAINERS: [&str; 3] = ["containers", "initContainers", "ephemeralContainers"];

/// Checks the containers of a pod or of a pod template.
///
/// # Errors
/// 422 with a cause for each privileged container, and one for host processes of Windows.
pub fn check(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let resource = attributes.resource();
    let pointer = template_pointer(resource);
    let mut causes = Vec::new();
    for list in CONTAINERS {
        let pointer = format!("{pointer}/spec/{list}");
        let containers = object.pointer(&pointer).and_then(Value::as_array).into_iter().flatten();
        for (at, _) in containers.enumerate().filter(|(_, one)| one["securityContext"]["privileged"] == true) {
            let field = format!("{}[{at}].securityContext.privileged", pointer[1..].replace('/', "."));
            causes.push(Cause::forbidden(&field, "disallowed by cluster policy"));
        }
    }
    let spec = format!("{pointer}/spec");
    let has_processes = |object: &Value| object.pointer(&spec).is_some_and(has_host_process);
    // An object that has them already stays updatable.
    if has_processes(object) && !attributes.old.is_some_and(has_processes) {
        let why = "hostProcess containers are disallowed by cluster policy";
        causes.push(Cause::forbidden(&spec[1..].replace('/', "."), why));
    }
    if causes.is_empty() { Ok(()) } else { Err(StatusError::invalid(resource, metadata_text(object, "name"), causes)) }
}

/// Whether a container is a process of a Windows host, by its own setting or by that of the pod.
fn has_host_process(spec: &Value) -> bool {
    let setting = |owner: &Value| owner["securityContext"]["windowsOptions"]["hostProcess"].as_bool();
    let mut containers = CONTAINERS.into_iter().filter_map(|list| spec[list].as_array()).flatten();
    containers.any(|container| setting(container).or(setting(spec)) == Some(true))
}
