//! The table of nodes.

use std::collections::BTreeSet;
use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_wire::kube::meta::null_default;

use crate::table::view::{self, Condition, Labels, Text, View, or};
use crate::table::{Cells, Column, Table, duration};
use crate::versions::since;

pub(super) const TABLE: Table = Table::borrowed(COLUMNS, |text, now| view::read::<NodeView<'_>>(text, now));

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Status"),
    Column::string("Roles"),
    Column::AGE,
    Column::string("Version"),
    Column::string("Internal-IP").wide(),
    Column::string("External-IP").wide(),
    Column::string("OS-Image").wide(),
    Column::string("Kernel-Version").wide(),
    Column::string("Container-Runtime").wide(),
];

#[json_view]
struct NodeView<'a> {
    metadata: NodeMeta<'a>,
    spec: NodeSpec,
    status: NodeStatus<'a>,
}

impl NodeView<'_> {
    fn status(&self) -> String {
        let ready = self.status.conditions.iter().find(|condition| &*condition.kind == "Ready");
        let mut status = match ready {
            Some(ready) if &*ready.status == "True" => "Ready",
            Some(_) => "NotReady",
            None => "Unknown",
        }
        .to_owned();
        if self.spec.unschedulable {
            status.push_str(",SchedulingDisabled");
        }
        status
    }

    fn roles(&self) -> String {
        let mut roles = BTreeSet::new();
        for (key, value) in &self.metadata.labels {
            match key.strip_prefix("node-role.kubernetes.io/") {
                Some(role) if !role.is_empty() => drop(roles.insert(role)),
                None if &**key == "kubernetes.io/role" && !value.is_empty() => drop(roles.insert(value)),
                _ => {}
            }
        }
        let roles: Vec<&str> = roles.into_iter().collect();
        or(&roles.join(","), "<none>").to_owned()
    }

    fn address(&self, kind: &str) -> &str {
        let found = self.status.addresses.iter().find(|address| &*address.kind == kind);
        found.map_or("<none>", |found| &found.address)
    }
}

impl<'a> View<'a> for NodeView<'a> {
    fn cells(&self, now: SystemTime) -> Cells {
        let info = &self.status.node_info;
        let mut kernel = or(&info.kernel_version, "<unknown>").to_owned();
        if !info.architecture.is_empty() && since(36) {
            kernel = format!("{kernel} ({})", info.architecture);
        }
        vec![
            (&self.metadata.name).into(),
            self.status().into(),
            self.roles().into(),
            duration::since(self.metadata.creation_timestamp.as_deref(), now).into(),
            (&info.kubelet_version).into(),
            self.address("InternalIP").into(),
            self.address("ExternalIP").into(),
            or(&info.os_image, "<unknown>").into(),
            kernel.into(),
            or(&info.container_runtime_version, "<unknown>").into(),
        ]
    }
}

#[json_view]
struct NodeMeta<'a> {
    name: Text<'a>,
    creation_timestamp: Option<Text<'a>>,
    #[serde(deserialize_with = "null_default")]
    labels: Labels<'a>,
}

#[json_view]
struct NodeSpec {
    unschedulable: bool,
}

#[json_view]
struct NodeStatus<'a> {
    conditions: Vec<Condition<'a>>,
    addresses: Vec<NodeAddress<'a>>,
    node_info: NodeInfo<'a>,
}

#[json_view]
struct NodeAddress<'a> {
    #[serde(rename = "type")]
    kind: Text<'a>,
    address: Text<'a>,
}

#[json_view]
struct NodeInfo<'a> {
    kubelet_version: Text<'a>,
    os_image: Text<'a>,
    kernel_version: Text<'a>,
    container_runtime_version: Text<'a>,
    architecture: Text<'a>,
}
