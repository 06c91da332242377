//! Writes a plan into the kernel: routes, and the VXLAN link with its neighbours.
//!
//! The link has the first address of the node's range, which no pod gets, and a hardware address derived from it. So
//! all entries for another node follow from its Node, and nothing is learned or flooded. Packets leave from the port at
//! which they are received, so that a NAT takes those of other nodes for answers.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddrV4};

use anyhow::Result;
use kelson_common::cidr::{self, Ipv4Net};
use kelson_objects::json_object;

use super::plan::NetworkPlan;
use crate::programs::NodePrograms;

/// Protocol number that marks the routes to pods. `rt_protos` of iproute2 does not assign it.
const PROTOCOL: &str = "107";
const LINK: &str = "kelson-vxlan";
/// The network identifier. flannel has 1, and Calico 4096.
const VNI: u32 = 107;
/// Where a packet has it, as nftables counts the bits from the UDP header on.
const VNI_FIELD: &str = "@th,96,24";
/// Bytes of the headers that VXLAN adds in IPv4.
const OVERHEAD: u64 = 50;
/// The table of nftables that accepts VXLAN only from nodes, and sets its source port.
const TABLE: &str = "kelson_vxlan";

/// A link or a route, as `ip -json` prints it.
#[json_object]
struct Listed {
    ifname: String,
    ifalias: String,
    mtu: Option<u64>,
    dst: String,
    dev: String,
}

fn hardware_address(range: &Ipv4Net) -> String {
    let [a, b, c, d] = range.network().octets();
    format!("02:6b:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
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
    mtu.unwrap_or(1500).saturating_sub(OVERHEAD)
}

/// Makes the kernel's state that of the plan.
///
/// # Errors
/// The first failure. The ways to other nodes are set nevertheless.
pub async fn apply(programs: &NodePrograms, plan: &NetworkPlan) -> Result<()> {
    let mut routes = String::new();
    let mut entries = String::new();
    for route in listed(programs, &["route", "show", "protocol", PROTOCOL]).await? {
        let Some(range) = cidr::parse_ipv4(route.dst()) else { continue };
        if !plan.routes.contains_key(&range) && !plan.tunnels.contains_key(&range) {
            routes += &format!("route delete {range} protocol {PROTOCOL}\n");
        }
        if route.dev() == LINK && !plan.tunnels.contains_key(&range) {
            routes += &format!("neighbour delete {} dev {LINK}\n", range.network());
            entries += &format!("fdb delete {} dev {LINK} self\n", hardware_address(&range));
        }
    }
    for (range, address) in &plan.routes {
        routes += &format!("route replace {range} via {address} protocol {PROTOCOL}\n");
    }
    for (range, endpoint) in &plan.tunnels {
        let gateway = range.network();
        let hardware = hardware_address(range);
        let address = endpoint.ip();
        let port = endpoint.port();
        entries += &format!("fdb replace {hardware} dev {LINK} self permanent dst {address} port {port}\n");
        routes += &format!("neighbour replace {gateway} lladdr {hardware} dev {LINK} nud permanent\n");
        routes += &format!("route replace {range} via {gateway} dev {LINK} onlink protocol {PROTOCOL}\n");
    }
    let linked = match plan.endpoint {
        Some(endpoint) => add_vxlan(programs, plan, endpoint).await,
        None => Ok(()),
    };
    linked.and(batch(programs, "bridge", &entries).await).and(batch(programs, "ip", &routes).await)
}

/// Creates the link, unless it exists with these settings, and restricts its port.
async fn add_vxlan(programs: &NodePrograms, plan: &NetworkPlan, endpoint: SocketAddrV4) -> Result<()> {
    let address = endpoint.ip();
    let port = endpoint.port();
    let senders: BTreeSet<String> = plan.tunnels.values().map(|endpoint| endpoint.ip().to_string()).collect();
    let others = match senders.is_empty() {
        true => String::new(),
        false => format!("ip saddr != {{ {} }}", Vec::from_iter(senders).join(", ")),
    };
    // A range of source ports must have two, and some kernels use its end as well. The rule moves those packets to the
    // first port. They have no outer checksum, which it could not correct; the inner packet has its own.
    let end = port.saturating_add(1);
    let chains = format!(
        "chain input {{\n type filter hook input priority filter - 1;\n udp dport {port} {others} drop\n}}\n\
         chain output {{\n type filter hook output priority raw;\n \
         udp sport {end} {VNI_FIELD} {VNI} udp sport set {port}\n}}\n"
    );
    programs.replace_table(TABLE, &chains).await?;
    let mtu = pod_mtu(programs, (*address).into()).await;
    let gateway = plan.range.network();
    let alias = format!("{gateway},{endpoint},{mtu}");
    let present = listed(programs, &["link", "show", LINK]).await.unwrap_or_default();
    let mut commands = String::new();
    if present.first().is_none_or(|link| link.ifalias() != alias) {
        commands.extend(present.first().map(|_| format!("link delete {LINK}\n")));
        let hardware = hardware_address(&plan.range);
        commands += &format!("link add {LINK} address {hardware} mtu {mtu} type vxlan id {VNI} local {address} ");
        commands += &format!("dstport {port} srcport {port} {end} nolearning noudpcsum\n");
    }
    commands += &format!("address replace {gateway}/32 dev {LINK}\nlink set {LINK} up alias {alias}\n");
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
    remove_vxlan(programs).await
}
