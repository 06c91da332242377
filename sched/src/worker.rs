//! Worker that places pods on the shared state, with its own node rankings.

use std::sync::atomic::Ordering;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::nodes::filter::amounts_on;
use crate::nodes::ledger::NodeId;
use crate::pipeline::FilterPipeline;
use crate::pods::class::PodClass;
use crate::scoring::normalizer::{CELLS, Key, ScoreNormalizer};
use crate::scoring::plugins::{self, NodeScores};
use crate::scoring::ranking::{MAX_BUCKETS, NodeRanking};
use crate::state::ClusterState;
use crate::topology::domains;

/// Maximum number of entries in all rankings of a worker, 12 bytes each. The least recently used rankings are dropped.
const MAX_RANKED_NODES: usize = 4 << 20;
/// Fixed cost of taking over a ranking, in moved nodes.
const TAKEOVER_COST: usize = 16;
/// Total cost of takeovers that a class can spend in a small cluster, in moved nodes.
const MIN_TAKEOVER_BUDGET: usize = 256;

/// State that a worker keeps between batches.
#[derive(Debug)]
pub(crate) struct PlacementWorker {
    rankings: FxHashMap<u64, NodeRanking>,
    /// The class whose ranking others can take over, by `PodClass::ranking_hash`.
    lenders: FxHashMap<u64, u64>,
    ranked_nodes: usize,
    clock: u64,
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
    /// Score of `VolumeBinding`.
    storage: Option<i64>,
}

impl PlacementWorker {
    /// Creates a worker. `seed` decides the choice among nodes with equal scores.
    pub fn new(seed: u64) -> PlacementWorker {
        PlacementWorker {
            rankings: FxHashMap::default(),
            lenders: FxHashMap::default(),
            ranked_nodes: 0,
            clock: 0,
            random: RandomNumbers::new(seed),
            scan: NodeScan::default(),
            normalizer: ScoreNormalizer::default(),
        }
    }

    /// Chooses the node with the best score and claims it. Returns `None` if no node is feasible.
    pub fn place(&mut self, state: &ClusterState, class: &PodClass) -> Option<NodeId> {
        let asked_before = class.mark_requested();
        let bound = domains::has_pod_constraints(state, class);
        // Classes with pod constraints need a ranking for their counts. Classes that are restricted to nodes by name
        // have few nodes to scan.
        let has_ranking = || self.rankings.contains_key(&class.id) || self.lenders.contains_key(&class.ranking_hash);
        let ranked = !class.needs_reservation
            && (bound || class.node_names.is_none() && (asked_before || has_ranking()))
            && plugins::max_node_local(class) < MAX_BUCKETS;
        loop {
            let id = if ranked { self.choose_ranked(state, class) } else { self.choose_scanned(state, class) }?;
            if state.claim(id, class) {
                return Some(id);
            }
            // Another worker claimed the node first, and its journal entry may not be visible yet.
            if let Some(ranking) = self.rankings.get_mut(&class.id) {
                ranking.rank(state, class, id);
            }
        }
    }

    fn choose_ranked(&mut self, state: &ClusterState, class: &PodClass) -> Option<NodeId> {
        let random = self.random.next();
        self.clock += 1;
        if !self.rankings.contains_key(&class.id) {
            self.take_over(state, class);
        }
        if let Some(ranking) = self.rankings.get_mut(&class.id) {
            let before = ranking.size();
            if ranking.update(state, class) {
                self.ranked_nodes = self.ranked_nodes + ranking.size() - before;
                ranking.last_used = self.clock;
                if self.random.is_new() {
                    ranking.prefetch(state, class, self.random.ahead());
                }
                return ranking.best(class, random);
            }
            self.ranked_nodes -= before;
            self.rankings.remove(&class.id);
        }
        let mut ranking = NodeRanking::new(state, class);
        ranking.last_used = self.clock;
        let best = ranking.best(class, random);
        self.evict_rankings(ranking.size());
        self.ranked_nodes += ranking.size();
        self.rankings.insert(class.id, ranking);
        best
    }

    /// Moves the ranking of a similar class to this one. Classes that alternate would do so for each pod, so a class
    /// gets a ranking of its own when its takeovers have cost about as much as creating one.
    fn take_over(&mut self, state: &ClusterState, class: &PodClass) {
        let spent = class.takeover_cost.load(Ordering::Relaxed);
        let budget = (2 * state.nodes.len()).max(MIN_TAKEOVER_BUDGET);
        let Some(max_nodes) = budget.checked_sub(spent + TAKEOVER_COST) else { return };
        let Some(lender) = self.lenders.insert(class.ranking_hash, class.id) else { return };
        let Some(ranking) = self.rankings.get_mut(&lender) else { return };
        let before = ranking.size();
        let Some(moved) = ranking.retarget(state, class, max_nodes) else { return };
        self.ranked_nodes = self.ranked_nodes + ranking.size() - before;
        class.takeover_cost.fetch_add(moved + TAKEOVER_COST, Ordering::Relaxed);
        if let Some(ranking) = self.rankings.remove(&lender) {
            self.rankings.insert(class.id, ranking);
        }
    }

    fn evict_rankings(&mut self, more: usize) {
        if self.ranked_nodes + more <= MAX_RANKED_NODES {
            return;
        }
        // Dropping half of the rankings at once keeps this rare.
        let mut by_age: Vec<(u64, u64)> =
            self.rankings.iter().map(|(class, ranking)| (ranking.last_used, *class)).collect();
        by_age.sort_unstable();
        for (_, class) in by_age {
            if self.ranked_nodes + more <= MAX_RANKED_NODES / 2 {
                break;
            }
            if let Some(ranking) = self.rankings.remove(&class) {
                self.ranked_nodes -= ranking.size();
            }
        }
    }

    /// Drops the rankings of removed classes.
    pub fn retain_classes(&mut self, alive: &FxHashSet<u64>) {
        self.rankings.retain(|class, _| alive.contains(class));
        self.lenders.retain(|_, class| alive.contains(class));
        self.ranked_nodes = self.rankings.values().map(NodeRanking::size).sum();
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
        self.normalizer.prepare(class, &pipeline.topology, scan.keys());
        let max_devices = scan.max_devices();
        let weights = &class.profile.weights;
        let mut best = None;
        let mut best_total = i64::MIN;
        let mut equals = 0;
        for (at, (candidate, key)) in scan.nodes.iter().zip(scan.keys().map(|(key, _)| key)).enumerate() {
            let devices = weights.dynamic_resources * plugins::normalized_devices(candidate.devices, max_devices);
            let storage = candidate.storage.unwrap_or(0);
            let total = candidate.node_local + devices + storage + self.normalizer.normalized(at, key).total(weights);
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
    let mut look = |id: NodeId| {
        if !amounts_on(state, class, id).all(|take| state.ledger.has_room(id, take)) {
            return;
        }
        let node = state.node(id);
        let Ok(shape) = node_filter.check(state, class, node) else { return };
        let Ok(storage) = volume_filter.as_ref().map_or(Ok(None), |filter| filter.score(state, id)) else { return };
        let before = into.keys.len();
        into.keys.extend([i64::from(shape.soft_taints), shape.affinity_weight]);
        topology.cells(id, &mut into.keys);
        let score_devices = || device_filter.as_ref().map_or(Ok(0), |filter| filter.score(state, id)).ok();
        let is_feasible = topology.check(class, &into.keys[before + CELLS..]).is_ok();
        let Some(devices) = is_feasible.then(score_devices).flatten() else {
            into.keys.truncate(before);
            return;
        };
        let node_local = plugins::node_local(&state.ledger, id, class, node_filter.image_score(class, node));
        into.nodes.push(ScannedNode { id, node_local, devices, storage });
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
}

/// Returns the scores of all feasible nodes, in row order.
pub(crate) fn score_all(state: &ClusterState, class: &PodClass) -> Vec<(NodeId, NodeScores, RawPluginScores)> {
    let mut pipeline = FilterPipeline::new(state, class);
    let mut scan = NodeScan::default();
    scan_nodes(state, class, &mut pipeline, None, &mut scan);
    let mut normalizer = ScoreNormalizer::default();
    normalizer.prepare(class, &pipeline.topology, scan.keys());
    let max_devices = scan.max_devices();
    let scored = class.profile.weights.dynamic_resources != 0;
    let scores = |(at, (candidate, (key, _))): (usize, (&ScannedNode, (&Key, usize)))| {
        let normalized = normalizer.normalized(at, key);
        let scores = NodeScores {
            fit: plugins::fit(&state.ledger, candidate.id, class),
            balanced_allocation: plugins::balanced(&state.ledger, candidate.id, class),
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
        };
        (candidate.id, scores, raw)
    };
    let mut scored: Vec<_> = scan.nodes.iter().zip(scan.keys()).enumerate().map(scores).collect();
    scored.sort_unstable_by_key(|(id, ..)| *id);
    scored
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{Cluster, NodeSpec, PodTemplate};

    #[test]
    fn similar_classes_share_one_ranking_until_they_alternate_for_long() {
        let mut cluster = Cluster::default();
        let mut worker = PlacementWorker::new(1);
        cluster.upsert_node(&NodeSpec { name: "node".into(), pods: 1000, ..NodeSpec::default() });
        cluster.state.reserve_journal(1000);
        let template = |at: usize| PodTemplate { namespace: at.to_string().into(), ..PodTemplate::default() };
        let classes: Vec<_> = (0..20).map(|at| cluster.class(&Arc::new(template(at)))).collect();
        for class in classes.iter().flat_map(|class| [class; 2]) {
            assert!(worker.place(&cluster.state, class).is_some());
        }
        assert_eq!(worker.rankings.len(), 1);
        for class in classes[..2].iter().cycle().take(100) {
            assert!(worker.place(&cluster.state, class).is_some());
        }
        assert_eq!(worker.rankings.len(), 2);
        assert_eq!(worker.ranked_nodes, worker.rankings.values().map(NodeRanking::size).sum::<usize>());
    }
}
