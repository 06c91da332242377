//! Internal load balancers: their addresses in the cluster's network, and their Private Link services.

use std::collections::HashSet;
use std::net::Ipv4Addr;

use kelson_common::cidr::Ipv4Net;
use kelson_objects::core::Service;
use serde_json::json;

use super::service::{self, annotation, present_address, requested_address};
use crate::cluster::{Cluster, ClusterRecord};
use crate::error::ArmResult;
use crate::region::Region;
use crate::resource::documents::{AddressSpace, Properties, SUBNETS};
use crate::resource::{Reference, ResourceId};

/// The subnet of a cluster without a network of the user's.
const DEFAULT_SUBNET: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 224, 0, 0), 16);
/// Addresses at the start of a subnet that Azure keeps for itself. It also keeps the last one.
const RESERVED: u32 = 4;
const SUBNET_ANNOTATION: &str = "load-balancer-internal-subnet";
const LINKS: &str = "privateLinkServices";
/// Tag of the Private Link services that were created for a Service, with its namespace and name.
const OWNER_TAG: &str = "k8s-azure-owner-service";

pub fn is_internal(service: &Service) -> bool {
    annotation(service, "load-balancer-internal") == "true"
}

fn range_of(region: &Region, subnet: &Reference) -> Option<Ipv4Net> {
    AddressSpace::of_resource(&region.resolve(subnet)?).ipv4_range()
}

/// The user's subnets that have nodes.
fn node_subnets(cluster: &Cluster) -> impl Iterator<Item = Reference> {
    cluster.pools.iter().filter_map(|record| Reference::to(SUBNETS, record.pool.subnet()))
}

/// The subnet that a Service names, in the network of the nodes.
fn named_subnet(cluster: &Cluster, service: &Service) -> Option<Reference> {
    node_subnets(cluster).next()?.sibling(annotation(service, SUBNET_ANNOTATION))
}

/// That subnet, unless it has nodes: the creator of their pool had the right to join it.
pub fn other_subnet(cluster: &Cluster, service: &Service) -> Option<Reference> {
    named_subnet(cluster, service).filter(|named| node_subnets(cluster).all(|own| own != *named))
}

/// The address of a Service: in the subnet that it names, or else in that of the nodes. New ones count down from the
/// end of the subnet. `None` if the named subnet is missing, is full, or does not contain the requested address.
pub fn address(region: &Region, cluster: &Cluster, service: &Service, taken: &HashSet<String>) -> Option<String> {
    let nodes = node_subnets(cluster).next();
    let subnet = match (nodes, annotation(service, SUBNET_ANNOTATION)) {
        (nodes, "") => nodes.and_then(|subnet| range_of(region, &subnet)),
        (Some(_), _) => Some(range_of(region, &named_subnet(cluster, service)?)?),
        (None, "aks-subnet") => None,
        (None, _) => return None,
    };
    // Without a subnet of the user's, any private address can be chosen.
    let fits = |text: &&str| {
        text.parse::<Ipv4Addr>().is_ok_and(|address| subnet.map_or(address.is_private(), |own| own.contains(&address)))
    };
    if !requested_address(service).is_empty() {
        return Some(requested_address(service)).filter(fits).map(String::from);
    }
    let range = subnet.unwrap_or(DEFAULT_SUBNET);
    let usable = range.network().to_bits().saturating_add(RESERVED)..range.broadcast().to_bits();
    let mut all = usable.rev().map(|bits| Ipv4Addr::from_bits(bits).to_string());
    let kept = Some(present_address(service)).filter(fits);
    kept.map(String::from).or_else(|| all.find(|address| !taken.contains(address)))
}

/// Keeps a Private Link service in the node resource group for each Service that asks for one.
pub async fn sync_private_links(region: &Region, cluster: &Cluster, services: &[Service]) -> ArmResult<()> {
    let mut needed = HashSet::new();
    for service in services.iter().filter(|one| is_internal(one) && annotation(one, "pls-create") == "true") {
        let name = match annotation(service, "pls-name") {
            "" => format!("pls-a{}", service.metadata().uid().replace('-', "")),
            name if name.len() <= 80 && name.chars().all(|one| one.is_ascii_alphanumeric() || "-_.".contains(one)) => {
                name.to_owned()
            }
            _ => continue,
        };
        let Some(id) = ResourceId::parse(&cluster.network_resource(LINKS, &name)) else { continue };
        needed.insert(id.text.to_lowercase());
        // A deletion of the cluster may have removed its group meanwhile.
        if region.resource(&id.text).is_none() && region.clusters.get(&cluster.key()).is_some_and(|now| !now.deleting) {
            region.complete_node_group(cluster).await?;
            let owner = service::key(service);
            region.put_resource(&id, |_| Ok(json!({"location": cluster.location, "tags": {OWNER_TAG: owner}}))).await?;
        }
    }
    region.delete_unneeded(&cluster.network_resource(LINKS, ""), OWNER_TAG, &needed).await
}
