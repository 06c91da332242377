//! The scale sets in a node resource group: a view of the cluster's pools.

use http::Method;
use kelson_objects::Object;
use serde_json::{Map, Value, json};

use super::generic;
use super::request::{Reply, Request};
use crate::cluster::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::pool::Pool;
use crate::region::Region;
use crate::resource::documents::{Resource, ResourceList};

const KIND: &str = "Microsoft.Compute/virtualMachineScaleSets";

/// A request for `.../virtualMachineScaleSets/<path>` in a group. Other scale sets are stored like any resource.
pub async fn route(region: &std::sync::Arc<Region>, request: &Request, group: &str, path: &[&str]) -> ArmResult<Reply> {
    let clusters = region.clusters.list("");
    let own = clusters.iter().filter(|(_, cluster)| cluster.node_resource_group().to_lowercase() == group);
    let mut sets: Vec<Value> = Vec::new();
    for (_, cluster) in own {
        let pools = cluster.user_pools().map(|record| &record.pool);
        sets.extend(
            pools.filter(|pool| pool.r#type == "VirtualMachineScaleSets").map(|pool| document(region, cluster, pool)),
        );
    }

    let is_get = request.method == Method::GET;
    let Some(name) = path.first() else {
        let stored = ResourceList::from(generic::one(region, request).await?.into_document());
        sets.extend(stored.value().iter().map(|set| set.json().clone()));
        return Ok(Reply::list(sets));
    };
    match sets.into_iter().find(|set| Resource::of(set).name() == Some(*name)) {
        Some(set) if is_get && path.len() == 1 => Ok(Reply::ok(set)),
        Some(_) => {
            let message = "The scale set of an agent pool can only be read. Use the agent pool and its machines.";
            Err(ArmError::not_allowed(message))
        }
        None => generic::one(region, request).await,
    }
}

fn document(region: &Region, cluster: &Cluster, pool: &Pool) -> Value {
    let name = match pool.is_windows() {
        true => format!("aks{}", pool.name),
        false => format!("aks-{}-{}-vmss", pool.name, cluster.uid),
    };
    let identities = cluster.vm_identities().into_iter().map(|one| {
        let ids = json!({"clientId": one.client_id(), "principalId": one.object_id()});
        (one.resource_id().to_owned(), ids)
    });
    let mut tags = pool.tags.clone();
    tags.insert("aks-managed-poolName".into(), pool.name.clone());
    // A stopped cluster keeps only the VMs that it can deallocate.
    let has_vms = !cluster.stopped || pool.deallocates_surplus();
    let capacity = if has_vms { region.machines_of(cluster, &pool.name).len() } else { 0 };
    json!({
        "id": cluster.node_resource(KIND, &name),
        "name": name, "type": KIND, "location": cluster.location, "tags": tags, "zones": pool.availability_zones,
        "sku": {"name": pool.vm_size, "tier": "Standard", "capacity": capacity},
        "identity": {"type": "UserAssigned", "userAssignedIdentities": Map::from_iter(identities)},
        "properties": {
            "provisioningState": pool.provisioning_state, "orchestrationMode": "Uniform",
            "upgradePolicy": {"mode": "Manual"}, "virtualMachineProfile": {"priority": pool.scale_set_priority},
        },
    })
}
