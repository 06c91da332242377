//! RuntimeClass: overhead and scheduling of pods that name a runtime.

use kelson_wire::kube::quota::resource_list;
use serde_json::{Value, json};

use super::{Attributes, tolerations};
use crate::status::{ApiResult, StatusError};

/// The RuntimeClass of a pod; `None` if it names none.
async fn class(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<Option<Value>> {
    let Some(name) = pod["spec"]["runtimeClassName"].as_str() else { return Ok(None) };
    let cluster = attributes.request.cluster;
    match cluster.read(&cluster.core.runtime_classes, "", name).await? {
        Some(text) => serde_json::from_slice(&text).map(Some).map_err(StatusError::internal),
        None => Err(attributes.forbidden(pod, format!("pod rejected: RuntimeClass {name:?} not found"))),
    }
}

/// Gives a new pod the overhead, node selector and tolerations of its class.
///
/// # Errors
/// 403 if the class does not exist or the pod contradicts it.
pub async fn admit(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    let Some(class) = class(attributes, pod).await? else { return Ok(()) };
    if let Some(overhead) = class["overhead"].get("podFixed") {
        let given = pod["spec"].get("overhead").filter(|given| given.as_object().is_some_and(|map| !map.is_empty()));
        if given.is_some() && resource_list(given) != resource_list(Some(overhead)) {
            let why = "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead";
            return Err(attributes.forbidden(pod, why));
        }
        pod["spec"]["overhead"] = overhead.clone();
    }
    for (key, value) in class["scheduling"]["nodeSelector"].as_object().into_iter().flatten() {
        let given = &pod["spec"]["nodeSelector"][key];
        if !given.is_null() && given != value {
            let text = |value: &Value| value.as_str().unwrap_or_default().to_string();
            let why = format!(
                "conflict: runtimeClass.scheduling.nodeSelector[{key}] = {}; pod.spec.nodeSelector[{key}] = {}",
                text(value),
                text(given)
            );
            return Err(attributes.forbidden(pod, why));
        }
        if !pod["spec"]["nodeSelector"].is_object() {
            pod["spec"]["nodeSelector"] = json!({});
        }
        pod["spec"]["nodeSelector"][key] = value.clone();
    }
    if let Some(added) = class["scheduling"]["tolerations"].as_array() {
        pod["spec"]["tolerations"] = tolerations::merge(tolerations::of(pod), added).into();
    }
    Ok(())
}

/// Checks the overhead of a new pod.
///
/// # Errors
/// 403 if it is not that of the class.
pub async fn check(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let given = pod["spec"].get("overhead");
    if given.is_none() && pod["spec"].get("runtimeClassName").is_none() {
        return Ok(());
    }
    let class = class(attributes, pod).await?;
    let why = match class.as_ref().and_then(|class| class["overhead"].get("podFixed")) {
        Some(overhead) if resource_list(given) != resource_list(Some(overhead)) => {
            "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead"
        }
        None if given.is_some() => "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead",
        _ => return Ok(()),
    };
    Err(attributes.forbidden(pod, why))
}
