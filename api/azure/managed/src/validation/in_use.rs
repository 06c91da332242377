//! Network resources cannot be taken away from the clusters and subnets that use them.

use kelson_objects::Object;
use serde_json::Value;

use super::subnets;
use crate::cluster::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::region::Region;
use crate::resource::documents::{
    AddressSpace, NETWORKS, PUBLIC_ADDRESSES, Properties, Resource, SUBNETS, VirtualNetworkProperties,
};
use crate::resource::{InlineChild, Reference, ResourceId};

const SUBNET_IN_USE: &str = "InUseSubnetCannotBeDeleted";

struct Dependency {
    /// Id in lower case.
    user: String,
    used: Reference,
    /// The error for the deletion of `used`.
    code: &'static str,
}

impl Dependency {
    fn refusal(&self) -> ArmError {
        let message = format!("{} is in use by {}. Delete or change that first.", self.used.key(), self.user);
        ArmError::bad(self.code, message)
    }
}

fn of_cluster(region: &Region, cluster: &Cluster) -> Vec<Dependency> {
    let of_pools = subnets::joined(cluster).into_iter().map(|(_, subnet)| subnet);
    let subnets = of_pools.chain(cluster.delegated_subnet().and_then(Reference::parse));
    let addresses =
        cluster.chosen_outbound_addresses().into_iter().filter_map(|id| Reference::to(PUBLIC_ADDRESSES, id));
    let of_services = region.joined_addresses.get(&cluster.uid).unwrap_or_default();
    let addresses = addresses.chain(of_services.iter().filter_map(|id| Reference::parse(id)));

    let dependency = |used, code| Dependency { user: cluster.id().to_lowercase(), used, code };
    let addresses = addresses.map(|address| dependency(address, "PublicIPAddressCannotBeDeleted"));
    subnets.map(|subnet| dependency(subnet, SUBNET_IN_USE)).chain(addresses).collect()
}

/// The dependencies from outside of a scope on existing resources in it.
fn dependencies_on(region: &Region, scope: &str) -> Vec<Dependency> {
    let clusters = region.clusters.list("");
    let mut all: Vec<Dependency> = clusters.iter().flat_map(|(_, one)| of_cluster(region, one)).collect();
    for (_, network) in region.resources_of(NETWORKS) {
        for subnet in VirtualNetworkProperties::of_resource(&network).subnets() {
            let user = Resource::of(subnet.json()).id().unwrap_or_default().to_lowercase();
            for (linked, kind, code) in [
                (
                    subnet.properties().network_security_group(),
                    "networkSecurityGroups",
                    "InUseNetworkSecurityGroupCannotBeDeleted",
                ),
                (subnet.properties().route_table(), "routeTables", "InUseRouteTableCannotBeDeleted"),
            ] {
                let used = linked.id().and_then(|id| Reference::to(&format!("Microsoft.Network/{kind}"), id));
                all.extend(used.map(|used| Dependency { user: user.clone(), used, code }));
            }
        }
    }

    let prefix = format!("{}/", scope.to_lowercase());
    // A cluster takes its node resource group with it.
    let inner = clusters.iter().filter(|(_, cluster)| format!("{}/", cluster.id().to_lowercase()).starts_with(&prefix));
    let prefixes: Vec<String> = inner.map(|(_, cluster)| cluster.node_group_prefix()).chain([prefix.clone()]).collect();
    let is_inside = |id: &str| prefixes.iter().any(|prefix| format!("{id}/").starts_with(prefix));
    all.retain(|one| is_inside(one.used.key()) && !is_inside(&one.user) && region.resolve(&one.used).is_some());
    all
}

/// Refuses the deletion of a resource that is in use, or that has such a child.
pub(crate) fn check_deletion(region: &Region, id: &str) -> ArmResult<()> {
    dependencies_on(region, id).first().map_or(Ok(()), |dependency| Err(dependency.refusal()))
}

/// Refuses the deletion of a group with a resource that another group uses.
pub(crate) fn check_group_deletion(region: &Region, id: &str) -> ArmResult<()> {
    check_deletion(region, id).map_err(|error| ArmError::conflict("ResourceGroupDeletionBlocked", error.message))
}

/// Refuses a new form of a network or a subnet that takes addresses away from a cluster.
pub(crate) fn check_network_change(region: &Region, id: &ResourceId, resource: &Value) -> ArmResult<()> {
    // A network without the list keeps its subnets.
    let replaces_all = id.is(NETWORKS) && VirtualNetworkProperties::of_resource(resource).subnets().json().is_array();
    if !replaces_all && !id.is(SUBNETS) {
        return Ok(());
    }

    for dependency in dependencies_on(region, &id.text) {
        let listed = || InlineChild::of(dependency.used.id())?.get(resource);
        let new = if replaces_all { listed().ok_or_else(|| dependency.refusal())? } else { resource };
        let old = region.resolve(&dependency.used).unwrap_or_default();
        let is_kept = |range| AddressSpace::of_resource(new).ipv4_ranges().any(|own| own.contains(&range));
        if !AddressSpace::of_resource(&old).ipv4_ranges().all(is_kept) {
            return Err(Dependency { code: "InUseSubnetCannotBeUpdated", ..dependency }.refusal());
        }
    }
    Ok(())
}
