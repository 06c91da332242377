//! Stops a cluster. As in AKS, it loses the pods without a controller, unless it is a test cluster.

use std::time::Duration;

use kelson_common::failpoint;

use super::{Fleet, step_failed};
use crate::cluster::kubernetes::Kubernetes;
use crate::error::{ClusterError, ClusterResult};
use crate::profile::Stored;

/// Longest time that a stop or a start spends on the deletion of pods.
const DELETION_TIMEOUT: Duration = Duration::from_secs(120);

async fn delete_standalone_pods(kubernetes: &Kubernetes) -> ClusterResult<()> {
    let deleted = tokio::time::timeout(DELETION_TIMEOUT, kubernetes.delete_standalone_pods()).await;
    deleted.unwrap_or_else(|_| Err(ClusterError::internal("the cluster's API server is too slow")))
}

impl<C: Stored> Fleet<C> {
    /// Ends the processes of a cluster. One that sleeps or does not respond loses its pods at its next start.
    pub(super) async fn stop_cluster(&self, cluster: &C) -> ClusterResult<()> {
        let is_finished = match self.kubernetes(cluster) {
            _ if cluster.test_profile().is_some() => true,
            Ok(Some(kubernetes)) => delete_standalone_pods(&kubernetes).await.is_ok(),
            _ => false,
        };
        if !is_finished {
            self.unfinished_stops.put(cluster.uid(), ()).await?;
        }

        failpoint::check("cluster-stop/processes").map_err(step_failed)?;
        self.host.stop(cluster.uid()).await;
        self.failures.forget(cluster.uid());
        self.provider()?.record_usage(cluster, false).await
    }

    /// Deletes the pods that the last stop has left. It comes before the start of the VMs.
    pub(super) async fn finish_stop(&self, cluster: &C, kubernetes: &Kubernetes) -> ClusterResult<()> {
        if self.unfinished_stops.get(cluster.uid()).is_none() {
            return Ok(());
        }
        // A user's admission webhook may be in the way, and must not keep the cluster from starting.
        if cluster.test_profile().is_none()
            && let Err(error) = delete_standalone_pods(kubernetes).await
        {
            tracing::warn!(%error, "cluster {} keeps standalone pods from before its stop", cluster.name());
        }
        self.unfinished_stops.delete(cluster.uid()).await
    }
}
