//! Questions about the spec of a Service.

use kelson_common::cidr::parse_ip_sloppy;
use kelson_tree::Value;

use crate::validate::read::{int, list, text};

/// A list of strings; empty if absent.
pub(super) fn texts<'a>(spec: &'a Value, name: &str) -> Vec<&'a str> {
    list(spec, name).iter().filter_map(Value::as_str).collect()
}

pub(super) fn is_headless(spec: &Value) -> bool {
    list(spec, "clusterIPs") == ["None"]
}

pub(super) fn has_cluster_ip(spec: &Value) -> bool {
    text(spec, "type") != "ExternalName"
}

/// Whether clients outside the cluster can reach it.
pub(super) fn is_external(spec: &Value) -> bool {
    match text(spec, "type") {
        "" | "ClusterIP" => !list(spec, "externalIPs").is_empty(),
        _ => may_have_node_ports(spec),
    }
}

pub(super) fn may_have_node_ports(spec: &Value) -> bool {
    matches!(text(spec, "type"), "LoadBalancer" | "NodePort")
}

pub(super) fn needs_health_port(spec: &Value) -> bool {
    text(spec, "type") == "LoadBalancer" && text(spec, "externalTrafficPolicy") == "Local"
}

/// The node port of each port that has one.
pub(super) fn node_ports(spec: &Value) -> std::collections::HashSet<i64> {
    list(spec, "ports").iter().filter_map(|port| int(port, "nodePort")).filter(|number| *number != 0).collect()
}

/// `IPv4` or `IPv6`.
pub(super) fn family_of(address: &str) -> &'static str {
    if parse_ip_sloppy(address).is_some_and(|address| address.to_canonical().is_ipv6()) { "IPv6" } else { "IPv4" }
}
