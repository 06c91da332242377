//! What a provider adds to the life cycle of its clusters: add-ons, resources around them, quotas and bills.

use std::collections::HashMap;

use super::clock::now;
use super::host::ControlPlane;
use crate::cluster::AuthorizedRanges;
use crate::cluster::adoption::{FoundNode, adopt_known};
use crate::cluster::kubernetes::Kubernetes;
use crate::error::{ClusterError, ClusterResult};
use crate::pool::{NodeSpec, NodeVm, RealVmPlan};
use crate::profile::Profile;

/// The provider's steps in operations. Each one can be repeated, and is after an internal error. The defaults are those
/// of a plain cluster, which has none of these things.
#[async_trait::async_trait]
pub trait Provider<C: Profile>: Send + Sync {
    /// The control plane that a record asks for.
    fn wanted_control_plane(&self, cluster: &C) -> ClusterResult<ControlPlane>;

    /// The plan for these VMs of real pools; `None` for a cluster without such pools.
    fn real_vm_plan(&self, cluster: &C, nodes: Vec<NodeSpec>) -> Option<RealVmPlan>;

    /// The clients that may connect to a cluster.
    fn served_clients(&self, _cluster: &C) -> AuthorizedRanges {
        AuthorizedRanges::default()
    }

    /// Comes before each start of a control plane, for warnings about its settings.
    fn before_start(&self, _cluster: &C) {}

    /// [`adopt_known`], where a provider may also form new pools of the other Nodes.
    fn adopt(&self, cluster: &mut C, nodes: &[FoundNode], pools: &HashMap<&str, &str>) -> ClusterResult<Vec<NodeVm>> {
        Ok(adopt_known(cluster, nodes, pools, now()).0)
    }

    /// Carries out an operation whose target is a group.
    async fn delete_group(&self, group: &str) -> ClusterResult<()> {
        Err(ClusterError::new(404, "ResourceNotFound", format!("There is no group {group}.")))
    }

    /// Renews the webhooks that see changes of Nodes. It comes before an operation makes such changes.
    async fn install_node_guard(&self, _cluster: &C, _kubernetes: &Kubernetes) -> ClusterResult<()> {
        Ok(())
    }

    /// Creates the add-ons that a cluster lacks, and deletes those that are off.
    async fn install_system_objects(&self, _cluster: &C, _kubernetes: &Kubernetes) -> ClusterResult<()> {
        Ok(())
    }

    /// Registers the admission webhooks after each start: the region may have another address by then.
    async fn install_webhook(&self, _cluster: &C, _kubernetes: &Kubernetes) -> ClusterResult<()> {
        Ok(())
    }

    /// Comes before the host gets these simulated VMs, for objects that must exist when their nodes register.
    async fn prepare_simulated_nodes(&self, _cluster: &C, _nodes: &[NodeSpec]) {}

    /// Brings what a cluster has outside of Kubernetes in line with its record, such as networks.
    async fn reconcile_resources(&self, _cluster: &C) -> ClusterResult<()> {
        Ok(())
    }

    /// Comes before a deletion. The cluster stays in use after an error.
    async fn deliver_last_logs(&self, _cluster: &C) -> ClusterResult<()> {
        Ok(())
    }

    /// Deletes what a cluster has outside of Kubernetes. Its record goes afterwards.
    async fn delete_resources_of(&self, _cluster: &C) -> ClusterResult<()> {
        Ok(())
    }

    /// Notes what a cluster uses, after each change of its VMs.
    async fn record_usage(&self, _cluster: &C, _is_gone: bool) -> ClusterResult<()> {
        Ok(())
    }

    /// Counts usage by the cluster's own clock from `time` on, in milliseconds since 1970.
    async fn shift_usage(&self, _uid: &str, _time: u64) -> ClusterResult<()> {
        Ok(())
    }

    /// Refuses a planned form of the cluster with this key that is too large.
    fn check_quota(&self, _key: &str, _cluster: &dyn Profile) -> ClusterResult<()> {
        Ok(())
    }
}
