//! Gives a node one address in each family of its cluster, in the cluster's order.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::Instant;

use super::addresses::{self, IpFamily};
use super::links;
use crate::checks;
use crate::discovery::ClusterInfo;
use crate::features::{NodeFeatures, PodNetwork};
use crate::files::NodeLayout;
use crate::machine::NodeMachine;
use crate::programs::NodePrograms;

/// The smallest MTU of a link with IPv6, in bytes (RFC 8200, section 5).
const LEAST_IPV6_MTU: u64 = 1280;
/// Time between two looks for an address.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// Time for which a recorded address may come late, although the machine has another one.
const PATIENCE: Duration = Duration::from_secs(15);
const RECORD: &str = "addresses.json";

impl NodeLayout {
    /// The addresses of the node at its last start, the primary one first; empty if there is no record.
    pub fn recorded_addresses(&self) -> Vec<IpAddr> {
        serde_json::from_slice(&std::fs::read(self.config(RECORD)).unwrap_or_default()).unwrap_or_default()
    }

    /// The node runs on after a failure, as on a full disk.
    pub(crate) fn record_addresses(&self, machine: &NodeMachine) {
        let text = serde_json::to_string(&Vec::from_iter(machine.addresses())).unwrap_or_default();
        if let Err(error) = self.write(RECORD, &text) {
            tracing::warn!("the node's addresses are not recorded: {error:#}");
        }
    }
}

/// Sets the addresses of `machine`, and changes nothing else. A node with `recorded` addresses waits for a missing one,
/// because after a boot one family can come later than the other.
///
/// # Errors
/// The machine or its flags do not suit the cluster.
pub async fn adopt(
    machine: &mut NodeMachine,
    programs: &NodePrograms,
    info: &ClusterInfo,
    recorded: &[IpAddr],
) -> Result<()> {
    let families: Vec<IpFamily> = addresses::ranges(&info.cluster_cidr).iter().map(IpFamily::of_range).collect();
    if families.is_empty() {
        return Ok(());
    }

    let further = &machine.further;
    for address in further.named.iter().chain(&further.external) {
        let family = IpFamily::of(*address);
        ensure!(families.contains(&family), "the cluster has no {family}: remove {address} from the flags");
    }

    let mut chosen = Vec::new();
    for family in &families {
        chosen.push(wait_for_address(machine, *family, family.find(recorded.iter().copied())).await?);
    }
    machine.address = chosen[0];
    machine.further.second = chosen.get(1).copied();

    if families.contains(&IpFamily::V6) {
        checks::require(vec![checks::ipv6_nat(programs)])?;
        let mtu = links::pod_mtu(programs, machine.address).await;
        ensure!(
            mtu >= LEAST_IPV6_MTU || NodeFeatures::of(info).network != PodNetwork::Vxlan,
            "VXLAN leaves pods an MTU of {mtu} bytes, and IPv6 needs {LEAST_IPV6_MTU}: raise that of the link with {}",
            machine.address
        );
    }
    Ok(())
}

async fn wait_for_address(machine: &NodeMachine, family: IpFamily, recorded: Option<IpAddr>) -> Result<IpAddr> {
    let given = family.find(machine.addresses());
    let began = Instant::now();
    let mut report_at = began;
    loop {
        let kept = recorded.filter(|address| began.elapsed() < PATIENCE || checks::address(*address).fault.is_none());
        let error = match local_address(given.or(kept), family) {
            Err(error) if recorded.is_some() => error,
            found => return found,
        };

        if Instant::now() >= report_at {
            tracing::warn!("the node waits for its {family} address: {error:#}");
            report_at += REPORT_INTERVAL;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// `wanted`, or else the source of the default route.
fn local_address(wanted: Option<IpAddr>, family: IpFamily) -> Result<IpAddr> {
    let address = wanted.or_else(|| addresses::default_source(family));
    let address = address.with_context(|| {
        format!("the cluster has {family}, and this machine has no default route in it: add one, or set --node-ip")
    })?;
    checks::require(vec![checks::address(address)])?;
    Ok(address)
}
