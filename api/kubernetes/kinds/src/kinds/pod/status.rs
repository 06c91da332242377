//! What the status of a pod must be.

use std::collections::{HashMap, HashSet};

use kelson_common::cidr;
use kelson_tree::Value;

use crate::features::{Gate, enabled};
use crate::validate::check::{among, at_least, if_set, ip, named, non_empty, problems, unique};
use crate::validate::meta::IMMUTABLE;
use crate::validate::network::warn_ip;
use crate::validate::pod_spec::{linux_user, profiles};
use crate::validate::read::{child, int, list, text};
use crate::validate::resources::amount;
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, format, ratchet};
use crate::versions::since;

/// All that these rules read of the spec. They take it from the old pod.
pub(super) const SPEC_INPUTS: &[&str] =
    &["containers", "initContainers", "nodeName", "os", "resourceClaims", "restartPolicy"];

pub(super) fn validate(pod: &Value, old: &Value, errors: &mut Errors) {
    const SYSTEM: [&str; 3] = ["Initialized", "PodScheduled", "Ready"];

    let status = child(pod, "status");
    let before = child(old, "status");
    let path = Path::ROOT.field("status");
    for (condition, path) in path.field("conditions").items(list(status, "conditions")) {
        let kind = text(condition, "type");
        observed_generation(condition, &path, errors);
        if !SYSTEM.contains(&kind) {
            problems(format::qualified_name(kind), kind, &path.field("Type"), errors);
        }
    }
    let nominated = text(status, "nominatedNodeName");
    if !nominated.is_empty() && nominated != text(before, "nominatedNodeName") {
        let path = path.field("nominatedNodeName");
        problems(format::dns_subdomain(nominated), nominated, &path, errors);
        if !text(child(old, "spec"), "nodeName").is_empty() && enabled(Gate::ClearingNominatedNodeNameAfterBinding) {
            errors.forbidden(&path, "may not be set on pods that are already bound to a node");
        }
    }
    observed_generation(status, &path, errors);
    if text(status, "qosClass") != text(before, "qosClass") {
        errors.invalid(&path.field("qosClass"), text(status, "qosClass"), IMMUTABLE);
    }
    let spec = child(old, "spec");
    for (statuses, containers) in [("containerStatuses", "containers"), ("initContainerStatuses", "initContainers")] {
        restarts(status, before, statuses, errors, |name, code| restarts_after(spec, containers, name, code));
    }
    restarts(status, before, "ephemeralContainerStatuses", errors, |_, _| false);
    ratchet::check(status, before, errors, |status, errors| {
        claims(status, spec, errors);
        containers(status, spec, errors);
    });
    addresses(status, before, "podIPs", errors);
    addresses(status, before, "hostIPs", errors);
    if let [first, ..] = list(status, "hostIPs")
        && text(first, "ip") != text(status, "hostIP")
    {
        let path = path.field("hostIPs");
        errors.invalid(&path.index(0).field("ip"), text(first, "ip"), "must be equal to `hostIP`");
    }
}

pub(super) fn warn(pod: &Value, _old: &Value, warnings: &mut Warnings) {
    let path = Path::ROOT.field("status");
    for name in ["podIPs", "hostIPs"] {
        for (at, address) in list(child(pod, "status"), name).iter().enumerate() {
            warn_ip(text(address, "ip"), &path.field(name).index(at).field("ip"), warnings);
        }
    }
}

fn observed_generation(parent: &Value, path: &Path<'_>, errors: &mut Errors) {
    at_least(parent, "observedGeneration", 0, "must be a non-negative integer", path, errors);
}

/// The users of containers, and the health of their devices.
fn containers(status: &Value, spec: &Value, errors: &mut Errors) {
    let lists = [
        ("containerStatuses", Some("containers")),
        ("initContainerStatuses", Some("initContainers")),
        ("ephemeralContainerStatuses", None),
    ];
    let path = Path::ROOT.field("status");
    for (statuses, field) in lists {
        let mut by_name = None::<HashMap<&str, &Value>>;
        for (one, path) in path.field(statuses).items(list(status, statuses)) {
            match one["user"].get("linux") {
                Some(_) if profiles::is_windows(spec) => {
                    errors.forbidden(&path.field("user.linux"), "cannot be set for a windows pod");
                }
                Some(user) => linux_user(user, &path.field("user.linux"), errors),
                None => {}
            }
            let resources = list(one, "allocatedResourcesStatus");
            let path = path.field("allocatedResourcesStatus");
            match field {
                _ if resources.is_empty() => {}
                None => errors.forbidden(&path, "must not be specified in container status"),
                Some(field) => {
                    let named = || list(spec, field).iter().map(|one| (text(one, "name"), one)).collect();
                    let container = by_name.get_or_insert_with(named).get(text(one, "name"));
                    allocated_resources(resources, container.copied(), status, &path, errors);
                }
            }
        }
    }
}

fn allocated_resources(
    resources: &[Value],
    container: Option<&Value>,
    status: &Value,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let claims = container.into_iter().flat_map(|container| list(&container["resources"], "claims"));
    let mut claims: HashSet<String> = claims
        .map(|claim| match text(claim, "request") {
            "" => text(claim, "name").to_owned(),
            request => format!("{}/{request}", text(claim, "name")),
        })
        .collect();
    if let Some(container) = container.filter(|_| since(37)) {
        let extended = child(status, "extendedResourceClaimStatus");
        let is_own = |mapping: &&Value| {
            mapping["containerName"] == container["name"]
                && amount(&container["resources"]["requests"][text(mapping, "resourceName")]) != 0
        };
        let requests = list(extended, "requestMappings").iter().filter(is_own).map(|one| text(one, "requestName"));
        claims.extend(requests.map(|request| format!("{}/{request}", text(extended, "resourceClaimName"))));
    }
    for (resource, path) in path.items(resources) {
        let name = text(resource, "name");
        match (container, name.strip_prefix("claim:")) {
            (Some(_), Some(claim)) if !claims.contains(claim) => {
                let detail = "must match one of the container's resource claims in a format \
                              'claim:<claimName>/<request>' or 'claim:<claimName>' if request is empty";
                errors.invalid(&path.field("name"), name, detail);
            }
            (Some(container), None) if container["resources"]["requests"].get(name).is_none() => {
                errors.invalid(&path.field("name"), name, "must match one of the container's resource requests");
            }
            _ => {}
        }
        device_health(list(resource, "resources"), &path.field("resources"), errors);
    }
}

fn device_health(devices: &[Value], path: &Path<'_>, errors: &mut Errors) {
    const STATES: [&str; 3] = ["Healthy", "Unhealthy", "Unknown"];
    /// Longest message, in bytes.
    const MAX_MESSAGE: usize = 1024;
    let mut seen = HashSet::new();
    for (device, path) in path.items(devices) {
        among(device, "health", &STATES, &path, errors);
        match device["message"].as_str().map(str::len) {
            Some(0) => errors.required(&path.field("message"), "must be non-empty if specified"),
            Some(length) if length > MAX_MESSAGE => errors.too_long(&path.field("message"), MAX_MESSAGE),
            _ => {}
        }
        unique(text(device, "resourceID"), &mut seen, &path.field("resourceID"), errors);
    }
}

/// Containers that ended for good stay as they are. `may_restart` gets the name of a container and its exit code.
fn restarts(status: &Value, old: &Value, field: &str, errors: &mut Errors, may_restart: impl Fn(&str, i64) -> bool) {
    let ended = list(old, field).iter().enumerate().filter(|(_, one)| one["state"].get("terminated").is_some());
    let mut ended: HashMap<&str, (usize, &Value)> = ended.map(|(at, one)| (text(one, "name"), (at, one))).collect();
    for now in list(status, field).iter().filter(|now| now["state"].get("terminated").is_none()) {
        let Some((at, before)) = ended.remove(text(now, "name")) else { continue };
        if !may_restart(text(now, "name"), int(&before["state"]["terminated"], "exitCode").unwrap_or_default()) {
            let path = Path::ROOT.field("status");
            let detail = "may not be transitioned to non-terminated state";
            errors.forbidden(&path.field(field).index(at).field("state"), detail);
        }
    }
}

/// Whether a container of the list `field` may start again after an exit code.
fn restarts_after(spec: &Value, field: &str, name: &str, code: i64) -> bool {
    let container = list(spec, field).iter().find(|container| container["name"] == name).unwrap_or(&Value::Null);
    let of_pod =
        if container.is_null() && enabled(Gate::ContainerRestartRules) { "Never" } else { text(spec, "restartPolicy") };
    let policy = container["restartPolicy"].as_str().unwrap_or(of_pod);
    let applies = |rule: &Value| {
        list(&rule["exitCodes"], "values").iter().any(|value| *value == code) == (rule["exitCodes"]["operator"] == "In")
    };
    let containers = ["containers", "initContainers"].into_iter().flat_map(|name| list(spec, name));
    let mut all_rules = containers.flat_map(|container| list(container, "restartPolicyRules"));
    policy == "Always"
        || policy == "OnFailure" && code != 0
        || list(container, "restartPolicyRules").iter().any(applies)
        || all_rules.any(|rule| rule["action"] == "RestartAllContainers")
}

/// The claims that were made for a pod. Its node gets access to those that the status names.
fn claims(status: &Value, spec: &Value, errors: &mut Errors) {
    let known: HashSet<&str> = list(spec, "resourceClaims").iter().map(|claim| text(claim, "name")).collect();
    let mut seen = HashSet::new();
    for (claim, path) in Path::ROOT.field("status.resourceClaimStatuses").items(list(status, "resourceClaimStatuses")) {
        let name = text(claim, "name");
        if !known.contains(name) {
            errors.invalid(&path.field("name"), name, "must match the name of an entry in `spec.resourceClaims`");
        }
        unique(name, &mut seen, &path.field("name"), errors);
        if_set(claim, "resourceClaimName", format::dns_subdomain, &path, errors);
    }
    if let Some(extended) = status.get("extendedResourceClaimStatus") {
        extended_claim(extended, spec, &Path::ROOT.field("status.extendedResourceClaimStatus"), errors);
    }
}

fn extended_claim(claim: &Value, spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let containers = ["containers", "initContainers"].into_iter().flat_map(|name| list(spec, name));
    let containers: HashMap<&str, &Value> = containers.map(|one| (text(one, "name"), one)).collect();
    let mappings = list(claim, "requestMappings");
    let mappings_path = path.field("requestMappings");
    non_empty(claim, "requestMappings", "at least one request mapping is required", path, errors);
    let mut seen = HashSet::new();
    for (at, mapping) in mappings.iter().enumerate() {
        let request = text(mapping, "requestName");
        problems(format::dns_label(request), request, &path.field("requestName"), errors);
        let name = text(mapping, "containerName");
        let resource = text(mapping, "resourceName");
        let path = mappings_path.index(at);
        match containers.get(name) {
            None => {
                let detail = "must match the name of an entry in spec.initContainers.name or spec.containers.name";
                errors.invalid(&path.field("containerName"), name, detail);
            }
            Some(container) if container["resources"]["requests"].get(resource).is_none() => {
                let detail = "must match the extended resource name of an entry in \
                              spec.initContainers.resources.requests or spec.containers.resources.requests";
                errors.invalid(&path.field("resourceName"), resource, detail);
            }
            Some(_) => {}
        }
        if !seen.insert([name, resource, request]) {
            for field in ["containerName", "resourceName", "requestName"] {
                errors.duplicate(&path.field(field), text(mapping, field));
            }
        }
    }
    named(claim, "resourceClaimName", format::dns_subdomain, path, errors);
}

/// Addresses of a pod: valid ones, one of each family.
fn addresses(status: &Value, old: &Value, field: &str, errors: &mut Errors) {
    let path = Path::ROOT.field("status");
    let path = path.field(field);
    if status.get(field) == old.get(field) {
        return;
    }
    let addresses = list(status, field);
    let known = list(old, field).get(..2).unwrap_or(list(old, field));
    let mut families = [0; 2];
    for (at, one) in addresses.iter().enumerate() {
        let address = text(one, "ip");
        if !known.contains(one) {
            ip(address, &path.index(at), errors);
        }
        if let Some(address) = cidr::parse_ip_sloppy(address) {
            families[usize::from(address.to_canonical().is_ipv6())] += 1;
        }
    }
    if addresses.len() > 2 || addresses.len() == 2 && families != [1, 1] {
        let detail = "may specify no more than one IP for each IP family";
        errors.invalid_internal(&path, child(status, field), "core/PodIP", detail);
    }
}
