//! What the placement of pods asks of the plugin.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustc_hash::FxHashMap;

use crate::nodes::ledger::NodeId;
use crate::packing::bound::PodCosts;
use crate::packing::fragmentation::PlacementCost;
use crate::packing::packer::{Packer, PackingForecast};
use crate::packing::settings::PackingSettings;
use crate::packing::shape::PodShape;
use crate::pods::class::PodClass;
use crate::pods::template::PodId;
use crate::scoring::plugins::MAX_SCORE;
use crate::state::ClusterState;

/// Highest score of a node that is not among the best. The gap keeps small differences in other scores from
/// overriding the plugin.
pub(crate) const SECOND_SCORE: i64 = MAX_SCORE / 2;

/// The score of one node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PackingScore {
    /// Thousandths of a GPU. `None` if the node has no GPUs.
    pub loss: Option<i64>,
    /// From 1 to 100.
    pub normalized: i64,
    pub weight: i64,
}

impl PackingScore {
    pub fn points(self) -> i64 {
        self.weight * self.normalized
    }

    /// On nodes with GPUs `NodeResourcesFit` and `NodeResourcesBalancedAllocation` score 0: they would spread pods.
    pub fn replaces_resource_scores(self) -> bool {
        self.loss.is_some()
    }
}

/// The plugin in one profile.
#[derive(Debug)]
pub(crate) struct PackingPlugin {
    pub settings: PackingSettings,
    /// Lets explanations update the forecast through a shared reference. Workers do not take it.
    packer: Mutex<Packer>,
}

/// The plugin of each profile, by index.
#[derive(Debug, Default)]
pub(crate) struct PackingPlugins(Vec<Option<PackingPlugin>>);

impl PackingPlugins {
    pub fn enable(&mut self, profile: usize, settings: PackingSettings) {
        self.0.resize_with(self.0.len().max(profile + 1), || None);
        self.0[profile] = Some(PackingPlugin { packer: Mutex::new(Packer::new(profile, settings.clone())), settings });
    }

    pub fn packers(&mut self) -> impl Iterator<Item = &mut Packer> {
        self.0.iter_mut().flatten().map(|plugin| plugin.packer.get_mut().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn forecast(&self, profile: usize) -> Option<PackingForecast> {
        Some(self.0.get(profile)?.as_ref()?.packer().describe_forecast())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn of(&self, class: &PodClass) -> Option<&PackingPlugin> {
        self.0.get(class.template.profile)?.as_ref()
    }

    /// Counts a pod of any profile as demand. Returns whether it is new.
    #[inline]
    pub fn observe(&self, state: &mut ClusterState, id: PodId, class: &Arc<PodClass>, is_bound: bool) -> bool {
        let mut is_new = false;
        for plugin in self.0.iter().flatten() {
            let mut packer = plugin.packer();
            if !packer.demand.has_seen(id)
                && let Some(shape) = PodShape::of(state, &plugin.settings, class, is_bound)
            {
                is_new = true;
                packer.demand.count(id, shape, class, &mut state.devices.selectors);
            }
        }
        is_new
    }
}

impl PackingPlugin {
    pub(super) fn packer(&self) -> MutexGuard<'_, Packer> {
        self.packer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cost of a pod on each of some feasible nodes. `None` for a node without GPUs.
    pub(super) fn costs(&self, state: &ClusterState, class: &PodClass, nodes: &[NodeId]) -> Vec<Option<PlacementCost>> {
        let mut packer = self.packer();
        packer.update(state);
        let Some(mut costs) = PodCosts::new(state, &packer, class) else { return vec![None; nodes.len()] };
        let mut by_state = FxHashMap::default();
        let cost = |id: &NodeId| match costs.is_by_kind {
            true => *by_state.entry(packer.fingerprint(*id)).or_insert_with(|| costs.on(*id)),
            false => costs.on(*id),
        };
        nodes.iter().map(cost).collect()
    }

    /// Scores the feasible nodes of a pod.
    pub fn scores(&self, state: &ClusterState, class: &PodClass, nodes: &[NodeId]) -> Vec<PackingScore> {
        if nodes.is_empty() {
            return Vec::new();
        }
        let costs = self.costs(state, class, nodes);
        let all = || costs.iter().map(|cost| cost.unwrap_or_default());
        let best = all().min().unwrap_or_default();
        let worst = all().map(|cost| cost.loss).max().unwrap_or(0);
        let step = (SECOND_SCORE - 1) as f64 / f64::from(worst - best.loss).max(1.0);
        let score = |cost: &Option<PlacementCost>| PackingScore {
            loss: cost.map(|cost| cost.loss.into()),
            normalized: match cost.unwrap_or_default() {
                cost if cost == best => MAX_SCORE,
                cost => SECOND_SCORE - (f64::from(cost.loss - best.loss) * step) as i64,
            },
            weight: self.settings.weight,
        };
        costs.iter().map(score).collect()
    }

    /// Returns the rows of the devices that the allocator should try first, for a pod that has claimed a node.
    pub fn preferred_devices(&self, state: &ClusterState, class: &PodClass, node: NodeId) -> Vec<u32> {
        self.packer().devices(state, class, node).unwrap_or_default()
    }
}
