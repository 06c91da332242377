//! What ties a cluster to the rest of its region: tenant, identities, issuer and node resource group.

use serde_json::{Map, Value, json};

use super::{Group, Region};
use crate::cluster::Cluster;
use crate::error::{ArmError, ArmResult};

impl Region {
    /// Completes a cluster after a request with what only the region knows.
    ///
    /// # Errors
    /// If it names another tenant, or an identity or address that does not exist, or if its node resource group exists.
    pub(crate) fn link(&self, cluster: &mut Cluster, before: Option<&Cluster>) -> ArmResult<()> {
        let tenant = &self.identity().tenant;
        if before.is_none() {
            cluster.tenant = tenant.clone();
            self.check_node_group(cluster)?;
        }
        if self.has_entra(cluster) {
            let path = ["aadProfile", "tenantID"];
            let named =
                cluster.property(&path).as_str().filter(|id| !id.is_empty() && !id.eq_ignore_ascii_case(tenant));
            if named.is_some_and(|id| before.is_none_or(|before| before.property(&path) != id)) {
                return Err(ArmError::parameter("aadProfile.tenantID", format!("The only tenant is {tenant}.")));
            }
            cluster.properties["aadProfile"]["tenantID"] = tenant.as_str().into();
        }
        self.link_issuer(cluster);
        self.check_outbound_addresses(cluster, before)?;
        let assigned =
            cluster.envelope.get_mut("identity").and_then(|identity| identity.get_mut("userAssignedIdentities"));
        let earlier = before.and_then(|before| before.envelope.get("identity")).unwrap_or(&Value::Null);
        for (id, ids) in assigned.and_then(Value::as_object_mut).into_iter().flatten() {
            *ids = match (self.user_assigned_identity(id), earlier["userAssignedIdentities"].get(id)) {
                (Some(found), _) => {
                    let properties = &found["properties"];
                    json!({"clientId": properties["clientId"], "principalId": properties["principalId"]})
                }
                (None, Some(known)) => known.clone(),
                (None, None) => {
                    let message = format!("The user-assigned identity {id} was not found.");
                    return Err(ArmError::parameter("identity.userAssignedIdentities", message));
                }
            };
        }
        self.link_private_access(cluster, before)
    }

    /// Refuses to turn on node autoprovisioning where users expect real VMs: it adds simulated ones.
    pub(crate) fn check_provisioning(&self, cluster: &Cluster, before: Option<&Cluster>) -> ArmResult<()> {
        let is_new = cluster.is_autoprovisioned() && !before.is_some_and(Cluster::is_autoprovisioned);
        if is_new && (cluster.has_real_vms() || self.host.has_real_vms_by_default()) {
            let message = "Node autoprovisioning and the SKU Automatic are not supported with real VMs.";
            return Err(ArmError::parameter("nodeProvisioningProfile.mode", message));
        }
        Ok(())
    }

    /// Gives a cluster its issuer, once: federated credentials name it.
    pub(super) fn link_issuer(&self, cluster: &mut Cluster) {
        if cluster.has_issuer() && cluster.issuer().is_none() {
            let issuer = format!("{}/kubernetes/{}/", self.config.url, cluster.uid);
            cluster.properties["oidcIssuerProfile"]["issuerURL"] = issuer.into();
        }
    }

    fn check_node_group(&self, cluster: &Cluster) -> ArmResult<()> {
        let name = cluster.node_resource_group().to_lowercase();
        let is_taken =
            self.clusters.list("").iter().any(|(_, other)| other.node_resource_group().to_lowercase() == name);
        if !is_taken && self.groups.get(&name).is_none() {
            return Ok(());
        }
        let message = format!(
            "The node resource group {} already exists. Name another one in nodeResourceGroup.",
            cluster.node_resource_group()
        );
        Err(ArmError::bad("NodeResourceGroupAlreadyExists", message))
    }

    /// Creates the node resource group of a cluster and the identities in it, where they are absent.
    pub(crate) async fn complete_node_group(&self, cluster: &Cluster) -> ArmResult<()> {
        let name = cluster.node_resource_group();
        if self.groups.get(&name.to_lowercase()).is_none() {
            let tags = [("aks-managed-cluster-name", &cluster.name), ("aks-managed-cluster-rg", &cluster.group)];
            let tags = Map::from_iter(tags.map(|(key, value)| (key.to_owned(), value.as_str().into())));
            let location = cluster.location.clone();
            let managed_by = cluster.id();
            let group = Group { name: name.into(), location, tags, deleting: false, managed_by };
            self.groups.put(&name.to_lowercase(), group).await?;
        }
        let addons = cluster.addon_identities().into_iter().map(|(_, identity)| identity);
        let identities: Vec<Value> =
            addons.chain(cluster.app_routing_identity()).chain([cluster.default_kubelet_identity()]).collect();
        for identity in identities {
            let id = identity["resourceId"].as_str().unwrap_or_default();
            if self.resource(id).is_none() {
                let resource = json!({
                    "id": id, "name": id.rsplit('/').next(), "type": "Microsoft.ManagedIdentity/userAssignedIdentities",
                    "location": cluster.location,
                    "properties": {
                        "provisioningState": "Succeeded", "tenantId": self.identity().tenant,
                        "clientId": identity["clientId"], "principalId": identity["objectId"],
                    },
                });
                self.resources.put(&id.to_lowercase(), resource).await?;
            }
        }
        Ok(())
    }
}
