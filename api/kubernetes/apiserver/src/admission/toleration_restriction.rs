//! PodTolerationRestriction: annotations of a namespace give its pods tolerations, and limit their own ones.

use kelson_wire::kube::quota;
use serde_json::{Map, Value, json};

use super::Attributes;
use super::tolerations::{self, Tolerated};
use crate::registry::strategy;
use crate::status::{ApiResult, StatusError};

const DEFAULTS: &str = "scheduler.alpha.kubernetes.io/defaultTolerations";
const ALLOWED: &str = "scheduler.alpha.kubernetes.io/tolerationsWhitelist";

/// The tolerations in an annotation of the namespace, or without it the configured ones.
fn annotated(attributes: &Attributes<'_>, name: &str, configured: &[Map<String, Value>]) -> ApiResult<Vec<Value>> {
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

/// Gives a new pod the default tolerations, and that of memory pressure if it requests CPU or memory. An update that
/// leaves the latter out keeps it.
///
/// # Errors
/// Those of [`check`].
pub fn admit(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    let pressure = json!({"key": "node.kubernetes.io/memory-pressure", "operator": "Exists", "effect": "NoSchedule"});
    let own = tolerations::of(pod);
    let changed = match attributes.old {
        Some(old) => (tolerations::of(old).contains(&pressure) && !own.contains(&pressure))
            .then(|| own.iter().cloned().chain([pressure]).collect()),
        None => {
            let mut added =
                annotated(attributes, DEFAULTS, &attributes.request.admission.settings.tolerations.default)?;
            added.extend((!quota::is_best_effort(pod)).then_some(pressure));
            (!added.is_empty()).then(|| tolerations::merge(own, &added))
        }
    };
    if let (Some(changed), Some(spec)) = (changed, pod.get_mut("spec").and_then(Value::as_object_mut)) {
        spec.insert("tolerations".into(), Value::Array(changed));
    }
    check(attributes, pod)
}

/// Checks the tolerations that a pod gains. Those that it has cannot be removed, so that they never block an update.
///
/// # Errors
/// 500, as in kube-apiserver, for one that the namespace does not allow, and for a malformed annotation.
pub fn check(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let before = Tolerated::by(attributes.old.map(tolerations::of).unwrap_or_default());
    let gained: Vec<&Value> = tolerations::of(pod).iter().filter(|toleration| !before.includes(toleration)).collect();
    if gained.is_empty() {
        return Ok(());
    }
    let list = annotated(attributes, ALLOWED, &attributes.request.admission.settings.tolerations.whitelist)?;
    let allowed = Tolerated::by(&list);
    if list.is_empty() || gained.into_iter().all(|toleration| allowed.includes(toleration)) {
        return Ok(());
    }
    let scope = if attributes.namespace_annotation(ALLOWED).is_some() { "namespace" } else { "cluster" };
    Err(StatusError::plain(format!(
        "pod tolerations (possibly merged with namespace default tolerations) conflict with its {scope} whitelist"
    )))
}
