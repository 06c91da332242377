//! NetworkPolicy: the traffic that pods may receive and send.

use kelson_tree::{Map, Value, json};

use crate::strategy::{Generation, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::{cidr, each, optional, port_number, port_or_name, present, supported};
use crate::validate::read::{child, int, list, text};
use crate::validate::selector::label_selector;
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, network};
use crate::versions::since;

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Spec,
    counts_empty_collections: true,
    defaults: &[("NetworkPolicySpec", default_policy_types)],
    validate_spec,
    warn_write: warn,
    table: Table::new(COLUMNS),
    ..Strategy::new("networking.k8s.io/v1", "NetworkPolicy")
};

/// A policy without types applies to incoming traffic, and to outgoing traffic if it has rules for it.
fn default_policy_types(spec: &mut Map) {
    if spec.get("policyTypes").and_then(Value::as_array).is_none_or(Vec::is_empty) {
        let has_egress = spec.get("egress").and_then(Value::as_array).is_some_and(|rules| !rules.is_empty());
        let types = if has_egress { json!(["Ingress", "Egress"]) } else { json!(["Ingress"]) };
        spec.insert("policyTypes".into(), types);
    }
}

/// The rules of a NetworkPolicy.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    label_selector(child(spec, "podSelector"), &path.field("podSelector"), errors);
    for (name, peers) in [("ingress", "from"), ("egress", "to")] {
        for (rule, path) in path.field(name).items(list(spec, name)) {
            each(rule, "ports", network_port, &path, errors);
            each(rule, peers, network_peer, &path, errors);
        }
    }
    let types_path = path.field("policyTypes");
    let types = list(spec, "policyTypes");
    if types.len() > 2 {
        return errors.invalid(&types_path, types.to_vec(), "may not specify more than two policyTypes");
    }
    for (at, kind) in types.iter().enumerate().filter(|(_, kind)| *kind != "Ingress" && *kind != "Egress") {
        errors.not_supported(&types_path.index(at), kind.clone(), &["Ingress", "Egress"]);
    }
}

fn network_port(port: &Value, path: &Path<'_>, errors: &mut Errors) {
    supported(port, "protocol", &["TCP", "UDP", "SCTP"], path, errors);
    if port.get("port").is_some() {
        port_or_name(port.get("port"), &path.field("port"), errors);
    }
    let (Some(end), path) = (int(port, "endPort"), path.field("endPort")) else { return };
    match port.get("port").map(Value::as_i64) {
        None => errors.invalid(&path, end, "may not be specified when `port` is not specified"),
        Some(None) => errors.invalid(&path, end, "may not be specified when `port` is non-numeric"),
        Some(Some(first)) => {
            if end < first {
                errors.invalid(&path, if since(37) { end } else { first }, "must be greater than or equal to `port`");
            }
            port_number(end, &path, errors);
        }
    }
}

fn network_peer(peer: &Value, path: &Path<'_>, errors: &mut Errors) {
    let selectors = ["podSelector", "namespaceSelector"];
    for name in selectors {
        optional(peer, name, label_selector, path, errors);
    }
    let has_selector = selectors.iter().any(|name| peer.get(name).is_some());
    match peer.get("ipBlock") {
        None if !has_selector => errors.required(path, "must specify a peer"),
        None => {}
        Some(block) => {
            ip_block(block, &path.field("ipBlock"), errors);
            if has_selector {
                errors.forbidden(path, "may not specify both ipBlock and another peer");
            }
        }
    }
}

/// A range and its exceptions. An exception that does not parse, or lies elsewhere, would except nothing.
fn ip_block(block: &Value, path: &Path<'_>, errors: &mut Errors) {
    present(block, "cidr", path, errors);
    let range = text(block, "cidr");
    if !range.is_empty() {
        cidr(range, &path.field("cidr"), errors);
    }
    let Some(network) = network::sloppy_cidr(range) else { return };
    let path = path.field("except");
    for (at, except) in list(block, "except").iter().filter_map(Value::as_str).enumerate() {
        cidr(except, &path.index(at), errors);
        let Some(excepted) = network::sloppy_cidr(except) else { continue };
        if !network.contains(&excepted.network()) || excepted.prefix_len() <= network.prefix_len() {
            errors.invalid(&path.index(at), except, "must be a strict subset of `cidr`");
        }
    }
}

fn warn(policy: &Value, warnings: &mut Warnings) {
    for (rules, peers) in [("ingress", "from"), ("egress", "to")] {
        for (rule_at, rule) in list(child(policy, "spec"), rules).iter().enumerate() {
            for (at, peer) in list(rule, peers).iter().enumerate() {
                let name = format!("spec.{rules}[{rule_at}].{peers}[{at}].ipBlock");
                let block = child(peer, "ipBlock");
                let path = Path::ROOT.field(&name);
                network::warn_cidr(text(block, "cidr"), &path.field("cidr"), warnings);
                for (at, except) in list(block, "except").iter().filter_map(Value::as_str).enumerate() {
                    network::warn_cidr(except, &path.field("except").index(at), warnings);
                }
            }
        }
    }
}

const COLUMNS: &[Column] =
    &[Column::NAME, Column::string("Pod-Selector").with(|row| row.selector("/spec/podSelector")), Column::AGE];
