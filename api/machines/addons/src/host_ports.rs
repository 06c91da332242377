//! The host ports of pods. They are NAT rules, so a node does not find them among its listening sockets.

use kelson_objects::json_view;
use kelson_wire::kube::ObjectMeta;

kelson_node::keyed_views!(Pod);

#[json_view]
pub struct Pod {
    pub metadata: ObjectMeta,
    spec: PodSpec,
    status: PodStatus,
}

#[json_view]
struct PodSpec {
    node_name: String,
    containers: Vec<Container>,
    init_containers: Vec<Container>,
}

#[json_view]
struct Container {
    ports: Vec<ContainerPort>,
}

#[json_view]
struct ContainerPort {
    host_port: u16,
    protocol: String,
}

#[json_view]
struct PodStatus {
    phase: String,
}

impl Pod {
    /// Each as `PORT/PROTOCOL`.
    pub fn host_ports(&self) -> impl Iterator<Item = String> {
        let ports = self.spec.containers.iter().chain(&self.spec.init_containers).flat_map(|one| &one.ports);
        ports.filter(|port| port.host_port != 0).map(|port| format!("{}/{}", port.host_port, port.protocol))
    }

    pub fn runs_on(&self, node: &str) -> bool {
        self.spec.node_name == node && !matches!(self.status.phase.as_str(), "Succeeded" | "Failed")
    }
}
