//! Priority: the priority of a pod comes from its PriorityClass.

use serde_json::{Value, json};

use super::state::priority_classes::PriorityClasses;
use super::{Attributes, Operation};
use crate::request::ApiRequest;
use crate::status::ApiResult;

const PREEMPT: &str = "PreemptLowerPriority";

fn classes<R>(request: &ApiRequest<'_>, look: impl FnOnce(&PriorityClasses) -> R) -> R {
    let cache = &request.cluster.core.priority_classes.storage.cache;
    request.admission.priority_classes.read(&[cache], || PriorityClasses::of(request.cluster), look)
}

/// Sets priority and preemption policy of a pod.
///
/// # Errors
/// 403 for an unknown class, and for values other than those of the class.
pub fn admit_pod(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    if attributes.operation == Operation::Update {
        keep(attributes.old, pod);
        return Ok(());
    }
    let Some(spec) = pod.get_mut("spec").and_then(Value::as_object_mut) else { return Ok(()) };
    let name = spec.get("priorityClassName").and_then(Value::as_str).unwrap_or_default();
    let found = classes(attributes.request, |classes| {
        let name = if name.is_empty() { classes.default.as_deref() } else { Some(name) };
        match name {
            None => Some((String::new(), 0, Some(PREEMPT.to_string()))),
            Some(name) => {
                let class = classes.by_name.get(name)?;
                Some((name.to_string(), class.value, class.preemption_policy.clone()))
            }
        }
    });
    let Some((name, priority, policy)) = found else {
        let why = format!("no PriorityClass with name {name} was found");
        return Err(attributes.forbidden(pod, why));
    };
    let given = spec.get("priority").and_then(Value::as_i64);
    if let Some(given) = given.filter(|given| *given != priority) {
        let why = format!(
            "the integer value of priority ({given}) must not be provided in pod spec; priority admission controller \
             computed {priority} from the given PriorityClass name"
        );
        return Err(attributes.forbidden(pod, why));
    }
    if let Some(policy) = policy {
        let given = spec.get("preemptionPolicy").and_then(Value::as_str);
        if let Some(given) = given.filter(|given| *given != policy) {
            let why = format!(
                "the string value of PreemptionPolicy ({given}) must not be provided in pod spec; priority admission \
                 controller computed {policy} from the given PriorityClass name"
            );
            return Err(attributes.forbidden(pod, why));
        }
        spec.insert("preemptionPolicy".into(), policy.into());
    }
    if !name.is_empty() {
        spec.insert("priorityClassName".into(), name.into());
    }
    spec.insert("priority".into(), json!(priority));
    Ok(())
}

/// An update that leaves the two fields out keeps them.
fn keep(old: Option<&Value>, pod: &mut Value) {
    let Some(spec) = pod.get_mut("spec").and_then(Value::as_object_mut) else { return };
    for field in ["priority", "preemptionPolicy"] {
        if let Some(value) = old.and_then(|old| old.get("spec")?.get(field)).filter(|_| !spec.contains_key(field)) {
            spec.insert(field.into(), value.clone());
        }
    }
}

/// Checks that at most one class is the global default.
///
/// # Errors
/// 403 for a second one.
pub fn check_class(attributes: &Attributes<'_>, class: &Value) -> ApiResult<()> {
    if class["globalDefault"] != true {
        return Ok(());
    }
    let default = classes(attributes.request, |classes| classes.default.clone());
    match default.filter(|name| attributes.operation == Operation::Create || *name != *attributes.name) {
        None => Ok(()),
        Some(name) => {
            let why = format!("PriorityClass {name} is already marked as default. Only one default can exist");
            Err(attributes.forbidden(class, why))
        }
    }
}
