//! Whether a user may do something.

use kelson_kinds::validate;
use kelson_kinds::validate::read::{list, text};
use kelson_kinds::versions;
use kelson_tree::{Value, json};

use crate::auth::{Attributes, ResourceAttributes, User};
use crate::object::metadata_text;
use crate::request::ApiRequest;
use crate::request::fields::{self, FieldRequirement};
use crate::request::selector::{is_label_requirement, is_label_selector};
use crate::status::{ApiResult, Cause, StatusError};

/// `SubjectAccessReview`.
pub async fn subject(request: &ApiRequest<'_>, review: &mut Value) -> ApiResult<()> {
    let mut errors = check_spec(&review["spec"], true);
    errors.extend(check_metadata(review, "must be empty"));
    refuse(request, errors)?;
    answer(request, &user(&review["spec"]), review).await;
    Ok(())
}

/// `LocalSubjectAccessReview`: for one namespace.
pub async fn local(request: &ApiRequest<'_>, review: &mut Value) -> ApiResult<()> {
    let namespace = request.target.namespace.as_str();
    let spec = &review["spec"];
    let mut errors = check_spec(spec, true);
    errors.extend(check_metadata(review, "must be empty except for namespace"));
    let resource = &spec["resourceAttributes"];
    let named = resource["namespace"].as_str().unwrap_or("");
    if !resource.is_null() && named != namespace {
        let field = "spec.resourceAttributes.namespace";
        errors.push(invalid(field, &format!("{named:?}"), "must match metadata.namespace"));
    }
    if !spec["nonResourceAttributes"].is_null() {
        let value = printed(&spec["nonResourceAttributes"]);
        errors.push(invalid("spec.nonResourceAttributes", &value, "disallowed on this kind of request"));
    }
    refuse(request, errors)?;
    answer(request, &user(&review["spec"]), review).await;
    Ok(())
}

/// `SelfSubjectAccessReview`.
pub async fn own(request: &ApiRequest<'_>, review: &mut Value) -> ApiResult<()> {
    let mut errors = check_spec(&review["spec"], false);
    errors.extend(check_metadata(review, "must be empty"));
    refuse(request, errors)?;
    answer(request, request.user, review).await;
    Ok(())
}

fn refuse(request: &ApiRequest<'_>, errors: Vec<Cause>) -> ApiResult<()> {
    if errors.is_empty() {
        return Ok(());
    }
    // kube-apiserver does not name the kind here.
    Err(StatusError::invalid_kind(&request.resource().group, "", "", errors))
}

/// The rules that all three have in common.
fn check_spec(spec: &Value, names_user: bool) -> Vec<Cause> {
    let mut errors = Vec::new();
    let resource = &spec["resourceAttributes"];
    let path = &spec["nonResourceAttributes"];
    let needs_one = "exactly one of nonResourceAttributes or resourceAttributes must be specified";
    match (resource.is_null(), path.is_null()) {
        (false, false) | (true, true) if versions::since(37) => {
            errors.push(invalid("spec", &if path.is_null() { "null".into() } else { printed(path) }, needs_one));
        }
        (false, false) => {
            let why = "cannot be specified in combination with resourceAttributes";
            errors.push(invalid("spec.nonResourceAttributes", &printed(path), why));
        }
        (true, true) => errors.push(invalid("spec.resourceAttributes", "null", needs_one)),
        _ => {}
    }
    let has_group = spec["groups"].as_array().is_some_and(|groups| !groups.is_empty());
    if names_user && spec["user"].as_str().unwrap_or("").is_empty() && !has_group {
        errors.push(invalid("spec.user", "\"\"", "at least one of user or group must be specified"));
    }
    for kind in ["fieldSelector", "labelSelector"] {
        let selector = &resource[kind];
        if selector.is_null() {
            continue;
        }
        let raw = selector["rawSelector"].as_str().unwrap_or("");
        let has_list = selector["requirements"].as_array().is_some_and(|list| !list.is_empty());
        let field = format!("spec.resourceAttributes.{kind}");
        if !raw.is_empty() && has_list {
            let why = "may not specified at the same time as requirements";
            errors.push(invalid(&format!("{field}.rawSelector"), &format!("{raw:?}"), why));
        }
        if raw.is_empty() && !has_list {
            let message = format!("Required value: when {field} is specified, requirements or rawSelector is required");
            errors.push(Cause { reason: "FieldValueRequired".into(), message, field: format!("{field}.requirements") });
        }
        let found = validate::selector_requirements(selector, kind == "labelSelector", &field);
        errors.extend(found.iter().map(Cause::of));
    }
    errors
}

/// A path and its verb with the names of Go's struct.
fn printed(attributes: &Value) -> String {
    format!("{{\"Path\":{:?},\"Verb\":{:?}}}", text(attributes, "path"), text(attributes, "verb"))
}

fn check_metadata(review: &Value, why: &str) -> Option<Cause> {
    let metadata = review["metadata"].as_object()?;
    let allowed = |field: &str| field == "managedFields" || (field == "namespace" && why != "must be empty");
    let extra = metadata.iter().any(|(field, value)| !allowed(field) && !value.is_null());
    extra.then(|| invalid("metadata", &review["metadata"].to_string(), why))
}

/// The user that a review is about.
fn user(spec: &Value) -> User {
    let text = |field: &str| spec[field].as_str().unwrap_or("").to_string();
    User {
        name: text("user"),
        uid: text("uid"),
        groups: kelson_tree::from_value(spec["groups"].clone()).unwrap_or_default(),
        extra: kelson_tree::from_value(spec["extra"].clone()).unwrap_or_default(),
    }
}

/// Asks the authorizer and fills in the status.
async fn answer(request: &ApiRequest<'_>, user: &User, review: &mut Value) {
    let spec = &review["spec"];
    let resource = &spec["resourceAttributes"];
    let path = &spec["nonResourceAttributes"];
    let (selector, problem) = field_selector(&resource["fieldSelector"]);
    let labels = label_selector(&resource["labelSelector"]);
    let mut problems: Vec<_> = problem.into_iter().chain(label_problem(&resource["labelSelector"])).collect();
    let [group, version, plural, subresource, namespace, name] =
        ["group", "version", "resource", "subresource", "namespace", "name"].map(|field| text(resource, field));
    let version = if version.is_empty() { "*" } else { version };
    let resource_attributes = (!resource.is_null()).then_some(ResourceAttributes {
        group,
        version,
        resource: plural,
        subresource,
        namespace,
        name,
        field_selector: &selector,
        label_selector: &labels,
    });
    let verb = text(if resource.is_null() { path } else { resource }, "verb");
    let path = text(path, "path");
    let attributes = Attributes { user, verb, path, resource: resource_attributes };
    let verdict = request.access.authorizer.evaluate(&attributes, true).await;
    let mut status = json!({"allowed": verdict.allowed});
    if verdict.denied {
        status["denied"] = true.into();
    }
    if !verdict.reason.is_empty() {
        status["reason"] = verdict.reason.into();
    }
    if !verdict.error.is_empty() {
        problems.insert(0, verdict.error);
    }
    if !problems.is_empty() {
        status["evaluationError"] = problems.join("; ").into();
    }
    review["status"] = status;
    if metadata_text(review, "creationTimestamp").is_empty()
        && let Some(metadata) = review["metadata"].as_object_mut()
    {
        metadata.remove("creationTimestamp");
    }
}

/// The valid requirements of a field selector, and what is wrong with it. Leaving one out asks for more access.
fn field_selector(selector: &Value) -> (Vec<FieldRequirement>, Option<String>) {
    let valid = |(key, operator, values): &(&str, &str, Vec<&str>)| match (*operator, values.as_slice()) {
        ("In" | "NotIn", [value]) => {
            Some(FieldRequirement { field: key.to_string(), value: value.to_string(), is_equal: *operator == "In" })
        }
        _ => None,
    };
    let all = requirements(selector);
    if all.is_empty() {
        return match fields::parse(selector["rawSelector"].as_str().unwrap_or("")) {
            Ok(parsed) => (parsed, None),
            Err(_) => (Vec::new(), problem("fieldSelector", 0, 1)),
        };
    }
    let kept: Vec<_> = all.iter().filter_map(valid).collect();
    let problem = problem("fieldSelector", kept.len(), all.len());
    (kept, problem)
}

/// The text of a label selector, without its invalid requirements.
fn label_selector(selector: &Value) -> String {
    let mut valid = requirements(selector);
    valid.retain(|(key, operator, values)| is_label_requirement(key, operator, values));
    let terms = valid.into_iter().map(|(key, operator, values)| match operator {
        "Exists" => key.to_string(),
        "DoesNotExist" => format!("!{key}"),
        _ => format!("{key} {} ({})", operator.to_lowercase(), values.join(",")),
    });
    let raw = selector["rawSelector"].as_str().filter(|raw| !raw.is_empty());
    terms.chain(raw.map(String::from)).collect::<Vec<_>>().join(",")
}

/// What is wrong with a label selector.
fn label_problem(selector: &Value) -> Option<String> {
    let all = requirements(selector);
    if all.is_empty() {
        let is_valid = is_label_selector(selector["rawSelector"].as_str().unwrap_or(""));
        return problem("labelSelector", usize::from(is_valid), 1);
    }
    let valid = all.iter().filter(|(key, operator, values)| is_label_requirement(key, operator, values));
    problem("labelSelector", valid.count(), all.len())
}

/// Key, operator and values of each requirement of a selector.
fn requirements(selector: &Value) -> Vec<(&str, &str, Vec<&str>)> {
    let values = |requirement| list(requirement, "values").iter().filter_map(Value::as_str).collect();
    list(selector, "requirements").iter().map(|one| (text(one, "key"), text(one, "operator"), values(one))).collect()
}

/// The evaluation error for a selector of which `valid` of `all` requirements count.
fn problem(kind: &str, valid: usize, all: usize) -> Option<String> {
    let extent = if valid == 0 { "" } else { "partially " };
    (valid < all).then(|| format!("spec.resourceAttributes.{kind} {extent}ignored due to parse error"))
}

/// A value that breaks a rule; `value` as Go prints it.
fn invalid(field: &str, value: &str, why: &str) -> Cause {
    Cause::invalid(field, &format!("{value}: {why}"))
}
