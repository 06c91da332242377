//! The rules of one device in a slice.

use kelson_tree::{Map, Value};

use super::capacity;
use crate::validate::check::{bounded, formatted, maybe, named, optional};
use crate::validate::devices::{self, binding_conditions, keyed_list, property_name};
use crate::versions::since;

use crate::validate::read::{boolean, list, map, text};
use crate::validate::{Errors, Path, check, format, scheduling};

/// Most attributes and capacities together.
const MAX_PROPERTIES: usize = 32;
/// Longest text or version in an attribute, in bytes.
const MAX_TEXT: usize = 64;
const MAX_TAINTS: usize = 16;
/// Most sets from which a device consumes, and most counters in one.
const MAX_CONSUMPTIONS: usize = 2;
const MAX_COUNTERS: usize = 32;

/// `selects_nodes`: whether the slice leaves it to each device to name its nodes.
pub(super) fn validate(device: &Value, selects_nodes: bool, path: &Path<'_>, errors: &mut Errors) {
    formatted(device, "name", format::dns_label, path, errors);
    properties(device, path, errors);
    let taints_path = path.field("taints");
    for (taint, path) in taints_path.items(bounded(list(device, "taints"), MAX_TAINTS, &taints_path, errors)) {
        devices::taint(taint, &path, errors);
    }
    let consumed = list(device, "consumesCounters");
    let consumed_path = path.field("consumesCounters");
    keyed_list(consumed, MAX_CONSUMPTIONS, "counterSet", &consumed_path, errors, |set, path, errors| {
        counters(set, "counterSet", path, errors);
    });
    nodes(device, selects_nodes, path, errors);
    binding_conditions(device, path, errors);
}

fn properties(device: &Value, path: &Path<'_>, errors: &mut Errors) {
    let count = ["attributes", "capacity"].iter().map(|name| map(device, name).map_or(0, Map::len)).sum::<usize>();
    if count > MAX_PROPERTIES {
        let detail = format!("the total number of attributes and capacities must not exceed {MAX_PROPERTIES}");
        errors.invalid(path, count, detail);
    }
    let attributes = path.field("attributes");
    for (name, value) in map(device, "attributes").into_iter().flatten() {
        property_name(name, &if since(36) { attributes } else { attributes.entry(name) }, errors);
        attribute(value, &attributes.entry(name), errors);
    }
    let capacities = path.field("capacity");
    for (name, value) in map(device, "capacity").into_iter().flatten() {
        property_name(name, &if since(36) { capacities } else { capacities.entry(name) }, errors);
        capacity::validate(value, boolean(device, "allowMultipleAllocations"), &capacities.entry(name), errors);
    }
}

fn attribute(value: &Value, path: &Path<'_>, errors: &mut Errors) {
    const CHOICE: &str = "one of: `int`, `bool`, `string`, `version`, `ints`, `bools`, `strings`, `versions`";
    const ONE: &str = "exactly one value must be specified";
    if let Some(version) = value["version"].as_str().filter(|version| !is_semantic_version(version)) {
        errors.invalid(&path.field("version"), version, "must be a string compatible with semver.org spec 2.0.0");
    }
    for name in ["string", "version"].into_iter().filter(|name| text(value, name).len() > MAX_TEXT) {
        errors.too_long(&path.field(name), MAX_TEXT);
    }
    match value.as_object().map_or(0, Map::len) {
        1 => {}
        0 if since(37) => errors.invalid(path, "", format!("must specify {CHOICE}")),
        0 => errors.invalid(path, "", ONE),
        _ if since(37) => {
            let set: Vec<_> =
                ["int", "bool", "string", "version"].into_iter().filter(|name| value.get(name).is_some()).collect();
            errors.invalid(path, format!("{{{}}}", set.join(", ")), format!("must specify exactly {CHOICE}"));
        }
        _ => errors.invalid_internal(path, value, "resource/DeviceAttribute", ONE),
    }
}

/// `1.2.3`, with an optional pre-release after `-` and build after `+`.
fn is_semantic_version(version: &str) -> bool {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_number = |part: &str| is_digits(part) && (part == "0" || !part.starts_with('0'));
    let is_word =
        |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let (version, build) = version.split_once('+').unwrap_or((version, "0"));
    let (numbers, pre_release) = version.split_once('-').unwrap_or((version, "0"));
    numbers.split('.').count() == 3
        && numbers.split('.').all(is_number)
        && pre_release.split('.').all(|part| if is_digits(part) { is_number(part) } else { is_word(part) })
        && build.split('.').all(is_word)
}

/// A set of counters, or what a device consumes of one. `name`: the field that names the set.
pub(super) fn counters(set: &Value, name: &str, path: &Path<'_>, errors: &mut Errors) {
    named(set, name, format::dns_label, path, errors);
    let path = path.field("counters");
    match map(set, "counters").filter(|counters| !counters.is_empty()) {
        None => errors.required(&path, ""),
        Some(counters) if counters.len() > MAX_COUNTERS => errors.too_many(&path, counters.len(), MAX_COUNTERS),
        Some(counters) => counters.keys().for_each(|key| check::problems(format::dns_label(key), key, &path, errors)),
    }
}

fn nodes(device: &Value, selects_nodes: bool, path: &Path<'_>, errors: &mut Errors) {
    const WAYS: &str = "exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when \
                        `perDeviceNodeSelection` is set to true in the ResourceSlice spec";
    if selects_nodes {
        match &node_selection(device, &["allNodes"], "must not be empty", path, errors)[..] {
            [] => errors.required(path, WAYS),
            [_] => {}
            given => errors.invalid(path, format!("{{{}}}", given.join(", ")), WAYS),
        }
    } else if ["nodeName", "nodeSelector", "allNodes"].iter().any(|name| device.get(*name).is_some()) {
        let detail = "`nodeName`, `nodeSelector` and `allNodes` can only be set if `perDeviceNodeSelection` is set to \
                      true in the ResourceSlice spec";
        errors.invalid(path, Value::Null, detail);
    }
}

/// Checks the ways in which a slice or device names nodes, and returns those that it uses, in backquotes. `empty` is
/// the message for an empty name.
pub(super) fn node_selection(
    parent: &Value,
    flags: &[&str],
    empty: &str,
    path: &Path<'_>,
    errors: &mut Errors,
) -> Vec<String> {
    maybe(parent, "nodeName", format::dns_subdomain, path, errors);
    optional(parent, "nodeSelector", scheduling::required_nodes, path, errors);
    let mut given = Vec::new();
    for name in ["nodeName", "nodeSelector"].iter().chain(flags) {
        match parent.get(*name) {
            None => {}
            Some(value) if *value == "" => errors.invalid(&path.field(name), "", empty),
            Some(Value::Bool(false)) => errors.invalid(&path.field(name), false, "must be either unset or set to true"),
            Some(_) => given.push(format!("`{name}`")),
        }
    }
    given
}
