//! Everything that a user may do in a namespace.

use kelson_tree::{Value, json};

use crate::auth::AuthorizationMode;
use crate::auth::node::node_of;
use crate::auth::rbac::PolicyRule;
use crate::request::ApiRequest;
use crate::status::{ApiResult, StatusError};

/// `SelfSubjectRulesReview`.
pub fn own(request: &ApiRequest<'_>, review: &mut Value) -> ApiResult<()> {
    let namespace = review["spec"]["namespace"].as_str().unwrap_or("");
    if namespace.is_empty() {
        return Err(StatusError::bad_request("no namespace on request"));
    }
    let mut resources = Vec::new();
    let mut paths = Vec::new();
    let mut problems = Vec::new();
    let mut incomplete = false;
    for mode in request.access.authorizer.modes() {
        match mode {
            AuthorizationMode::AlwaysAllow => {
                resources.push(json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}));
                paths.push(json!({"verbs": ["*"], "nonResourceURLs": ["*"]}));
            }
            AuthorizationMode::AlwaysDeny => {}
            AuthorizationMode::Node if node_of(request.user).is_some() => {
                incomplete = true;
                problems.push("node authorizer does not support user rule resolution".to_string());
            }
            AuthorizationMode::Node => {}
            AuthorizationMode::Webhook => {
                incomplete = true;
                problems.push("webhook authorizer does not support user rule resolution".to_string());
            }
            AuthorizationMode::Abac => {
                request.access.authorizer.abac.add_rules(request.user, namespace, &mut resources, &mut paths);
            }
            AuthorizationMode::Rbac => {
                let (rules, problem) = request.access.rbac.rules(request.user, namespace);
                for rule in &rules {
                    add(rule, &mut resources, &mut paths);
                }
                problems.extend(Some(problem).filter(|problem| !problem.is_empty()));
            }
        }
    }
    review["metadata"] = json!({});
    review["spec"] = json!({});
    review["status"] = json!({"resourceRules": resources, "nonResourceRules": paths, "incomplete": incomplete});
    if !problems.is_empty() {
        review["status"]["evaluationError"] = problems.join("\n").into();
    }
    Ok(())
}

fn add(rule: &PolicyRule, resources: &mut Vec<Value>, paths: &mut Vec<Value>) {
    if !rule.resources.is_empty() {
        let mut entry = json!({"verbs": rule.verbs, "apiGroups": rule.api_groups, "resources": rule.resources});
        if !rule.resource_names.is_empty() {
            entry["resourceNames"] = json!(rule.resource_names);
        }
        resources.push(entry);
    }
    if !rule.non_resource_urls.is_empty() {
        paths.push(json!({"verbs": rule.verbs, "nonResourceURLs": rule.non_resource_urls}));
    }
}
