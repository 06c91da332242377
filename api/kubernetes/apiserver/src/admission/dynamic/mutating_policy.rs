//! MutatingAdmissionPolicy: changes in CEL, as a configuration to apply or as a JSON patch.

use http::StatusCode;
use kelson_kinds::patch;
use kelson_tree::Value;

use super::super::{Attributes, Operation};
use super::expressions::{BUDGET, MANY_PARAMS, MATCH_BUDGET, RequestVariables, evaluate};
use super::policy::Policy;
use super::request_variables::Authorizers;
use super::versions::{present, present_or_null, take};
use super::{MutationRounds, review};
use crate::cel::Budget;
use crate::registry::Served;
use crate::status::{ApiResult, StatusError};
use crate::{field_manager, long_work, nesting};

/// Runs the policies one after the other.
///
/// # Errors
/// If one of them fails and does not ignore failures.
pub fn run(
    policies: &[Policy],
    attributes: &Attributes<'_>,
    object: &mut Value,
    rounds: &mut MutationRounds,
) -> ApiResult<()> {
    if attributes.operation == Operation::Delete {
        return Ok(());
    }
    rounds.policies.begin(rounds.is_second, object);
    let mut errors = Vec::new();
    for policy in policies {
        let Some(served) = policy.matcher.find(attributes, Some(object)) else { continue };
        if let Err(error) = policy.param_resource(attributes) {
            let message = format!("policy '{}' denied request: failed to configure policy: {error}", policy.name);
            errors.extend((!policy.ignores_failure).then_some(("Forbidden", message)));
            continue;
        }
        for binding in &policy.bindings {
            if !binding.matches(attributes, Some(object)) {
                continue;
            }
            let mut fail = |reason: &'static str, error: String| {
                if !policy.ignores_failure {
                    let policy = &policy.name;
                    let binding = &binding.name;
                    errors
                        .push((reason, format!("policy '{policy}' with binding '{binding}' denied request: {error}")));
                }
            };
            let params = match policy.params(binding, attributes) {
                Ok(params) => params,
                Err(error) => {
                    fail("Forbidden", format!("failed to configure binding: {error}"));
                    continue;
                }
            };
            for param in &params {
                let of_param = param["metadata"]["name"].as_str().unwrap_or_default();
                let key = format!("{}/{}/{of_param}", policy.name, binding.name);
                if rounds.policies.skips(rounds.is_second, &key) {
                    continue;
                }
                let change = || mutate(policy, attributes, &served, param, object, |error| fail("Invalid", error));
                let Some(changed) = long_work::run_if(params.len() > MANY_PARAMS, change) else { continue };
                if changed {
                    rounds.policies.repeat();
                    rounds.changed = true;
                }
                if policy.reinvoked {
                    rounds.policies.done.insert(key);
                }
            }
        }
    }
    rounds.policies.output = Some(object.clone());
    let Some((reason, first)) = errors.first() else { return Ok(()) };
    let denial = attributes.forbidden(object, "").with_message(first.as_str()).with_code(StatusCode::FORBIDDEN, reason);
    Err(errors.iter().fold(denial, |denial, (_, message)| denial.with_cause("", message.as_str(), "")))
}

/// Applies the mutations of a policy; returns whether they change the object. A mutation that fails is reported and
/// left out. `None`: the match conditions do not hold, or have failed.
fn mutate(
    policy: &Policy,
    attributes: &Attributes<'_>,
    served: &Served,
    param: &Value,
    object: &mut Value,
    mut fail: impl FnMut(String),
) -> Option<bool> {
    let explain = |error: StatusError| error.message().to_string();
    let namespace = if attributes.resource().namespaced { attributes.namespace_object() } else { Value::Null };
    let request = review::request(attributes, served);
    let old = present_or_null(attributes, served, attributes.old).map_err(|error| fail(explain(error))).ok()?;
    let authorizers = Authorizers::new(attributes);
    let mut changed = false;
    for (at, mutation) in policy.spec["mutations"].as_array().into_iter().flatten().enumerate() {
        let shown = present(attributes, served, object).map_err(|error| fail(explain(error))).ok()?.into_owned();
        let facts = RequestVariables::new(&authorizers, &shown, &old, &request);
        let facts = facts.with("namespaceObject", &namespace).with("params", param);
        let mut budget = BUDGET;
        let variables = policy.variables(&facts, &mut budget);
        if at == 0 && !policy.conditions.hold(&facts, &variables, &mut MATCH_BUDGET.clone()).map_err(&mut fail).ok()? {
            return None;
        }
        let is_patch = mutation["patchType"] == "JSONPatch";
        let source = &mutation[if is_patch { "jsonPatch" } else { "applyConfiguration" }]["expression"];
        let taken = policy.expression(source).and_then(|expression| {
            let value = evaluate(expression, &facts, &variables, &mut budget);
            if budget.is_spent() {
                return Err(Budget::SPENT.to_string());
            }
            let value = value.map_err(|error| {
                format!("expression '{}' resulted in error: {error}", source.as_str().unwrap_or_default())
            })?;
            let json = value.to_json().ok_or("the result of the expression is not an object")?;
            if !is_patch {
                value.check_structure_names("Object").map_err(|error| format!("type mismatch: {error}"))?;
            }
            let Some(new) = apply(served, &shown, json.into(), is_patch)? else { return Ok(false) };
            // Each mutation sees the result of the one before, which must not grow without limit.
            let limit = attributes.request.cluster.config.max_body;
            if new.depth() > nesting::MAX_PARSED || new.to_string().len() > limit {
                return Err("the mutated object is too large or nested too deeply".to_string());
            }
            take(attributes, served, shown.clone(), new, object).map_err(explain)
        });
        changed |= taken.map_err(&mut fail).unwrap_or(false);
    }
    Some(changed)
}

/// The object with a JSON patch or a configuration. `None`: a `test` of the patch says that it is for other objects.
fn apply(served: &Served, object: &Value, change: Value, is_patch: bool) -> Result<Option<Value>, String> {
    if is_patch {
        return match patch::apply_json(object.clone(), change) {
            Ok(new) => Ok(Some(new)),
            Err(patch::JsonPatchError::TestFailed { .. }) => Ok(None),
            Err(error) => Err(format!("JSON Patch: {error}")),
        };
    }
    if !change.is_object() {
        return Err("type mismatch: the expression should evaluate to an Object".into());
    }
    let merged = field_manager::merge_configuration(&served.resource, object, &change);
    merged.map(Some).map_err(|error| format!("error applying patch: {error}"))
}
