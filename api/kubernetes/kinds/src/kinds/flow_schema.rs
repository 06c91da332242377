//! FlowSchema: assigns requests to a priority level.

use kelson_tree::{Value, json};

use crate::defaults::edit::{keep_all_metadata, set_if_zero};
use crate::strategy::{Generation, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::{each, non_empty, problems};
use crate::validate::read::{boolean, child, int, list, text};
use crate::validate::{Errors, Path, conditions, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Spec,
    defaults: &[("FlowSchemaSpec", |spec| set_if_zero(spec, "matchingPrecedence", 1000))],
    prepare_status: keep_all_metadata,
    validate,
    validate_status: conditions::distinct_types,
    table: Table::new(COLUMNS),
    ..Strategy::new("flowcontrol.apiserver.k8s.io/v1", "FlowSchema")
};

/// Largest precedence, which matches last.
const MAX_PRECEDENCE: i64 = 10_000;

const VERBS: [&str; 9] = ["create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"];

/// The rules of a FlowSchema.
fn validate(object: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let path = Path::ROOT.field("spec");
    let precedence = int(spec, "matchingPrecedence").unwrap_or_default();
    let at = path.field("matchingPrecedence");
    if precedence <= 0 {
        errors.invalid(&at, precedence, "must be a positive value");
    }
    if precedence > MAX_PRECEDENCE {
        errors.invalid(&at, precedence, format!("must not be greater than {MAX_PRECEDENCE}"));
    }
    if precedence == 1 && text(child(object, "metadata"), "name") != "exempt" {
        errors.invalid(&at, precedence, "only the schema named 'exempt' may have matchingPrecedence 1");
    }
    if let Some(method) = spec.get("distinguisherMethod")
        && !matches!(text(method, "type"), "ByUser" | "ByNamespace")
    {
        let at = path.field("distinguisherMethod");
        errors.not_supported(&at.field("type"), json!({"Type": text(method, "type")}), &["ByNamespace", "ByUser"]);
    }
    let at = path.field("priorityLevelConfiguration");
    match text(child(spec, "priorityLevelConfiguration"), "name") {
        "" => errors.required(&at.field("name"), "must reference a priority level"),
        name => problems(format::dns_subdomain(name), name, &at.field("name"), errors),
    }
    each(spec, "rules", rule, &path, errors);
    let name = text(child(object, "metadata"), "name");
    if mandatory_spec(name).is_some_and(|fixed| fixed != *spec) {
        let detail = format!("spec of '{name}' must equal the fixed value");
        errors.invalid_internal(&path, spec, "flowcontrol/FlowSchemaSpec", &detail);
    }
}

/// The schemas that match administrators first, and every other request last.
fn mandatory_spec(name: &str) -> Option<Value> {
    let (precedence, groups): (i64, &[&str]) = match name {
        "exempt" => (1, &["system:masters"]),
        "catch-all" => (MAX_PRECEDENCE, &["system:unauthenticated", "system:authenticated"]),
        _ => return None,
    };
    let subjects: Vec<Value> = groups.iter().map(|name| json!({"kind": "Group", "group": {"name": name}})).collect();
    let mut spec = json!({"priorityLevelConfiguration": {"name": name}, "matchingPrecedence": precedence, "rules": [{
        "subjects": subjects,
        "resourceRules": [
            {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "clusterScope": true, "namespaces": ["*"]},
        ],
        "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
    }]});
    if name == "catch-all" {
        spec["distinguisherMethod"] = json!({"type": "ByUser"});
    }
    Some(spec)
}

fn rule(rule: &Value, path: &Path<'_>, errors: &mut Errors) {
    non_empty(rule, "subjects", "subjects must contain at least one value", path, errors);
    each(rule, "subjects", subject, path, errors);
    if list(rule, "resourceRules").is_empty() && list(rule, "nonResourceRules").is_empty() {
        errors.required(path, "at least one of resourceRules and nonResourceRules has to be non-empty");
    }
    each(rule, "resourceRules", resource_rule, path, errors);
    each(rule, "nonResourceRules", other_rule, path, errors);
}

fn subject(subject: &Value, path: &Path<'_>, errors: &mut Errors) {
    const KINDS: [(&str, &str); 3] = [("Group", "group"), ("ServiceAccount", "serviceAccount"), ("User", "user")];
    let kind = text(subject, "kind");
    let Some((_, own)) = KINDS.iter().find(|(name, _)| *name == kind) else {
        return errors.not_supported(&path.field("kind"), kind, &KINDS.map(|(name, _)| name));
    };
    let at = path.field(own);
    match subject.get(*own) {
        None => errors.required(&at, format!("{own} is required when subject kind is '{kind}'")),
        Some(who) => {
            let name = text(who, "name");
            if name.is_empty() {
                errors.required(&at.field("name"), "");
            } else if *own == "serviceAccount" && name != "*" {
                problems(format::dns_subdomain(name), name, &at.field("name"), errors);
            }
            if *own == "serviceAccount" {
                match text(who, "namespace") {
                    "" => errors.required(&at.field("namespace"), "must specify namespace for service account"),
                    namespace => problems(format::dns_label(namespace), namespace, &at.field("namespace"), errors),
                }
            }
        }
    }
    for (name, field) in KINDS.iter().rev().filter(|(name, field)| *name != kind && subject.get(*field).is_some()) {
        errors.forbidden(&path.field(field), format!("{field} is forbidden when subject kind is not '{name}'"));
    }
}

fn has_wildcard(values: &[Value]) -> bool {
    values.iter().any(|value| value == "*")
}

fn verbs(rule: &Value, path: &Path<'_>, errors: &mut Errors) {
    let verbs = list(rule, "verbs");
    let path = path.field("verbs");
    if verbs.is_empty() {
        errors.required(&path, "verbs must contain at least one value");
    } else if has_wildcard(verbs) {
        if verbs.len() > 1 {
            errors.invalid(&path, verbs.to_vec(), "if '*' is present, must not specify other verbs");
        }
    } else if verbs.iter().any(|verb| !VERBS.iter().any(|known| verb == known)) {
        errors.not_supported(&path, verbs.to_vec(), &VERBS);
    }
}

/// A list that has something, and nothing beside `*`.
fn some_or_all(rule: &Value, name: &str, missing: &str, others: &str, path: &Path<'_>, errors: &mut Errors) {
    let values = list(rule, name);
    if values.is_empty() {
        errors.required(&path.field(name), missing);
    } else if values.len() > 1 && has_wildcard(values) {
        let detail = format!("if '*' is present, must not specify other {others}");
        errors.invalid(&path.field(name), values.to_vec(), detail);
    }
}

fn resource_rule(rule: &Value, path: &Path<'_>, errors: &mut Errors) {
    verbs(rule, path, errors);
    some_or_all(rule, "apiGroups", "resource rules must supply at least one api group", "api groups", path, errors);
    some_or_all(rule, "resources", "resource rules must supply at least one resource", "resources", path, errors);
    let namespaces = list(rule, "namespaces");
    let path = path.field("namespaces");
    if namespaces.is_empty() && !boolean(rule, "clusterScope") {
        errors.required(&path, "resource rules that are not cluster scoped must supply at least one namespace");
    } else if has_wildcard(namespaces) {
        if namespaces.len() > 1 {
            errors.invalid(&path, namespaces.to_vec(), "if '*' is present, must not specify other namespaces");
        }
    } else {
        for (at, namespace) in namespaces.iter().filter_map(Value::as_str).enumerate() {
            for problem in format::dns_label(namespace) {
                let detail = format!("each member of this list must be '*' or a DNS-1123 label; {problem}");
                errors.invalid(&path.index(at), namespace, detail);
            }
        }
    }
}

fn other_rule(rule: &Value, path: &Path<'_>, errors: &mut Errors) {
    verbs(rule, path, errors);
    let missing = "nonResourceURLs must contain at least one value";
    some_or_all(rule, "nonResourceURLs", missing, "non-resource URLs", path, errors);
    let urls = list(rule, "nonResourceURLs");
    let path = path.field("nonResourceURLs");
    if has_wildcard(urls) {
        return;
    }
    for (at, url) in urls.iter().filter_map(Value::as_str).enumerate() {
        let stars = url.matches('*').count();
        let wrong = match url {
            "" => "must not be empty",
            "/" => continue,
            _ if !url.starts_with('/') => "must start with slash",
            _ if url.contains(' ') => "must not contain white-space",
            _ if url.contains("//") => "must not contain double slash",
            _ if stars > 1 || stars == 1 && !url.ends_with("/*") => "wildcard can only do suffix matching",
            _ => continue,
        };
        errors.invalid(&path.index(at), url, wrong);
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("PriorityLevel").with(|row| row.text("/spec/priorityLevelConfiguration/name")),
    Column::string("MatchingPrecedence").with(|row| row.number("/spec/matchingPrecedence")),
    Column::string("DistinguisherMethod").with(|row| row.or("/spec/distinguisherMethod/type", "<none>")),
    Column::AGE,
    Column::string("MissingPL").with(|row| row.condition("Dangling").map_or("?", |one| text(one, "status")).into()),
];
