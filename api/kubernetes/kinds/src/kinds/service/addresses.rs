//! What a Service asks the allocators for: the values that it keeps, and its IP families.

use std::collections::HashMap;

use kelson_tree::{Value, json};

use super::spec::{family_of, has_cluster_ip, may_have_node_ports, needs_health_port, node_ports, texts};
use super::validate;
use crate::validate::read::{int, list, text};
use crate::validate::{Errors, FieldError, Path};

/// Completes `clusterIP`, `clusterIPs`, `ipFamilies` and `ipFamilyPolicy` of a Service that has its defaults, and gives
/// it the node ports of `old` that it leaves out. `configured` are the cluster's families, the default one first.
///
/// If there are no errors, each address has a family at its position. Further families need an address.
pub fn complete_addresses(service: &mut Value, old: Option<&Value>, configured: &[&str]) -> Vec<FieldError> {
    let mut errors = Errors::default();
    let Some(spec) = service.get_mut("spec").filter(|spec| spec.is_object()) else { return errors.0 };
    let old = old.map_or(&Value::Null, |old| &old["spec"]);
    if !old.is_null() {
        keep_allocated(spec, old);
    }
    follow_cluster_ip(spec, old);
    if !has_cluster_ip(spec) || keeps_its_stack(spec, old) {
        return errors.0;
    }
    let has_no_endpoints =
        text(spec, "clusterIP") == "None" && spec["selector"].as_object().is_none_or(|map| map.is_empty());
    if spec.get("ipFamilyPolicy").is_none() {
        let default = if has_no_endpoints { "RequireDualStack" } else { "SingleStack" };
        spec["ipFamilyPolicy"] = old.get("ipFamilyPolicy").cloned().unwrap_or_else(|| default.into());
    }
    validate::cluster_ips(spec, old, &mut errors);
    if errors.0.is_empty() {
        apply_policy(spec, old, &mut errors);
        // A Service without an address and without a selector is no concern of the cluster's network.
        let available = if has_no_endpoints { None } else { Some(configured) };
        let families = families(spec, configured.first().copied().unwrap_or("IPv4"), available, &mut errors);
        spec["ipFamilies"] = families;
    }
    errors.0
}

/// An update that leaves out what was allocated keeps it.
fn keep_allocated(spec: &mut Value, old: &Value) {
    let mut keep = |property: fn(&Value) -> bool, name: &str| {
        if let Some(value) = old.get(name).filter(|_| property(spec) && property(old) && spec.get(name).is_none()) {
            spec[name] = value.clone();
        }
    };
    keep(has_cluster_ip, "clusterIP");
    keep(has_cluster_ip, "clusterIPs");
    keep(needs_health_port, "healthCheckNodePort");
    let allocates = |spec: &Value| {
        may_have_node_ports(spec) && (spec["type"] == "NodePort" || spec["allocateLoadBalancerNodePorts"] != false)
    };
    if !allocates(spec) || !allocates(old) {
        return;
    }
    let used = node_ports(spec);
    let by_name: HashMap<_, _> =
        list(old, "ports").iter().map(|port| (text(port, "name"), int(port, "nodePort"))).collect();
    for port in spec.get_mut("ports").and_then(Value::as_array_mut).into_iter().flatten() {
        let before = by_name.get(text(port, "name")).copied().flatten().filter(|number| !used.contains(number));
        if let (Some(number), Value::Object(port)) = (before, port) {
            port.entry("nodePort").or_insert(number.into());
        }
    }
}

/// Clients that know only `clusterIP` leave `clusterIPs` as it was, or out.
fn follow_cluster_ip(spec: &mut Value, old: &Value) {
    let Value::Object(fields) = spec else { return };
    let single = fields.get("clusterIP");
    let list = fields.get("clusterIPs");
    let wanted = if single == old.get("clusterIP") {
        list.or(old.get("clusterIPs")).cloned().or_else(|| single.map(|single| json!([single])))
    } else if list == old.get("clusterIPs") {
        single.map(|single| json!([single]))
    } else {
        return;
    };
    match wanted {
        Some(list) => fields.insert("clusterIPs".into(), list),
        None => fields.remove("clusterIPs"),
    };
}

/// `PreferDualStack` does not add or remove an address by itself when the cluster's families change.
fn keeps_its_stack(spec: &Value, old: &Value) -> bool {
    let is_same = |name: &&str| spec.get(name) == old.get(name);
    spec["ipFamilyPolicy"] == "PreferDualStack"
        && ["type", "ipFamilyPolicy", "clusterIPs", "ipFamilies"].iter().all(is_same)
}

/// `SingleStack` releases a second address and family that were left as they were, and no other policy does.
fn apply_policy(spec: &mut Value, old: &Value, errors: &mut Errors) {
    let policy = spec["ipFamilyPolicy"].clone();
    let path = Path::ROOT.field("spec.ipFamilyPolicy");
    for (name, one, many) in [("clusterIPs", "cluster IP", "cluster IPs"), ("ipFamilies", "IP family", "IP families")] {
        let Some(Value::Array(values)) = spec.get_mut(name) else { continue };
        let before = list(old, name);
        if policy != "SingleStack" {
            if values.len() < before.len() {
                errors.invalid(&path, policy.clone(), format!("must be 'SingleStack' to release the secondary {one}"));
            }
        } else if **values == before {
            values.truncate(1);
        } else if values.len() == 2 {
            let detail = format!("must be 'RequireDualStack' or 'PreferDualStack' when multiple {many} are specified");
            errors.invalid(&path, policy.clone(), detail);
        }
    }
}

/// The named families, those of further addresses, and what the policy adds. `available`: `None` for any.
fn families(spec: &Value, default: &str, available: Option<&[&str]>, errors: &mut Errors) -> Value {
    let path = Path::ROOT.field("spec");
    let policy = text(spec, "ipFamilyPolicy");
    let is_available = |family: &str| available.is_none_or(|available| available.contains(&family));
    let mut families = texts(spec, "ipFamilies");
    let addresses = texts(spec, "clusterIPs").into_iter().filter(|address| *address != "None");
    for (at, family) in addresses.map(family_of).enumerate().skip(families.len()) {
        if is_available(family) {
            families.push(family);
        } else {
            let detail = format!("{family} is not configured on this cluster");
            errors.invalid(&path.field("clusterIPs").index(at), spec["clusterIPs"].clone(), detail);
        }
    }
    if !errors.0.is_empty() {
        return families.into();
    }
    let has_both = is_available("IPv4") && is_available("IPv6");
    if policy == "RequireDualStack" && !has_both {
        errors.invalid(&path.field("ipFamilyPolicy"), policy, "this cluster is not configured for dual-stack services");
    }
    for (at, family) in families.iter().enumerate().filter(|(_, family)| !is_available(family)) {
        errors.invalid(&path.field("ipFamilies").index(at), *family, "not configured on this cluster");
    }
    if families.is_empty() {
        families.push(default);
    }
    if has_both && policy != "SingleStack" && families.len() == 1 {
        families.push(if families[0] == "IPv4" { "IPv6" } else { "IPv4" });
    }
    families.into()
}
