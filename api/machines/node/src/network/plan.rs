//! Decides how this node reaches the pods of each other node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use kelson_common::cidr::Ipv4Net;

use super::ipv6::Ipv6Plan;
use super::nat::Exemption;
use crate::objects::{EXTERNAL_ADDRESS, NAT_ADDRESS, NodeView, VXLAN_PORT};

#[derive(Debug, PartialEq, Eq)]
pub struct NetworkPlan {
    /// The address range of this node's pods.
    pub range: Ipv4Net,
    /// Where this node receives VXLAN; `None` if it does not.
    pub endpoint: Option<SocketAddrV4>,
    pub is_behind_nat: bool,
    /// Ranges with the address of their node, which must be in the same network segment.
    pub routes: BTreeMap<Ipv4Net, Ipv4Addr>,
    /// Ranges with the VXLAN endpoint of their node.
    pub tunnels: BTreeMap<Ipv4Net, SocketAddrV4>,
    pub ipv6: Option<Ipv6Plan>,
}

/// Simulated nodes have loopback addresses, and no routes.
fn address(node: &NodeView) -> Option<Ipv4Addr> {
    match node.address()? {
        IpAddr::V4(address) if !address.is_loopback() => Some(address),
        _ => None,
    }
}

impl NetworkPlan {
    /// `None` until the own Node has an address and a range. `port` is that of VXLAN, if this node uses it.
    pub fn new(nodes: &[Arc<NodeView>], name: &str, port: Option<u16>) -> Option<NetworkPlan> {
        let own = nodes.iter().find(|node| &*node.metadata.name == name)?;
        let own_address = address(own)?;
        let own_nat = own.annotation::<Ipv4Addr>(NAT_ADDRESS);
        let mut plan = NetworkPlan {
            range: own.pod_range()?,
            endpoint: port.map(|port| SocketAddrV4::new(own_address, port)),
            is_behind_nat: own_nat.is_some(),
            routes: BTreeMap::new(),
            tunnels: BTreeMap::new(),
            ipv6: Ipv6Plan::new(nodes, own),
        };
        for node in nodes {
            let (Some(range), Some(address)) = (node.pod_range(), address(node)) else { continue };
            if range == plan.range || address == own_address {
                continue;
            }
            // Both sides decide alike: VXLAN if both have it, and own addresses if no NAT is between them.
            let Some(port) = port.and(node.annotation::<u16>(VXLAN_PORT)).filter(|port| *port != 0) else {
                plan.routes.insert(range, address);
                continue;
            };
            let nat = node.annotation(NAT_ADDRESS);
            let public = node.annotation(EXTERNAL_ADDRESS).or(nat).filter(|_| nat != own_nat);
            plan.tunnels.insert(range, SocketAddrV4::new(public.unwrap_or(address), port));
        }
        Some(plan)
    }

    /// The packets from this node's pods to those of other nodes.
    pub fn exemptions(&self) -> BTreeSet<Exemption> {
        let ranges = self.routes.keys().chain(self.tunnels.keys());
        ranges.map(|range| Exemption { source: self.range.to_string(), destination: range.to_string() }).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn nodes() -> Vec<Arc<NodeView>> {
        let node = |number: u8, address: &str, annotations: Value| {
            json!({
                "metadata": {"name": number.to_string(), "annotations": annotations},
                "spec": {"podCIDRs": [format!("10.112.{number}.0/24")]},
                "status": {"addresses": [{"type": "Hostname", "address": "x"}, {"type": "InternalIP", "address": address}]},
            })
        };
        let nodes = [
            node(0, "192.0.2.1", json!({VXLAN_PORT: "8472", EXTERNAL_ADDRESS: "198.51.100.1"})),
            node(1, "192.0.2.2", json!({})),
            node(2, "10.0.0.2", json!({VXLAN_PORT: "8472", NAT_ADDRESS: "203.0.113.1"})),
            node(3, "10.0.0.3", json!({VXLAN_PORT: "8473", NAT_ADDRESS: "203.0.113.1"})),
            node(4, "127.0.0.1", json!({})),
            json!({"metadata": {"name": "new"}}),
        ];
        nodes.into_iter().map(|node| Arc::new(serde_json::from_value(node).unwrap())).collect()
    }

    fn shown<T: ToString>(ways: &BTreeMap<Ipv4Net, T>) -> Vec<String> {
        ways.values().map(T::to_string).collect()
    }

    #[test]
    fn other_real_nodes_have_routes() {
        let plan = NetworkPlan::new(&nodes(), "1", None).unwrap();
        assert_eq!(shown(&plan.routes), ["192.0.2.1", "10.0.0.2", "10.0.0.3"]);
        let exemption = Exemption { source: "10.112.1.0/24".into(), destination: "10.112.0.0/24".into() };
        assert_eq!((plan.exemptions().first(), plan.exemptions().len()), (Some(&exemption), 3));
        assert_eq!(NetworkPlan::new(&nodes(), "new", None), None);
    }

    #[test]
    fn public_addresses_are_used_only_across_a_nat() {
        let outside = NetworkPlan::new(&nodes(), "0", Some(8472)).unwrap();
        assert_eq!(shown(&outside.tunnels), ["203.0.113.1:8472", "203.0.113.1:8473"]);
        assert_eq!((shown(&outside.routes), outside.is_behind_nat), (vec!["192.0.2.2".into()], false));
        let inside = NetworkPlan::new(&nodes(), "2", Some(8472)).unwrap();
        assert_eq!(shown(&inside.tunnels), ["198.51.100.1:8472", "10.0.0.3:8473"]);
        assert!(inside.is_behind_nat);
    }
}
