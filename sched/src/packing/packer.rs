//! The forecast of one profile, and the GPUs of all nodes. Nodes of one *kind* look the same to all seen pods, apart
//! from what is free.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::index::cohorts::{Cohorts, NodeTraits, SelectorInputs};
use crate::index::tree::mix;
use crate::nodes::changes::ChangeReader;
use crate::nodes::columns::{MEMORY, MILLI_CPU};
use crate::nodes::ledger::NodeId;
use crate::packing::demand::{Demand, SeenShape};
use crate::packing::fragmentation::{ExpectedPod, Forecast, FreeCapacity, GpuNeed, PlacementCost, WHOLE};
use crate::packing::node_gpus;
use crate::packing::prospects::{KindNeeds, Prospects};
use crate::packing::settings::PackingSettings;
use crate::packing::shape::PodShape;
use crate::pods::class::PodClass;
use crate::pods::template::PodTemplate;
use crate::state::ClusterState;

/// The most frequent shapes form the forecast.
const MAX_EXPECTED: usize = 128;
/// A new forecast is made when the number of pods has grown by a quarter, or by this many. It reads all nodes, so in a
/// large cluster the limit is a quarter of their number.
const MAX_FORECAST_AGE: u64 = 512;
/// Added to the supply of each shape for each node, in thousandths of a GPU. It limits the weight of a shape that fits
/// almost nowhere.
const MIN_SUPPLY: f64 = 40.0;

/// The pods for which `GPUPacking` keeps GPUs usable.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PackingForecast {
    /// The first pod of each frequent shape. The weights add up to 1.
    pub pods: Vec<(Arc<PodTemplate>, f64)>,
    /// Mean requests for each thousandth of a GPU.
    pub milli_cpu_per_gpu: f64,
    pub memory_per_gpu: f64,
}

#[derive(Debug, Default)]
pub(super) struct PackedNode {
    pub free: FreeCapacity,
    pub prospects: Prospects,
    /// Hash of the kind and of `free`.
    fingerprint: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct NodeKind {
    traits: Option<NodeTraits>,
    /// Set for a node that a pod names.
    only: Option<NodeId>,
    hardware: u64,
}

/// What the seen pods with GPUs can distinguish.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct KindInputs {
    nodes: SelectorInputs,
    /// Device selectors.
    pub devices: BTreeSet<Arc<str>>,
}

#[derive(Debug, Default)]
pub(crate) struct Packer {
    pub profile: usize,
    pub settings: PackingSettings,
    pub(super) demand: Demand,
    pub(super) forecast: Forecast,
    pub(super) inputs: KindInputs,
    /// The nodes with GPUs.
    pub(super) kinds: Cohorts<NodeKind>,
    /// The shape of each pod of the forecast.
    expected: Vec<SeenShape>,
    /// By kind.
    pub(super) needs: Vec<KindNeeds>,
    /// Number of seen pods at which the forecast is outdated.
    forecast_until: u64,
    /// Nodes whose kind has changed since the forecast.
    changed_nodes: usize,
    nodes: Vec<PackedNode>,
    changes: ChangeReader,
    kinds_version: u64,
    forecast_version: u64,
}

impl Packer {
    pub fn new(profile: usize, settings: PackingSettings) -> Packer {
        Packer { profile, settings, ..Packer::default() }
    }

    /// Returns numbers that rise when kinds and when prospects change without an entry in a journal.
    pub fn versions(&self) -> (u64, u64) {
        (self.kinds_version, self.forecast_version)
    }

    pub fn describe_forecast(&self) -> PackingForecast {
        let Forecast { ref pods, milli_cpu_per_gpu, memory_per_gpu } = self.forecast;
        let pods = self.expected.iter().zip(pods).map(|(seen, pod)| (seen.class.template().clone(), pod.weight));
        PackingForecast { pods: pods.collect(), milli_cpu_per_gpu, memory_per_gpu }
    }

    /// Returns a node with its kind. `None` if it has no GPUs.
    pub(super) fn node(&self, id: NodeId) -> Option<(usize, &PackedNode)> {
        Some((self.kinds.of(id)?, &self.nodes[id.index()]))
    }

    pub fn fingerprint(&self, id: NodeId) -> u64 {
        self.node(id).map_or(0, |(_, node)| node.fingerprint)
    }

    pub(super) fn cost(&self, id: NodeId, milli_cpu: i64, memory: i64, need: GpuNeed) -> Option<PlacementCost> {
        let (kind, node) = self.node(id)?;
        Some(self.forecast.cost(&node.free, node.prospects.worth, &self.needs[kind].needs, [milli_cpu, memory], need))
    }

    /// Returns the rows of the GPUs that a pod should get, best first. Its CPU and memory are claimed already.
    pub(super) fn devices(&mut self, state: &ClusterState, class: &PodClass, id: NodeId) -> Option<Vec<u32>> {
        let need = PodShape::of(state, &self.settings, class, false)?.need_on(state, &self.settings, id);
        if need.count == 0 || need.share == WHOLE {
            return None;
        }
        self.update(state);
        let fullest = self.cost(id, 0, 0, need)?.gpu_free;
        let mut gpus: Vec<_> =
            node_gpus::devices(state, &self.settings, id).iter().map(|gpu| (gpu.free(state), gpu.row)).collect();
        gpus.sort_by_key(|(free, _)| (*free < fullest, *free));
        Some(gpus.into_iter().map(|(_, row)| row).collect())
    }

    /// Returns the thousandths of GPUs that a pod takes on the first kind of node that it may use.
    pub(super) fn size(&mut self, state: &ClusterState, class: &Arc<PodClass>) -> u32 {
        self.update_inputs(state);
        let shape = PodShape::of(state, &self.settings, class, false);
        shape.map_or(0, |shape| self.size_of(state, &SeenShape { shape, class: class.clone(), frequency: 0.0 }))
    }

    fn size_of(&self, state: &ClusterState, seen: &SeenShape) -> u32 {
        let mut sizes = self.kinds.iter().map(|(_, nodes)| seen.need_on(state, &self.settings, nodes[0]).thousandths());
        sizes.find(|size| *size > 0).unwrap_or(0)
    }

    /// Brings the nodes and the forecast up to date.
    pub fn update(&mut self, state: &ClusterState) {
        self.update_inputs(state);
        if self.demand.pods >= self.forecast_until || self.changed_nodes > state.nodes.len() / 8 {
            self.make_forecast(state);
        }
    }

    /// Brings the nodes up to date, and sorts them into new kinds if new shapes need that.
    fn update_inputs(&mut self, state: &ClusterState) {
        self.update_nodes(state);
        let has_forgotten = std::mem::take(&mut self.demand.has_forgotten_selectors);
        if !std::mem::take(&mut self.demand.has_new_shapes) {
            return;
        }
        let mut inputs = KindInputs::default();
        for seen in &self.demand.shapes {
            inputs.nodes.add(&seen.class);
            inputs.devices.extend(seen.shape.selectors().cloned());
        }
        if has_forgotten || inputs != self.inputs {
            self.inputs = inputs;
            self.kinds = Cohorts::default();
            self.kinds_version += 1;
            state.ids().for_each(|id| self.read(state, id));
            self.forecast_until = 0;
        }
    }

    /// Reads the changed nodes.
    pub fn update_nodes(&mut self, state: &ClusterState) {
        let changes = self.changes.read(state);
        // Symbols are reused, so a kind must not outlive the labels or taints that it was made for.
        for id in changes.relabelled {
            self.kinds.assign(id, None);
        }
        changes.nodes.iter().for_each(|id| self.read(state, *id));
    }

    fn read(&mut self, state: &ClusterState, id: NodeId) {
        let (free, hardware) = node_gpus::read(state, &self.settings, &self.inputs.devices, id).unzip();
        let kind = hardware.map(|hardware| NodeKind {
            traits: NodeTraits::of(state, &self.inputs.nodes.keys, id),
            only: self.inputs.nodes.names_node(state, id).then_some(id),
            hardware,
        });
        let is_new = self.kinds.assign(id, kind);
        self.changed_nodes += usize::from(is_new);
        let Some((free, kind)) = free.zip(self.kinds.of(id)) else { return };
        if is_new && self.kinds.members(kind).len() == 1 {
            self.needs.resize(self.kinds.limit(), KindNeeds::default());
            self.needs[kind] = self.needs_on(state, id);
        }
        let amounts = [kind as u64, free.milli_cpu as u64, free.memory as u64, free.idle_gpus.into()];
        let fingerprint = amounts.into_iter().chain(free.parts.iter().map(|part| u64::from(*part))).fold(0, mix);
        let prospects = self.needs[kind].prospects(&self.forecast, &free);
        self.nodes.resize_with(state.nodes.len(), PackedNode::default);
        self.nodes[id.index()] = PackedNode { free, prospects, fingerprint };
    }

    fn needs_on(&self, state: &ClusterState, id: NodeId) -> KindNeeds {
        KindNeeds::new(
            &self.forecast,
            self.expected.iter().map(|seen| seen.need_on(state, &self.settings, id)).collect(),
        )
    }

    /// Weighs each frequent shape by its frequency over the capacity that is left for it. So nodes that few pods can do
    /// without are used last.
    fn make_forecast(&mut self, state: &ClusterState) {
        let max_age = MAX_FORECAST_AGE.max(state.present as u64 / 4);
        self.forecast_until = self.demand.pods + (self.demand.pods / 4).clamp(1, max_age);
        self.changed_nodes = 0;
        if self.demand.shapes.is_empty() {
            return;
        }
        self.forecast_version += 1;
        self.choose_expected(state);
        for (kind, members) in self.kinds.iter() {
            self.needs[kind] = self.needs_on(state, members[0]);
        }

        // Nodes in the same state are evaluated once. Each state has its first node, its kind and its number of nodes.
        let mut states: Vec<(NodeId, usize, f64)> = Vec::new();
        let mut numbers = FxHashMap::default();
        let mut state_of_node = Vec::new();
        for (id, (kind, node)) in state.ids().filter_map(|id| Some((id, self.node(id)?))) {
            let number = *numbers.entry(node.fingerprint).or_insert(states.len());
            states.resize(states.len().max(number + 1), (id, kind, 0.0));
            states[number].2 += 1.0;
            state_of_node.push((id, number));
        }
        let mut supplies = vec![0.0; self.expected.len()];
        for &(id, kind, nodes) in &states {
            let free = &self.nodes[id.index()].free;
            for ((supply, pod), need) in supplies.iter_mut().zip(&self.forecast.pods).zip(&self.needs[kind].needs) {
                *supply += nodes * (MIN_SUPPLY + free.usable(pod, *need));
            }
        }

        let pods = &mut self.forecast.pods;
        pods.iter_mut().zip(supplies).for_each(|(pod, supply)| pod.weight /= supply);
        let total = pods.iter().map(|pod| pod.weight).sum::<f64>().max(f64::MIN_POSITIVE);
        pods.iter_mut().for_each(|pod| pod.weight /= total);
        for (id, number) in state_of_node {
            let (first, kind, _) = states[number];
            let PackedNode { free, prospects, .. } = &self.nodes[first.index()];
            self.nodes[id.index()].prospects =
                if id == first { self.needs[kind].prospects(&self.forecast, free) } else { *prospects };
        }
    }

    fn choose_expected(&mut self, state: &ClusterState) {
        // Pods that are too large for every node must not distort the means.
        let largest = |column| state.ids().map(|id| state.ledger.capacity(column, id)).max().unwrap_or(0);
        let most_cpu = largest(MILLI_CPU);
        let most_memory = largest(MEMORY);
        let mut gpus = f64::MIN_POSITIVE;
        let mut milli_cpu = 0.0;
        let mut memory = 0.0;
        let mut expected = Vec::new();
        for seen in &self.demand.shapes {
            let size = self.size_of(state, seen);
            if size > 0 && seen.shape.milli_cpu <= most_cpu && seen.shape.memory <= most_memory {
                gpus += seen.frequency * f64::from(size);
                milli_cpu += seen.frequency * seen.shape.milli_cpu as f64;
                memory += seen.frequency * seen.shape.memory as f64;
                expected.push(seen);
            }
        }

        expected.sort_by(|one, other| other.frequency.total_cmp(&one.frequency));
        self.expected = expected.into_iter().take(MAX_EXPECTED).cloned().collect();
        let pods = self.expected.iter().map(|seen| ExpectedPod {
            milli_cpu: seen.shape.milli_cpu,
            memory: seen.shape.memory,
            weight: seen.frequency,
        });
        self.forecast =
            Forecast { pods: pods.collect(), milli_cpu_per_gpu: milli_cpu / gpus, memory_per_gpu: memory / gpus };
    }

    /// Returns the cost of a pod for the current forecast, without anything that is stored for nodes or kinds.
    #[cfg(all(test, not(loom)))]
    pub fn uncached_cost(&self, state: &ClusterState, class: &PodClass, id: NodeId) -> Option<PlacementCost> {
        let needs = self.needs_on(state, id).needs;
        let shape = PodShape::of(state, &self.settings, class, false)?;
        let (free, _) = node_gpus::read(state, &self.settings, &BTreeSet::new(), id)?;
        let worth = self.forecast.worth(&free, &needs);
        let need = shape.need_on(state, &self.settings, id);
        Some(self.forecast.cost(&free, worth, &needs, [shape.milli_cpu, shape.memory], need))
    }
}
