//! Shared GPUs in a cluster. A pod requests them by a [`GpuShare`] in its template.

use std::sync::Arc;

use crate::cluster::Cluster;
use crate::cluster::placed_pods::PlacedPod;
use crate::nodes::columns::ColumnKind;
use crate::nodes::ledger::NodeId;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::shared_gpus::share::{GpuNode, GpuReservation, GpuShare};

impl Cluster {
    /// Keeps the column of the shared resource from now on.
    pub(super) fn enable_shared_gpus(&mut self) {
        let state = &mut self.state;
        if state.shared_gpus.column.is_none() {
            let kind = ColumnKind::Extended(GpuShare::RESOURCE.into());
            state.shared_gpus.column = Some(state.columns.acquire(&mut state.ledger, kind));
        }
    }

    /// Describes the GPUs of a present node, until the node is removed. Returns whether that is a change.
    pub fn set_gpu_node(&mut self, name: &str, node: GpuNode) -> bool {
        let Some(id) = self.node(name).filter(|id| self.state.shared_gpus.node(*id) != node) else { return false };
        self.enable_shared_gpus();
        self.state.shared_gpus.set_node(&self.state.ledger, id, node);
        self.state.record_change(id, true);
        true
    }

    /// Returns what [`Cluster::set_gpu_node`] has set.
    pub fn gpu_node(&self, node: NodeId) -> GpuNode {
        self.state.shared_gpus.node(node)
    }

    /// Names the GPUs of a pod after [`Cluster::add_pod`]. They do not change any more while it stays on its node.
    pub fn confirm_shared_gpus(&mut self, id: PodId, names: &[Arc<str>]) {
        let Some(placed) = self.pods.get(id) else { return };
        let Some(size) = placed.class.gpu_share.as_ref().map(|share| share.size) else { return };
        let node = placed.node;
        self.state.shared_gpus.confirm(&self.state.ledger, node, id, size, names);
        self.state.record_change(node, false);
    }

    /// Returns the names of the GPUs that a placed pod shares. A name is unique on its node.
    pub fn shared_gpus_of(&self, id: PodId) -> Vec<Arc<str>> {
        self.placed(id).into_iter().flat_map(|node| self.state.shared_gpus.names_of(node, id)).cloned().collect()
    }

    /// Returns the bound pods that share a GPU.
    pub fn pods_on_gpu(&self, node_name: &str, gpu: &str) -> Vec<PodId> {
        self.state.find(node_name).map(|node| self.state.shared_gpus.bound_pods(node, gpu)).unwrap_or_default()
    }

    /// Sets the state of the reservation of a GPU. Call it before its pod is added, and before that is removed.
    pub fn set_gpu_reservation(&mut self, node_name: &Arc<str>, gpu: &Arc<str>, reservation: GpuReservation) {
        if reservation == GpuReservation::Absent && self.state.find(node_name).is_none() {
            return;
        }
        self.enable_shared_gpus();
        let node = self.state.find_or_insert(node_name);
        self.state.shared_gpus.set_reservation(&self.state.ledger, node, gpu, reservation);
        self.state.record_change(node, false);
    }

    /// Returns the node and the name of each GPU that only its reservation holds.
    pub fn idle_gpus(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<str>)> {
        self.state.shared_gpus.idle().map(|(node, gpu)| (self.node_name(node), gpu))
    }

    /// Whether a GPU of a node becomes free when its reservation has been deleted.
    pub fn is_releasing_gpus(&self, node: NodeId) -> bool {
        self.state.shared_gpus.is_releasing(node)
    }

    /// Returns the unused thousandths of the GPUs that a node counts as used because they are shared.
    pub fn shared_gpu_slack(&self, node: NodeId) -> i128 {
        self.state.shared_gpus.slack(node)
    }

    /// Chooses the GPUs of a pod that has claimed a node. The claim has written the node to the journal.
    pub(super) fn assign_shared_gpus(&mut self, pod: &Pod, node: NodeId) {
        if let Some(share) = &pod.class.gpu_share {
            let state = &mut self.state;
            state.shared_gpus.assign(&state.ledger, node, &state.nodes[node.index()].name, pod.id, share);
        }
    }

    /// Call it before the pod leaves the ledger, which frees the row of an absent node.
    pub(super) fn release_shared_gpus(&mut self, id: PodId, placed: &PlacedPod) {
        self.state.shared_gpus.release(&self.state.ledger, placed.node, id);
    }

    /// Frees the shares of a placed pod for a trial, or takes them back.
    pub(crate) fn set_shares_hidden(&mut self, id: PodId, is_hidden: bool) {
        if let Some(node) = self.placed(id) {
            self.state.shared_gpus.set_hidden(&self.state.ledger, node, id, is_hidden);
        }
    }
}
