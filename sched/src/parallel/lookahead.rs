//! Evaluates the nodes for the next pods of a batch on all workers.
//!
//! The results are rankings and cached results of the device allocator. Both know when they are outdated, so a wrong
//! guess here costs time and changes no decision.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::devices::filter::DeviceFilter;
use crate::parallel::pool::WorkerPool;
use crate::pods::class::PodClass;
use crate::scoring::claim_filters::ClaimFilters;
use crate::scoring::ranking::NodeRanking;
use crate::scoring::ranking_cache::{MAX_RANKED_NODES, RankingCache};
use crate::state::ClusterState;
use crate::topology::domains;
use crate::worker::is_rankable;

/// Pods of a window for each worker. A longer window wakes the helpers less often, but each of its commits has to
/// examine the nodes of all earlier ones.
const PODS_PER_WORKER: usize = 32;
const MAX_WINDOW: usize = 128;
/// Maximum size of the new rankings of a window. The cache keeps that much when it drops rankings.
const MAX_NEW_ENTRIES: usize = MAX_RANKED_NODES / 2;
/// Cost of a node for a class with spread or affinity, relative to a class without.
const CONSTRAINED_NODE_COST: usize = 4;
/// Work below which a ranking is left to its commit, as a share of the work for a helper. Moving it to the cache of
/// another core would cost more.
const SMALL_SHARE: usize = 64;

/// The evaluation for one class.
struct Evaluation<'a> {
    class: &'a PodClass,
    ranking: Option<NodeRanking>,
    devices: Option<DeviceFilter>,
    /// Estimate in examined nodes.
    work: usize,
}

impl<'a> Evaluation<'a> {
    fn new(state: &ClusterState, rankings: &RankingCache, class: &'a PodClass) -> Evaluation<'a> {
        let nodes = rankings.get(class).map_or(state.nodes.len(), |ranking| ranking.outdated_nodes(state));
        let node_cost = if domains::has_pod_constraints(state, class) { CONSTRAINED_NODE_COST } else { 1 };
        let devices = DeviceFilter::new(state, class);
        let work = nodes * node_cost + devices.as_ref().map_or(0, |devices| devices.expected_work(state));
        Evaluation { class, ranking: None, devices, work }
    }

    fn run(&mut self, state: &ClusterState, new_entries: &AtomicUsize) {
        self.ranking.take_if(|ranking| !ranking.update(state, self.class));
        if self.ranking.is_none() && new_entries.load(Ordering::Relaxed) < MAX_NEW_ENTRIES {
            let ranking = self.ranking.insert(NodeRanking::new(state, self.class));
            new_entries.fetch_add(ranking.size(), Ordering::Relaxed);
        }
        if let Some((ranking, devices)) = self.ranking.as_mut().zip(self.devices.take()) {
            // The choice is dropped. The allocator's results on the way to it stay in their cache.
            ranking.best_passing(state, self.class, &ClaimFilters::of_devices(devices), 0);
        }
    }
}

/// Returns the number of pods to evaluate together. Their rankings must fit into the cache.
pub(crate) fn window(state: &ClusterState, rankings: &RankingCache, pool: &WorkerPool) -> usize {
    let fitting = MAX_NEW_ENTRIES / rankings.recent_size.max(state.nodes.len()).max(1);
    (PODS_PER_WORKER * pool.workers()).min(fitting).clamp(2, MAX_WINDOW)
}

/// Evaluates the nodes for the classes of a window, if that is enough work to share.
pub(crate) fn evaluate<'a>(
    state: &ClusterState,
    rankings: &mut RankingCache,
    pool: &mut WorkerPool,
    classes: impl Iterator<Item = &'a PodClass>,
) {
    let mut evaluations = plan(state, rankings, classes);
    evaluations.retain(|one| one.work >= pool.work_per_helper / SMALL_SHARE);
    let helpers = pool.helpers_for(evaluations.iter().map(|one| one.work));
    if helpers == 0 {
        return;
    }

    evaluations.iter_mut().for_each(|one| one.ranking = rankings.remove(one.class));
    // With the largest first, the workers finish at about the same time.
    let mut by_work: Vec<&mut Evaluation<'_>> = evaluations.iter_mut().collect();
    by_work.sort_unstable_by_key(|one| Reverse(one.work));
    let new_entries = AtomicUsize::new(0);
    pool.for_each(helpers, &mut by_work, |one| one.run(state, &new_entries));
    for Evaluation { class, ranking, .. } in evaluations {
        ranking.into_iter().for_each(|ranking| rankings.insert(class, ranking));
    }
}

/// Returns one evaluation for each ranking that the classes will use.
fn plan<'a>(
    state: &ClusterState,
    rankings: &mut RankingCache,
    classes: impl Iterator<Item = &'a PodClass>,
) -> Vec<Evaluation<'a>> {
    let mut planned: Vec<&PodClass> = Vec::new();
    for class in classes.filter(|class| is_rankable(state, class)) {
        if planned.iter().any(|earlier| earlier.id == class.id) {
            class.mark_requested();
            continue;
        }
        if rankings.get(class).is_none() && RankingCache::may_take_over(state, class) {
            if let Some(similar) = planned.iter().find(|earlier| earlier.ranking_hash == class.ranking_hash) {
                // This class will take over that ranking, which must therefore be kept.
                similar.mark_requested();
                continue;
            }
            rankings.take_over(state, class);
        }
        planned.push(class);
    }
    planned.into_iter().map(|class| Evaluation::new(state, rankings, class)).collect()
}

#[cfg(all(test, loom))]
mod loom_tests {
    use std::sync::Arc;

    use crate::{Cluster, Decision, NodeSpec, Pod, PodId, PodRequests, PodTemplate, Resources};

    fn cpu(milli_cpu: i64) -> Resources {
        Resources { milli_cpu, ..Resources::default() }
    }

    fn place_competing_pods() {
        let mut cluster = Cluster::new(2, 1).with_work_per_worker(0);
        cluster.upsert_node(&NodeSpec { name: "node".into(), pods: 10, allocatable: cpu(5), ..NodeSpec::default() });
        let node = cluster.node("node").unwrap();
        let pods = [4, 3, 1].map(|milli_cpu| {
            let requests = PodRequests { resources: cpu(milli_cpu), ..PodRequests::default() };
            let class = cluster.class(&Arc::new(PodTemplate { requests, ..PodTemplate::default() }));
            Pod { id: PodId(milli_cpu as u64), class, priority: milli_cpu as i32 }
        });
        let is_bound = |decision: &Decision| matches!(decision, Decision::Bound(_));

        assert!(!cluster.schedule_gang(&pods[..2], 2).iter().any(is_bound));
        assert_eq!(cluster.usage(node).pods, 0, "the gang is rolled back");

        assert!(cluster.schedule(&pods).iter().map(is_bound).eq([true, false, true]));
        assert_eq!(cluster.usage(node).requested.milli_cpu, 5);
        assert!(cluster.parallel_evaluations() > 0);
    }

    #[test]
    fn no_interleaving_overcommits_a_node_splits_a_gang_or_inverts_priorities() {
        let mut model = loom::model::Builder::new();
        model.preemption_bound = Some(2);
        model.max_branches = 10_000;
        model.check(place_competing_pods);
    }
}
