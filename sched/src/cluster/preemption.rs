//! Preemption: finds the node where evicting pods of lower priority costs least ("Pod Priority and Preemption" of the
//! Kubernetes documentation).
//!
//! A node is evaluated by removing all pods of lower priority, and then adding back those that still fit beside the new
//! pod, most important first. The costs of all nodes are cached per class and priority, and only changed nodes are
//! evaluated again. Classes with constraints on other pods are evaluated on all nodes each time.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::cluster::Cluster;
use crate::nodes::columns::PODS;
use crate::nodes::filter;
use crate::nodes::journal::NodeChange;
use crate::nodes::ledger::{ColumnAmount, NodeId};
use crate::pipeline::{FilterPipeline, Rejection};
use crate::pods::class::{Pod, PodClass};
use crate::pods::template::PodId;
use crate::reason::{PreemptionFailure, PreemptionObstacle, Reason};
use crate::topology::constraints::LabelSelector;

/// Number of cached rankings. The least recently used one is dropped.
const MAX_RANKINGS: usize = 16;

/// A PodDisruptionBudget.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DisruptionBudget {
    pub namespace: Arc<str>,
    /// `None` and an empty selector select no pods here.
    pub selector: Option<LabelSelector>,
    /// `status.disruptionsAllowed`.
    pub allowed: i32,
}

/// Victims and cost of a preemption.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preemption {
    pub node: NodeId,
    /// Pods to evict, most important first.
    pub victims: Vec<PodId>,
    pub cost: PreemptionCost,
}

/// Cost of a preemption on one node. Fields are compared in order; less is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PreemptionCost {
    /// Number of evictions that violate a disruption budget.
    pub violations: usize,
    pub highest_priority: i32,
    /// Sum of the victims' priorities, each shifted to a positive value, so that more victims cost more.
    pub priority_sum: i64,
    pub pods: usize,
    /// Start time of the oldest victim among those of the highest priority. A later start is better.
    pub oldest_start: Reverse<u64>,
}

/// The cost of a preemption on a node, or why there is none. A node that is absent or fits the pod has no obstacles.
type PreemptionTrial = Result<PreemptionCost, Vec<PreemptionObstacle>>;

/// Preemption costs of all nodes for one class and priority.
#[derive(Debug)]
pub(crate) struct PreemptionRanking {
    class: Arc<PodClass>,
    priority: i32,
    position: u64,
    budgets_epoch: u64,
    trials: Vec<PreemptionTrial>,
    sorted: BTreeSet<(PreemptionCost, NodeId)>,
    hindrances: BTreeMap<PreemptionObstacle, usize>,
}

impl PreemptionRanking {
    fn put(&mut self, node: NodeId, trial: PreemptionTrial) {
        if let Ok(cost) = trial {
            self.sorted.insert((cost, node));
        }
        count(&mut self.hindrances, &trial);
        match std::mem::replace(&mut self.trials[node.index()], trial) {
            Ok(before) => {
                if !matches!(self.trials[node.index()], Ok(now) if now == before) {
                    self.sorted.remove(&(before, node));
                }
            }
            Err(before) => {
                for hindrance in before {
                    if let Entry::Occupied(mut nodes) = self.hindrances.entry(hindrance) {
                        *nodes.get_mut() -= 1;
                        if *nodes.get() == 0 {
                            nodes.remove();
                        }
                    }
                }
            }
        }
    }
}

fn count(hindrances: &mut BTreeMap<PreemptionObstacle, usize>, trial: &PreemptionTrial) {
    if let Err(found) = trial {
        for hindrance in found {
            *hindrances.entry(hindrance.clone()).or_default() += 1;
        }
    }
}

/// A pod of lower priority on the evaluated node.
struct PossibleVictim {
    id: PodId,
    class: Arc<PodClass>,
    priority: i32,
    started: u64,
    live: bool,
}

impl Cluster {
    /// Replaces all disruption budgets.
    pub fn set_budgets(&mut self, budgets: Vec<DisruptionBudget>) {
        if self.budgets != budgets {
            self.budgets = budgets;
            self.budgets_epoch += 1;
        }
    }

    /// Replaces the pods that budgets list in `status.disruptedPods`. Their eviction violates no budget.
    pub fn set_disrupted_pods(&mut self, pods: impl IntoIterator<Item = PodId>) {
        let before = std::mem::take(&mut self.disrupted);
        self.disrupted.extend(pods);
        self.budgets_epoch += u64::from(self.disrupted != before);
    }

    /// Finds the node where preemption costs least, and the pods to evict.
    ///
    /// # Errors
    /// Returns why preemption is not possible: evictions help on no node, or the pod
    /// [awaits its victims](Cluster::awaits_victims).
    pub fn preempt(&mut self, pod: &Pod) -> Result<Preemption, PreemptionFailure> {
        self.index_pods_by_node();
        let hidden = self.hide_nominees(pod.priority, Some(pod.id));
        let found = if self.awaits_victims(pod) {
            Err(PreemptionFailure::Ineligible("not eligible due to a terminating pod on the nominated node."))
        } else {
            let nodes = self.state.present;
            self.cheapest(pod).map_err(|hindrances| PreemptionFailure::Hindered { nodes, hindrances })
        };
        self.restore_nominees(hidden);
        found
    }

    /// Records that a terminating pod was preempted by a scheduler. Only such pods make a nominated pod wait.
    pub fn mark_preempted(&mut self, id: PodId) {
        if self.pods.get(id).is_some_and(|placed| placed.pod_state.terminating) {
            self.preempted.insert(id);
        }
    }

    /// Whether preempted pods of lower priority are terminating on the nominated node of a pod, and that node can still
    /// take the pod.
    pub fn awaits_victims(&self, pod: &Pod) -> bool {
        let Some(node) = self.nominated(pod.id).filter(|node| self.state.node(*node).present) else { return false };
        if !self.candidates(node, pod.priority).iter().any(|candidate| self.preempted.contains(&candidate.id)) {
            return false;
        }
        let mut pipeline = FilterPipeline::new(&self.state, &pod.class);
        let reasons = pipeline.reasons(&self.state, &pod.class, node);
        pipeline.refusal(&pod.class).is_none()
            && reasons.first().is_none_or(Reason::is_resolvable)
            && !self.exceeds_capacity(&pod.class, node)
    }

    fn cheapest(&mut self, pod: &Pod) -> Result<Preemption, BTreeMap<PreemptionObstacle, usize>> {
        let mut pipeline = FilterPipeline::new(&self.state, &pod.class);
        if pipeline.refusal(&pod.class).is_some() {
            let all = (PreemptionObstacle::Unhelpful, self.state.present);
            return Err(Some(all).filter(|(_, nodes)| *nodes > 0).into_iter().collect());
        }
        let best = if pipeline.topology.is_empty() && !pod.class.needs_reservation {
            self.cheapest_ranked(&mut pipeline, &pod.class, pod.priority)
        } else {
            let mut best = None;
            let mut hindrances = BTreeMap::new();
            for node in self.state.ids() {
                if let Some(obstacle) = self.evident_obstacle(&mut pipeline, pod, node) {
                    *hindrances.entry(obstacle).or_default() += 1;
                    continue;
                }
                match self.evaluate(&mut pipeline, &pod.class, pod.priority, node) {
                    Ok((cost, _)) => best = Some((cost, node)).into_iter().chain(best).min(),
                    Err(found) => count(&mut hindrances, &Err(found)),
                }
            }
            best.ok_or(hindrances)
        };
        let (cost, node) = best?;
        match self.evaluate(&mut pipeline, &pod.class, pod.priority, node) {
            Ok((_, victims)) => Ok(Preemption { node, victims, cost }),
            Err(hindrances) => Err(hindrances.into_iter().map(|hindrance| (hindrance, 1)).collect()),
        }
    }

    /// Finds the cheapest node with the cached ranking of the class, after updating it.
    fn cheapest_ranked(
        &mut self,
        pipeline: &mut FilterPipeline,
        class: &Arc<PodClass>,
        priority: i32,
    ) -> Result<(PreemptionCost, NodeId), BTreeMap<PreemptionObstacle, usize>> {
        let same = |ranking: &PreemptionRanking| Arc::ptr_eq(&ranking.class, class) && ranking.priority == priority;
        let known = self.preemption_rankings.iter().position(same).map(|at| self.preemption_rankings.remove(at));
        let usable = |ranking: &PreemptionRanking| {
            ranking.budgets_epoch == self.budgets_epoch
                && ranking.position >= self.state.journal.oldest()
                && self.state.journal.end() - ranking.position <= self.state.nodes.len() as u64
        };
        let rows = self.state.nodes.len();
        let ranking = match known.filter(usable) {
            Some(mut ranking) => {
                ranking.trials.resize(rows, Err(Vec::new()));
                while let Some(NodeChange { node, .. }) = self.state.journal.read(ranking.position) {
                    ranking.position += 1;
                    ranking.put(node, self.evaluate(pipeline, class, priority, node).map(|(cost, _)| cost));
                }
                ranking
            }
            None => {
                let mut ranking = PreemptionRanking {
                    class: class.clone(),
                    priority,
                    position: self.state.journal.end(),
                    budgets_epoch: self.budgets_epoch,
                    trials: vec![Err(Vec::new()); rows],
                    sorted: BTreeSet::new(),
                    hindrances: BTreeMap::new(),
                };
                for node in self.state.ids() {
                    ranking.put(node, self.evaluate(pipeline, class, priority, node).map(|(cost, _)| cost));
                }
                ranking
            }
        };
        let best = ranking.sorted.first().copied().ok_or_else(|| ranking.hindrances.clone());
        // The list is ordered by last use.
        if self.preemption_rankings.len() >= MAX_RANKINGS {
            self.preemption_rankings.remove(0);
        }
        self.preemption_rankings.push(ranking);
        best
    }

    /// Lists the pods on a node with a priority below `priority`, most important first.
    fn candidates(&self, node: NodeId, priority: i32) -> Vec<PossibleVictim> {
        let Some(pods_by_node) = self.pods_by_node.as_ref().and_then(|pods_by_node| pods_by_node.get(node.index()))
        else {
            return Vec::new();
        };
        let lower = |id: &PodId| {
            let placed = self.pods.get(*id).filter(|placed| placed.pod_state.priority < priority)?;
            // A pod that has not started counts as the youngest.
            let started = if placed.pod_state.started == 0 { u64::MAX } else { placed.pod_state.started };
            let class = placed.class.clone();
            let priority = placed.pod_state.priority;
            Some(PossibleVictim { id: *id, class, priority, started, live: !placed.pod_state.terminating })
        };
        let mut candidates: Vec<PossibleVictim> = pods_by_node.iter().filter_map(lower).collect();
        candidates.sort_by_key(|candidate| (Reverse(candidate.priority), candidate.started, candidate.id));
        candidates
    }

    /// Returns the result of [`Cluster::evaluate`] in the frequent cases that need no trial.
    fn evident_obstacle(&self, pipeline: &mut FilterPipeline, pod: &Pod, node: NodeId) -> Option<PreemptionObstacle> {
        match pipeline.rejection(&self.state, &pod.class, node)? {
            Rejection::Volumes(_) => None,
            Rejection::Other(reason) if !reason.is_resolvable() => Some(PreemptionObstacle::Unhelpful),
            _ if self.exceeds_capacity(&pod.class, node) => Some(PreemptionObstacle::Unhelpful),
            _ => self.candidates(node, pod.priority).is_empty().then_some(PreemptionObstacle::NoVictims),
        }
    }

    /// Checks whether evictions can make a node feasible, based on the first filter that rejects it.
    fn may_help(
        &mut self,
        pipeline: &mut FilterPipeline,
        class: &PodClass,
        node: NodeId,
    ) -> Result<(), Vec<PreemptionObstacle>> {
        let unhelpful = Err(vec![PreemptionObstacle::Unhelpful]);
        if !self.state.node(node).present {
            return Err(Vec::new());
        }
        let state = &self.state;
        if pipeline.is_plain(class) {
            if pipeline.node_filter.check(state, class, state.node(node)).is_err() {
                return unhelpful;
            }
            if state.ledger.fits(node, class.checked_amounts()) {
                return Err(Vec::new());
            }
        } else {
            match self.rejections(pipeline, class, node).first() {
                None => return Err(Vec::new()),
                Some(reason) if !reason.is_resolvable() => return unhelpful,
                Some(_) => {}
            }
        }
        if self.exceeds_capacity(class, node) { unhelpful } else { Ok(()) }
    }

    /// Whether the first filter that fails is a request above the total capacity of a node, which no eviction changes.
    fn exceeds_capacity(&self, class: &PodClass, node: NodeId) -> bool {
        let state = &self.state;
        let beyond =
            |take: &ColumnAmount| take.column != PODS && take.amount > state.ledger.capacity(take.column, node);
        state.rules.skips_small_nodes
            && filter::amounts_on(state, class, node).any(beyond)
            && !filter::has_port_conflict(state, class, node)
    }

    /// Evaluates preemption on one node. Returns the cost and the victims. The cluster is unchanged afterwards.
    fn evaluate(
        &mut self,
        pipeline: &mut FilterPipeline,
        class: &PodClass,
        priority: i32,
        node: NodeId,
    ) -> Result<(PreemptionCost, Vec<PodId>), Vec<PreemptionObstacle>> {
        self.may_help(pipeline, class, node)?;
        let candidates = self.candidates(node, priority);
        if candidates.is_empty() {
            return Err(vec![PreemptionObstacle::NoVictims]);
        }
        let counted = !pipeline.topology.is_empty();
        candidates.iter().for_each(|candidate| self.hide_pod(node, candidate, counted));
        let mut victims = vec![false; candidates.len()];
        let mut violations = 0;
        let feasible = self.would_fit(class, node, pipeline);
        let mut still = Vec::new();
        if !feasible {
            still = self.rejections(pipeline, class, node).into_iter().map(PreemptionObstacle::Still).collect();
        } else {
            let over_budget = self.over_budget(&candidates);
            let ranking = (0..candidates.len()).filter(|at| over_budget[*at]);
            let ranking: Vec<usize> = ranking.chain((0..candidates.len()).filter(|at| !over_budget[*at])).collect();
            for at in ranking {
                self.restore_pod(node, &candidates[at], counted);
                if !self.would_fit(class, node, pipeline) {
                    self.hide_pod(node, &candidates[at], counted);
                    victims[at] = true;
                    violations += usize::from(over_budget[at]);
                }
            }
        }
        for (at, candidate) in candidates.iter().enumerate() {
            if victims[at] || !feasible {
                self.restore_pod(node, candidate, counted);
            }
        }
        pipeline.topology.refresh(&self.state, node);
        let gone: Vec<&PossibleVictim> =
            candidates.iter().zip(&victims).filter(|(_, gone)| **gone).map(|(one, _)| one).collect();
        let Some(first) = gone.first() else { return Err(still) };
        let highest_priority = first.priority;
        let oldest = gone.iter().filter(|one| one.priority == highest_priority).map(|one| one.started).min();
        let cost = PreemptionCost {
            violations,
            highest_priority,
            priority_sum: gone.iter().map(|one| i64::from(one.priority) + (1 << 31)).sum(),
            pods: gone.len(),
            oldest_start: Reverse(oldest.unwrap_or(u64::MAX)),
        };
        Ok((cost, gone.iter().map(|one| one.id).collect()))
    }

    fn would_fit(&mut self, class: &PodClass, node: NodeId, pipeline: &mut FilterPipeline) -> bool {
        if !self.state.ledger.fits(node, class.checked_amounts()) {
            return false;
        }
        if pipeline.is_plain(class) {
            return true;
        }
        pipeline.topology.refresh(&self.state, node);
        self.rejections(pipeline, class, node).is_empty()
    }

    /// Removes a pod temporarily. The change is not written to the journal because it is reverted before any other
    /// reader runs.
    fn hide_pod(&mut self, node: NodeId, candidate: &PossibleVictim, counted: bool) {
        self.state.ledger.release(node, &candidate.class.demand.amounts);
        if counted || candidate.class.needs_reservation {
            self.state.count_pod(node, &candidate.class, candidate.live, -1);
        }
    }

    /// Reverts [`Cluster::hide_pod`].
    fn restore_pod(&mut self, node: NodeId, candidate: &PossibleVictim, counted: bool) {
        self.state.ledger.force_claim(node, &candidate.class.demand.amounts);
        if counted || candidate.class.needs_reservation {
            self.state.count_pod(node, &candidate.class, candidate.live, 1);
        }
    }

    /// Returns for each candidate whether its eviction would violate a disruption budget, if all are evicted in this
    /// order.
    fn over_budget(&self, candidates: &[PossibleVictim]) -> Vec<bool> {
        let mut allowed: Vec<i32> = self.budgets.iter().map(|budget| budget.allowed).collect();
        let violates = |candidate: &PossibleVictim| {
            let template = &candidate.class.template;
            let mut violates = false;
            for (budget, allowed) in self.budgets.iter().zip(&mut allowed) {
                let selects =
                    |selector: &LabelSelector| !selector.requirements.is_empty() && selector.matches(&template.labels);
                let covers = budget.namespace == template.namespace
                    && !template.labels.is_empty()
                    && budget.selector.as_ref().is_some_and(selects);
                if covers && !self.disrupted.contains(&candidate.id) {
                    *allowed -= 1;
                    violates |= *allowed < 0;
                }
            }
            violates
        };
        candidates.iter().map(violates).collect()
    }

    /// Builds the index of pods by node on its first use.
    pub(super) fn index_pods_by_node(&mut self) {
        if self.pods_by_node.is_some() {
            return;
        }
        let mut pods_by_node = vec![Vec::new(); self.state.nodes.len()];
        for (id, placed) in self.pods.iter() {
            pods_by_node[placed.node.index()].push(id);
        }
        self.pods_by_node = Some(pods_by_node);
    }
}
