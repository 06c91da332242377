//! Deletion of a resource group with everything in it.

use std::time::Duration;

use super::Region;
use crate::error::ArmResult;

/// Time between two lists of the clusters of a group that is being deleted.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Region {
    /// Deletes a group with all its clusters and other resources.
    pub(super) async fn delete_group(&self, group: &str) -> ArmResult<()> {
        loop {
            let clusters = self.clusters.list(&format!("{group}/"));
            if clusters.is_empty() {
                break;
            }
            for (key, _) in clusters.iter().filter(|(_, cluster)| !cluster.deleting) {
                // Another request may have been faster: the next round sees it.
                if let Err(error) = self.begin_deletion(key, |_| Ok(())).await {
                    tracing::debug!(%error, "a cluster of a group is deleted later");
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let prefix = format!("/subscriptions/{}/resourcegroups/{group}/", self.identity().subscription);
        self.delete_resources(&prefix).await?;
        self.groups.delete(group).await
    }
}
