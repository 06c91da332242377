//! The plugin `GPUPacking` in a cluster.

use crate::cluster::Cluster;
use crate::nodes::ledger::NodeId;
use crate::packing::packer::PackingForecast;
use crate::packing::settings::PackingSettings;
use crate::pods::class::Pod;

impl Cluster {
    /// Enables `GPUPacking` in the profile with this index. Call it before the first pod is added.
    pub fn enable_packing(&mut self, profile: usize, settings: PackingSettings) {
        self.worker.packing.enable(profile, settings);
    }

    /// Returns the forecast that the latest decision or explanation has used. `None` if the profile does not pack.
    pub fn packing_forecast(&self, profile: usize) -> Option<PackingForecast> {
        self.worker.packing.forecast(profile)
    }

    /// Like [`Cluster::place_batch`], in the order that the plugin chooses.
    pub(super) fn pack_batch(&mut self, pods: &[Pod]) -> Vec<Option<NodeId>> {
        let order = self.worker.packing.order(&mut self.state, pods);
        let sorted: Vec<Pod> = order.iter().map(|at| pods[*at].clone()).collect();
        let mut chosen = vec![None; pods.len()];
        for (at, node) in order.into_iter().zip(self.place_batch(&sorted)) {
            chosen[at] = node;
        }
        chosen
    }
}
