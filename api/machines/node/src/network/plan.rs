//! Decides how this node reaches the pods of each other node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use kelson_common::cidr::IpNet;

use super::addresses::IpFamily;
use super::nat::Exemption;
use crate::objects::{EXTERNAL_ADDRESS, NAT_ADDRESS, NodeView, VXLAN_PORT};

/// The link-local prefix of the next hops in IPv6. The first address of a range would not do: the kernel refuses it as
/// a next hop while a route through another link covers it.
const NEXT_HOPS: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0x6b, 0, 0);

/// Identifies the VXLAN link of a node: the first address of its IPv4 range, or else the last 32 bits of its IPv6
/// prefix. The prefixes of a cluster differ in at most their last 16 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId(u32);

impl LinkId {
    fn of(node: &NodeView) -> Option<LinkId> {
        // IPv4 sorts first.
        Some(match node.pod_ranges().min()? {
            IpNet::V4(range) => LinkId(range.network().to_bits()),
            IpNet::V6(range) => {
                let prefix = range.network().to_bits().checked_shr(128 - u32::from(range.prefix_len()))?;
                LinkId::of_next_hop(Ipv6Addr::from(prefix).into())
            }
        })
    }

    pub fn of_next_hop(address: IpAddr) -> LinkId {
        match address {
            IpAddr::V4(address) => LinkId(address.to_bits()),
            IpAddr::V6(address) => {
                let [.., a, b, c, d] = address.octets();
                LinkId(u32::from_be_bytes([a, b, c, d]))
            }
        }
    }

    pub fn next_hop(self, family: IpFamily) -> IpAddr {
        family.choose(Ipv4Addr::from(self.0).into(), Ipv6Addr::from(NEXT_HOPS.to_bits() | u128::from(self.0)).into())
    }

    pub fn hardware_address(self) -> String {
        let [a, b, c, d] = self.0.to_be_bytes();
        format!("02:6b:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
    }
}

/// Where a node receives VXLAN. It has the cluster's primary family, and carries both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VxlanEndpoint {
    pub address: SocketAddr,
    pub link: LinkId,
}

#[derive(Debug, PartialEq, Eq)]
pub struct NetworkPlan {
    /// The address ranges of this node's pods, in the families in which it has an address.
    pub ranges: Vec<IpNet>,
    /// `None` if this node does not use VXLAN.
    pub endpoint: Option<VxlanEndpoint>,
    pub is_behind_nat: bool,
    /// Ranges with the address of their node, which must be in the same network segment.
    pub routes: BTreeMap<IpNet, IpAddr>,
    /// Ranges with the endpoint of their node.
    pub tunnels: BTreeMap<IpNet, VxlanEndpoint>,
}

/// Simulated nodes have loopback addresses, and no routes.
fn address_in(node: &NodeView, family: IpFamily) -> Option<IpAddr> {
    family.find(node.addresses()).filter(|address| !address.is_loopback())
}

impl NetworkPlan {
    /// `None` until the own Node has an address and a range. `port` is that of VXLAN, if this node uses it.
    pub fn new(nodes: &[Arc<NodeView>], name: &str, port: Option<u16>) -> Option<NetworkPlan> {
        let own = nodes.iter().find(|node| &*node.metadata.name == name)?;
        let is_usable = |range: &IpNet| address_in(own, IpFamily::of_range(range)).is_some();
        let ranges: Vec<IpNet> = own.pod_ranges().filter(is_usable).collect();
        let primary = IpFamily::of_range(ranges.first()?);
        let own_address = address_in(own, primary)?;
        let own_link = LinkId::of(own)?;
        let annotated = |node: &NodeView, name: &str| primary.find(node.annotation::<IpAddr>(name));
        let own_nat = annotated(own, NAT_ADDRESS);
        let mut plan = NetworkPlan {
            ranges,
            endpoint: port.map(|port| VxlanEndpoint { address: SocketAddr::new(own_address, port), link: own_link }),
            is_behind_nat: own_nat.is_some(),
            routes: BTreeMap::new(),
            tunnels: BTreeMap::new(),
        };

        for node in nodes {
            let (Some(link), Some(address)) = (LinkId::of(node), address_in(node, primary)) else { continue };
            if link == own_link || address == own_address {
                continue;
            }

            // Both sides decide alike: VXLAN if both have it, and own addresses if no NAT is between them.
            let ranges = node.pod_ranges().filter(is_usable);
            let Some(port) = port.and(node.annotation::<u16>(VXLAN_PORT)).filter(|port| *port != 0) else {
                let route = |range| Some((range, address_in(node, IpFamily::of_range(&range))?));
                plan.routes.extend(ranges.filter_map(route));
                continue;
            };
            let nat = annotated(node, NAT_ADDRESS);
            let public = annotated(node, EXTERNAL_ADDRESS).or(nat).filter(|_| nat != own_nat);
            let endpoint = VxlanEndpoint { address: SocketAddr::new(public.unwrap_or(address), port), link };
            plan.tunnels.extend(ranges.map(|range| (range, endpoint)));
        }
        Some(plan)
    }

    /// The packets from one of this node's ranges to the pods of other nodes.
    pub fn exemptions(&self, source: &IpNet) -> BTreeSet<Exemption> {
        let ranges = self.routes.keys().chain(self.tunnels.keys());
        let ranges = ranges.filter(|range| IpFamily::of_range(range) == IpFamily::of_range(source));
        ranges.map(|range| Exemption { source: source.to_string(), destination: Some(range.to_string()) }).collect()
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

    fn shown(routes: &BTreeMap<IpNet, IpAddr>) -> Vec<String> {
        routes.values().map(IpAddr::to_string).collect()
    }

    fn endpoints(plan: &NetworkPlan) -> Vec<String> {
        plan.tunnels.values().map(|endpoint| endpoint.address.to_string()).collect()
    }

    #[test]
    fn other_real_nodes_have_routes() {
        let plan = NetworkPlan::new(&nodes(), "1", None).unwrap();
        assert_eq!(shown(&plan.routes), ["192.0.2.1", "10.0.0.2", "10.0.0.3"]);
        let exemption = Exemption { source: "10.112.1.0/24".into(), destination: Some("10.112.0.0/24".into()) };
        let exemptions = plan.exemptions(&plan.ranges[0]);
        assert_eq!((exemptions.first(), exemptions.len()), (Some(&exemption), 3));
        assert_eq!(NetworkPlan::new(&nodes(), "new", None), None);
    }

    #[test]
    fn public_addresses_are_used_only_across_a_nat() {
        let outside = NetworkPlan::new(&nodes(), "0", Some(8472)).unwrap();
        assert_eq!(endpoints(&outside), ["203.0.113.1:8472", "203.0.113.1:8473"]);
        assert_eq!((shown(&outside.routes), outside.is_behind_nat), (vec!["192.0.2.2".into()], false));
        let inside = NetworkPlan::new(&nodes(), "2", Some(8472)).unwrap();
        assert_eq!(endpoints(&inside), ["198.51.100.1:8472", "10.0.0.3:8473"]);
        assert!(inside.is_behind_nat);
    }

    /// Node `number` of a cluster with these families, whose IPv6 ranges have the prefix length `prefix`.
    fn generated(number: u16, families: &[IpFamily], prefix: u8) -> Arc<NodeView> {
        let [high, low] = number.to_be_bytes();
        let first = Ipv6Addr::from((0xfd << 120) | (u128::from(number) << (128 - prefix)));
        let range = |family: &IpFamily| family.choose(format!("10.{high}.{low}.0/24"), format!("{first}/{prefix}"));
        let address = |family: &IpFamily| {
            let address = family.choose(format!("172.16.{high}.{low}"), format!("2001:db8::{number:x}"));
            json!({"type": "InternalIP", "address": address})
        };
        let node = json!({
            "metadata": {"name": number.to_string(), "annotations": {VXLAN_PORT: "8472"}},
            "spec": {"podCIDRs": Vec::from_iter(families.iter().map(range))},
            "status": {"addresses": Vec::from_iter(families.iter().map(address))},
        });
        Arc::new(serde_json::from_value(node).unwrap())
    }

    #[test]
    fn each_range_leads_to_the_link_that_its_node_has_made() {
        use IpFamily::{V4, V6};
        let orders = [&[V4][..], &[V6], &[V4, V6], &[V6, V4]];
        for (families, prefix) in orders.into_iter().flat_map(|order| (48..=120).map(move |prefix| (order, prefix))) {
            let nodes = [0, 1, 255, 256, 32_768, 65_535].map(|number| generated(number, families, prefix));
            let planned = |node: &NodeView, port| NetworkPlan::new(&nodes, &node.metadata.name, port).unwrap();
            let own = planned(&nodes[0], Some(8472));
            let routed = planned(&nodes[0], None);
            assert_eq!(BTreeSet::from_iter(own.tunnels.values().map(|endpoint| endpoint.link)).len(), 5);
            assert!(own.ranges.iter().all(|range| own.exemptions(range).len() == 5));

            for node in &nodes[1..] {
                let endpoint = planned(node, Some(8472)).endpoint.unwrap();
                assert_eq!(IpFamily::of(endpoint.address.ip()), families[0]);
                for (range, address) in node.pod_ranges().zip(node.addresses()) {
                    assert_eq!(own.tunnels[&range], endpoint);
                    assert_eq!(routed.routes[&range], address);
                    assert_eq!(LinkId::of_next_hop(endpoint.link.next_hop(IpFamily::of(address))), endpoint.link);
                }
            }
        }
    }
}
