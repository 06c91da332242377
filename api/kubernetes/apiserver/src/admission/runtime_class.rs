//! RuntimeClass: overhead and scheduling of pods that name a runtime.

use kelson_objects::tree::core::Pod;
use kelson_objects::tree::node::RuntimeClass;
use kelson_objects::tree::{Map, Object};
use kelson_tree::Value;

use super::amounts::resource_list;
use super::{Attributes, tolerations};
use crate::status::{ApiResult, StatusError};

const OTHER_OVERHEAD: &str = "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead";

/// The RuntimeClass of a pod; an empty one if it names none.
async fn class(attributes: &Attributes<'_>, pod: &Pod) -> ApiResult<RuntimeClass> {
    let Some(name) = pod.spec().runtime_class_name() else { return Ok(RuntimeClass::default()) };
    let cluster = attributes.request.cluster;
    match cluster.read(&cluster.core.runtime_classes, "", name).await? {
        Some(text) => serde_json::from_slice(&text).map_err(StatusError::internal),
        None => Err(attributes.forbidden(pod.json(), format!("pod rejected: RuntimeClass {name:?} not found"))),
    }
}

fn has_overhead(pod: &Pod, overhead: &Map<String>) -> bool {
    resource_list(Some(pod.spec().overhead().json())) == resource_list(Some(overhead.json()))
}

/// Gives a new pod the overhead, node selector and tolerations of its class.
///
/// # Errors
/// 403 if the class does not exist or the pod contradicts it.
pub async fn admit(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    let pod = Pod::of_mut(pod);
    let class = class(attributes, pod).await?;
    if let Some(overhead) = class.overhead().pod_fixed().present() {
        if !pod.spec().overhead().is_empty() && !has_overhead(pod, overhead) {
            return Err(attributes.forbidden(pod.json(), OTHER_OVERHEAD));
        }
        *pod.spec_mut().overhead_mut() = overhead.clone();
    }

    for (key, value) in class.scheduling().node_selector().iter() {
        if let Some(given) = pod.spec().node_selector().get(key).filter(|given| *given != value) {
            let why = format!(
                "conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; pod.spec.nodeSelector[{key}] = \
                 {given}"
            );
            return Err(attributes.forbidden(pod.json(), why));
        }
        pod.spec_mut().node_selector_mut().insert(key, value);
    }

    if let Some(added) = class.scheduling().tolerations().json().as_array() {
        let merged = tolerations::merge(tolerations::of(pod.json()), added);
        *pod.spec_mut().tolerations_mut() = merged.into_iter().collect();
    }
    Ok(())
}

/// Checks the overhead of a new pod.
///
/// # Errors
/// 403 if it is not that of the class.
pub async fn check(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let pod = Pod::of(pod);
    let class = class(attributes, pod).await?;
    let why = match class.overhead().pod_fixed().present() {
        Some(overhead) if !has_overhead(pod, overhead) => OTHER_OVERHEAD,
        None if pod.spec().overhead().is_present() => {
            "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead"
        }
        _ => return Ok(()),
    };
    Err(attributes.forbidden(pod.json(), why))
}
