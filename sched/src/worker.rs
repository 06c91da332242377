//! The choice of a node for one pod: from a ranking, or by a scan of all nodes.

use crate::nodes::filter::amounts_on;
use crate::nodes::ledger::NodeId;
use crate::packing::plugin::{PackingPlugins, PackingScore};
use crate::pipeline::FilterPipeline;
use crate::pods::class::PodClass;
use crate::scoring::claim_filters::ClaimFilters;
use crate::scoring::normalizer::{CELLS, Key, NormalizedScores, ScoreNormalizer};
use crate::scoring::plugins::{self, NodeScores};
use crate::scoring::ranking::MAX_BUCKETS;
use crate::scoring::ranking_cache::RankingCache;
use crate::state::ClusterState;
use crate::topology::domains;

/// Whether a ranking can serve a class. Classes that are restricted to nodes by name have few nodes to scan, unless
/// they need the counts for pod constraints.
pub(crate) fn is_rankable(state: &ClusterState, class: &PodClass) -> bool {
    (class.node_names.is_none() || domains::has_pod_constraints(state, class))
        && plugins::max_node_local(class) < MAX_BUCKETS
        && class.gpu_share.is_none()
        && !state.advice.contains_key(&class.id)
        && !state.packed_profiles.contains(&class.template.profile)
}

/// State that the thread that commits keeps between batches.
#[derive(Debug)]
pub(crate) struct PlacementWorker {
    pub rankings: RankingCache,
    pub packing: PackingPlugins,
    random: RandomNumbers,
    scan: NodeScan,
    normalizer: ScoreNormalizer,
}

#[derive(Clone, Copy, Debug)]
struct ScannedNode {
    id: NodeId,
    node_local: i64,
    /// Raw score of `DynamicResources`.
    devices: i64,
    /// Score of `VolumeBinding`, plus that of a [`crate::NodeAdvice`]. Neither is normalized or weighted.
    storage: Option<i64>,
    /// The score of `PodTopologySpread` does not count.
    ignores_spread: bool,
}

impl ScannedNode {
    fn counted(&self, scores: NormalizedScores) -> NormalizedScores {
        if self.ignores_spread { NormalizedScores { topology_spread: 0, ..scores } } else { scores }
    }
}

impl PlacementWorker {
    /// Creates a worker. `seed` decides the choice among nodes with equal scores.
    pub fn new(seed: u64) -> PlacementWorker {
        PlacementWorker {
            rankings: RankingCache::default(),
            packing: PackingPlugins::default(),
            random: RandomNumbers::new(seed),
            scan: NodeScan::default(),
            normalizer: ScoreNormalizer::default(),
        }
    }

    /// Chooses the node with the best score and claims it. Returns `None` if no node is feasible.
    pub fn place(&mut self, state: &ClusterState, class: &PodClass) -> Option<NodeId> {
        let id = self.choose(state, class)?;
        let is_claimed = state.claim(id, class);
        debug_assert!(is_claimed, "the chosen node has room");
        is_claimed.then_some(id)
    }

    /// Returns a node with the best score. `None` if no node is feasible.
    pub fn choose(&mut self, state: &ClusterState, class: &PodClass) -> Option<NodeId> {
        if !is_rankable(state, class) {
            return self.choose_scanned(state, class);
        }
        // A scan would have to count pods or to allocate devices on all nodes.
        let is_costly = || class.needs_reservation || domains::has_pod_constraints(state, class);
        if class.mark_requested() || is_costly() || self.rankings.note_similar(class) {
            return self.choose_ranked(state, class);
        }

        // The first pod of its kind may be the only one, so no ranking is kept for it.
        if self.rankings.get(class).is_none() {
            return self.choose_scanned(state, class);
        }
        let best = self.choose_ranked(state, class);
        self.rankings.remove(class);
        best
    }

    fn choose_ranked(&mut self, state: &ClusterState, class: &PodClass) -> Option<NodeId> {
        let random = self.random.next();
        let ranking = self.rankings.current(state, class);
        if class.needs_reservation {
            return ranking.best_passing(state, class, &ClaimFilters::new(state, class), random);
        }
        if self.random.is_new() {
            ranking.prefetch(state, class, self.random.ahead());
        }
        ranking.best(class, random)
    }

    /// Examines all nodes once, without a ranking.
    fn choose_scanned(&mut self, state: &ClusterState, class: &PodClass) -> Option<NodeId> {
        self.choose_among(state, class, &mut FilterPipeline::new(state, class), None)
    }

    /// Chooses the best of some nodes, or of all, without claiming it.
    pub fn choose_among(
        &mut self,
        state: &ClusterState,
        class: &PodClass,
        pipeline: &mut FilterPipeline,
        nodes: Option<&[NodeId]>,
    ) -> Option<NodeId> {
        let mut scan = std::mem::take(&mut self.scan);
        scan_nodes(state, class, pipeline, nodes, &mut scan);
        scan.pack(state, &self.packing, class, pipeline);
        self.normalizer.prepare(class, &pipeline.topology, scan.keys());
        let max_devices = scan.max_devices();
        let weights = &class.profile.weights;
        let mut best = None;
        let mut best_total = i64::MIN;
        let mut equals = 0;
        for (at, (candidate, key)) in scan.nodes.iter().zip(scan.keys().map(|(key, _)| key)).enumerate() {
            let devices = weights.dynamic_resources * plugins::normalized_devices(candidate.devices, max_devices);
            let storage = candidate.storage.unwrap_or(0);
            let total = candidate.node_local
                + devices
                + storage
                + candidate.counted(self.normalizer.normalized(at, key)).total(weights);
            if total > best_total {
                (best_total, best, equals) = (total, Some(candidate.id), 1);
            } else if total == best_total {
                // Reservoir sampling: each of n equal nodes is chosen with probability 1/n.
                equals += 1;
                if self.random.next().is_multiple_of(equals) {
                    best = Some(candidate.id);
                }
            }
        }
        self.scan = scan;
        best
    }
}

/// Random numbers, generated in blocks so that the next ones are known.
#[derive(Debug)]
struct RandomNumbers {
    state: u64,
    drawn: [u64; RandomNumbers::AHEAD],
    next: usize,
}

impl RandomNumbers {
    const AHEAD: usize = 16;

    fn new(seed: u64) -> RandomNumbers {
        // The state of an xorshift generator must not be 0.
        let state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
        RandomNumbers { state, drawn: [0; RandomNumbers::AHEAD], next: RandomNumbers::AHEAD }
    }

    fn next(&mut self) -> u64 {
        if self.next == RandomNumbers::AHEAD {
            for drawn in &mut self.drawn {
                self.state ^= self.state << 13;
                self.state ^= self.state >> 7;
                self.state ^= self.state << 17;
                *drawn = self.state;
            }
            self.next = 0;
        }
        self.next += 1;
        self.drawn[self.next - 1]
    }

    /// Whether a new block was just started.
    fn is_new(&self) -> bool {
        self.next == 1
    }

    /// Returns the last number and the rest of the block.
    fn ahead(&self) -> &[u64] {
        &self.drawn[self.next - 1..]
    }
}

/// Feasible nodes and their keys, stored in sequence.
#[derive(Debug, Default)]
struct NodeScan {
    nodes: Vec<ScannedNode>,
    keys: Vec<i64>,
    width: usize,
}

impl NodeScan {
    /// Adds the scores of `GPUPacking`, and returns them. Empty if the profile lacks the plugin.
    fn pack(
        &mut self,
        state: &ClusterState,
        packing: &PackingPlugins,
        class: &PodClass,
        pipeline: &FilterPipeline,
    ) -> Vec<PackingScore> {
        let Some(plugin) = packing.of(class) else { return Vec::new() };
        let scores = plugin.scores(state, class, &Vec::from_iter(self.nodes.iter().map(|node| node.id)));
        for (node, score) in self.nodes.iter_mut().zip(&scores) {
            if score.replaces_resource_scores() {
                let images = pipeline.node_filter.image_score(class, state.node(node.id));
                node.node_local = class.profile.weights.image_locality * images;
                // The pod has not asked for these constraints, and they would undo the packing.
                node.ignores_spread = class.template.spread_defaulted;
            }
            node.node_local += score.points();
        }
        scores
    }

    fn max_devices(&self) -> i64 {
        self.nodes.iter().map(|candidate| candidate.devices).max().unwrap_or(0)
    }

    fn keys(&self) -> impl Iterator<Item = (&Key, usize)> + Clone {
        self.keys.chunks_exact(self.width.max(1)).map(|key| (key, 1))
    }
}

/// Collects the feasible nodes.
fn scan_nodes(
    state: &ClusterState,
    class: &PodClass,
    pipeline: &mut FilterPipeline,
    nodes: Option<&[NodeId]>,
    into: &mut NodeScan,
) {
    into.nodes.clear();
    into.keys.clear();
    into.width = CELLS + pipeline.topology.width();
    if pipeline.refusal(class).is_some() {
        return;
    }
    let FilterPipeline { node_filter, topology, volume_filter, device_filter } = pipeline;
    let advice = state.advice.get(&class.id);
    let mut look = |id: NodeId| {
        if !amounts_on(state, class, id).all(|take| state.ledger.has_room(id, take)) {
            return;
        }
        let node = state.node(id);
        let Ok(shape) = node_filter.check(state, class, node) else { return };
        let shared = class.gpu_share.as_ref().map_or(Ok(0), |share| state.shared_gpus.score(&state.ledger, id, share));
        let Ok(shared) = shared else { return };
        let Ok(storage) = volume_filter.as_ref().map_or(Ok(None), |filter| filter.score(state, id)) else { return };
        let storage = match advice.map(|advice| advice.score(&node.name)) {
            None => storage,
            Some(None) => return,
            Some(Some(score)) => Some(storage.unwrap_or(0) + score),
        };
        let before = into.keys.len();
        into.keys.extend([i64::from(shape.soft_taints), shape.affinity_weight]);
        topology.cells(id, &mut into.keys);
        let score_devices = || device_filter.as_ref().map_or(Ok(0), |filter| filter.score(state, id)).ok();
        let is_feasible = topology.check(class, &into.keys[before + CELLS..]).is_ok();
        let Some(devices) = is_feasible.then(score_devices).flatten() else {
            into.keys.truncate(before);
            return;
        };
        let node_local = shared + plugins::node_local(&state.ledger, id, class, node_filter.image_score(class, node));
        into.nodes.push(ScannedNode { id, node_local, devices, storage, ignores_spread: false });
    };
    if let Some(nodes) = nodes {
        return nodes.iter().copied().for_each(look);
    }
    match &class.node_names {
        Some(names) => names.iter().filter_map(|name| state.find(name)).for_each(&mut look),
        None => state.ids().for_each(&mut look),
    }
}

/// Raw scores of the normalized plugins.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RawPluginScores {
    pub soft_taints: i64,
    pub affinity_weight: i64,
    /// `None` if the node is not scored.
    pub spread_score: Option<i64>,
    /// `None` if no affinity term applies.
    pub affinity_score: Option<i64>,
    /// `None` if the pod has no claims.
    pub devices: Option<i64>,
    /// Score of `VolumeBinding`, which has the weight 1. `None` if it is off, or the pod has no unbound claims.
    pub storage: Option<i64>,
    /// `None` if the profile lacks `GPUPacking`.
    pub packing: Option<PackingScore>,
}

impl RawPluginScores {
    /// Returns the weighted scores that [`NodeScores`] does not hold.
    pub fn further_points(&self) -> i64 {
        self.storage.unwrap_or(0) + self.packing.map_or(0, PackingScore::points)
    }
}

/// Returns the scores of all feasible nodes, in row order.
pub(crate) fn score_all(
    state: &ClusterState,
    packing: &PackingPlugins,
    class: &PodClass,
) -> Vec<(NodeId, NodeScores, RawPluginScores)> {
    let mut pipeline = FilterPipeline::new(state, class);
    let mut scan = NodeScan::default();
    scan_nodes(state, class, &mut pipeline, None, &mut scan);
    let packed = scan.pack(state, packing, class, &pipeline);
    let mut normalizer = ScoreNormalizer::default();
    normalizer.prepare(class, &pipeline.topology, scan.keys());
    let max_devices = scan.max_devices();
    let scored = class.profile.weights.dynamic_resources != 0;
    let scores = |(at, (candidate, (key, _))): (usize, (&ScannedNode, (&Key, usize)))| {
        let normalized = candidate.counted(normalizer.normalized(at, key));
        let packing = packed.get(at).copied();
        let unless_packed = |score| if packing.is_some_and(PackingScore::replaces_resource_scores) { 0 } else { score };
        let scores = NodeScores {
            fit: unless_packed(plugins::fit(&state.ledger, candidate.id, class)),
            balanced_allocation: unless_packed(plugins::balanced(&state.ledger, candidate.id, class)),
            image_locality: pipeline.node_filter.image_score(class, state.node(candidate.id)),
            taint_toleration: normalized.taint_toleration,
            node_affinity: normalized.node_affinity,
            topology_spread: normalized.topology_spread,
            pod_affinity: normalized.pod_affinity,
            dynamic_resources: if scored { plugins::normalized_devices(candidate.devices, max_devices) } else { 0 },
        };
        let (spread_score, affinity_score) = normalizer.raw(at);
        let devices = pipeline.device_filter.as_ref().map(|_| candidate.devices);
        let raw = RawPluginScores {
            soft_taints: key[0],
            affinity_weight: key[1],
            spread_score,
            affinity_score,
            devices,
            storage: candidate.storage,
            packing,
        };
        (candidate.id, scores, raw)
    };
    let mut scored: Vec<_> = scan.nodes.iter().zip(scan.keys()).enumerate().map(scores).collect();
    scored.sort_unstable_by_key(|(id, ..)| *id);
    scored
}
