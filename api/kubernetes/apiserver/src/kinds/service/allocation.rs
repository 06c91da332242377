//! The allocations of one write of a Service.

use std::net::IpAddr;

use bytes::Bytes;
use kelson_common::cidr::parse_ip_sloppy;
use kelson_kinds::validate::read::{list, text};
use kelson_tree::Value;

use super::cluster_ips::Unallocated;
use super::held::{Held, Owner, delete_if};
use super::{cluster_ips, node_ports};
use crate::cluster::ClusterState;
use crate::registry::{Resource, strategy};
use crate::request::ApiRequest;
use crate::status::{ApiResult, Cause, StatusError};
use crate::{json_scan, protobuf};

/// What a write has allocated in the store so far; nothing for other kinds than Service.
#[derive(Default)]
pub(crate) struct Allocations(Option<Box<(Owner, Held)>>);

impl Allocations {
    /// Gives everything back: the write did not take place.
    pub async fn undo(self, cluster: &ClusterState) {
        if let Some(allocated) = self.0 {
            Box::pin(give_back(cluster, &allocated.0, &allocated.1)).await;
        }
    }

    /// The write took place: what the object does not hold now is released. `new` is `None` if it is gone.
    pub async fn keep(self, cluster: &ClusterState, old: &Value, new: Option<&Value>) {
        let Some(allocated) = self.0 else { return };
        let (owner, mut unused) = *allocated;
        let before = Held::of(&old["spec"]);
        let kept = new.map(|new| Held::of(&new["spec"])).unwrap_or_default();
        unused.addresses = &(&unused.addresses | &before.addresses) - &kept.addresses;
        unused.ports = &(&unused.ports | &before.ports) - &kept.ports;
        Box::pin(give_back(cluster, &owner, &unused)).await;
        if new.is_none() && cluster.config.features.emulated_minor() < 37 {
            Box::pin(delete_endpoints(cluster, &owner)).await;
        }
    }
}

pub(crate) fn is_service(resource: &Resource) -> bool {
    resource.is("", "services")
}

/// Longest name of a Service, in bytes.
const MAX_NAME: usize = 63;

/// Completes the addresses and node ports of a named Service that is not yet checked, and allocates the new ones.
///
/// # Errors
/// 422 for a family, address or port that it cannot have, 500 if a range is full.
pub(crate) async fn claim(
    request: &ApiRequest<'_>,
    new: &mut Value,
    old: Option<&Value>,
    dry_run: bool,
) -> ApiResult<Allocations> {
    if !is_service(request.resource()) {
        return Ok(Allocations::default());
    }
    let owner = Owner { namespace: request.target.namespace.clone(), ..Owner::of(old.unwrap_or(new)) };
    // Each record has a copy of the name. Validation refuses such a name afterwards, so nothing is stored for it.
    let dry_run = dry_run || (old.is_none() && owner.name.len() > MAX_NAME);
    let mut claim = Claim { request, owner, allocated: Held::default(), dry_run };
    let outcome = if request.target.subresource.is_none() { Box::pin(claim.run(new, old)).await } else { Ok(()) };
    let allocations = Allocations(Some(Box::new((claim.owner, claim.allocated))));
    match outcome {
        Ok(()) => Ok(allocations),
        Err(failure) => {
            allocations.undo(request.cluster).await;
            Err(failure)
        }
    }
}

/// Releases what a deleted Service held.
pub(crate) async fn release(cluster: &ClusterState, old: &Value) {
    Allocations(Some(Box::new((Owner::of(old), Held::default())))).keep(cluster, old, None).await;
}

async fn give_back(cluster: &ClusterState, owner: &Owner, held: &Held) {
    let released = async {
        for address in &held.addresses {
            cluster_ips::release(cluster, owner, *address).await?;
        }
        node_ports::release(cluster, owner, &held.ports).await
    };
    if let Err(error) = released.await {
        tracing::warn!(%error, "an address or node port of a Service stays allocated until the next repair");
    }
}

/// Before 1.37, the Endpoints of a Service go with it, also without a controller. Finalizers keep them.
async fn delete_endpoints(cluster: &ClusterState, owner: &Owner) {
    let endpoints = &cluster.core.endpoints.storage;
    let key = endpoints.resource.key(&owner.namespace, &owner.name).into();
    let can_go = |stored: &Bytes| {
        let text = protobuf::stored_json(stored).unwrap_or_default();
        let Some(metadata) = json_scan::value_start(&text, 0, "metadata") else { return false };
        json_scan::member(&text, metadata, "finalizers").is_none_or(|list| !text[list].contains(&b'"'))
    };
    if let Err(error) = delete_if(cluster, &endpoints.cache, key, can_go).await {
        tracing::warn!(%error, "the Endpoints of a deleted Service could not be deleted");
    }
}

struct Claim<'a> {
    request: &'a ApiRequest<'a>,
    owner: Owner,
    allocated: Held,
    dry_run: bool,
}

impl Claim<'_> {
    async fn run(&mut self, service: &mut Value, old: Option<&Value>) -> ApiResult<()> {
        let cluster = self.request.cluster;
        let resource = &cluster.core.services.resource;
        strategy::add_defaults(resource, service);
        let ranges = cluster.config.service_ranges();
        let families: Vec<_> = ranges.iter().map(|range| cluster_ips::family(range.addr())).collect();
        let errors = kelson_kinds::complete_service_addresses(service, old, &families);
        strategy::reject_invalid(resource, service, &errors)?;
        let Some(spec) = service.get_mut("spec").filter(|spec| spec.is_object()) else { return Ok(()) };
        let old = old.map_or(&Value::Null, |old| &old["spec"]);
        if spec["type"] == "ExternalName" {
            // kube-apiserver stores this policy and hides it from every reader.
            if matches!(text(spec, "internalTrafficPolicy"), "Cluster" | "Local") {
                spec.as_object_mut().and_then(|fields| fields.remove("internalTrafficPolicy"));
            }
            return Ok(());
        }
        if spec["clusterIP"] != "None" && old["clusterIP"] != "None" {
            // The addresses that it had are kept, or validation refuses the change.
            for at in Held::of(old).addresses.len()..list(spec, "ipFamilies").len() {
                self.address(spec, at).await?;
            }
        }
        if matches!(text(spec, "type"), "NodePort" | "LoadBalancer") {
            let allocated = (!self.dry_run).then_some(&mut self.allocated.ports);
            node_ports::take(cluster, &self.owner, spec, old, allocated).await?;
        }
        Ok(())
    }

    /// Allocates the address for the family at a position.
    async fn address(&mut self, spec: &mut Value, at: usize) -> ApiResult<()> {
        let mut addresses = list(spec, "clusterIPs").to_vec();
        addresses.resize(addresses.len().max(at + 1), "".into());
        let asked = addresses[at].as_str().unwrap_or_default();
        let family = spec["ipFamilies"][at].as_str().unwrap_or_default();
        let wanted = parse_ip_sloppy(asked).map(|address| address.to_canonical());
        let mut outcome = self.try_address(family, wanted).await;
        // A ServiceCIDR may be newer than its cache.
        if matches!(outcome, Err(Unallocated::Unavailable(_))) {
            let cluster = self.request.cluster;
            cluster.core.service_cidrs.storage.cache.wait_current(&*cluster.store).await?;
            outcome = self.try_address(family, wanted).await;
        }
        let invalid = |why: &str| {
            let chosen = if asked.is_empty() { String::new() } else { format!(" {asked}") };
            let detail = format!("{}: failed to allocate IP{chosen}: {why}", Value::from(addresses.clone()));
            StatusError::invalid_kind("", "Service", &self.owner.name, vec![Cause::invalid("spec.clusterIPs", &detail)])
        };
        match (outcome, wanted) {
            (Ok(_), Some(_)) => {}
            (Ok(address), None) => addresses[at] = address.to_string().into(),
            (Err(Unallocated::Unavailable(why)), None) => {
                let message = format!("failed to allocate a serviceIP for Service {:?}: {why}", self.owner.name);
                return Err(StatusError::internal(message));
            }
            (Err(Unallocated::Unavailable(why)), Some(_)) => return Err(invalid(why)),
            (Err(Unallocated::Refused(why)), _) => return Err(invalid(&why)),
            (Err(Unallocated::Failed(error)), _) => return Err(error),
        }
        spec["clusterIP"] = addresses[0].clone();
        spec["clusterIPs"] = addresses.into();
        Ok(())
    }

    /// The allocated address. A dry run gets the address of the network.
    async fn try_address(&mut self, family: &str, wanted: Option<IpAddr>) -> Result<IpAddr, Unallocated> {
        let Claim { request, ref owner, dry_run, .. } = *self;
        let mut ranges = cluster_ips::ranges(request.cluster);
        ranges.retain(|range| cluster_ips::family(range.addr()) == family);
        let outcome = match wanted {
            Some(address) if !cluster_ips::is_in(&ranges, address) => {
                Err("the provided network does not match the current range")
            }
            Some(address) if dry_run || cluster_ips::take(request, owner, address).await? => Ok(address),
            Some(_) => Err("provided IP is already allocated"),
            None if dry_run => ranges.first().map(|range| range.network()).ok_or("range is full"),
            None => cluster_ips::take_any(request, owner, &ranges).await?.ok_or("range is full"),
        };
        self.allocated.addresses.extend(outcome.ok().filter(|_| !dry_run));
        outcome.map_err(Unallocated::Unavailable)
    }
}
