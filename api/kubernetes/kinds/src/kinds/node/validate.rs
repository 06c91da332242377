//! The rules of nodes.

use std::collections::HashSet;

use kelson_tree::Value;

use crate::validate::check::{at_least, cidr, named, present};
use crate::validate::read::{boolean, child, list, map, text};
use crate::validate::{Errors, Path, embedded_json, format, ratchet, resources, scheduling};
use crate::versions::since;

/// Annotations that came before `spec.taints`.
const TAINTS: &str = "scheduler.alpha.kubernetes.io/taints";
const AVOID_PODS: &str = "scheduler.alpha.kubernetes.io/preferAvoidPods";

/// Longest name of a declared feature.
const MAX_FEATURE: usize = 253;

/// The rules of a Node.
pub(super) fn node(object: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let status = child(object, "status");
    scheduling::taints(list(spec, "taints"), &Path::ROOT.field("metadata").field("taints"), errors);
    annotations(&object["metadata"]["annotations"], &Path::ROOT.field("metadata.annotations"), errors);
    let status_path = Path::ROOT.field("status");
    declared_features(list(status, "declaredFeatures"), &status_path.field("declaredFeatures"), errors);
    for name in ["capacity", "allocatable"] {
        let list_path = status_path.field(name);
        for (resource, value) in map(status, name).into_iter().flatten() {
            resources::quantity(resource, value, &list_path.field(resource), errors);
        }
    }
    let ranges = list(spec, "podCIDRs");
    let path = Path::ROOT.field("spec.podCIDRs");
    let parsed = ranges.iter().filter_map(Value::as_str).enumerate();
    let parsed: Vec<_> = parsed.filter_map(|(at, range)| cidr(range, &path.index(at), errors)).collect();
    if ranges.len() > 1 && !matches!(parsed[..], [one, other] if one.addr().is_ipv4() != other.addr().is_ipv4()) {
        errors.invalid(&path, ranges.to_vec(), "may specify no more than one CIDR for each IP family");
    }
}

/// What a Node keeps once it has it.
pub(super) fn update(object: &Value, old: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let old_spec = child(old, "spec");
    let path = Path::ROOT.field("spec");
    ratchet::check(object, old, errors, |node, errors| {
        addresses(list(child(node, "status"), "addresses"), errors);
        config_source(&node["spec"]["configSource"], false, &path.field("configSource"), errors);
        for name in ["assigned", "active", "lastKnownGood"] {
            let source = &node["status"]["config"][name];
            config_source(source, true, &Path::ROOT.field("status.config").field(name), errors);
        }
    });
    // A stored node may have two different first ranges, of which the defaults keep `podCIDR`.
    let before = match (old_spec.get("podCIDR"), list(old_spec, "podCIDRs")) {
        (Some(range), ranges) if ranges.first() != Some(range) => std::slice::from_ref(range),
        (_, ranges) => ranges,
    };
    if !before.is_empty() && before != list(spec, "podCIDRs") {
        let detail = "node updates may not change podCIDR except from \"\" to valid";
        errors.forbidden(&path.field("podCIDRs"), detail);
    }
    let provider = text(old_spec, "providerID");
    if !provider.is_empty() && provider != text(spec, "providerID") {
        let path = path.field("providerID");
        match text(spec, "providerID") {
            _ if !since(37) => {
                errors.forbidden(&path, "node updates may not change providerID except from \"\" to valid")
            }
            "" => errors.invalid(&path, Value::Null, "field cannot be cleared once set"),
            _ => errors.invalid(&path, Value::Null, "field cannot be modified once set"),
        }
    }
    if spec.get("externalID") != old_spec.get("externalID") {
        errors.forbidden(&path.field("externalID"), "may not be updated");
    }
}

fn annotations(annotations: &Value, path: &Path<'_>, errors: &mut Errors) {
    let parsed = |key: &str, fits: fn(&Value) -> bool, go_type: &str| match text(annotations, key) {
        "" => Ok(Value::Null),
        value => embedded_json::parse(value.as_bytes(), fits, go_type),
    };
    match parsed(TAINTS, Value::is_array, "[]core.Taint") {
        Ok(Value::Array(taints)) => scheduling::taints(&taints, &path.field(TAINTS), errors),
        Ok(_) => {}
        Err(why) => errors.invalid(path, TAINTS, why),
    }
    let avoided = match parsed(AVOID_PODS, Value::is_object, "v1.AvoidPods") {
        Ok(avoided) => avoided,
        Err(why) => return errors.invalid(&path.field("AvoidPods"), AVOID_PODS, why),
    };
    for (entry, path) in path.field(AVOID_PODS).items(list(&avoided, "preferAvoidPods")) {
        let controller = &entry["podSignature"]["podController"];
        if controller.is_null() {
            errors.required(&path.field("PodSignature"), "");
        } else if !boolean(controller, "controller") {
            errors.invalid(&path.field("PodSignature.PodController.Controller"), false, "must point to a controller");
        }
    }
}

/// The scheduler searches this list, so it is sorted.
fn declared_features(features: &[Value], path: &Path<'_>, errors: &mut Errors) {
    const FORM: &str = "must start with an UpperCamelCase segment, with subsequent segments separated by '/' (e.g., \
                        MyFeature or MyFeature/mySubFeature), and contain only alphanumeric characters and slashes";
    let is_segment = |segment: &str| {
        segment.starts_with(|first: char| first.is_ascii_alphabetic())
            && segment.bytes().all(|byte| byte.is_ascii_alphanumeric())
    };
    let mut previous = None;
    for (at, name) in features.iter().filter_map(Value::as_str).enumerate() {
        let path = path.index(at);
        match previous.replace(name) {
            Some(before) if before == name => errors.duplicate(&path, name),
            Some(before) if before > name => errors.invalid(&path, name, "list must be sorted alphabetically"),
            _ => {}
        }
        if name.len() > MAX_FEATURE {
            let detail = format!("invalid feature name {name:?}: must be no more than {MAX_FEATURE} characters");
            errors.invalid(&path, name, detail);
        } else if !name.starts_with(|first: char| first.is_ascii_uppercase()) || !name.split('/').all(is_segment) {
            errors.invalid(&path, name, format!("invalid feature name {name:?}: {FORM}"));
        }
    }
}

/// The swap space of a node. Upstream reports it below `metadata`.
pub(super) fn swap(node: &Value, errors: &mut Errors) {
    let path = Path::ROOT.field("metadata.nodeSwapStatus");
    at_least(&node["status"]["nodeInfo"]["swap"], "capacity", 1, "must be greater than zero", &path, errors);
}

fn addresses(addresses: &[Value], errors: &mut Errors) {
    let mut seen = HashSet::new();
    for (at, address) in addresses.iter().enumerate() {
        if !seen.insert((text(address, "type"), text(address, "address"))) {
            errors.duplicate_internal(&Path::ROOT.field("status.addresses").index(at), address, "core/NodeAddress");
        }
    }
}

/// The ConfigMap with a kubelet's configuration. Only a status (`is_observed`) names its version.
fn config_source(source: &Value, is_observed: bool, path: &Path<'_>, errors: &mut Errors) {
    let Some(reference) = source.get("configMap") else {
        if !source.is_null() {
            let detail = "exactly one reference subfield must be non-nil";
            errors.invalid_internal(path, source, "core/NodeConfigSource", detail);
        }
        return;
    };
    let path = path.field("configMap");
    for name in ["uid", "resourceVersion"] {
        if is_observed {
            present(reference, name, &path, errors);
        } else if !text(reference, name).is_empty() {
            errors.forbidden(&path.field(name), format!("{name} must not be set in spec"));
        }
    }
    named(reference, "namespace", format::dns_label, &path, errors);
    named(reference, "name", format::dns_subdomain, &path, errors);
    named(reference, "kubeletConfigKey", format::config_key, &path, errors);
}
