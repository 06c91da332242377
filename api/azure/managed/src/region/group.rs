//! Resource groups, and their deletion with everything in them.

use std::collections::HashMap;
use std::time::Duration;

use kelson_common::failpoint;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{Region, Target, step_failed};
use crate::error::{ArmError, ArmResult};

/// Time between two lists of the clusters of a group that is being deleted.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A resource group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Group {
    /// As spelled at its creation.
    pub name: String,
    pub location: String,
    pub tags: Map<String, Value>,
    pub deleting: bool,
    /// Id of the cluster whose node resource group it is; empty for the groups of users.
    #[serde(default)]
    pub managed_by: String,
}

impl Region {
    /// Deletes a group with all its clusters and other resources.
    pub(super) async fn delete_group(&self, group: &str) -> ArmResult<()> {
        self.delete_clusters_of(group).await?;

        failpoint::check("group-delete/resources").map_err(step_failed)?;
        let prefix = format!("/subscriptions/{}/resourcegroups/{group}/", self.identity().subscription);
        self.delete_resources(&prefix).await?;
        self.groups.delete(group).await
    }

    /// Fails if the deletion of a cluster does. The group is in use again then.
    async fn delete_clusters_of(&self, group: &str) -> ArmResult<()> {
        let mut deletions: HashMap<String, String> = HashMap::new();
        loop {
            let clusters = self.clusters.list(&format!("{group}/"));
            if clusters.is_empty() {
                return Ok(());
            }
            for (key, cluster) in clusters {
                let Some(deletion) = deletions.get(&cluster.uid).and_then(|id| self.operations.get(id)) else {
                    match self.begin_deletion(&key, |_| Ok(())).await {
                        Ok(id) => drop(deletions.insert(cluster.uid.clone(), id)),
                        // Another request has been faster.
                        Err(_) if self.clusters.get(&key).is_none() => {}
                        Err(error) => return Err(error),
                    }
                    continue;
                };
                if let Some(error) = &deletion.error {
                    self.groups.update(group, |group| group.deleting = false).await?;
                    let message = format!("The managed cluster {} cannot be deleted: {}", cluster.name, error.message);
                    return Err(ArmError::conflict("ResourceGroupDeletionBlocked", message));
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Marks a group as being deleted, and returns the id of its deletion, which may have begun earlier.
    pub(crate) async fn request_group_deletion(&self, group: &str) -> ArmResult<String> {
        let target = Target::Group(group.into());
        let mut operations = self.operations.list("").into_iter();
        let earlier = operations.find(|(_, one)| one.target == target && one.ended.is_none());
        if let Some((id, _)) = earlier.filter(|_| self.groups.get(group).is_some_and(|group| group.deleting)) {
            return Ok(id);
        }

        self.groups.update(group, |group| group.deleting = true).await?;
        failpoint::check("group-delete/begin").map_err(step_failed)?;
        self.begin_group_deletion(group).await
    }
}
