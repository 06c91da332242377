//! Writes a plan into the kernel: routes, and the VXLAN link with its neighbours.
//!
//! The link has the first address of each range of the node, which no pod gets, and a hardware address derived from
//! one. So all entries for another node follow from its Node, and nothing is learned or flooded. In IPv4, packets leave
//! from the port at which they are received, so that a NAT takes those of other nodes for answers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Result;
use kelson_common::cidr;
use kelson_objects::json_object;

use super::addresses::IpFamily;
use super::plan::{LinkId, NetworkPlan, VxlanEndpoint};
use crate::programs::NodePrograms;

/// Protocol number that marks the routes to pods. `rt_protos` of iproute2 does not assign it.
const PROTOCOL: &str = "107";
const LINK: &str = "kelson-vxlan";
/// The network identifier. flannel has 1, and Calico 4096.
const VNI: u32 = 107;
/// Where a packet has it, as nftables counts the bits from the UDP header on.
const VNI_FIELD: &str = "@th,96,24";
/// Bytes of the headers that VXLAN adds.
const IPV4_OVERHEAD: u64 = 50;
const IPV6_OVERHEAD: u64 = 70;
/// The table of nftables that accepts VXLAN only from nodes, and sets its source port.
const TABLE: &str = "kelson_vxlan";

/// A link or a route, as `ip -json` prints it.
#[json_object]
struct Listed {
    ifname: String,
    ifalias: String,
    mtu: Option<u64>,
    dst: String,
    gateway: String,
    dev: String,
}

async fn listed(programs: &NodePrograms, arguments: &[&str]) -> Result<Vec<Listed>> {
    let text = programs.run("ip", &[&["-json"], arguments].concat(), "").await?;
    Ok(serde_json::from_str(&text).unwrap_or_default())
}

/// Runs all commands, also after one has failed.
async fn batch(programs: &NodePrograms, program: &str, commands: &str) -> Result<()> {
    match commands {
        "" => Ok(()),
        _ => programs.run(program, &["-force", "-batch", "-"], commands).await.map(drop),
    }
}

/// The largest packet of a pod that fits into VXLAN on the link with `address`, in bytes.
pub async fn pod_mtu(programs: &NodePrograms, address: IpAddr) -> u64 {
    let links = listed(programs, &["address", "show", "to", &address.to_string()]).await.unwrap_or_default();
    let mtu = links.iter().filter(|link| link.ifname() != "lo").find_map(Listed::mtu);
    mtu.unwrap_or(1500).saturating_sub(IpFamily::of(address).choose(IPV4_OVERHEAD, IPV6_OVERHEAD))
}

/// Makes the kernel's state that of the plan.
///
/// # Errors
/// The first failure. The ways to other nodes are set nevertheless.
pub async fn apply(programs: &NodePrograms, plan: &NetworkPlan) -> Result<()> {
    let mut routes = String::new();
    // The ranges of a node share one entry.
    let mut entries = BTreeSet::new();
    let mut present = Vec::new();
    for family in plan.ranges.iter().map(IpFamily::of_range) {
        present.extend(listed(programs, &[family.choose("-4", "-6"), "route", "show", "protocol", PROTOCOL]).await?);
    }
    for route in present {
        let (Some(range), Ok(gateway)) = (cidr::parse(route.dst()), route.gateway().parse()) else { continue };
        if !plan.routes.contains_key(&range) && !plan.tunnels.contains_key(&range) {
            routes += &format!("route delete {range} protocol {PROTOCOL}\n");
        }
        let link = LinkId::of_next_hop(gateway);
        if route.dev() == LINK && plan.tunnels.get(&range).is_none_or(|endpoint| endpoint.link != link) {
            routes += &format!("neighbour delete {gateway} dev {LINK}\n");
            // This sorts before a `replace` for a node that has taken over the address.
            entries.insert(format!("fdb delete {} dev {LINK} self\n", link.hardware_address()));
        }
    }
    for (range, address) in &plan.routes {
        routes += &format!("route replace {range} via {address} protocol {PROTOCOL}\n");
    }
    for (range, endpoint) in &plan.tunnels {
        let gateway = endpoint.link.next_hop(IpFamily::of_range(range));
        let hardware = endpoint.link.hardware_address();
        let address = endpoint.address.ip();
        let port = endpoint.address.port();
        entries.insert(format!("fdb replace {hardware} dev {LINK} self permanent dst {address} port {port}\n"));
        routes += &format!("neighbour replace {gateway} lladdr {hardware} dev {LINK} nud permanent\n");
        routes += &format!("route replace {range} via {gateway} dev {LINK} onlink protocol {PROTOCOL}\n");
    }
    let linked = match plan.endpoint {
        Some(endpoint) => add_vxlan(programs, plan, endpoint).await,
        None => Ok(()),
    };
    let entries = String::from_iter(entries);
    linked.and(batch(programs, "bridge", &entries).await).and(batch(programs, "ip", &routes).await)
}

/// Creates the link, unless it exists with these settings, and restricts its port.
async fn add_vxlan(programs: &NodePrograms, plan: &NetworkPlan, endpoint: VxlanEndpoint) -> Result<()> {
    let address = endpoint.address.ip();
    let port = endpoint.address.port();
    let senders: BTreeSet<String> = plan.tunnels.values().map(|other| other.address.ip().to_string()).collect();
    // The link listens only in the family of its address.
    let others = match senders.is_empty() {
        true => String::new(),
        false => format!("{} saddr != {{ {} }}", IpFamily::of(address).keyword(), Vec::from_iter(senders).join(", ")),
    };
    let mut chains =
        format!("chain input {{\n type filter hook input priority filter - 1;\n udp dport {port} {others} drop\n}}\n");
    let mut options = format!("id {VNI} local {address} dstport {port} nolearning");
    if address.is_ipv4() {
        // A range of source ports must have two, and some kernels use its end as well. The rule moves those packets to
        // the first port. It could not correct an outer checksum, which only IPv4 may omit. nftables adjusts even an
        // omitted one unless the inner checksum is offloaded, so the rule clears it again.
        let end = port.saturating_add(1);
        chains += &format!(
            "chain output {{\n type filter hook output priority raw;\n \
             udp sport {end} {VNI_FIELD} {VNI} udp sport set {port} udp checksum set 0\n}}\n"
        );
        options += &format!(" srcport {port} {end} noudpcsum");
    }
    programs.replace_table(TABLE, &chains).await?;

    let mtu = pod_mtu(programs, address).await;
    let own: String = plan.ranges.iter().map(|range| format!("{},", range.network())).collect();
    let alias = format!("{own}{},{mtu}", endpoint.address);
    let present = listed(programs, &["link", "show", LINK]).await.unwrap_or_default();
    let mut commands = String::new();
    if present.first().is_none_or(|link| link.ifalias() != alias) {
        commands.extend(present.first().map(|_| format!("link delete {LINK}\n")));
        let hardware = endpoint.link.hardware_address();
        commands += &format!("link add {LINK} address {hardware} mtu {mtu} type vxlan {options}\n");
    }
    for range in &plan.ranges {
        let suffix = IpFamily::of_range(range).choose("/32", "/128 nodad");
        commands += &format!("address replace {}{suffix} dev {LINK}\n", range.network());
    }
    commands += &format!("link set {LINK} up alias {alias}\n");
    batch(programs, "ip", &commands).await
}

/// Removes the VXLAN link with its routes and its table.
///
/// # Errors
/// `nft` fails.
pub async fn remove_vxlan(programs: &NodePrograms) -> Result<()> {
    // It may not exist.
    let _ = programs.run("ip", &["link", "delete", LINK], "").await;
    programs.replace_table(TABLE, "").await
}

/// Removes all that [`apply`] makes.
///
/// # Errors
/// `ip` or `nft` fails.
pub async fn remove(programs: &NodePrograms) -> Result<()> {
    programs.run("ip", &["route", "flush", "protocol", PROTOCOL], "").await?;
    // The machine may lack IPv6.
    let _ = programs.run("ip", &["-6", "route", "flush", "protocol", PROTOCOL], "").await;
    remove_vxlan(programs).await
}
