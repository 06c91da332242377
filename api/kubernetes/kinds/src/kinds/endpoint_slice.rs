//! EndpointSlice: a part of the addresses behind a Service.

use std::collections::HashSet;
use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_tree::{Map, Value};

use crate::defaults::edit::{count_change, items_mut};
use crate::strategy::{Generation, Strategy};
use crate::table::network::{PortView, shorten};
use crate::table::view::{self, Meta, Text, View};
use crate::table::{Cells, Column, Table};
use crate::validate::check::{PROTOCOLS, bounded, endpoint_ip, if_set, ip, maybe, one_of, problems, supported, unique};
use crate::validate::read::{child, list, text};
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, format, network};

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Body,
    prepare_create: |slice| drop_topology(slice, &Value::Null),
    prepare_update: |slice, old| {
        count_change(slice, old, "endpoints");
        drop_topology(slice, old);
    },
    validate,
    immutable: &["addressType"],
    warn_create,
    warn_write: warn_addresses,
    table: Table::borrowed(COLUMNS, |text, now| view::read::<EndpointSliceView<'_>>(text, now)),
    ..Strategy::new("discovery.k8s.io/v1", "EndpointSlice")
};

/// `deprecatedTopology` cannot be written in this version. Changed endpoints lose it, and keep the node that it named.
fn drop_topology(slice: &mut Map, old: &Value) {
    fn node(endpoint: &Value) -> Option<&str> {
        endpoint["deprecatedTopology"][HOSTNAME].as_str()
    }
    const HOSTNAME: &str = "kubernetes.io/hostname";
    if slice.get("endpoints") == old.get("endpoints") {
        return;
    }
    let known: HashSet<&str> = list(old, "endpoints").iter().filter_map(node).collect();
    for endpoint in items_mut(slice, "endpoints") {
        let Some(topology) = endpoint.remove("deprecatedTopology") else { continue };
        let name = text(&topology, HOSTNAME);
        if known.contains(name) && format::dns_subdomain(name).is_empty() {
            endpoint.entry("nodeName").or_insert_with(|| name.into());
        }
    }
}

/// The rules of an EndpointSlice.
fn validate(object: &Value, errors: &mut Errors) {
    /// Bounds that the API documents.
    const ENDPOINTS: usize = 1000;
    const ADDRESSES: usize = 100;
    const PORTS: usize = 20_000;
    let root = Path::ROOT;
    one_of(object, "addressType", &["FQDN", "IPv4", "IPv6"], &root, errors);
    let ports_path = root.field("ports");
    let mut names = HashSet::new();
    for (port, path) in ports_path.items(bounded(list(object, "ports"), PORTS, &ports_path, errors)) {
        maybe(port, "name", format::dns_label, &path, errors);
        unique(text(port, "name"), &mut names, &path.field("name"), errors);
        supported(port, "protocol", &PROTOCOLS, &path, errors);
        if_set(port, "appProtocol", format::qualified_name, &path, errors);
    }
    let endpoints_path = root.field("endpoints");
    let endpoints = bounded(list(object, "endpoints"), ENDPOINTS, &endpoints_path, errors);
    for (endpoint, path) in endpoints_path.items(endpoints) {
        let addresses = list(endpoint, "addresses");
        let addresses_path = path.field("addresses");
        if addresses.is_empty() {
            errors.required(&addresses_path, "must contain at least 1 address");
        } else if addresses.len() > ADDRESSES {
            errors.too_many(&addresses_path, addresses.len(), ADDRESSES);
        }
        for (at, address) in addresses.iter().filter_map(Value::as_str).enumerate() {
            slice_address(address, text(object, "addressType"), at, &addresses_path, errors);
        }
        if_set(endpoint, "nodeName", format::dns_subdomain, &path, errors);
        if_set(endpoint, "hostname", format::dns_label, &path, errors);
        hints(child(endpoint, "hints"), &path.field("hints"), errors);
    }
}

fn hints(hints: &Value, path: &Path<'_>, errors: &mut Errors) {
    const MAX_HINTS: usize = 8;
    for (name, rule) in [("forZones", format::label_value as fn(&str) -> _), ("forNodes", format::dns_subdomain)] {
        let all = list(hints, name);
        let path = path.field(name);
        if all.len() > MAX_HINTS {
            return errors.too_many(&path, all.len(), MAX_HINTS);
        }
        for (at, hint) in all.iter().enumerate() {
            let name = text(hint, "name");
            let path = path.index(at);
            if all[..at].contains(hint) {
                errors.duplicate(&path.field("name"), name);
            }
            problems(rule(name), name, &path.field("name"), errors);
        }
    }
}

fn slice_address(address: &str, kind: &str, at: usize, path: &Path<'_>, errors: &mut Errors) {
    match kind {
        "IPv4" | "IPv6" => {
            let parse = if kind == "IPv4" { ip } else { network::canonical_ip };
            if let Some(parsed) = parse(address, &path.index(at), errors) {
                if parsed.is_ipv4() != (kind == "IPv4") {
                    errors.invalid(path, address, format!("must be an {kind} address"));
                }
                endpoint_ip(address, &path.index(at), errors);
            }
        }
        "FQDN" if address.is_empty() => errors.required(&path.index(at), ""),
        "FQDN" => domain_name(address.strip_suffix('.').unwrap_or(address), &path.index(at), errors),
        _ => {}
    }
}

fn domain_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    let found = format::dns_subdomain(name);
    if !found.is_empty() {
        errors.invalid(path, name, found.join(","));
    } else if !name.contains('.') {
        errors.invalid(path, name, "should be a domain with at least two segments separated by dots");
    } else if let Some(label) = name.split('.').find(|label| !format::dns_label(label).is_empty()) {
        errors.invalid(path, label, format::dns_label(label).join(","));
    }
}

fn warn_create(slice: &Value, warnings: &mut Warnings) {
    if slice["addressType"] == "FQDN" {
        warnings.push("spec.addressType: FQDN endpoints are deprecated");
    }
}

fn warn_addresses(slice: &Value, warnings: &mut Warnings) {
    let manager = text(&slice["metadata"]["labels"], "endpointslice.kubernetes.io/managed-by");
    if matches!(manager, "endpointslice-controller.k8s.io" | "endpointslicemirroring-controller.k8s.io") {
        return;
    }
    for (endpoint, path) in Path::ROOT.field("endpoints").items(list(slice, "endpoints")) {
        for (at, address) in list(endpoint, "addresses").iter().filter_map(Value::as_str).enumerate() {
            network::warn_ip(address, &path.field("addresses").index(at), warnings);
        }
    }
}

const COLUMNS: &[Column] =
    &[Column::NAME, Column::string("AddressType"), Column::string("Ports"), Column::string("Endpoints"), Column::AGE];

#[json_view]
struct EndpointSliceView<'a> {
    metadata: Meta<'a>,
    address_type: Text<'a>,
    endpoints: Vec<EndpointView<'a>>,
    ports: Vec<PortView<'a>>,
}

impl<'a> View<'a> for EndpointSliceView<'a> {
    fn cells(&self, now: SystemTime) -> Cells {
        let ports = self.ports.iter().map(|port| match (port.port, &port.name) {
            (Some(number), _) => number.to_string(),
            (None, Some(name)) => name.to_string(),
            (None, None) => "*".to_owned(),
        });
        let addresses = self.endpoints.iter().flat_map(|endpoint| endpoint.addresses.iter().map(Text::to_string));
        vec![
            (&self.metadata.name).into(),
            (&self.address_type).into(),
            shorten(ports, "<unset>").into(),
            shorten(addresses, "<unset>").into(),
            self.metadata.age(now).into(),
        ]
    }
}

#[json_view]
struct EndpointView<'a> {
    addresses: Vec<Text<'a>>,
}
