//! ResourceQuota: bounds for the total use of resources in a namespace. A misspelt name or scope limits nothing.

use std::collections::BTreeSet;

use kelson_tree::Text;
use kelson_tree::Value;

use crate::strategy::Strategy;
use crate::table::{Column, Row, Table};
use crate::validate::meta::IMMUTABLE;
use crate::validate::read::{child, list, map, text};
use crate::validate::resources::{self, amount, is_standard_in_quota};
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path};
use crate::versions::since;

pub(crate) const STRATEGY: Strategy = Strategy {
    returns_deleted: true,
    validate_spec,
    validate_update,
    validate_status,
    warn_create,
    table: Table::new(COLUMNS),
    ..Strategy::new("v1", "ResourceQuota")
};

/// Scopes that an object is in or not, and those that have values.
const PLAIN_SCOPES: [&str; 5] =
    ["BestEffort", "CrossNamespacePodAffinity", "NotBestEffort", "NotTerminating", "Terminating"];

const CLASS_SCOPES: [&str; 2] = ["PriorityClass", "VolumeAttributesClass"];

const FOREIGN_RESOURCE: &str = "unsupported scope applied to resource";

/// The rules of a ResourceQuota.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    amounts(spec, "hard", path, errors);
    let named = scopes(spec);
    for (is_broken, detail) in [
        (!named.iter().all(|scope| is_scope(scope)), "unsupported scope"),
        (!scopes_fit(&named, spec), FOREIGN_RESOURCE),
        (conflict(&named), "conflicting scopes"),
    ] {
        if is_broken {
            errors.invalid(&path.field("scopes"), spec["scopes"].clone(), detail);
        }
    }
    let selector = child(spec, "scopeSelector");
    let path = path.field("scopeSelector.matchExpressions");
    let requirements = list(selector, "matchExpressions");
    requirements.iter().for_each(|requirement| scope_requirement(requirement, &path, errors));
    let selected: BTreeSet<&str> = requirements.iter().map(|requirement| text(requirement, "scopeName")).collect();
    if !scopes_fit(&selected, spec) {
        errors.invalid_internal(&path, selector, "core/ScopeSelector", FOREIGN_RESOURCE);
    }
    if conflict(&selected) {
        errors.invalid(&path, spec["scopes"].clone(), "conflicting scopes");
    }
}

/// `hard` or `used` of a quota.
fn amounts(parent: &Value, name: &str, path: &Path<'_>, errors: &mut Errors) {
    let path = path.field(name);
    for (name, value) in map(parent, name).into_iter().flatten() {
        let path = path.entry(name);
        resources::any_name(name, &path, errors);
        if !name.contains('/') && !is_standard_in_quota(name) {
            errors.invalid(&path, name.as_str(), "must be a standard resource for quota");
        }
        resources::quantity(name, value, &path, errors);
    }
}

fn is_scope(scope: &str) -> bool {
    PLAIN_SCOPES.contains(&scope) || CLASS_SCOPES.contains(&scope)
}

fn scopes(spec: &Value) -> BTreeSet<&str> {
    list(spec, "scopes").iter().filter_map(Value::as_str).collect()
}

/// Whether each standard resource of a quota belongs to objects that one of the scopes can select.
fn scopes_fit(scopes: &BTreeSet<&str>, spec: &Value) -> bool {
    const OF_PODS: [&str; 7] =
        ["pods", "cpu", "memory", "limits.cpu", "limits.memory", "requests.cpu", "requests.memory"];
    scopes.iter().filter(|scope| is_scope(scope)).all(|scope| {
        let known: &[&str] = match *scope {
            "BestEffort" => &["pods"],
            "VolumeAttributesClass" => &["persistentvolumeclaims", "requests.storage"],
            _ => &OF_PODS,
        };
        let mut names = map(spec, "hard").into_iter().flat_map(|hard| hard.keys());
        names.all(|name| !is_standard_in_quota(name) || known.contains(&name.as_str()))
    })
}

fn conflict(scopes: &BTreeSet<&str>) -> bool {
    [["BestEffort", "NotBestEffort"], ["Terminating", "NotTerminating"]]
        .iter()
        .any(|pair| pair.iter().all(|scope| scopes.contains(scope)))
}

fn scope_requirement(requirement: &Value, path: &Path<'_>, errors: &mut Errors) {
    let scope = text(requirement, "scopeName");
    let operator = text(requirement, "operator");
    if !is_scope(scope) {
        errors.invalid(&path.field("scopeName"), scope, "unsupported scope");
    }
    if PLAIN_SCOPES.contains(&scope) && operator != "Exists" {
        let detail = "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, \
                      ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort \
                      or ResourceQuotaScopeCrossNamespacePodAffinity";
        errors.invalid(&path.field("operator"), operator, detail);
    }
    match (operator, list(requirement, "values")) {
        ("In" | "NotIn", []) => {
            let detail = "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector";
            errors.required(&path.field("values"), detail);
        }
        ("In" | "NotIn", _) | ("Exists" | "DoesNotExist", []) => {}
        ("Exists" | "DoesNotExist", values) => {
            let detail = "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector";
            errors.invalid(&path.field("values"), values.to_vec(), detail);
        }
        _ => errors.invalid(&path.field("operator"), operator, "not a valid selector operator"),
    }
}

/// What an update may not change.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    if scopes(child(object, "spec")) != scopes(child(old, "spec")) {
        errors.invalid(&Path::ROOT.field("spec.scopes"), object["spec"]["scopes"].clone(), IMMUTABLE);
    }
}

fn validate_status(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    for name in ["hard", "used"] {
        amounts(status, name, path, errors);
    }
}

/// Warns of a quota whose requests cannot be used up within its limits.
fn warn_create(quota: &Value, warnings: &mut Warnings) {
    if !since(35) {
        return;
    }
    let hard = &quota["spec"]["hard"];
    for resource in ["cpu", "memory", "storage", "ephemeral-storage"] {
        let mut requests = format!("requests.{resource}");
        let limits = format!("limits.{resource}");
        if hard.get(&requests).is_none() && matches!(resource, "cpu" | "memory") {
            requests = resource.to_owned();
        }
        if hard.get(&requests).zip(hard.get(&limits)).is_some_and(|(request, limit)| amount(request) > amount(limit)) {
            let request = text(hard, &requests);
            let limit = text(hard, &limits);
            warnings.push(format!("ResourceQuota {requests} ({request}) should be less than {limits} ({limit})"));
        }
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Request").with(|row| usage(row, false)),
    Column::string("Limit").with(|row| usage(row, true)),
    Column::AGE,
];

/// `name: used/hard` of each resource.
fn usage(row: &Row<'_>, of_limits: bool) -> Value {
    let hard = row.object.pointer("/status/hard").and_then(Value::as_object);
    let used = row.object.pointer("/status/used");
    let used = |name: &str| used.and_then(|used| used.get(name)).and_then(Value::as_str).unwrap_or("0");
    let entry = |(name, hard): (&Text, &Value)| format!("{name}: {}/{}", used(name), hard.as_str().unwrap_or("0"));
    let shown = hard.into_iter().flatten().filter(|(name, _)| name.starts_with("limits.") == of_limits);
    shown.map(entry).collect::<Vec<_>>().join(", ").into()
}
