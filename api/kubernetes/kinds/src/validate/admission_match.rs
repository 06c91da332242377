//! What webhooks and admission policies share: the requests that they match, and the types of their expressions.

use kelson_tree::Value;

use super::check::{at_most, named, supported};
use super::error::Errors;
use super::format;
use super::path::Path;
use super::read::{list, text};
use crate::cel::admission::{PolicyVariables, authorizer_variable, patch_type, request_variable};
use crate::cel::types::Type;
use crate::cel::{self, Dialect};

pub(super) const FAILURE_POLICIES: [&str; 2] = ["Fail", "Ignore"];

pub(super) const MATCH_POLICIES: [&str; 2] = ["Equivalent", "Exact"];

const OPERATIONS: [&str; 5] = ["*", "CONNECT", "CREATE", "DELETE", "UPDATE"];

pub(crate) const REINVOCATION_POLICIES: [&str; 2] = ["IfNeeded", "Never"];

const SCOPES: [&str; 3] = ["*", "Cluster", "Namespaced"];

const MAX_CONDITIONS: usize = 64;

/// The variables of an expression, with their types.
pub(crate) struct Variables {
    pub has_params: bool,
    pub has_authorizer: bool,
    /// Variables of the policy, as far as they are checked.
    pub own: PolicyVariables,
}

impl Variables {
    fn find(&self, name: &str, is_mutation: bool) -> Option<Type> {
        match name {
            "params" => self.has_params.then_some(Type::Dyn),
            "variables" => (!self.own.is_empty()).then(|| self.own.ty()),
            _ => request_variable(name)
                .or_else(|| authorizer_variable(name).filter(|_| self.has_authorizer))
                .or_else(|| patch_type(name).filter(|_| is_mutation)),
        }
    }

    /// Reports what is wrong with an expression; its value must have one of the types, if there are any.
    pub fn check(&self, parent: &Value, name: &str, wanted: &[Type], path: &Path<'_>, errors: &mut Errors) -> Type {
        let source = text(parent, name);
        let is_mutation = matches!(wanted, [Type::Named(_) | Type::List(_)]);
        let dialect = if is_mutation { Dialect::Mutation } else { Dialect::Base };
        let accept = |found: &Type| match wanted {
            _ if wanted.is_empty() || wanted.iter().any(|ty| ty.is(found)) => Ok(()),
            [one] => Err(format!("must evaluate to {one} but got {found}")),
            all => {
                let all = all.iter().map(Type::to_string).collect::<Vec<_>>().join(" ");
                Err(format!("must evaluate to one of [{all}] but got {found}"))
            }
        };
        match cel::check(source, &|name| self.find(name, is_mutation), dialect, "", accept) {
            Ok(checked) => checked.ty,
            Err(detail) => {
                errors.invalid(&path.field(name), source, detail);
                Type::Dyn
            }
        }
    }
}

pub(crate) fn elements<'a>(value: &'a Value, name: &str) -> impl Iterator<Item = &'a str> {
    list(value, name).iter().filter_map(Value::as_str)
}

pub(crate) fn is_blank(value: &Value, name: &str) -> bool {
    text(value, name).trim().is_empty()
}

/// Operations and resources that something is for.
pub(super) fn rule(rule: &Value, path: &Path<'_>, errors: &mut Errors) {
    for (name, what) in [("operations", "operations"), ("apiGroups", "API groups"), ("apiVersions", "API versions")] {
        let values: Vec<&str> = elements(rule, name).collect();
        let path = path.field(name);
        if values.is_empty() {
            errors.required(&path, "");
        }
        if values.len() > 1 && values.contains(&"*") {
            errors.invalid(&path, values.clone(), format!("if '*' is present, must not specify other {what}"));
        }
        for (at, value) in values.iter().enumerate() {
            match name {
                "operations" if !OPERATIONS.contains(value) => {
                    errors.not_supported(&path.index(at), *value, &OPERATIONS);
                }
                "apiVersions" if value.is_empty() => errors.required(&path.index(at), ""),
                _ => {}
            }
        }
    }
    resources(rule, &path.field("resources"), errors);
    supported(rule, "scope", &SCOPES, path, errors);
}

fn resources(rule: &Value, path: &Path<'_>, errors: &mut Errors) {
    let resources: Vec<&str> = elements(rule, "resources").collect();
    if resources.is_empty() {
        errors.required(path, "");
    }
    for (at, resource) in resources.iter().enumerate() {
        let Some((name, subresource)) = resource.split_once('/') else {
            if resource.is_empty() {
                errors.required(&path.index(at), "");
            }
            continue;
        };
        let before = |wanted: String| resources[..at].contains(&wanted.as_str());
        if before(format!("{name}/*")) {
            let detail = format!("if '{name}/*' is present, must not specify {resource}");
            errors.invalid(&path.index(at), *resource, detail);
        }
        if before(format!("*/{subresource}")) {
            let detail = format!("if '*/{subresource}' is present, must not specify {resource}");
            errors.invalid(&path.index(at), *resource, detail);
        }
    }
    if resources.len() > 1 && resources.contains(&"*/*") {
        errors.invalid(path, resources.clone(), "if '*/*' is present, must not specify other resources");
    }
    // As upstream, where the last resource without a subresource decides.
    let last = resources.iter().rev().find(|resource| !resource.contains('/'));
    if resources.contains(&"*") && last.is_some_and(|last| *last != "*") {
        let detail = "if '*' is present, must not specify other resources without subresources";
        errors.invalid(path, resources, detail);
    }
}

pub(super) fn conditions(parent: &Value, variables: &Variables, path: &Path<'_>, errors: &mut Errors) {
    let conditions = list(parent, "matchConditions");
    let list_path = path.field("matchConditions");
    at_most(parent, "matchConditions", MAX_CONDITIONS, path, errors);
    for (at, condition) in conditions.iter().enumerate() {
        let path = list_path.index(at);
        if is_blank(condition, "expression") {
            errors.required(&path.field("expression"), "");
        } else {
            variables.check(condition, "expression", &[Type::Bool], &path, errors);
        }
        named(condition, "name", format::qualified_name, &path, errors);
        let name = text(condition, "name");
        if !name.is_empty() && conditions[..at].iter().any(|other| text(other, "name") == name) {
            errors.duplicate(&path.field("name"), name);
        }
    }
}
