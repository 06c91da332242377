//! What `kubectl get services` shows.

use std::collections::BTreeSet;
use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_wire::kube::meta::null_default;

use crate::table::network::{AddressView, PortView};
use crate::table::view::{self, Labels, Meta, Text, View, format_labels, or};
use crate::table::{Cells, Column, Table};

pub(super) const TABLE: Table = Table::borrowed(COLUMNS, |text, now| view::read::<ServiceView<'_>>(text, now));

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Type"),
    Column::string("Cluster-IP"),
    Column::string("External-IP"),
    Column::string("Port(s)"),
    Column::AGE,
    Column::string("Selector").wide(),
];

#[json_view]
struct ServiceView<'a> {
    metadata: Meta<'a>,
    spec: ServiceSpec<'a>,
    status: ServiceStatus<'a>,
}

impl ServiceView<'_> {
    fn external_ip(&self) -> String {
        let mut addresses: Vec<&str> = match &*self.spec.kind {
            "ExternalName" => return self.spec.external_name.to_string(),
            "ClusterIP" | "NodePort" => Vec::new(),
            "LoadBalancer" => {
                let ingress = self.status.load_balancer.ingress.iter();
                let names = ingress.map(|ingress| or(&ingress.ip, &ingress.hostname)).filter(|name| !name.is_empty());
                names.collect::<BTreeSet<_>>().into_iter().collect()
            }
            _ => return "<unknown>".to_owned(),
        };
        addresses.extend(self.spec.external_ips.iter().map(|ip| &**ip));
        let none = if &*self.spec.kind == "LoadBalancer" { "<pending>" } else { "<none>" };
        or(&addresses.join(","), none).to_owned()
    }

    fn ports(&self) -> String {
        let port = |port: &PortView<'_>| {
            let number = port.port.unwrap_or_default();
            match port.node_port {
                0 => format!("{number}/{}", port.protocol),
                node_port => format!("{number}:{node_port}/{}", port.protocol),
            }
        };
        or(&self.spec.ports.iter().map(port).collect::<Vec<_>>().join(","), "<none>").to_owned()
    }
}

impl<'a> View<'a> for ServiceView<'a> {
    fn cells(&self, now: SystemTime) -> Cells {
        let ip = self.spec.cluster_ips.first().map_or(&*self.spec.cluster_ip, |ip| ip);
        vec![
            (&self.metadata.name).into(),
            (&self.spec.kind).into(),
            or(ip, "<none>").into(),
            self.external_ip().into(),
            self.ports().into(),
            self.metadata.age(now).into(),
            format_labels(&self.spec.selector).into(),
        ]
    }
}

#[json_view]
struct ServiceSpec<'a> {
    #[serde(rename = "type")]
    kind: Text<'a>,
    #[serde(rename = "clusterIP")]
    cluster_ip: Text<'a>,
    #[serde(rename = "clusterIPs")]
    cluster_ips: Vec<Text<'a>>,
    #[serde(rename = "externalIPs")]
    external_ips: Vec<Text<'a>>,
    external_name: Text<'a>,
    ports: Vec<PortView<'a>>,
    #[serde(deserialize_with = "null_default")]
    selector: Labels<'a>,
}

#[json_view]
struct ServiceStatus<'a> {
    load_balancer: LoadBalancer<'a>,
}

#[json_view]
struct LoadBalancer<'a> {
    ingress: Vec<AddressView<'a>>,
}
