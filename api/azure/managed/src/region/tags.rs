//! Passes the tags of a cluster on to its node resource group, and to the resources that the region keeps in it.

use serde_json::{Map, Value};

use super::outbound::MANAGED_TAG;
use super::{Region, private_access};
use crate::cluster::Cluster;
use crate::error::ArmResult;

/// The region finds its own resources by tags with this prefix, so the tags of a cluster do not replace them.
const OWN_PREFIX: &str = "aks-managed-";

impl Region {
    /// Sets the cluster's tags, and removes those that it no longer has. Other tags stay.
    pub(super) async fn pass_tags_on(&self, cluster: &Cluster) -> ArmResult<()> {
        let mut wanted = cluster.envelope.get("tags").and_then(Value::as_object).cloned().unwrap_or_default();
        wanted.retain(|name, value| !name.starts_with(OWN_PREFIX) && !value.is_null());
        let earlier = self.inherited_tags.get(&cluster.uid).unwrap_or_default();
        if wanted.is_empty() && earlier.is_empty() {
            return Ok(());
        }
        let apply = |tags: &mut Map<String, Value>| {
            tags.retain(|name, _| !earlier.contains(name));
            tags.extend(wanted.clone());
        };

        let group = cluster.node_resource_group().to_lowercase();
        let tagged = self.groups.change(&group, |record| {
            if let Some(group) = record.as_mut().filter(|group| group.managed_by == cluster.id()) {
                apply(&mut group.tags);
            }
            Ok(())
        });
        tagged.await?;

        for key in self.own_resources(cluster) {
            let tagged = self.resources.change(&key, |record| {
                if let Some(resource) = record {
                    let mut tags = resource["tags"].as_object().cloned().unwrap_or_default();
                    apply(&mut tags);
                    resource["tags"] = tags.into();
                }
                Ok(())
            });
            tagged.await?;
        }
        self.inherited_tags.put(&cluster.uid, wanted.keys().cloned().collect()).await
    }

    /// Keys of the identities and network resources in the node resource group, without those of users.
    fn own_resources(&self, cluster: &Cluster) -> Vec<String> {
        let addons = cluster.addon_identities().into_iter().map(|(_, identity)| identity);
        let identities = addons.chain(cluster.app_routing_identity()).chain([cluster.default_kubelet_identity()]);
        let mut ids: Vec<String> =
            identities.filter_map(|identity| identity["resourceId"].as_str().map(str::to_lowercase)).collect();
        ids.extend(private_access::tagged_ids(cluster).map(|id| id.to_lowercase()));

        let group =
            format!("/subscriptions/{}/resourcegroups/{}/", cluster.subscription, cluster.node_resource_group());
        let all = self.resources.list(&group.to_lowercase()).into_iter();
        let own = all.filter(|(key, resource)| ids.contains(key) || resource["tags"][MANAGED_TAG].is_string());
        own.map(|(key, _)| key).collect()
    }
}
