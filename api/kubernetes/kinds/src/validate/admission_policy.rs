//! What validating and mutating admission policies share, and what their bindings share.

use kelson_tree::Value;

use super::admission_match::{FAILURE_POLICIES, MATCH_POLICIES, Variables, conditions, elements, is_blank, rule};
use super::check::{joined, maybe, named, non_empty, one_of, optional, problems, required, supported};
use super::error::Errors;
use super::format;
use super::path::Path;
use super::read::{child, list, text};
use super::selector::label_selector;
use crate::cel::admission::PolicyVariables;
use crate::cel::types;

/// `matchConstraints` and `matchResources`.
fn match_resources(parent: &Value, name: &str, path: &Path<'_>, errors: &mut Errors) {
    let constraints = child(parent, name);
    let path = path.field(name);
    if constraints.is_null() {
        return;
    }
    supported(constraints, "matchPolicy", &MATCH_POLICIES, &path, errors);
    for name in ["namespaceSelector", "objectSelector"] {
        required(constraints, name, "", &path, errors);
        optional(constraints, name, label_selector, &path, errors);
    }
    for name in ["resourceRules", "excludeResourceRules"] {
        for (one, path) in path.field(name).items(list(constraints, name)) {
            let names: Vec<&str> = elements(one, "resourceNames").collect();
            let names_path = path.field("resourceNames");
            for (at, name) in names.iter().enumerate() {
                problems(format::path_segment(name), name, &names_path.index(at), errors);
                if names[..at].contains(name) {
                    errors.duplicate(&names_path.index(at), *name);
                }
            }
            rule(one, &path, errors);
        }
    }
}

/// What both kinds of policies have. Returns the variables for their other expressions.
pub(crate) fn policy(spec: &Value, path: &Path<'_>, errors: &mut Errors) -> Variables {
    supported(spec, "failurePolicy", &FAILURE_POLICIES, path, errors);
    optional(spec, "paramKind", param_kind, path, errors);
    match spec.get("matchConstraints") {
        None => errors.required(&path.field("matchConstraints"), ""),
        Some(constraints) => {
            match_resources(spec, "matchConstraints", path, errors);
            non_empty(constraints, "resourceRules", "", &path.field("matchConstraints"), errors);
        }
    }
    let has_params = spec.get("paramKind").is_some();
    let mut variables = Variables { has_params, has_authorizer: true, own: PolicyVariables::default() };
    conditions(spec, &variables, path, errors);
    for (variable, path) in path.field("variables").items(list(spec, "variables")) {
        let name = text(variable, "name");
        if name.trim().is_empty() {
            errors.required(&path.field("name"), "name is not specified");
        } else if !types::is_identifier(name) {
            errors.invalid(&path.field("name"), name, "must be a valid CEL identifier");
        }
        if is_blank(variable, "expression") {
            errors.required(&path.field("expression"), "expression is not specified");
        } else {
            let ty = variables.check(variable, "expression", &[], &path, errors);
            variables.own.add(name, &ty);
        }
    }
    variables
}

fn param_kind(kind: &Value, path: &Path<'_>, errors: &mut Errors) {
    let api_version = text(kind, "apiVersion");
    let name = text(kind, "kind");
    let version_path = path.field("apiVersion");
    match api_version.split_once('/').unwrap_or(("", api_version)) {
        _ if api_version.is_empty() => errors.required(&version_path, ""),
        (_, version) if version.contains('/') => {
            errors.invalid(&version_path, api_version, format!("unexpected GroupVersion string: {api_version}"));
        }
        (group, version) => {
            if !group.is_empty() {
                joined(format::dns_subdomain(group), group, &version_path, errors);
            }
            match version {
                "" => errors.invalid(&version_path, api_version, "version must be specified"),
                version => joined(format::dns_1035_label(version), version, &version_path, errors),
            }
        }
    }
    let found = format::dns_1035_label(&name.to_lowercase());
    if name.is_empty() {
        errors.required(&path.field("kind"), "");
    } else if !found.is_empty() {
        let detail = format!("may have mixed case, but should otherwise match: {}", found.join(","));
        errors.invalid(&path.field("kind"), name, detail);
    }
}

/// Deletions cannot be changed.
pub(crate) fn mutable_operations(constraints: &Value, path: &Path<'_>, errors: &mut Errors) {
    const MUTABLE: [&str; 4] = ["*", "CONNECT", "CREATE", "UPDATE"];
    let path = path.field("resourceRules");
    for operation in list(constraints, "resourceRules").iter().flat_map(|rule| elements(rule, "operations")) {
        if !MUTABLE.contains(&operation) {
            errors.not_supported(&path.field("operations"), operation, &MUTABLE);
        }
    }
}

/// A binding of either kind of policy; only those of validating policies have actions.
pub(crate) fn binding(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    named(spec, "policyName", format::dns_subdomain, path, errors);
    match_resources(spec, "matchResources", path, errors);
    let (Some(reference), path) = (spec.get("paramRef"), path.field("paramRef")) else { return };
    maybe(reference, "name", format::path_segment, &path, errors);
    optional(reference, "selector", label_selector, &path, errors);
    match (text(reference, "name").is_empty(), reference.get("selector").is_none()) {
        (false, false) => {
            for field in ["name", "selector"] {
                errors.forbidden(&path.field(field), "name and selector are mutually exclusive");
            }
        }
        (true, true) => errors.required(&path, "one of name or selector must be specified"),
        _ => {}
    }
    one_of(reference, "parameterNotFoundAction", &["Deny", "Allow"], &path, errors);
}
