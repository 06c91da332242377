//! Hints of endpoints, with which proxies prefer those in their own zone or on their own node.
//!
//! They follow `spec.trafficDistribution`, or an annotation that asks for Topology Aware Routing. The latter gives each
//! zone a share of the endpoints that matches its share of the allocatable CPU.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::routes::ZONE;
use crate::view::{Endpoint, EndpointHints, HintTarget, Node, Service, is_true};

/// Annotations that ask for Topology Aware Routing. The first one that is present decides.
const MODES: [&str; 2] = ["service.kubernetes.io/topology-aware-hints", "service.kubernetes.io/topology-mode"];
/// Labels of nodes whose CPU does not count.
const CONTROL_PLANE: [&str; 2] = ["node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"];
/// Highest expected load of an endpoint, relative to an even distribution.
const MAX_LOAD: f64 = 1.2;

/// Whether a Service asks for Topology Aware Routing.
pub(super) fn is_automatic(service: &Service) -> bool {
    let mode = MODES.iter().find_map(|name| service.metadata.annotations.get(*name));
    mode.is_some_and(|mode| mode == "Auto" || mode == "auto")
}

/// Sets the hints that `spec.trafficDistribution` asks for.
pub(super) fn prefer_close(service: &Service, endpoints: &mut [&mut Endpoint]) {
    let by_node = match service.spec.traffic_distribution.as_deref() {
        Some("PreferClose" | "PreferSameZone") => false,
        Some("PreferSameNode") => true,
        _ => return,
    };
    let targets = |name: Option<Box<str>>| name.map(|name| HintTarget { name }).into_iter().collect();
    for endpoint in endpoints.iter_mut().filter(|endpoint| endpoint.conditions.ready) {
        let node = endpoint.node_name.clone().filter(|_| by_node);
        let hints = EndpointHints { for_zones: targets(endpoint.zone.clone()), for_nodes: targets(node) };
        endpoint.hints = (hints != EndpointHints::default()).then(|| Box::new(hints));
    }
}

/// Returns the zone and the allocatable CPU of a node. `None` if the node does not count.
pub(super) fn capacity(node: &Node) -> Option<(&str, i64)> {
    let labels = &node.metadata.labels;
    let is_ready = is_true(&node.conditions, "Ready");
    let counts = is_ready && !CONTROL_PLANE.iter().any(|label| labels.contains_key(*label));
    counts.then(|| (labels.get(ZONE).map_or("", String::as_str), node.cpu))
}

/// Returns the number of endpoints that each zone should get, out of `count`.
fn shares(nodes: &[Arc<Node>], count: usize) -> Result<BTreeMap<&str, f64>, String> {
    let mut shares: BTreeMap<&str, f64> = BTreeMap::new();
    let mut is_complete = true;
    for (zone, cpu) in nodes.iter().filter_map(|node| capacity(node)) {
        is_complete &= !zone.is_empty() && cpu > 0;
        *shares.entry(zone).or_default() += cpu as f64;
    }
    if !is_complete || shares.len() < 2 {
        return Err("Insufficient Node information: allocatable CPU or zone not specified on one or more nodes".into());
    }
    let numbers = format!("({count} endpoints, {} zones)", shares.len());
    if shares.len() > count {
        return Err(format!("Insufficient number of endpoints {numbers}"));
    }
    let total: f64 = shares.values().sum();
    let mut required: f64 = 0.0;
    for share in shares.values_mut() {
        let even = *share / total * count as f64;
        let least = (even / MAX_LOAD).ceil();
        required += least;
        *share = even.max(least);
    }
    if required > count as f64 {
        let why = "Unable to allocate minimum required endpoints to each zone without exceeding overload threshold";
        return Err(format!("{why} {numbers}"));
    }
    Ok(shares)
}

/// Assigns the ready endpoints of one address family to zones, as many as possible to their own.
///
/// # Errors
/// Returns the reason if hints could overload an endpoint. None are set then.
pub(super) fn balance(nodes: &[Arc<Node>], endpoints: &mut [&mut Endpoint]) -> Result<(), String> {
    let mut ready: Vec<_> = endpoints.iter_mut().filter(|endpoint| endpoint.conditions.ready).collect();
    let mut lack = shares(nodes, ready.len())?;
    let zones: Option<Vec<Box<str>>> = ready.iter().map(|endpoint| endpoint.zone.clone()).collect();
    let mut zones = zones.ok_or("One or more endpoints do not have a zone specified")?;
    for zone in &zones {
        if let Some(lack) = lack.get_mut(&**zone) {
            *lack -= 1.0;
        }
    }
    // Each move reduces the largest surplus and the largest lack, as long as that brings the two closer to 0.
    loop {
        let entries = || lack.iter().map(|(zone, lack)| (*zone, *lack));
        let by_lack = |one: &(&str, f64), other: &(&str, f64)| one.1.total_cmp(&other.1);
        let Some((giver, taker)) = entries().min_by(by_lack).zip(entries().max_by(by_lack)) else { break };
        let smaller = taker.1.min(-giver.1);
        let larger = taker.1.max(-giver.1);
        let moved = zones.iter_mut().find(|zone| ***zone == *giver.0);
        let Some(moved) = moved.filter(|_| smaller >= 0.5 && larger >= 1.0) else { break };
        *moved = taker.0.into();
        lack.insert(giver.0, giver.1 + 1.0);
        lack.insert(taker.0, taker.1 - 1.0);
    }
    for (endpoint, name) in ready.iter_mut().zip(zones) {
        endpoint.hints = Some(Box::new(EndpointHints { for_zones: vec![HintTarget { name }], for_nodes: Vec::new() }));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn endpoints(zones: &str) -> Vec<Endpoint> {
        let endpoint = |zone: char| json!({"zone": zone, "nodeName": "n", "conditions": {"ready": zone != '-'}});
        serde_json::from_value(zones.chars().map(endpoint).collect()).unwrap()
    }

    /// Returns the hinted zones of endpoints in `zones`, with one node in each of the zones `a` and `b`.
    fn balanced(cpus: [&str; 2], zones: &str) -> Result<String, String> {
        let node = |(zone, cpu)| {
            let status = json!({"allocatable": {"cpu": cpu}, "conditions": [{"type": "Ready", "status": "True"}]});
            Arc::new(serde_json::from_value(json!({"metadata": {"labels": {ZONE: zone}}, "status": status})).unwrap())
        };
        let nodes: Vec<_> = ["a", "b"].into_iter().zip(cpus).map(node).collect();
        let mut endpoints = endpoints(zones);
        balance(&nodes, &mut endpoints.iter_mut().collect::<Vec<_>>())?;
        Ok(endpoints.iter().map(|one| one.hints.as_ref().map_or("-", |hints| &hints.for_zones[0].name)).collect())
    }

    #[test]
    fn traffic_distribution_gives_ready_endpoints_their_own_zone_and_node() {
        let hints = |distribution: Value| {
            let service = serde_json::from_value(json!({"spec": {"trafficDistribution": distribution}})).unwrap();
            let mut endpoints = endpoints("a-");
            prefer_close(&service, &mut endpoints.iter_mut().collect::<Vec<_>>());
            json!([endpoints[0].hints, endpoints[1].hints])
        };
        let zones = json!([{"name": "a"}]);
        let nodes = json!([{"name": "n"}]);
        assert_eq!(hints(Value::Null), json!([null, null]));
        assert_eq!(hints(json!("PreferClose")), json!([{"forZones": zones}, null]));
        assert_eq!(hints(json!("PreferSameNode")), json!([{"forZones": zones, "forNodes": nodes}, null]));
    }

    #[test]
    fn zones_get_endpoints_in_proportion_to_their_cpu() {
        assert_eq!(balanced(["4", "4"], "ab-").unwrap(), "ab-");
        assert_eq!(balanced(["4", "4"], "aaaa").unwrap(), "bbaa");
        assert_eq!(balanced(["2", "6"], "aabb").unwrap(), "babb");
        assert!(balanced(["4", "4"], "a").unwrap_err().starts_with("Insufficient number"));
        assert!(balanced(["4", "4"], "aab").unwrap_err().contains("overload"));
        assert!(balanced(["4", "0"], "ab").unwrap_err().starts_with("Insufficient Node"));
    }
}
