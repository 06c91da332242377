//! The forecast of one profile, and the costs of pods on nodes. Nodes in the same state share their costs.

use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::nodes::columns::{MEMORY, MILLI_CPU};
use crate::nodes::ledger::NodeId;
use crate::packing::demand::{Demand, NeedLookup, ShapeCache};
use crate::packing::fragmentation::{ExpectedPod, Forecast, FreeCapacity, GpuNeed, PlacementCost, WHOLE};
use crate::packing::node_gpus;
use crate::packing::settings::PackingSettings;
use crate::packing::shape::PodShape;
use crate::pods::class::PodClass;
use crate::state::ClusterState;

/// The most frequent shapes form the forecast.
const MAX_EXPECTED: usize = 128;
/// A new forecast is made when the number of pods has grown by a quarter, or by this many.
const MAX_FORECAST_AGE: u64 = 512;
/// States beyond one for each node. A new forecast drops those that no node is in.
const MAX_SPARE_STATES: usize = 4096;
/// Added to the supply of each shape for each node, in thousandths of a GPU. It limits the weight of a shape that fits
/// almost nowhere.
const MIN_SUPPLY: f64 = 40.0;

#[derive(Debug, Default)]
struct PackedNode {
    /// The version of the node's devices at which it was read. `None` after any other change.
    read_at: Option<u64>,
    /// `None` if the node has no GPUs.
    free: Option<FreeCapacity>,
    /// Hash of the kind of its GPUs. `None` after a change of labels or taints.
    hardware: Option<u64>,
    /// Rises with each change of `hardware`.
    version: u64,
    /// The GPUs that each expected pod takes here. Equal lists are shared.
    needs: Option<Arc<[GpuNeed]>>,
    /// Number of the combination of `free` and `needs`.
    state: Option<usize>,
}

#[derive(Debug, Default)]
pub(super) struct Packer {
    pub demand: Demand,
    forecast: Forecast,
    /// The position in `demand` of each pod of the forecast.
    expected: Vec<usize>,
    /// Number of seen pods at which the forecast is outdated.
    pub forecast_until: u64,
    /// Nodes that have got a new version since the forecast.
    changed_nodes: usize,
    nodes: Vec<PackedNode>,
    journal_position: u64,
    need_lists: FxHashSet<Arc<[GpuNeed]>>,
    /// By what is free, and the address of an entry of `need_lists`.
    states: FxHashMap<(FreeCapacity, usize), usize>,
}

impl Packer {
    /// Returns the cost of a pod on each of some feasible nodes. `None` for a node without GPUs.
    pub fn costs(
        &mut self,
        state: &ClusterState,
        settings: &PackingSettings,
        class: &PodClass,
        nodes: &[NodeId],
    ) -> Vec<Option<PlacementCost>> {
        let Some(shape) = PodShape::of(state, settings, class, false) else { return vec![None; nodes.len()] };
        self.update(state, settings, nodes);

        let mut unseen = ShapeCache::default();
        let cache = self.demand.index.get(&shape).map_or(&mut unseen, |at| &mut self.demand.shapes[*at].cache);
        cache.costs.resize(self.states.len(), None);
        let mut lookup = NeedLookup::new(state, settings, &shape, class);
        let cost = |id: &NodeId| {
            let node = &self.nodes[id.index()];
            let number = node.state?;
            let need = lookup.on(*id, node.version, cache);
            let cached = &mut cache.costs[number];
            if cached.is_none_or(|(of, _)| of != need) {
                let cost =
                    self.forecast.cost(node.free.as_ref()?, node.needs.as_ref()?, shape.milli_cpu, shape.memory, need);
                *cached = Some((need, cost));
            }
            cached.map(|(_, cost)| cost)
        };
        nodes.iter().map(cost).collect()
    }

    /// Returns the rows of the GPUs that a pod should get, best first. Its CPU and memory are claimed already.
    pub fn devices(
        &mut self,
        state: &ClusterState,
        settings: &PackingSettings,
        class: &PodClass,
        id: NodeId,
    ) -> Option<Vec<u32>> {
        let need = PodShape::of(state, settings, class, false)?.need_on(state, settings, id);
        if need.count == 0 || need.share == WHOLE {
            return None;
        }
        self.update(state, settings, &[id]);
        let node = &self.nodes[id.index()];
        let fullest = self.forecast.cost(node.free.as_ref()?, node.needs.as_ref()?, 0, 0, need).gpu_free;
        let mut gpus: Vec<_> =
            node_gpus::devices(state, settings, id).iter().map(|gpu| (gpu.free(state), gpu.row)).collect();
        gpus.sort_by_key(|(free, _)| (*free < fullest, *free));
        Some(gpus.into_iter().map(|(_, row)| row).collect())
    }

    /// Returns the thousandths of GPUs that a seen pod takes on the first node that it may use.
    pub fn size(&mut self, state: &ClusterState, settings: &PackingSettings, class: &PodClass) -> u32 {
        self.read_journal(state);
        let at = PodShape::of(state, settings, class, false).and_then(|shape| self.demand.index.get(&shape).copied());
        at.map_or(0, |at| self.size_of(state, settings, at))
    }

    fn size_of(&mut self, state: &ClusterState, settings: &PackingSettings, at: usize) -> u32 {
        let seen = &mut self.demand.shapes[at];
        if !seen.shape.may_need_gpus() {
            return 0;
        }
        let mut lookup = NeedLookup::new(state, settings, &seen.shape, &seen.class);
        let mut sizes = state.ids().zip(&mut self.nodes).map(|(id, node)| {
            self.changed_nodes += usize::from(node.read(state, settings, id));
            node.free.as_ref().map_or(0, |_| lookup.on(id, node.version, &mut seen.cache).thousandths())
        });
        sizes.find(|size| *size > 0).unwrap_or(0)
    }

    /// Brings the forecast and some nodes up to date.
    fn update(&mut self, state: &ClusterState, settings: &PackingSettings, nodes: &[NodeId]) {
        self.read_journal(state);
        for id in nodes {
            self.changed_nodes += usize::from(self.nodes[id.index()].read(state, settings, *id));
        }
        if self.demand.pods >= self.forecast_until
            || self.changed_nodes > self.nodes.len() / 8
            || self.states.len() > self.nodes.len() + MAX_SPARE_STATES
        {
            self.make_forecast(state, settings);
        }
        for id in nodes {
            let node = &self.nodes[id.index()];
            if node.state.is_none() && node.free.is_some() {
                self.find_state(state, settings, *id);
            }
        }
    }

    fn read_journal(&mut self, state: &ClusterState) {
        self.nodes.resize_with(state.nodes.len(), PackedNode::default);
        if self.journal_position < state.journal.oldest() {
            self.nodes.iter_mut().for_each(|node| node.mark_changed(true));
            self.journal_position = state.journal.end();
        }
        while let Some(change) = state.journal.read(self.journal_position) {
            self.nodes[change.node.index()].mark_changed(change.filters_affected);
            self.journal_position += 1;
        }
    }

    fn find_state(&mut self, state: &ClusterState, settings: &PackingSettings, id: NodeId) {
        let node = &mut self.nodes[id.index()];
        let Some(free) = node.free.clone() else { return };
        let needs = node.needs.get_or_insert_with(|| {
            let need = |at: &usize| {
                let seen = &mut self.demand.shapes[*at];
                NeedLookup::new(state, settings, &seen.shape, &seen.class).on(id, node.version, &mut seen.cache)
            };
            let needs: Arc<[GpuNeed]> = self.expected.iter().map(need).collect();
            self.need_lists.get(&needs).cloned().unwrap_or_else(|| {
                self.need_lists.insert(needs.clone());
                needs
            })
        });
        let next = self.states.len();
        node.state = Some(*self.states.entry((free, needs.as_ptr().addr())).or_insert(next));
    }

    /// Weighs each frequent shape by its frequency over the capacity that is left for it. So nodes that few pods can do
    /// without are used last.
    fn make_forecast(&mut self, state: &ClusterState, settings: &PackingSettings) {
        self.choose_expected(state, settings);
        self.states.clear();
        self.need_lists.clear();
        let mut supplies = vec![0.0; self.expected.len()];
        for id in state.ids() {
            let node = &mut self.nodes[id.index()];
            node.read(state, settings, id);
            node.needs = None;
            self.find_state(state, settings, id);
            let PackedNode { free: Some(free), needs: Some(needs), .. } = &self.nodes[id.index()] else { continue };
            for ((supply, pod), need) in supplies.iter_mut().zip(&self.forecast.pods).zip(needs.iter()) {
                *supply += MIN_SUPPLY + free.usable(pod, *need);
            }
        }

        let pods = &mut self.forecast.pods;
        pods.iter_mut().zip(supplies).for_each(|(pod, supply)| pod.weight /= supply);
        let total = pods.iter().map(|pod| pod.weight).sum::<f64>().max(f64::MIN_POSITIVE);
        pods.iter_mut().for_each(|pod| pod.weight /= total);
        self.changed_nodes = 0;
        self.forecast_until = self.demand.pods + (self.demand.pods / 4).clamp(1, MAX_FORECAST_AGE);
    }

    fn choose_expected(&mut self, state: &ClusterState, settings: &PackingSettings) {
        // Pods that are too large for every node must not distort the means.
        let largest = |column| state.ids().map(|id| state.ledger.capacity(column, id)).max().unwrap_or(0);
        let most_cpu = largest(MILLI_CPU);
        let most_memory = largest(MEMORY);
        let mut gpus = f64::MIN_POSITIVE;
        let mut milli_cpu = 0.0;
        let mut memory = 0.0;
        self.expected.clear();
        for at in 0..self.demand.shapes.len() {
            let size = self.size_of(state, settings, at);
            let seen = &mut self.demand.shapes[at];
            seen.cache.costs.clear();
            if size > 0 && seen.shape.milli_cpu <= most_cpu && seen.shape.memory <= most_memory {
                gpus += seen.frequency * f64::from(size);
                milli_cpu += seen.frequency * seen.shape.milli_cpu as f64;
                memory += seen.frequency * seen.shape.memory as f64;
                self.expected.push(at);
            }
        }

        let shapes = &self.demand.shapes;
        self.expected.sort_by(|one, other| shapes[*other].frequency.total_cmp(&shapes[*one].frequency));
        self.expected.truncate(MAX_EXPECTED);
        let expected = self.expected.iter().map(|at| &shapes[*at]);
        let pods = expected.map(|seen| ExpectedPod {
            milli_cpu: seen.shape.milli_cpu,
            memory: seen.shape.memory,
            weight: seen.frequency,
        });
        self.forecast =
            Forecast { pods: pods.collect(), milli_cpu_per_gpu: milli_cpu / gpus, memory_per_gpu: memory / gpus };
    }

    /// Like [`Packer::costs`] for one node and the current forecast, without any cache.
    #[cfg(all(test, not(loom)))]
    pub fn uncached_cost(&self, state: &ClusterState, class: &PodClass, id: NodeId) -> Option<PlacementCost> {
        let settings = &PackingSettings::default();
        let need = |shape: &PodShape, class: &PodClass| {
            NeedLookup::new(state, settings, shape, class).on(id, 1, &mut ShapeCache::default())
        };
        let expected = self.expected.iter().map(|at| &self.demand.shapes[*at]);
        let needs: Vec<GpuNeed> = expected.map(|seen| need(&seen.shape, &seen.class)).collect();
        let shape = PodShape::of(state, settings, class, false)?;
        let (free, _) = node_gpus::read(state, settings, id)?;
        Some(self.forecast.cost(&free, &needs, shape.milli_cpu, shape.memory, need(&shape, class)))
    }
}

impl PackedNode {
    fn mark_changed(&mut self, filters_affected: bool) {
        self.read_at = None;
        self.hardware.take_if(|_| filters_affected);
    }

    /// Reads the node if it has changed. Returns whether it has got a new version.
    fn read(&mut self, state: &ClusterState, settings: &PackingSettings, id: NodeId) -> bool {
        let now = state.devices.table.versions.of(id);
        if self.read_at.replace(now) == Some(now) {
            return false;
        }
        let (free, hardware) = node_gpus::read(state, settings, id).unzip();
        self.free = free;
        self.state = None;
        let is_new = std::mem::replace(&mut self.hardware, hardware) != hardware;
        if is_new {
            self.version += 1;
            self.needs = None;
        }
        is_new
    }
}
