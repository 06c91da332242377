//! PodTolerationRestriction: annotations of a namespace give its pods tolerations, and limit their own ones.

use kelson_tree::{Value, json};
use kelson_wire::kube::quota;

use super::Attributes;
use super::amounts::counted;
use super::tolerations::{self, Tolerated};
use crate::registry::strategy;
use crate::status::{ApiResult, StatusError};

const DEFAULTS: &str = "scheduler.alpha.kubernetes.io/defaultTolerations";
const ALLOWED: &str = "scheduler.alpha.kubernetes.io/tolerationsWhitelist";

/// The tolerations in an annotation of the namespace, or without it the configured ones.
fn annotated(
    attributes: &Attributes<'_>,
    name: &str,
    configured: &[serde_json::Map<String, serde_json::Value>],
) -> ApiResult<Vec<Value>> {
    let text = attributes
        .namespace_annotation(name)
        .or_else(|| (!configured.is_empty()).then(|| json!(configured).to_string()));
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(Vec::new()) };
    let malformed = |why: &str| {
        StatusError::plain(format!("annotation {name} of the namespace is not a list of tolerations: {why}"))
    };
    let list: Value = serde_json::from_str(&text).map_err(|error| malformed(&error.to_string()))?;
    let mut pod = json!({"spec": {"tolerations": list}});
    strategy::normalize(attributes.resource(), &mut pod).map_err(|error| malformed(error.message()))?;
    Ok(tolerations::of(&pod).to_vec())
}

/// Gives a new pod the default tolerations, and each pod that requests CPU or memory the one of memory pressure.
///
/// # Errors
/// Those of [`check`].
pub fn admit(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    let mut added = match attributes.old {
        Some(_) => Vec::new(),
        None => annotated(attributes, DEFAULTS, &attributes.request.admission.settings.tolerations.default)?,
    };
    if !quota::is_best_effort(&counted(pod)) {
        added.push(json!({"key": "node.kubernetes.io/memory-pressure", "operator": "Exists", "effect": "NoSchedule"}));
    }
    let merged = (!added.is_empty()).then(|| tolerations::merge(tolerations::of(pod), &added));
    if let (Some(merged), Some(spec)) = (merged, pod.get_mut("spec").and_then(Value::as_object_mut)) {
        spec.insert("tolerations".into(), Value::Array(merged.into()));
    }
    check(attributes, pod)
}

/// Checks all tolerations of a pod, also in an update that leaves them as they are.
///
/// # Errors
/// 500, as in kube-apiserver, for one that the namespace does not allow, and for a malformed annotation.
pub fn check(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let own = tolerations::of(pod);
    if own.is_empty() {
        return Ok(());
    }
    let list = annotated(attributes, ALLOWED, &attributes.request.admission.settings.tolerations.whitelist)?;
    let allowed = Tolerated::by(&list);
    if list.is_empty() || own.iter().all(|toleration| allowed.includes(toleration)) {
        return Ok(());
    }
    let scope = if attributes.namespace_annotation(ALLOWED).is_some() { "namespace" } else { "cluster" };
    Err(StatusError::plain(format!(
        "pod tolerations (possibly merged with namespace default tolerations) conflict with its {scope} whitelist"
    )))
}
