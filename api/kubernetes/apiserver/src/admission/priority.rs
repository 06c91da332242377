//! Priority: the priority of a pod or of a pod group comes from its PriorityClass.

use kelson_kinds::features::{Gate, enabled};
use kelson_objects::json_object;
use kelson_objects::tree::Object;
use kelson_objects::tree::scheduling::PriorityClass;
use kelson_tree::Value;

use super::state::priority_classes::PriorityClasses;
use super::{Attributes, Operation};
use crate::request::ApiRequest;
use crate::status::ApiResult;

const PREEMPT: &str = "PreemptLowerPriority";

/// A Pod or a PodGroup.
#[json_object(tree)]
struct Prioritized {
    spec: PrioritizedSpec,
}

#[json_object(tree)]
struct PrioritizedSpec {
    priority_class_name: String,
    priority: Option<i64>,
    preemption_policy: Option<String>,
}

fn classes<R>(request: &ApiRequest<'_>, look: impl FnOnce(&PriorityClasses) -> R) -> R {
    let cache = &request.cluster.core.priority_classes.storage.cache;
    request.admission.priority_classes.read(&[cache], || PriorityClasses::of(request.cluster), look)
}

/// Sets priority and preemption policy of a pod or of a pod group.
///
/// # Errors
/// 403 for an unknown class, and for values other than those of the class.
pub fn admit(attributes: &Attributes<'_>, object: &mut Value) -> ApiResult<()> {
    let is_group = attributes.resource().kind == "PodGroup";
    let spec = Prioritized::of_mut(object).spec_mut();
    if let Some(old) = attributes.old.map(|old| Prioritized::of(old).spec()) {
        // An update that leaves the two fields out keeps them.
        spec.set_priority(spec.priority().or(old.priority()));
        if spec.preemption_policy().is_none() {
            spec.set_preemption_policy(old.preemption_policy());
        }
        return Ok(());
    }

    let name = spec.priority_class_name();
    let found = classes(attributes.request, |classes| {
        let name = if name.is_empty() { classes.default.as_deref() } else { Some(name) };
        let Some(name) = name else { return Some((String::new(), 0, Some(PREEMPT.to_string()))) };
        let class = classes.by_name.get(name)?;
        Some((name.to_string(), class.value, class.preemption_policy.clone()))
    });
    let Some((name, priority, policy)) = found else {
        let why = format!("no PriorityClass with name {name} was found");
        return Err(attributes.forbidden(object, why));
    };
    if let Some(given) = spec.priority().filter(|given| *given != priority) {
        let why = if is_group {
            format!(
                "priority set in the pod group ({given}) must match the priority computed ({priority}) based on the \
                 priority class set in the spec"
            )
        } else {
            format!(
                "the integer value of priority ({given}) must not be provided in pod spec; priority admission \
                 controller computed {priority} from the given PriorityClass name"
            )
        };
        return Err(attributes.forbidden(object, why));
    }
    if let Some(policy) = policy.filter(|_| !is_group || enabled(Gate::PodGroupPreemptionPolicy)) {
        if let Some(given) = spec.preemption_policy().filter(|given| *given != policy) {
            let kind = if is_group { "pod group" } else { "pod" };
            let why = format!(
                "the string value of PreemptionPolicy ({given}) must not be provided in {kind} spec; priority \
                 admission controller computed {policy} from the given PriorityClass name"
            );
            return Err(attributes.forbidden(object, why));
        }
        spec.set_preemption_policy(policy);
    }
    if !name.is_empty() {
        spec.set_priority_class_name(name);
    }
    spec.set_priority(priority);
    Ok(())
}

/// Checks that at most one class is the global default.
///
/// # Errors
/// 403 for a second one.
pub fn check_class(attributes: &Attributes<'_>, class: &Value) -> ApiResult<()> {
    if !PriorityClass::of(class).global_default() {
        return Ok(());
    }
    let default = classes(attributes.request, |classes| classes.default.clone());
    let other = default.filter(|name| attributes.operation == Operation::Create || *name != *attributes.name);
    let Some(name) = other else { return Ok(()) };
    let why = format!("PriorityClass {name} is already marked as default. Only one default can exist");
    Err(attributes.forbidden(class, why))
}
