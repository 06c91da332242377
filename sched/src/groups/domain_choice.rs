//! Choice of the topology domain for a group.
//!
//! kube-scheduler places the group in each domain, and scores the results by the number of pods and by the allocated
//! share of the domain. Here the ledger gives upper bounds of both scores, and a domain is tried only while its bounds
//! can beat the best result. That is mostly one domain.

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::groups::domain_index::Domains;
use crate::groups::placement::Attempt;
use crate::groups::request::{GroupFailure, GroupPlacement, GroupRequest};
use crate::groups::trial::Trial;
use crate::nodes::columns::{EPHEMERAL_STORAGE, MEMORY, MILLI_CPU, SCORED_MEMORY, SCORED_MILLI_CPU};
use crate::nodes::ledger::{ColumnAmount, NodeId};
use crate::pods::class::Pod;
use crate::scoring::plugins::MAX_SCORE;
use crate::state::ClusterState;

/// A resource that `NodeResourcesFit` scores. Sums over a domain can exceed 64 bits.
struct ScoredResource {
    capacity: u32,
    used: u32,
    weight: i128,
    /// The sum of the largest n requests of the group, at index n.
    largest: Vec<i128>,
}

fn requested(pod: &Pod, column: u32) -> i128 {
    let scored = pod.class.demand.scored_amounts();
    let mut amounts = scored.iter().chain(&pod.class.demand.amounts);
    amounts.find(|take| take.column == column).map_or(0, |take| take.amount.into())
}

/// The requests of a group.
struct GroupDemand<'a> {
    /// Number of pods by their checked amounts.
    shapes: FxHashMap<&'a [ColumnAmount], usize>,
    scored: Vec<ScoredResource>,
}

impl<'a> GroupDemand<'a> {
    fn new(state: &ClusterState, pods: &'a [Pod]) -> GroupDemand<'a> {
        let mut shapes = FxHashMap::default();
        pods.iter().for_each(|pod| *shapes.entry(pod.class.checked_amounts()).or_default() += 1);

        // Extended resources count only for groups that request them.
        let is_requested = |column: &u32| pods.iter().any(|pod| requested(pod, *column) > 0);
        let resource = |(name, weight): &(Arc<str>, i64)| {
            let (capacity, used) = match &**name {
                "cpu" => (MILLI_CPU, SCORED_MILLI_CPU),
                "memory" => (MEMORY, SCORED_MEMORY),
                "ephemeral-storage" => (EPHEMERAL_STORAGE, EPHEMERAL_STORAGE),
                _ => state.columns.find_extended(name).filter(is_requested).map(|column| (column, column))?,
            };
            let mut amounts: Vec<i128> = pods.iter().map(|pod| requested(pod, used)).collect();
            amounts.sort_unstable();
            let mut largest = vec![0];
            amounts.iter().rev().enumerate().for_each(|(at, amount)| largest.push(largest[at] + amount));
            Some(ScoredResource { capacity, used, weight: (*weight).into(), largest })
        };
        let resources = pods.iter().take(1).flat_map(|pod| &pod.class.profile.fit_resources);
        GroupDemand { shapes, scored: resources.filter_map(resource).collect() }
    }

    /// Returns an upper bound of the number of pods that fit on these nodes.
    fn room(&self, state: &ClusterState, nodes: &[NodeId]) -> usize {
        let of_shape = |(amounts, pods): (&&[ColumnAmount], &usize)| {
            let mut room = 0;
            for node in nodes.iter().filter(|node| state.ledger.fits(**node, amounts)) {
                let free = |column| state.ledger.capacity(column, *node) - state.ledger.used(column, *node);
                room += amounts.iter().map(|take| (free(take.column) / take.amount) as usize).min().unwrap_or(*pods);
                if room >= *pods {
                    return *pods;
                }
            }
            room
        };
        self.shapes.iter().map(of_shape).sum()
    }

    /// Returns the domains with room: first those with `occupied` nodes, then the roomiest.
    fn order_for_filling<'d>(
        &self,
        state: &ClusterState,
        domains: &'d Domains,
        occupied: &[NodeId],
    ) -> Vec<&'d [NodeId]> {
        let occupied: FxHashSet<&NodeId> = occupied.iter().collect();
        let mut ranked: Vec<_> = domains.iter().map(|nodes| (nodes.as_slice(), self.room(state, nodes))).collect();
        ranked.retain(|(_, room)| *room > 0);
        ranked.sort_by_cached_key(|(nodes, room)| Reverse((nodes.iter().any(|node| occupied.contains(node)), *room)));
        ranked.into_iter().map(|(nodes, _)| nodes).collect()
    }

    /// Returns the `MostAllocated` score of these nodes as a whole, after the `more` largest requests are added.
    fn allocation(&self, state: &ClusterState, nodes: &[NodeId], more: usize) -> i64 {
        let mut sum = 0;
        let mut weights = 0;
        for resource in &self.scored {
            let mut capacity = 0;
            let mut used = resource.largest[more];
            for node in nodes {
                capacity += i128::from(state.ledger.capacity(resource.capacity, *node));
                used += i128::from(state.ledger.used(resource.used, *node));
            }
            if capacity > 0 {
                sum += used.min(capacity) * i128::from(MAX_SCORE) / capacity * resource.weight;
                weights += resource.weight;
            }
        }
        (sum / weights.max(1)) as i64
    }
}

/// A domain with its raw scores, which are upper bounds until it is tried.
struct Candidate<'a> {
    nodes: &'a [NodeId],
    pods: usize,
    allocation: i64,
    /// The placements of the try, in order. Empty if it failed.
    tried: Option<Vec<(Pod, NodeId)>>,
}

impl Trial<'_> {
    /// Places a group on the nodes that it may use.
    pub(super) fn place_in_smallest_domain(&mut self, request: &GroupRequest) -> Result<GroupPlacement, GroupFailure> {
        let mut within = request.within.clone();
        within.iter_mut().for_each(|nodes| nodes.sort_unstable());
        self.part_attempts_left = request.max_part_attempts();
        self.try_levels(request, within.as_deref(), self.is_final)
    }

    /// Tries the levels in turn, among sorted nodes. A level that the group can do without must take all of its pods.
    pub(super) fn try_levels(
        &mut self,
        request: &GroupRequest,
        within: Option<&[NodeId]>,
        is_diagnosed: bool,
    ) -> Result<GroupPlacement, GroupFailure> {
        let pods = &request.pods;
        let parts = &request.parts;
        let mut attempt =
            Attempt { pods, needed: request.needed, nodes: within, is_diagnosed, parts, small_domains: &[] };
        let first_level = (request.is_compact && !request.levels.is_empty()).then(|| self.domains_at(request, 0));
        let small_domains = OnceCell::new();

        for level in 0..request.levels.len() {
            let all = self.domains_at(request, level);
            let occupied: Vec<NodeId> = request.placed.iter().filter_map(|id| self.placed(*id)).collect();
            let has_members = |nodes: &&[NodeId]| occupied.iter().all(|node| nodes.binary_search(node).is_ok());
            let mut domains: Vec<&[NodeId]> = all.iter().map(Vec::as_slice).filter(has_members).collect();
            let narrowed: Vec<Vec<NodeId>>;
            if let Some(within) = within {
                let is_allowed = |node: &NodeId| within.binary_search(node).is_ok();
                narrowed = domains.iter().map(|nodes| nodes.iter().copied().filter(is_allowed).collect()).collect();
                domains = narrowed.iter().map(Vec::as_slice).collect();
            }

            let is_last = request.is_confined && level + 1 == request.levels.len();
            let needed = request.needed.max(if is_last { 1 } else { pods.len() });
            let demand = GroupDemand::new(&self.state, pods);
            if self.place_in_best(request, Attempt { needed, is_diagnosed: false, ..attempt }, &demand, &domains) {
                return Ok(pods.iter().map(|pod| self.placed(pod.id)).collect());
            }
            if is_last {
                let roomiest = domains.iter().copied().min_by_key(|nodes| Reverse(demand.room(&self.state, nodes)));
                let outcome = match roomiest {
                    Some(nodes) => self.fill(Attempt { nodes: Some(nodes), ..attempt }),
                    None => Err(GroupFailure { untried: pods.len(), ..GroupFailure::default() }),
                };
                return outcome.map_err(|failure| GroupFailure { domains: Some(domains.len()), ..failure });
            }
            if let Some(first_level) = &first_level {
                let in_order = || demand.order_for_filling(&self.state, first_level, &occupied);
                attempt.small_domains = small_domains.get_or_init(in_order).as_slice();
            }
        }
        self.fill(attempt)
    }

    fn domains_at(&mut self, request: &GroupRequest, level: usize) -> Domains {
        let labels = request.levels[level..].iter().chain(&request.outer_levels).cloned().collect();
        self.cluster.groups.domains.domains(&self.cluster.state, labels)
    }

    /// Places the group in the domain with the best score. Returns false if none takes the needed pods.
    fn place_in_best(
        &mut self,
        request: &GroupRequest,
        attempt: Attempt<'_>,
        demand: &GroupDemand<'_>,
        domains: &[&[NodeId]],
    ) -> bool {
        let mut candidates = Vec::new();
        for nodes in domains {
            let pods = demand.room(&self.state, nodes);
            if pods >= attempt.needed {
                let allocation = demand.allocation(&self.state, nodes, pods);
                candidates.push(Candidate { nodes, pods, allocation, tried: None });
            }
        }

        // The score for the number of pods is relative to the largest number in any domain.
        candidates.sort_by_key(|candidate| Reverse((candidate.pods, candidate.allocation)));
        let mut most = 0;
        for candidate in &mut candidates {
            if candidate.pods > most {
                self.try_domain(candidate, attempt, demand);
                most = most.max(candidate.pods);
            }
        }
        if most == 0 {
            return false;
        }

        let score = |candidate: &Candidate<'_>| {
            let members = |pods: usize| (request.placed.len() + pods) as i64;
            request.count_weight * (MAX_SCORE * members(candidate.pods) / members(most))
                + request.allocation_weight * candidate.allocation
        };
        candidates.sort_by_key(|candidate| Reverse(score(candidate)));
        let mut best_score = i64::MIN;
        let mut best = Vec::new();
        for mut candidate in candidates {
            if score(&candidate) > best_score && candidate.tried.is_none() {
                self.try_domain(&mut candidate, attempt, demand);
            }
            if score(&candidate) > best_score && candidate.pods > 0 {
                best_score = score(&candidate);
                best = candidate.tried.unwrap_or_default();
            }
        }

        let before = self.assumed.len();
        let is_placed = best.iter().all(|(pod, node)| self.place_on(pod, *node));
        debug_assert!(is_placed, "a placement can be repeated in the same state");
        if !is_placed {
            self.truncate(before);
        }
        is_placed
    }

    /// Replaces the bounds of a domain by the results of a placement, which is rolled back.
    fn try_domain(&mut self, candidate: &mut Candidate<'_>, attempt: Attempt<'_>, demand: &GroupDemand<'_>) {
        let before = self.assumed.len();
        if self.fill(Attempt { nodes: Some(candidate.nodes), ..attempt }).is_ok() {
            candidate.allocation = demand.allocation(&self.state, candidate.nodes, 0);
        }
        candidate.pods = self.assumed.len() - before;
        candidate.tried = Some(self.assumed[before..].to_vec());
        self.truncate(before);
    }
}
