//! Changes of a Service: what goes with its old type, and what it must keep.

use kelson_tree::{Map, Value, json};

use super::spec::{has_cluster_ip, is_external, is_headless, may_have_node_ports, needs_health_port, node_ports};
use super::validate::load_balancer_class;
use crate::defaults::edit::{child_mut, items_mut};
use crate::validate::meta::IMMUTABLE;
use crate::validate::read::{child, list, text};
use crate::validate::{Errors, Path};

const FIXED: &str = "may not change once set";

/// Fields that go together when a Service loses the property that they need.
type Dependent = (fn(&Value) -> bool, &'static [&'static str]);

const DEPENDENT: [Dependent; 7] = [
    (has_cluster_ip, &["clusterIP", "clusterIPs"]),
    (has_cluster_ip, &["ipFamilies"]),
    (has_cluster_ip, &["ipFamilyPolicy"]),
    (needs_health_port, &["healthCheckNodePort"]),
    (is_load_balancer, &["allocateLoadBalancerNodePorts"]),
    (is_load_balancer, &["loadBalancerClass"]),
    (is_external, &["externalTrafficPolicy"]),
];

fn is_load_balancer(spec: &Value) -> bool {
    text(spec, "type") == "LoadBalancer"
}

/// Removes what the new type does not have, if the user left it as it was.
pub(super) fn prepare(service: &mut Map, old: &Value) {
    let (Some(spec), old) = (service.get_mut("spec"), child(old, "spec")) else { return };
    let loses = |property: fn(&Value) -> bool| property(old) && !property(spec);
    let is_obsolete =
        |(property, names): &Dependent| loses(*property) && names.iter().all(|name| spec.get(name) == old.get(name));
    let obsolete: Vec<_> = DEPENDENT.into_iter().filter(is_obsolete).flat_map(|(_, names)| names).collect();
    let loses_node_ports = loses(may_have_node_ports) && node_ports(spec).is_subset(&node_ports(old));
    let has_status = is_load_balancer(spec);
    if let Value::Object(spec) = spec {
        obsolete.into_iter().for_each(|name| drop(spec.remove(*name)));
        items_mut(spec, "ports").filter(|_| loses_node_ports).for_each(|port| drop(port.remove("nodePort")));
    }
    if !has_status && let Some(status) = child_mut(service, "status") {
        status.insert("loadBalancer".into(), json!({}));
    }
}

pub(super) fn validate(object: &Value, old: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let old = child(old, "spec");
    let path = Path::ROOT.field("spec");
    if has_cluster_ip(spec) && has_cluster_ip(old) {
        if !(is_headless(spec) && is_headless(old)) {
            kept_list(spec, old, "clusterIPs", errors);
        }
        if !is_headless(spec) && !is_headless(old) {
            kept_list(spec, old, "ipFamilies", errors);
        }
    }
    if spec.get("loadBalancerClass") != old.get("loadBalancerClass") {
        if is_load_balancer(spec) && is_load_balancer(old) {
            errors.invalid(&path.field("loadBalancerClass"), spec["loadBalancerClass"].clone(), FIXED);
        }
        load_balancer_class(spec, errors);
    }
    let had_health_port = needs_health_port(old) && old.get("healthCheckNodePort").is_some();
    if had_health_port && needs_health_port(spec) && spec["healthCheckNodePort"] != old["healthCheckNodePort"] {
        errors.forbidden(&path.field("healthCheckNodePort"), IMMUTABLE);
    }
}

/// `clusterIPs` and `ipFamilies` may gain or lose their second value, and are fixed otherwise.
fn kept_list(spec: &Value, old_spec: &Value, name: &str, errors: &mut Errors) {
    let new = list(spec, name);
    let old = list(old_spec, name);
    let spec_path = Path::ROOT.field("spec");
    let path = spec_path.field(name);
    let is_families = name == "ipFamilies";
    if new.len() == old.len() {
        for at in (0..new.len()).filter(|at| new[*at] != old[*at]) {
            errors.invalid(&path.index(if is_families { 0 } else { at }), spec[name].clone(), FIXED);
        }
        return;
    }
    let singular = if is_families { "ipFamily" } else { "clusterIP" };
    if new.len() < old.len() && list(spec, "clusterIPs").is_empty() {
        errors.invalid(&path.index(0), spec[name].clone(), format!("primary {singular} can not be unset"));
    }
    if new.first().zip(old.first()).is_some_and(|(new, old)| new != old) {
        errors.invalid(&path.index(0), spec["clusterIPs"].clone(), FIXED);
    }
    if new.len() == 1 && old.len() > 1 && text(spec, "ipFamilyPolicy") != "SingleStack" {
        let detail = format!("must be set to 'SingleStack' when releasing the secondary {singular}");
        errors.invalid(&spec_path.field("ipFamilyPolicy"), spec["ipFamilyPolicy"].clone(), detail);
    }
}
