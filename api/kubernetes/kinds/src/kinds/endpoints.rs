//! Endpoints: the addresses behind a Service, in one object.

use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_tree::Value;

use crate::strategy::Strategy;
use crate::table::network::{AddressView, PortView, shorten};
use crate::table::view::{self, Meta, View};
use crate::table::{Cells, Column, Table};
use crate::validate::check::{PROTOCOLS, endpoint_ip, if_set, ip, maybe, named, one_of, port_number};
use crate::validate::read::{int, list, text};
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, format, network};

pub(crate) const STRATEGY: Strategy = Strategy {
    deprecated: Some(""),
    storage_path: Some("services/endpoints"),
    create_on_update: true,
    validate,
    warn_write: warn,
    table: Table::borrowed(COLUMNS, |text, now| view::read::<EndpointsView<'_>>(text, now)),
    ..Strategy::new("v1", "Endpoints")
};

/// The rules of an Endpoints object.
fn validate(object: &Value, errors: &mut Errors) {
    for (subset, path) in Path::ROOT.field("subsets").items(list(object, "subsets")) {
        if list(subset, "addresses").is_empty() && list(subset, "notReadyAddresses").is_empty() {
            errors.required(&path, "must specify `addresses` or `notReadyAddresses`");
        }
        for name in ["addresses", "notReadyAddresses"] {
            for (address, path) in path.field(name).items(list(subset, name)) {
                let value = text(address, "ip");
                ip(value, &path.field("ip"), errors);
                maybe(address, "hostname", format::dns_label, &path, errors);
                if_set(address, "nodeName", format::dns_subdomain, &path, errors);
                endpoint_ip(value, &path.field("ip"), errors);
            }
        }
        let ports = list(subset, "ports");
        let ports_path = path.field("ports");
        for (port, path) in ports_path.items(ports) {
            if ports.len() > 1 {
                named(port, "name", format::dns_label, &path, errors);
            } else {
                maybe(port, "name", format::dns_label, &path, errors);
            }
            port_number(int(port, "port").unwrap_or_default(), &path.field("port"), errors);
            one_of(port, "protocol", &PROTOCOLS, &path, errors);
            if_set(port, "appProtocol", format::qualified_name, &path, errors);
        }
    }
}

fn warn(endpoints: &Value, warnings: &mut Warnings) {
    if endpoints["metadata"]["labels"]["endpoints.kubernetes.io/managed-by"] == "endpoint-controller" {
        return;
    }
    for (subset, path) in Path::ROOT.field("subsets").items(list(endpoints, "subsets")) {
        for name in ["addresses", "notReadyAddresses"] {
            for (at, address) in list(subset, name).iter().enumerate() {
                network::warn_ip(text(address, "ip"), &path.field(name).index(at).field("ip"), warnings);
            }
        }
    }
}

const COLUMNS: &[Column] = &[Column::NAME, Column::string("Endpoints"), Column::AGE];

#[json_view]
struct EndpointsView<'a> {
    metadata: Meta<'a>,
    subsets: Vec<SubsetView<'a>>,
}

impl<'a> View<'a> for EndpointsView<'a> {
    fn cells(&self, now: SystemTime) -> Cells {
        let addresses = self.subsets.iter().flat_map(|subset| {
            let bare = subset.ports.is_empty().then_some(None);
            let ports = subset.ports.iter().map(|port| Some(port.port.unwrap_or_default())).chain(bare);
            ports.flat_map(|port| {
                subset.addresses.iter().map(move |address| match port {
                    None => address.ip.to_string(),
                    Some(port) if address.ip.contains(':') => format!("[{}]:{port}", address.ip),
                    Some(port) => format!("{}:{port}", address.ip),
                })
            })
        });
        let none = if self.subsets.is_empty() { "<none>" } else { "" };
        vec![(&self.metadata.name).into(), shorten(addresses, none).into(), self.metadata.age(now).into()]
    }
}

#[json_view]
struct SubsetView<'a> {
    addresses: Vec<AddressView<'a>>,
    ports: Vec<PortView<'a>>,
}
