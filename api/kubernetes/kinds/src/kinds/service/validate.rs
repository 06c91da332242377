//! The rules of a Service. It has its addresses and node ports when they are checked.

use std::collections::HashSet;

use kelson_tree::Value;

use super::spec::{family_of, is_external, is_headless, needs_health_port, texts};
use crate::features::{self, Gate};
use crate::validate::check::{
    PROTOCOLS, absent, cidr, endpoint_ip, if_set, ip, maybe, one_of, port_number, port_or_name, problems, supported,
    unique, within,
};
use crate::validate::meta::labels;
use crate::validate::network::not_an_ip;
use crate::validate::read::{child, int, list, text};
use crate::validate::{Errors, Path, Reason, format};

const ONLY_LOAD_BALANCER: &str = "may only be used when `type` is 'LoadBalancer'";

/// Checks a Service. Addresses that `old` has may stay, however they are spelled; it is null for a new one.
pub(super) fn service(object: &Value, old: &Value, errors: &mut Errors) {
    topology_annotations(object, errors);
    let spec = child(object, "spec");
    let path = Path::ROOT.field("spec");
    let kind = text(spec, "type");
    if list(spec, "ports").is_empty() && !is_headless(spec) && kind != "ExternalName" {
        errors.required(&path.field("ports"), "");
    }
    match kind {
        "LoadBalancer" | "NodePort" if is_headless(spec) => {
            let detail = format!("may not be set to 'None' for {kind} services");
            errors.invalid(&path.field("clusterIPs").index(0), "None", detail);
        }
        "ExternalName" => external_name(spec, &path, errors),
        _ => {}
    }
    each_port(spec, &path.field("ports"), errors);
    labels(spec.get("selector"), &path.field("selector"), errors);
    affinity(spec, &path, errors);
    cluster_ips(spec, &old["spec"], errors);
    let external_path = path.field("externalIPs");
    let known = known(&old["spec"], "externalIPs");
    for (at, address) in texts(spec, "externalIPs").into_iter().enumerate() {
        if known.contains(address) || ip(address, &external_path.index(at), errors).is_some() {
            endpoint_ip(address, &external_path.index(at), errors);
        }
    }
    one_of(spec, "type", &["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"], &path, errors);
    ports_together(spec, &path.field("ports"), errors);
    source_ranges(object, old, errors);
    if kind != "LoadBalancer" && spec.get("allocateLoadBalancerNodePorts").is_some() {
        errors.forbidden(&path.field("allocateLoadBalancerNodePorts"), ONLY_LOAD_BALANCER);
    }
    load_balancer_class(spec, errors);
    traffic(spec, &path, errors);
}

/// The values of a list that need no check, because the old object has them.
fn known<'a>(old_spec: &'a Value, name: &str) -> HashSet<&'a str> {
    texts(old_spec, name).into_iter().map(str::trim).collect()
}

fn topology_annotations(object: &Value, errors: &mut Errors) {
    const HINTS: &str = "service.kubernetes.io/topology-aware-hints";
    const MODE: &str = "service.kubernetes.io/topology-mode";
    let annotations = &object["metadata"]["annotations"];
    if let (Some(hints), Some(mode)) = (annotations.get(HINTS), annotations.get(MODE))
        && hints != mode
    {
        let detail = format!("must match annotations[{HINTS}] when both are specified");
        errors.invalid(&Path::ROOT.field("metadata.annotations").entry(MODE), mode.clone(), detail);
    }
}

fn external_name(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let fields = ["clusterIPs", "ipFamilies", "ipFamilyPolicy"];
    absent(spec, &fields, "may not be set for ExternalName services", path, errors);
    let name = text(spec, "externalName");
    match name.strip_suffix('.').unwrap_or(name) {
        "" => errors.required(&path.field("externalName"), ""),
        name => problems(format::dns_subdomain(name), name, &path.field("externalName"), errors),
    }
}

/// The clients that a load balancer admits, from the field or else from the annotation that came before it.
fn source_ranges(object: &Value, old: &Value, errors: &mut Errors) {
    const ANNOTATION: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
    let spec = child(object, "spec");
    let annotations = Path::ROOT.field("metadata.annotations");
    let ranges = texts(spec, "loadBalancerSourceRanges");
    let annotation = &object["metadata"]["annotations"][ANNOTATION];
    let path = match (ranges.is_empty(), annotation) {
        (true, Value::Null) => return,
        (true, _) => annotations.entry(ANNOTATION),
        (false, _) => Path::ROOT.field("spec.LoadBalancerSourceRanges"),
    };
    if text(spec, "type") != "LoadBalancer" {
        errors.forbidden(&path, ONLY_LOAD_BALANCER);
    }
    let known = known(&old["spec"], "loadBalancerSourceRanges");
    for (at, range) in ranges.iter().map(|range| range.trim()).enumerate().filter(|(_, range)| !known.contains(range)) {
        cidr(range, &path.index(at), errors);
    }
    let listed = annotation.as_str().unwrap_or_default().trim();
    if ranges.is_empty() && !listed.is_empty() && *annotation != old["metadata"]["annotations"][ANNOTATION] {
        for range in listed.split(',') {
            cidr(range.trim(), &path, errors);
        }
    }
}

fn each_port(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let ports = list(spec, "ports");
    let mut names = HashSet::new();
    for (port, path) in path.items(ports) {
        let name = text(port, "name");
        if ports.len() > 1 && name.is_empty() {
            errors.required(&path.field("name"), "");
        } else if !name.is_empty() {
            problems(format::dns_label(name), name, &path.field("name"), errors);
            unique(name, &mut names, &path.field("name"), errors);
        }
        port_number(int(port, "port").unwrap_or_default(), &path.field("port"), errors);
        one_of(port, "protocol", &PROTOCOLS, &path, errors);
        port_or_name(port.get("targetPort"), &path.field("targetPort"), errors);
        if_set(port, "appProtocol", format::qualified_name, &path, errors);
    }
}

/// The rules that compare ports with each other, or with the type.
fn ports_together(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let numbers = |name: &'static str| {
        let ports = list(spec, "ports").iter().enumerate();
        ports.map(move |(at, port)| (at, text(port, "protocol"), int(port, name).unwrap_or_default()))
    };
    let node_ports = || numbers("nodePort").filter(|(.., number)| *number != 0);
    for (at, ..) in node_ports().filter(|_| text(spec, "type") == "ClusterIP") {
        errors.forbidden(&path.index(at).field("nodePort"), "may not be used when `type` is 'ClusterIP'");
    }
    let mut seen = HashSet::new();
    for (at, _, number) in node_ports().filter(|(_, protocol, number)| !seen.insert((*protocol, *number))) {
        errors.duplicate(&path.index(at).field("nodePort"), number);
    }
    seen.clear();
    for (at, protocol, number) in numbers("port").filter(|(_, protocol, number)| !seen.insert((*protocol, *number))) {
        let protocol = Value::from(protocol);
        let shown = format!(
            r#"{{"Name":"","Protocol":{protocol},"AppProtocol":null,"Port":{number},"TargetPort":0,"NodePort":0}}"#
        );
        errors.push(&path.index(at), Reason::Duplicate, None, shown);
    }
}

fn affinity(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    /// The longest that a client may be kept at one endpoint, in seconds.
    const MAX_SECONDS: i64 = 86_400;
    one_of(spec, "sessionAffinity", &["ClientIP", "None"], path, errors);
    let config_path = path.field("sessionAffinityConfig");
    let config = child(spec, "sessionAffinityConfig");
    match text(spec, "sessionAffinity") {
        "ClientIP" => {
            let detail = format!("must be greater than 0 and less than {MAX_SECONDS}");
            let path = config_path.field("clientIP");
            within(child(config, "clientIP"), "timeoutSeconds", 1..=MAX_SECONDS, &detail, &path, errors);
        }
        "None" if !config.is_null() => {
            errors.forbidden(&config_path, "must not be set when session affinity is None");
        }
        _ => {}
    }
}

/// Addresses, their families and the policy for them.
pub(super) fn cluster_ips(spec: &Value, old_spec: &Value, errors: &mut Errors) {
    if text(spec, "type") == "ExternalName" {
        return;
    }
    let first = text(spec, "clusterIP");
    let all = texts(spec, "clusterIPs");
    let path = Path::ROOT.field("spec");
    let all_path = path.field("clusterIPs");
    let families_path = path.field("ipFamilies");
    match all.first() {
        None if !first.is_empty() => errors.required(&all_path, ""),
        Some(_) if first.is_empty() => {
            errors.invalid(&all_path, all.clone(), "must be empty when `clusterIP` is not specified");
        }
        Some(found) if *found != first => errors.invalid(&all_path, all.clone(), "first value must match `clusterIP`"),
        _ => {}
    }
    let families = texts(spec, "ipFamilies");
    let mut seen = HashSet::new();
    for (at, family) in families.iter().copied().enumerate() {
        if !["IPv4", "IPv6"].contains(&family) {
            errors.not_supported(&families_path.index(at), family, &["IPv4", "IPv6"]);
        }
        unique(family, &mut seen, &families_path.index(at), errors);
    }
    supported(spec, "ipFamilyPolicy", &["PreferDualStack", "RequireDualStack", "SingleStack"], &path, errors);
    let known = known(old_spec, "clusterIPs");
    let before = errors.0.len();
    for (at, address) in all.iter().copied().enumerate() {
        if (at, address) != (0, "None") && !known.contains(address) {
            ip(address, &all_path.index(at), errors);
        } else if (at, address) == (0, "None") && all.len() > 1 {
            errors.invalid(&all_path, all.clone(), "'None' must be the first and only value");
        }
    }
    let are_addresses = errors.0.len() == before && !is_headless(spec);
    if all.len() > 2 {
        errors.invalid(&all_path, all.clone(), "may only hold up to 2 values");
    }
    if !are_addresses {
        return;
    }
    if all.len() > 1 && all.iter().all(|address| family_of(address) == family_of(all[0])) {
        errors.invalid(&all_path, all.clone(), "may specify no more than one IP for each IP family");
    }
    for (at, (address, family)) in all.iter().zip(families).enumerate() {
        if family != family_of(address) && ["IPv4", "IPv6"].contains(&family) {
            let detail = format!("expected an {family} value as indicated by `ipFamilies[{at}]`");
            errors.invalid(&all_path.index(at), *address, detail);
        }
    }
}

pub(super) fn load_balancer_class(spec: &Value, errors: &mut Errors) {
    let path = Path::ROOT.field("spec");
    if text(spec, "type") == "LoadBalancer" {
        if_set(spec, "loadBalancerClass", format::qualified_name, &path, errors);
    } else if spec.get("loadBalancerClass").is_some() {
        errors.forbidden(&path.field("loadBalancerClass"), ONLY_LOAD_BALANCER);
    }
}

fn traffic(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let policy = text(spec, "externalTrafficPolicy");
    if is_external(spec) {
        one_of(spec, "externalTrafficPolicy", &["Cluster", "Local"], path, errors);
    } else if !policy.is_empty() {
        let detail = "may only be set for externally-accessible services";
        errors.invalid(&path.field("externalTrafficPolicy"), policy, detail);
    }
    let health_path = path.field("healthCheckNodePort");
    match (needs_health_port(spec), int(spec, "healthCheckNodePort").unwrap_or_default()) {
        (false, 0) => {}
        (false, number) => {
            let detail = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'";
            errors.invalid(&health_path, number, detail);
        }
        (true, 0) => errors.required(&health_path, ""),
        (true, number) => port_number(number, &health_path, errors),
    }
    supported(spec, "internalTrafficPolicy", &["Cluster", "Local"], path, errors);
    let distributions = ["PreferClose", "PreferSameZone", "PreferSameNode"];
    let count = if features::enabled(Gate::PreferSameTrafficDistribution) { distributions.len() } else { 1 };
    supported(spec, "trafficDistribution", &distributions[..count], path, errors);
}

/// The status of a Service. Nodes intercept the traffic to its addresses.
pub(super) fn status(object: &Value, old: &Value, errors: &mut Errors) {
    let entries = list(&object["status"]["loadBalancer"], "ingress");
    let path = Path::ROOT.field("status.loadBalancer.ingress");
    if !entries.is_empty() && object["spec"]["type"] != "LoadBalancer" {
        return errors.forbidden(&path, "may only be used when `spec.type` is 'LoadBalancer'");
    }
    let known: HashSet<_> = list(&old["status"]["loadBalancer"], "ingress").iter().map(|old| text(old, "ip")).collect();
    for (entry, path) in path.items(entries) {
        let address = text(entry, "ip");
        let hostname = text(entry, "hostname");
        if !address.is_empty() && !known.contains(address) {
            ip(address, &path.field("ip"), errors);
        }
        match (address.is_empty(), entry.get("ipMode")) {
            (true, Some(_)) => errors.forbidden(&path.field("ipMode"), "may not be specified when `ip` is not set"),
            (false, None) => errors.required(&path.field("ipMode"), "must be specified when `ip` is set"),
            _ => supported(entry, "ipMode", &["Proxy", "VIP"], &path, errors),
        }
        maybe(entry, "hostname", format::dns_subdomain, &path, errors);
        not_an_ip(hostname, &path.field("hostname"), errors);
    }
}
