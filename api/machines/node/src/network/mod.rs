//! The pod network of a machine: settings of the kernel, and the ways to the pods of other nodes.

pub mod addresses;
mod docker;
pub mod families;
pub mod flush;
mod forwarding;
mod links;
pub mod listeners;
mod nat;
mod plan;
pub mod resolver;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use kelson_wire::kube::informer::Informer;
use tokio::net::UdpSocket;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::changes::Changes;
use crate::files::{self, BRIDGE, NodeLayout};
use crate::objects::NodeView;
use crate::programs::NodePrograms;
use crate::runtime::external;
use addresses::IpFamily;
pub use links::{pod_mtu, remove_vxlan};
use nat::Exemption;
use plan::NetworkPlan;

/// Time after which routes and rules are written again: other software may have removed them.
const RESYNC: Duration = Duration::from_secs(60);
/// Time between two packets that keep the mapping of a NAT, and between two attempts after a failure.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// The port of the discard protocol.
const DISCARD: u16 = 9;

/// Lets this machine forward packets of pods, and apply the rules of Services and policies to packets between pods.
///
/// # Errors
/// Forwarding cannot be enabled.
pub fn prepare(families: &[IpFamily]) -> Result<()> {
    let bridge = "/proc/sys/net/bridge/bridge-nf-call-iptables";
    if std::fs::metadata(bridge).is_err() {
        // It can also be a part of the kernel. Without it, pods reach Services through pods of other nodes alone.
        let _ = std::process::Command::new("modprobe").arg("br_netfilter").output();
    }
    for setting in [bridge, "/proc/sys/net/bridge/bridge-nf-call-ip6tables"] {
        if let Err(error) = std::fs::write(setting, "1") {
            tracing::warn!("rules may not apply to packets between the pods of this machine: {setting}: {error}");
        }
    }
    if families.contains(&IpFamily::V6) {
        forwarding::enable_ipv6(forwarding::IPV6_SETTINGS.as_ref())?;
    }
    if !families.contains(&IpFamily::V4) {
        return Ok(());
    }
    let forward = "/proc/sys/net/ipv4/ip_forward";
    std::fs::write(forward, "1").with_context(|| format!("cannot write {forward}"))
}

/// Removes the rules of Services and pods, the routes and the links. Their addresses may mean another machine later.
pub async fn remove(programs: &NodePrograms) {
    let cleaned = programs.run("kube-proxy", &["--cleanup"], "").await.map(drop);
    let closed = docker::accept_pods(programs, false).await;
    let released = crate::hosted::remove_addresses(programs).await;
    for result in [cleaned, closed, released, nat::remove(programs).await, links::remove(programs).await] {
        if let Err(error) = result {
            tracing::warn!("a part of the pod network remains: {error:#}");
        }
    }
    // There is no bridge if the node ran no pod.
    let _ = programs.run("ip", &["link", "delete", BRIDGE], "").await;
}

/// Leaves the NAT of the node's ranges to the user's network plugin.
///
/// # Errors
/// `iptables` fails.
pub async fn remove_nat(programs: &NodePrograms, families: &[IpFamily]) -> Result<()> {
    for family in families {
        nat::remove_range_rules(programs, family.choose("iptables", "ip6tables")).await?;
    }
    Ok(())
}

/// Keeps a way without NAT to the pods of each other node. `port` is that of VXLAN, if the node uses it.
pub async fn keep(
    nodes: Arc<Informer<NodeView>>,
    name: String,
    port: Option<u16>,
    masquerades_ipv6: bool,
    programs: NodePrograms,
    layout: NodeLayout,
    flushed: Arc<Notify>,
) {
    let changes = Changes::default();
    changes.follow(&nodes);
    nodes.wait_synced().await;
    let mut applied: Option<NetworkPlan> = None;
    let mut next_at = Instant::now();
    let mut failures = 0;
    loop {
        let plan = NetworkPlan::new(&nodes.all(), &name, port);
        if let Some(plan) = plan.as_ref().filter(|_| plan != applied || Instant::now() >= next_at) {
            let translated = write_nat(&programs, plan, masquerades_ipv6).await;
            let result = translated.and(links::apply(&programs, plan).await);
            let result = result.and(files::refresh_network(&layout, &plan.ranges));
            let result = result.and(docker::accept_pods(&programs, true).await);
            let result = result.and(external::publish_network(&layout, &plan.ranges));
            next_at = Instant::now() + if result.is_ok() { RESYNC } else { KEEP_ALIVE };
            // A node that joins lacks its annotations for a moment, so only a failure that repeats is reported, once.
            failures = if result.is_ok() { 0 } else { failures + u64::from(applied.as_ref() == Some(plan)) };
            if let (Err(error), 1) = (result, failures) {
                tracing::warn!("the pods of some nodes cannot be reached: {error:#}");
            }
        }
        if let Some(plan) = plan.as_ref().filter(|plan| plan.is_behind_nat) {
            keep_alive(plan).await;
        }
        applied = plan;
        tokio::select! {
            () = changes.next(KEEP_ALIVE) => {}
            () = flushed.notified() => next_at = Instant::now(),
        }
    }
}

/// Masquerades the packets of pods, except those to other pods, and those of IPv6 unless `masquerades_ipv6`.
async fn write_nat(programs: &NodePrograms, plan: &NetworkPlan, masquerades_ipv6: bool) -> Result<()> {
    let mut result = Ok(());
    for range in &plan.ranges {
        let family = IpFamily::of_range(range);
        let exemptions = match family {
            IpFamily::V6 if !masquerades_ipv6 => [Exemption { source: range.to_string(), destination: None }].into(),
            _ => plan.exemptions(range),
        };
        let program = family.choose("iptables", "ip6tables");
        result = result.and(nat::exempt(programs, program, &exemptions).await);
        result = result.and(nat::masquerade(programs, program, Some(&range.to_string())).await);
    }
    result
}

/// Sends a packet through VXLAN to each node. A NAT lets their packets in only as answers.
async fn keep_alive(plan: &NetworkPlan) {
    let Ok(socket) = UdpSocket::bind((IpFamily::V4.unspecified(), 0)).await else { return };
    for range in plan.tunnels.keys().filter(|range| range.addr().is_ipv4()) {
        // The next one follows soon.
        let _ = socket.send_to(&[], (range.network(), DISCARD)).await;
    }
}
