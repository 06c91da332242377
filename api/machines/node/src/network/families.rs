//! Gives a node one address in each family of its cluster, in the cluster's order.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::addresses::{self, IpFamily};
use super::links;
use crate::checks;
use crate::discovery::ClusterInfo;
use crate::features::{NodeFeatures, PodNetwork};
use crate::machine::NodeMachine;
use crate::programs::NodePrograms;

/// The smallest MTU of a link with IPv6, in bytes (RFC 8200, section 5).
const LEAST_IPV6_MTU: u64 = 1280;
/// Time between two looks for an address.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Sets the addresses of `machine`, and changes nothing else. A member of the cluster waits for a missing address,
/// because after a boot one family can come later than the other.
///
/// # Errors
/// The machine or its flags do not suit the cluster.
pub async fn adopt(
    machine: &mut NodeMachine,
    programs: &NodePrograms,
    info: &ClusterInfo,
    is_member: bool,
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
        chosen.push(wait_for_address(machine, *family, is_member).await?);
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

async fn wait_for_address(machine: &NodeMachine, family: IpFamily, is_member: bool) -> Result<IpAddr> {
    let mut has_warned = false;
    loop {
        match address_in(machine, family) {
            Err(error) if is_member && !has_warned => tracing::warn!("the node waits for its address: {error:#}"),
            Err(_) if is_member => {}
            found => return found,
        }
        has_warned = true;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn address_in(machine: &NodeMachine, family: IpFamily) -> Result<IpAddr> {
    let address = family.find(machine.addresses()).or_else(|| addresses::default_source(family));
    let address = address.with_context(|| {
        format!("the cluster has {family}, and this machine has no default route in it: add one, or set --node-ip")
    })?;
    checks::require(vec![checks::address(address)])?;
    Ok(address)
}
