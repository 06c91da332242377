//! Nodes and the network in the forms of Docker's API, with the fields that have a counterpart.

use std::collections::BTreeMap;

use kelson_clusters::test_cluster::Ipv6Ranges;
use kelson_common::cidr::{self, IpNet};
use kelson_vm::{KindNetwork, MemberRecord, MemberRole, NetworkMember};
use serde_json::{Map, Value, json};

use super::nodes::{NETWORK, Nodes, SHORT_ID};

/// What a node shows as its image.
pub const IMAGE: &str = "kindest/node";

pub fn network_id() -> String {
    MemberRecord { name: NETWORK.into(), ..MemberRecord::default() }.id()
}

/// Whether a name or identifier is that of Kelson's network.
pub fn is_own_network(word: &str) -> bool {
    word == NETWORK || (word.len() >= SHORT_ID && network_id().starts_with(word))
}

/// The labels that kind gives to the container of a node.
pub fn labels(node: &NetworkMember) -> BTreeMap<&'static str, &str> {
    let MemberRole::Node { cluster, is_control_plane, .. } = &node.record.role else { return BTreeMap::new() };
    let role = if *is_control_plane { "control-plane" } else { "worker" };
    BTreeMap::from([("io.x-k8s.kind.cluster", cluster.as_str()), ("io.x-k8s.kind.role", role)])
}

/// The entry `kind` of a member's `NetworkSettings.Networks`.
pub fn endpoint(network: &KindNetwork, member: &NetworkMember) -> Value {
    let address = network.address(member.slot);
    let ipv6 = |address| network.ipv6_address(address).map(|address| address.to_string()).unwrap_or_default();
    json!({
        "NetworkID": network_id(),
        "Gateway": network.gateway(),
        "IPAddress": address,
        "IPPrefixLen": network.subnet.prefix_len(),
        "IPv6Gateway": ipv6(network.gateway()),
        "GlobalIPv6Address": ipv6(address),
        "GlobalIPv6PrefixLen": if network.has_ipv6 { Ipv6Ranges::NODES.prefix_len() } else { 0 },
        "MacAddress": KindNetwork::hardware_address(address),
        "DNSNames": [member.record.name],
    })
}

/// The entry for a node's interface in a network of Docker.
fn further_endpoint(interface: &MemberRecord) -> Value {
    let MemberRole::Interface { addresses } = &interface.role else { return Value::Null };
    let of_family = |is_ipv4: bool| {
        let mut ranges = addresses.iter().filter_map(|address| cidr::parse(address));
        let range = ranges.find(|range| matches!(range, IpNet::V4(_)) == is_ipv4);
        range.map(|range| (range.addr().to_string(), range.prefix_len())).unwrap_or_default()
    };
    let ipv4 = of_family(true);
    let ipv6 = of_family(false);
    json!({"IPAddress": ipv4.0, "IPPrefixLen": ipv4.1, "GlobalIPv6Address": ipv6.0, "GlobalIPv6PrefixLen": ipv6.1})
}

/// A node's endpoints by the names of their networks.
pub fn endpoints(nodes: &Nodes, node: &NetworkMember) -> Map<String, Value> {
    let own = node.is_connected.then(|| (NETWORK.to_owned(), endpoint(&nodes.0, node)));
    let further = nodes.interfaces(node).into_iter().map(|one| (one.name.clone(), further_endpoint(one)));
    own.into_iter().chain(further).collect()
}

pub fn node(nodes: &Nodes, node: &NetworkMember) -> Value {
    let process = match node.record.role {
        MemberRole::Node { process, .. } => process,
        _ => None,
    };
    json!({
        "Id": node.record.id(),
        "Name": format!("/{}", node.record.name),
        "State": {
            "Status": if process.is_some() { "running" } else { "created" },
            "Running": process.is_some(),
            "Paused": false,
            "Restarting": false,
            "Pid": process.unwrap_or(0),
        },
        "Config": {"Hostname": node.record.name, "Image": IMAGE, "Labels": labels(node)},
        "HostConfig": {"NetworkMode": NETWORK, "Privileged": true},
        "NetworkSettings": {
            // As for each container outside of Docker's default network.
            "IPAddress": "",
            "SandboxKey": process.map(|process| format!("/proc/{process}/ns/net")).unwrap_or_default(),
            "Networks": endpoints(nodes, node),
        },
    })
}

pub fn network(network: &KindNetwork) -> Value {
    let mut ranges = vec![json!({"Subnet": network.subnet.to_string(), "Gateway": network.gateway()})];
    let gateway = network.ipv6_address(network.gateway());
    ranges.extend(gateway.map(|gateway| json!({"Subnet": Ipv6Ranges::NODES.to_string(), "Gateway": gateway})));

    let is_listed = |member: &&NetworkMember| {
        member.is_connected && matches!(member.record.role, MemberRole::Node { .. } | MemberRole::Container { .. })
    };
    let entry = |member: &NetworkMember| {
        let address = network.address(member.slot);
        let ipv6 = network.ipv6_address(address).map(|ipv6| format!("{ipv6}/{}", Ipv6Ranges::NODES.prefix_len()));
        let fields = json!({
            "Name": member.record.name,
            "MacAddress": KindNetwork::hardware_address(address),
            "IPv4Address": format!("{address}/{}", network.subnet.prefix_len()),
            "IPv6Address": ipv6.unwrap_or_default(),
        });
        (member.record.id(), fields)
    };
    let containers: Map<String, Value> = network.members.iter().filter(is_listed).map(entry).collect();

    json!({
        "Name": NETWORK,
        "Id": network_id(),
        "Scope": "local",
        "Driver": "bridge",
        "EnableIPv4": true,
        "EnableIPv6": network.has_ipv6,
        "Internal": false,
        "IPAM": {"Driver": "default", "Config": ranges},
        "Containers": containers,
        "Options": {"com.docker.network.bridge.name": KindNetwork::BRIDGE, "com.docker.network.driver.mtu": "1500"},
        "Labels": {},
    })
}
