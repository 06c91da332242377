//! ValidatingAdmissionPolicy: expressions that must be true for a request.

use std::cell::LazyCell;

use http::StatusCode;
use kelson_kinds::validate::read::list;
use kelson_kinds::versions;
use kelson_tree::{Value, json};

use super::super::Attributes;
use super::expressions::{BUDGET, MANY_PARAMS, MATCH_BUDGET, RequestVariables, Variables, evaluate};
use super::policy::{Binding, Policy};
use super::request_variables::Authorizers;
use super::versions::Versions;
use crate::cel::Budget;
use crate::long_work;
use crate::status::{ApiResult, StatusError};

/// Failures in the audit annotation of one request.
const MAX_AUDITED_FAILURES: usize = 50;

/// Longest value of an audit annotation, in bytes.
const MAX_ANNOTATION: usize = 10 * 1024;
/// Longest message of an expression, in bytes.
const MAX_MESSAGE: usize = 5 * 1024;

/// A validation that refuses the request.
struct Failure {
    /// Position among the validations.
    index: usize,
    message: String,
    reason: String,
    /// Whether the policy could not decide.
    is_error: bool,
    /// Whether an audit annotation failed, which denies whatever the actions of the binding are.
    is_annotation: bool,
}

impl Failure {
    fn error(index: usize, message: String) -> Failure {
        Failure { index, message, reason: String::new(), is_error: true, is_annotation: false }
    }

    fn annotation(message: String) -> Failure {
        Failure { is_annotation: true, ..Failure::error(0, message) }
    }
}

/// Runs all policies that are for a request.
///
/// # Errors
/// The first failure of a binding that denies.
pub fn run(policies: &[Policy], attributes: &Attributes<'_>, versions: &mut Versions<'_>) -> ApiResult<()> {
    let mut denial = None;
    let mut deny = |policy: &Policy, binding: Option<&Binding>, failure: &Failure| {
        if denial.is_none() {
            let binding = binding.map(|binding| format!(" with binding '{}'", binding.name)).unwrap_or_default();
            let message =
                format!("ValidatingAdmissionPolicy '{}'{binding} denied request: {}", policy.name, failure.message);
            denial = Some((message, failure.reason.clone()));
        }
    };
    let namespace =
        LazyCell::new(|| if attributes.resource().namespaced { attributes.namespace_object() } else { Value::Null });
    let authorizers = LazyCell::new(|| Authorizers::new(attributes));
    for policy in policies {
        let object = versions.object;
        let Some(served) = policy.matcher.find(attributes, object) else { continue };
        if let Err(error) = policy.param_resource(attributes) {
            if !policy.ignores_failure {
                deny(policy, None, &Failure::error(0, format!("failed to configure policy: {error}")));
            }
            continue;
        }
        let bindings: Vec<_> = policy.bindings.iter().filter(|binding| binding.matches(attributes, object)).collect();
        if bindings.is_empty() {
            continue;
        }
        let version = match versions.of(&served) {
            Ok(version) => version,
            Err(_) if policy.ignores_failure => continue,
            Err(error) => {
                let why = format!("failed to configure binding: failed to convert object version: {}", error.message());
                deny(policy, Some(bindings[0]), &Failure::error(0, why));
                continue;
            }
        };
        let mut annotations: Vec<(String, Vec<String>)> = Vec::new();
        for binding in bindings {
            let params = match policy.params(binding, attributes) {
                Ok(params) => params,
                Err(_) if policy.ignores_failure => continue,
                Err(error) => {
                    deny(policy, Some(binding), &Failure::error(0, format!("failed to configure binding: {error}")));
                    continue;
                }
            };
            for param in &params {
                let facts = RequestVariables::new(&authorizers, &version.object, &version.old, &version.request);
                let facts = facts.with("namespaceObject", &namespace).with("params", param);
                let evaluate = || evaluate_policy(policy, &facts, &mut annotations);
                let failures = long_work::run_if(params.len() > MANY_PARAMS, evaluate);
                for failure in failures.iter().filter(|failure| !failure.is_error || !policy.ignores_failure) {
                    if !failure.is_annotation {
                        report(attributes, policy, binding, failure);
                    }
                    if failure.is_annotation || binding.actions.iter().any(|action| action == "Deny") {
                        deny(policy, Some(binding), failure);
                    }
                }
            }
        }
        for (key, values) in annotations {
            attributes.annotate(format!("{}/{key}", policy.name), values.join(", "));
        }
    }
    match denial {
        None => Ok(()),
        Some((message, reason)) => Err(denied(attributes, versions.object, message, &reason)),
    }
}

fn denied(attributes: &Attributes<'_>, object: Option<&Value>, message: String, reason: &str) -> StatusError {
    let (code, reason) = match reason {
        "Forbidden" => (StatusCode::FORBIDDEN, "Forbidden"),
        "Unauthorized" => (StatusCode::UNAUTHORIZED, "Unauthorized"),
        "RequestEntityTooLarge" => (StatusCode::PAYLOAD_TOO_LARGE, "RequestEntityTooLarge"),
        _ => (StatusCode::UNPROCESSABLE_ENTITY, "Invalid"),
    };
    let error = attributes.forbidden(object.unwrap_or(&Value::Null), &message);
    error.with_code(code, reason).with_cause("", message, "")
}

/// Writes a failure to the audit log and warns of it, as the binding says.
fn report(attributes: &Attributes<'_>, policy: &Policy, binding: &Binding, failure: &Failure) {
    let notes = attributes.request.notes;
    let message = failure.message.as_str();
    for action in &binding.actions {
        match action.as_str() {
            "Audit" => {
                // The members are in the order of kube-apiserver.
                let value = format!(
                    r#"{{"message":{},"policy":{},"binding":{},"expressionIndex":{},"validationActions":{}}}"#,
                    json!(message),
                    json!(policy.name),
                    json!(binding.name),
                    failure.index,
                    json!(binding.actions),
                );
                let limit = if versions::since(37) { MAX_AUDITED_FAILURES } else { 1 };
                notes.annotate_list("validation.policy.admission.k8s.io/validation_failure", &value, limit);
            }
            "Warn" => notes.warn(format!(
                "Validation failed for ValidatingAdmissionPolicy '{}' with binding '{}': {message}",
                policy.name, binding.name
            )),
            _ => {}
        }
    }
}

/// Evaluates a policy for one parameter.
fn evaluate_policy(
    policy: &Policy,
    facts: &RequestVariables<'_>,
    annotations: &mut Vec<(String, Vec<String>)>,
) -> Vec<Failure> {
    let mut budget = BUDGET;
    let variables = policy.variables(facts, &mut budget);
    match policy.conditions.hold(facts, &variables, &mut MATCH_BUDGET.clone()) {
        Ok(true) => {}
        Ok(false) => return Vec::new(),
        Err(error) => return vec![Failure::error(0, error)],
    }
    let mut failures = validate(policy, facts, &variables, &mut budget);
    if !budget.is_spent() {
        budget = BUDGET;
        failures.extend(annotate(policy, facts, &variables, &mut budget, annotations));
    }
    // Kubernetes drops the other results of a policy that runs out of its budget.
    if budget.is_spent() { vec![Failure::error(0, Budget::SPENT.into())] } else { failures }
}

fn validate<'v>(
    policy: &Policy,
    facts: &'v RequestVariables<'_>,
    variables: &Variables<'v>,
    budget: &mut Budget,
) -> Vec<Failure> {
    let mut failures = Vec::new();
    for (index, validation) in list(&policy.spec, "validations").iter().enumerate() {
        let source = &validation["expression"];
        let failed = |error: String| {
            let source = source.as_str().unwrap_or_default();
            Failure::error(index, format!("expression '{source}' resulted in error: {error}"))
        };
        let outcome = policy.expression(source).and_then(|expression| {
            let value = evaluate(expression, facts, variables, budget).map_err(|error| error.to_string())?;
            value.to_json().ok_or_else(|| "the result is not a boolean".to_string())
        });
        match outcome {
            Ok(serde_json::Value::Bool(true)) => {}
            Ok(_) => failures.push(Failure {
                index,
                message: message(policy, validation, facts, variables, budget),
                reason: validation["reason"].as_str().unwrap_or("Invalid").to_string(),
                is_error: false,
                is_annotation: false,
            }),
            Err(error) => failures.push(failed(error)),
        }
    }
    failures
}

fn annotate<'v>(
    policy: &Policy,
    facts: &'v RequestVariables<'_>,
    variables: &Variables<'v>,
    budget: &mut Budget,
    annotations: &mut Vec<(String, Vec<String>)>,
) -> Vec<Failure> {
    let mut failures = Vec::new();
    for annotation in list(&policy.spec, "auditAnnotations") {
        let source = &annotation["valueExpression"];
        let value = policy.expression(source).and_then(|expression| {
            let value = evaluate(expression, facts, variables, budget).map_err(|error| {
                format!("expression '{}' resulted in error: {error}", source.as_str().unwrap_or_default())
            })?;
            Ok(value.to_json())
        });
        match value {
            Ok(Some(serde_json::Value::String(value))) => add(annotations, &annotation["key"], value.trim()),
            Ok(Some(serde_json::Value::Null)) => {}
            Ok(_) => failures.push(Failure::annotation(format!(
                "valueExpression '{}' resulted in unsupported return type. Return type must be either string or null.",
                source.as_str().unwrap_or_default()
            ))),
            Err(error) => failures.push(Failure::annotation(error)),
        }
    }
    failures
}

/// Adds a value to an annotation, once.
fn add(annotations: &mut Vec<(String, Vec<String>)>, key: &Value, value: &str) {
    if value.is_empty() {
        return;
    }
    let key = key.as_str().unwrap_or_default();
    let value = value[..value.floor_char_boundary(MAX_ANNOTATION)].to_string();
    match annotations.iter_mut().find(|(known, _)| known == key) {
        Some((_, values)) if values.contains(&value) => {}
        Some((_, values)) => values.push(value),
        None => annotations.push((key.to_string(), vec![value])),
    }
}

/// The message of a validation that is false.
fn message<'v>(
    policy: &Policy,
    validation: &Value,
    facts: &'v RequestVariables<'_>,
    variables: &Variables<'v>,
    budget: &mut Budget,
) -> String {
    let computed = policy.expression(&validation["messageExpression"]).ok().and_then(|expression| {
        let value = evaluate(expression, facts, variables, budget).ok()?;
        value.to_json()?.as_str().map(|text| text.trim().to_string())
    });
    let is_usable = |text: &String| !text.is_empty() && text.len() <= MAX_MESSAGE && !text.contains('\n');
    let given = || validation["message"].as_str().map(|text| text.trim().to_string()).filter(|text| !text.is_empty());
    let source = validation["expression"].as_str().unwrap_or_default().trim();
    computed.filter(is_usable).or_else(given).unwrap_or_else(|| format!("failed expression: {source}"))
}
