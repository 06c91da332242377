//! Refuses the ids in a request for a cluster or a pool that cannot be parsed. Stored ones may stay, and name nothing.

use serde_json::json;

use super::Cluster;
use super::documents::ManagedClusterProperties;
use crate::error::ArmResult;
use crate::pool::Pool;
use crate::resource::check_reference;
use crate::resource::documents::{IDENTITIES, PUBLIC_ADDRESSES, PUBLIC_PREFIXES, SUBNETS, WORKSPACES};
use crate::resource::references::check_ids;

/// The name of a property, its text, and the types that it may name.
type TypedId<'a> = (&'static str, &'a str, &'static [&'static str]);

impl Cluster {
    /// The ids that have an effect, apart from those that the region looks up before it stores a cluster.
    fn typed_ids(&self) -> Vec<TypedId<'_>> {
        let kubelet = self.properties.identity_profile().kubeletidentity().resource_id();
        let mut ids: Vec<TypedId<'_>> = vec![
            ("identityProfile.kubeletidentity.resourceId", kubelet, &[IDENTITIES]),
            ("logAnalyticsWorkspaceResourceID", self.insights_workspace_id().unwrap_or_default(), &[WORKSPACES]),
        ];
        for id in self.chosen_outbound_addresses() {
            ids.push(("networkProfile", id, &[PUBLIC_ADDRESSES, PUBLIC_PREFIXES]));
        }
        ids
    }

    pub(super) fn check_references(&self, before: Option<&Cluster>) -> ArmResult<()> {
        let stored = before.map(Cluster::typed_ids).unwrap_or_default();
        for (property, text, kinds) in self.typed_ids().into_iter().filter(|id| !stored.contains(id)) {
            check_reference(property, text, kinds)?;
        }
        check_ids(&json!(self.envelope), &json!(before.map(|before| &before.envelope)))?;
        check_ids(&json!(self.properties), &json!(before.map(|before| &before.properties)))
    }
}

pub(super) fn check_pool(pool: &Pool, before: Option<&Pool>) -> ArmResult<()> {
    // The subnet of a pool cannot change.
    if before.is_none() {
        check_reference("vnetSubnetID", pool.subnet(), &[SUBNETS])?;
    }
    check_ids(&json!(pool.rest), &json!(before.map(|before| &before.rest)))
}
