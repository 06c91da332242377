//! What the kinds of dynamic resource allocation share: requests for devices, selectors and configurations.

use std::collections::{HashMap, HashSet};

use kelson_cel::device;
use kelson_tree::Value;

use super::check::{bounded, each, formatted, maybe, named, one_of, problems, unique};
use super::error::Errors;
use super::format;
use super::meta::label_name;
use super::path::Path;
use super::read::{child, int, list, text};
use super::storage::driver_name;
use crate::versions::since;

const MAX_REQUESTS: usize = 32;

const MAX_CONSTRAINTS: usize = 32;

const MAX_CONFIGURATIONS: usize = 32;

const MAX_SELECTORS: usize = 32;

const MAX_ALTERNATIVES: usize = 8;

/// Longest CEL expression, in bytes.
const MAX_EXPRESSION: usize = 10 << 10;

/// Longest parameters of a driver, and longest data in its report, in bytes.
const MAX_OPAQUE: usize = 10 << 10;

const MAX_BINDING_CONDITIONS: usize = 4;

const MAX_POOL_NAME: usize = 253;

const MAX_IDENTIFIER: usize = 32;

/// A list of at most so many elements that differ in their field `key`.
pub(crate) fn keyed_list(
    all: &[Value],
    most: usize,
    key: &str,
    path: &Path<'_>,
    errors: &mut Errors,
    check: impl Fn(&Value, &Path<'_>, &mut Errors),
) {
    let all = bounded(all, most, path, errors);
    all.iter().enumerate().for_each(|(at, one)| check(one, &path.index(at), errors));
    let mut seen = HashSet::new();
    for (at, one) in all.iter().enumerate().filter(|(_, one)| !seen.insert(text(one, key))) {
        let path = path.index(at);
        errors.duplicate(&if since(35) { path } else { path.field(key) }, text(one, key));
    }
}

/// Names of the requests, each with those of its alternatives.
pub(crate) type Requests<'a> = HashMap<&'a str, HashSet<&'a str>>;

/// The requests in `devices` of a claim.
pub(crate) fn request_names(devices: &Value) -> Requests<'_> {
    let alternatives = |request| list(request, "firstAvailable").iter().map(|one| text(one, "name")).collect();
    list(devices, "requests").iter().map(|request| (text(request, "name"), alternatives(request))).collect()
}

pub(crate) fn claim_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let devices = child(spec, "devices");
    let path = path.field("devices");
    let all = list(devices, "requests");
    let known = request_names(devices);
    keyed_list(all, MAX_REQUESTS, "name", &path.field("requests"), errors, request);
    let constraints = path.field("constraints");
    for (one, path) in constraints.items(bounded(list(devices, "constraints"), MAX_CONSTRAINTS, &constraints, errors)) {
        constraint(one, &known, &path, errors);
    }
    configurations(devices, &path, Some(&known), errors);
}

fn request(request: &Value, path: &Path<'_>, errors: &mut Errors) {
    formatted(request, "name", format::dns_label, path, errors);
    let alternatives = list(request, "firstAvailable");
    match (request.get("exactly"), alternatives) {
        (None, []) => errors.required(path, "exactly one of `exactly` or `firstAvailable` is required"),
        (Some(exactly), []) => demand(exactly, &path.field("exactly"), errors),
        (Some(_), _) => {
            let detail = "exactly one of `exactly` or `firstAvailable` is required, but multiple fields are set";
            errors.invalid(path, Value::Null, detail);
        }
        (None, alternatives) => {
            keyed_list(alternatives, MAX_ALTERNATIVES, "name", &path.field("firstAvailable"), errors, alternative);
        }
    }
}

fn alternative(request: &Value, path: &Path<'_>, errors: &mut Errors) {
    formatted(request, "name", format::dns_label, path, errors);
    demand(request, path, errors);
}

/// Class, selectors and number of the devices that a request asks for.
fn demand(request: &Value, path: &Path<'_>, errors: &mut Errors) {
    named(request, "deviceClassName", format::dns_subdomain, path, errors);
    selectors(request, path, errors);
    let count = int(request, "count").unwrap_or_default();
    match text(request, "allocationMode") {
        "All" if count != 0 => {
            errors.invalid(&path.field("count"), count, "must not be specified when allocationMode is 'All'");
        }
        "ExactCount" if count <= 0 => errors.invalid(&path.field("count"), count, "must be greater than zero"),
        "All" | "ExactCount" => {}
        other => errors.not_supported(&path.field("allocationMode"), other, &["All", "ExactCount"]),
    }
    tolerations(request, path, errors);
}

fn taint_effects() -> &'static [&'static str] {
    if since(35) { &["NoExecute", "NoSchedule", "None"] } else { &["NoExecute", "NoSchedule"] }
}

/// The taint of a device or of a rule.
pub(crate) fn taint(taint: &Value, path: &Path<'_>, errors: &mut Errors) {
    label_name(text(taint, "key"), &path.field("key"), errors);
    maybe(taint, "value", format::label_value, path, errors);
    one_of(taint, "effect", taint_effects(), path, errors);
}

/// The tolerations of a request, or of its result.
pub(crate) fn tolerations(request: &Value, path: &Path<'_>, errors: &mut Errors) {
    each(request, "tolerations", toleration, path, errors);
}

fn toleration(toleration: &Value, path: &Path<'_>, errors: &mut Errors) {
    maybe(toleration, "key", format::qualified_name, path, errors);
    match (text(toleration, "operator"), text(toleration, "value")) {
        ("Exists", "") => {}
        ("Exists", value) => errors.invalid(&path.field("value"), value, "must be empty for operator `Exists`"),
        ("Equal", _) => maybe(toleration, "value", format::label_value, path, errors),
        _ => one_of(toleration, "operator", &["Equal", "Exists"], path, errors),
    }
    if !text(toleration, "effect").is_empty() {
        one_of(toleration, "effect", taint_effects(), path, errors);
    }
}

pub(crate) fn selectors(parent: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.field("selectors");
    for (selector, path) in path.items(bounded(list(parent, "selectors"), MAX_SELECTORS, &path, errors)) {
        let path = path.field("cel");
        match selector.get("cel") {
            None => errors.required(&path, ""),
            Some(cel) if text(cel, "expression").len() > MAX_EXPRESSION => {
                errors.too_long(&path.field("expression"), MAX_EXPRESSION);
            }
            Some(cel) => expression(text(cel, "expression"), &path.field("expression"), errors),
        }
    }
}

fn expression(source: &str, path: &Path<'_>, errors: &mut Errors) {
    match device::highest_cost_in(source, crate::versions::current()) {
        Err(detail) => errors.invalid(path, source, detail),
        Ok(cost) if cost > device::MAX_COST => errors.forbidden(path, "too complex, exceeds cost limit"),
        Ok(_) => {}
    }
}

fn constraint(constraint: &Value, known: &Requests<'_>, path: &Path<'_>, errors: &mut Errors) {
    references(constraint, known, path, errors);
    match (constraint.get("matchAttribute"), constraint.get("distinctAttribute")) {
        (Some(name), other) => {
            full_name(name.as_str().unwrap_or_default(), &path.field("matchAttribute"), errors);
            if let Some(other) = other.and_then(Value::as_str).filter(|_| since(37)) {
                full_name(other, &path.field("distinctAttribute"), errors);
            }
        }
        (None, Some(name)) => full_name(name.as_str().unwrap_or_default(), &path.field("distinctAttribute"), errors),
        (None, None) => {
            let detail =
                r#"exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set"#;
            errors.required(path, detail);
        }
    }
}

/// One request by name.
pub(crate) fn reference(name: &str, known: &Requests<'_>, path: &Path<'_>, errors: &mut Errors) {
    const UNKNOWN: &str =
        "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'";
    let parts: Vec<&str> = name.split('/').collect();
    if parts.len() > 2 {
        return errors.invalid(path, name, UNKNOWN);
    }
    for part in &parts {
        problems(format::dns_label(part), part, path, errors);
    }
    if !known.get(parts[0]).is_some_and(|others| parts.get(1).is_none_or(|part| others.contains(part))) {
        errors.invalid(path, name, UNKNOWN);
    }
}

/// Requests by name, `REQUEST` or `REQUEST/ALTERNATIVE`.
fn references(parent: &Value, known: &Requests<'_>, path: &Path<'_>, errors: &mut Errors) {
    let path = path.field("requests");
    let names = bounded(list(parent, "requests"), MAX_REQUESTS, &path, errors);
    let mut seen = HashSet::new();
    for (at, name) in names.iter().filter_map(Value::as_str).enumerate() {
        let path = path.index(at);
        reference(name, known, &path, errors);
        unique(name, &mut seen, &path, errors);
    }
}

pub(crate) fn configurations(parent: &Value, path: &Path<'_>, known: Option<&Requests<'_>>, errors: &mut Errors) {
    let path = path.field("config");
    for (one, path) in path.items(bounded(list(parent, "config"), MAX_CONFIGURATIONS, &path, errors)) {
        configuration(one, known, &path, errors);
    }
}

/// Parameters for a driver. Those of a claim name some of its `known` requests.
pub(crate) fn configuration(one: &Value, known: Option<&Requests<'_>>, path: &Path<'_>, errors: &mut Errors) {
    if let Some(known) = known {
        references(one, known, path, errors);
    }
    let path = path.field("opaque");
    let Some(opaque) = one.get("opaque") else { return errors.required(&path, "") };
    driver_name(text(opaque, "driver"), &path.field("driver"), errors);
    opaque_data(child(opaque, "parameters"), &path.field("parameters"), errors);
}

/// JSON that only a driver reads.
pub(crate) fn opaque_data(data: &Value, path: &Path<'_>, errors: &mut Errors) {
    if data.is_null() {
        errors.required(path, "");
    } else if data.to_string().len() > MAX_OPAQUE {
        errors.too_long(path, MAX_OPAQUE);
    } else if !data.is_object() {
        errors.invalid(path, "<value omitted>", "must be a valid JSON object");
    }
}

/// The conditions of a device that allow the binding of a pod, and those that end the wait for them.
pub(crate) fn binding_conditions(device: &Value, path: &Path<'_>, errors: &mut Errors) {
    const NAMES: [&str; 2] = ["bindingConditions", "bindingFailureConditions"];
    let [success, _] = NAMES.map(|name| list(device, name).iter().filter_map(Value::as_str).collect::<HashSet<_>>());
    for [name, other] in [NAMES, [NAMES[1], NAMES[0]]] {
        let all = list(device, name);
        let path = path.field(name);
        let is_short = !bounded(all, MAX_BINDING_CONDITIONS, &path, errors).is_empty();
        let mut seen = HashSet::new();
        for (at, condition) in all.iter().filter_map(Value::as_str).enumerate() {
            if is_short {
                label_name(condition, &path.index(at), errors);
            }
            unique(condition, &mut seen, &path.index(at), errors);
            if name == NAMES[1] && success.contains(condition) {
                errors.invalid(&path.index(at), condition, format!("{name} must not overlap with {other}"));
            }
        }
        if all.is_empty() && !list(device, other).is_empty() {
            errors.invalid(&path, Value::Null, format!("{name} are required to use {other}"));
        }
    }
}

/// A name with the domain of its owner.
fn full_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    property_name(name, path, errors);
    if !name.contains('/') {
        errors.invalid(path, name, "a fully qualified name must be a domain and a name separated by a slash");
    }
}

pub(crate) fn property_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    let parts: Vec<&str> = name.split('/').collect();
    match parts[..] {
        [name] => identifier(name, path, errors),
        [domain, name] => {
            match domain {
                "" => errors.invalid(path, "", "the domain must not be empty"),
                domain => driver_name(domain, path, errors),
            }
            match name {
                "" => errors.invalid(path, "", "the name must not be empty"),
                name => identifier(name, path, errors),
            }
        }
        _ => {}
    }
}

/// An identifier of the language C.
fn identifier(id: &str, path: &Path<'_>, errors: &mut Errors) {
    if id.len() > MAX_IDENTIFIER {
        errors.too_long(path, MAX_IDENTIFIER);
    }
    let is_letter = |letter: char| letter.is_ascii_alphabetic() || letter == '_';
    let is_identifier =
        id.starts_with(is_letter) && id.chars().all(|letter| is_letter(letter) || letter.is_ascii_digit());
    if !is_identifier {
        let detail = "a valid C identifier must start with alphabetic character or '_', followed by a string of \
                      alphanumeric characters or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName', regex used for \
                      validation is '[A-Za-z_][A-Za-z0-9_]*')";
        errors.invalid(path, id, detail);
    }
}

/// The name of a pool of devices.
pub(crate) fn pool_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    if name.is_empty() {
        return errors.required(path, "");
    }
    if name.len() > MAX_POOL_NAME {
        errors.too_long(path, MAX_POOL_NAME);
    }
    for part in name.split('/') {
        problems(format::dns_subdomain(part), part, path, errors);
    }
}
