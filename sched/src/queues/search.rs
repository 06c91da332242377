//! Search for nodes on which a job fits when other pods are gone. It changes nothing.
//!
//! The search empties one node at a time, cheapest first. A queue gives up only a part of its pods, and these must be
//! on the same nodes to make room for large pods.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rustc_hash::{FxHashMap, FxHashSet};

use crate::cluster::Cluster;
use crate::groups::request::GroupRequest;
use crate::groups::trial::Trial;
use crate::nodes::columns::{MEMORY, MILLI_CPU};
use crate::nodes::ledger::NodeId;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::queues::admission;
use crate::queues::amounts::{Amounts, UNLIMITED};
use crate::queues::jobs::{Jobs, Member, Stage, Unit};
use crate::queues::tree::{Excess, Tier, Usage};
use crate::queues::victims::{self, Cost, Ground};

/// Estimated work of one step of a trial, in microseconds.
const STEP_WORK: usize = 2;

/// Pods that leave together. They have no ground if the job waits for their end.
pub(super) type Victims = (Vec<PodId>, Option<Ground>);

#[derive(Debug)]
pub(super) struct Plan {
    /// The node of each pod of the unit.
    pub nodes: Vec<NodeId>,
    pub victims: Vec<Victims>,
}

pub(super) struct Search<'a> {
    jobs: &'a mut Jobs,
    unit: &'a Unit,
    now: u64,
    /// The job waits for the end of pods, so it needs no right to evict them.
    pub is_reservation: bool,
    pub excluded: Option<&'a BTreeSet<NodeId>>,
    /// Pods that run in the reservation of the job.
    pub borrowers: &'a [PodId],
    /// Estimated work, in microseconds.
    pub work: usize,
    victims: Vec<Victims>,
    lifted: FxHashSet<PodId>,
    /// CPU and memory that the job's largest pod misses, by node row. Empty for a job outside of a guarantee.
    lacking: Vec<Amounts>,
    /// Whether each visited node can be used.
    visited: FxHashMap<NodeId, bool>,
}

/// Returns the request for one pod on one node.
pub(super) fn pinned(pod: &Pod, node: NodeId) -> GroupRequest {
    let mut request = GroupRequest::new(vec![pod.clone()], 1);
    request.within = Some(vec![node]);
    request
}

impl<'a> Search<'a> {
    pub fn new(jobs: &'a mut Jobs, unit: &'a Unit, now: u64) -> Search<'a> {
        Search {
            jobs,
            unit,
            now,
            is_reservation: false,
            excluded: None,
            borrowers: &[],
            work: 0,
            victims: Vec::new(),
            lifted: FxHashSet::default(),
            lacking: Vec::new(),
            visited: FxHashMap::default(),
        }
    }

    /// Finds a plan. `hint` has the nodes that the search for an equal job has left, and gets those that this one
    /// leaves. It saves ranking all nodes for each of many equal pods.
    pub fn run(&mut self, cluster: &mut Cluster, hint: &mut VecDeque<NodeId>) -> Option<Plan> {
        let is_plain = !self.may_find_free_room() && !self.jobs.jobs[&self.unit.job].spec.is_confined;
        if is_plain
            && !hint.is_empty()
            && let Some(plan) = self.try_nodes(cluster, hint)
        {
            return Some(plan);
        }
        self.find_lacking(cluster);
        let mut ranked = self.rank_nodes();
        if ranked.is_empty() {
            return None;
        }
        if !is_plain {
            // Free room on other nodes costs nothing.
            let listed: FxHashSet<NodeId> = ranked.iter().copied().collect();
            ranked.splice(..0, cluster.state.ids().filter(|node| !listed.contains(node)));
        }
        for domain in self.domains(cluster, ranked) {
            *hint = domain;
            if let Some(plan) = self.try_nodes(cluster, hint) {
                return Some(plan);
            }
        }
        None
    }

    fn find_lacking(&mut self, cluster: &Cluster) {
        let Unit { queue, request, .. } = *self.unit;
        if self.jobs.tree.path(queue).any(|at| self.jobs.tree.queues[at].tier(request, request) == Tier::Guaranteed) {
            let ledger = &cluster.state.ledger;
            let request = self.jobs.members[&self.unit.pods[0].id].request;
            let free = |column, node| i128::from(ledger.capacity(column, node) - ledger.used(column, node)).max(0);
            let lacking = |node| request - Amounts([UNLIMITED, free(MILLI_CPU, node), free(MEMORY, node)]);
            self.lacking = cluster.state.ids().map(lacking).collect();
        }
    }

    /// Whether the job may have failed although some nodes have room for its pods.
    fn may_find_free_room(&self) -> bool {
        self.unit.pods.len() > 1 || admission::excess(self.jobs, self.unit).is_some()
    }

    fn excess(&self) -> Option<Excess> {
        self.jobs.tree.excess(self.unit.queue, self.unit.request, self.unit.is_preemptible, Usage::allocated)
    }

    /// Returns the cost of a pod's room. `None` if the job cannot have it, given the victims so far.
    fn cost(&self, member: &Member) -> Option<Cost> {
        if !matches!(member.stage, Stage::Running(_))
            || member.job == self.unit.job
            || self.lifted.contains(&member.pod.id)
        {
            return None;
        }
        if self.is_reservation {
            let end = if member.lender == Some(self.unit.pods[0].id) { 0 } else { member.end() };
            return Some((None, member.outlasted.into(), end, Reverse(0)));
        }
        let lacking = self.lacking.get(member.stage.node()?.index()).copied().unwrap_or_default();
        let ground = victims::ground(self.jobs, self.unit, member, lacking, self.now)?;
        let spec = &self.jobs.jobs[&member.job].spec;
        Some((Some(ground), spec.priority.into(), spec.minimum as u64, Reverse(member.started)))
    }

    /// Lists all pods whose room the job can have.
    fn candidates(&mut self) -> Vec<(Cost, PodId)> {
        let mut members = match self.is_reservation {
            true => self.jobs.running.iter().map(|(_, _, id)| &self.jobs.members[id]).collect(),
            false => victims::candidates(self.jobs, self.unit),
        };
        members.extend(self.borrowers.iter().filter_map(|id| self.jobs.members.get(id)));
        let queues = if victims::is_entitled(self.jobs, self.unit) { self.jobs.tree.order.len() } else { 0 };
        self.work += members.len() / 2 + queues / 16;
        members.into_iter().filter_map(|member| Some((self.cost(member)?, member.pod.id))).collect()
    }

    /// Orders the nodes on which room can come free: those with terminating pods, then by their costliest pod.
    fn rank_nodes(&mut self) -> Vec<NodeId> {
        let mut costs: BTreeMap<NodeId, (Cost, usize)> = BTreeMap::new();
        for (cost, id) in self.candidates() {
            let Some(node) = self.jobs.members[&id].stage.node() else { continue };
            let (highest, pods) = costs.entry(node).or_insert((cost, 0));
            *highest = cost.max(*highest);
            *pods += 1;
        }
        let mut leaving = BTreeSet::new();
        if !costs.is_empty() || self.is_reservation || victims::is_entitled(self.jobs, self.unit) {
            leaving.extend(self.jobs.in_transit.values().copied());
        }
        let mut ranked: Vec<_> = costs.into_iter().filter(|(node, _)| !leaving.contains(node)).collect();
        ranked.sort_by_key(|(_, ((ground, rank, extent, started), pods))| (*ground, *rank, *extent, *pods, *started));
        leaving.into_iter().chain(ranked.into_iter().map(|(node, _)| node)).collect()
    }

    /// Splits nodes into the topology domains to one of which the job is confined.
    fn domains(&self, cluster: &Cluster, nodes: Vec<NodeId>) -> Vec<VecDeque<NodeId>> {
        let job = &self.jobs.jobs[&self.unit.job];
        let Some(key) = job.spec.levels.last().filter(|_| job.spec.is_confined) else { return vec![nodes.into()] };
        let label = |node: NodeId, key: &str| cluster.state.label(node, cluster.state.labels.find(key)?);
        let domain = |node: NodeId| {
            let outer: Vec<_> = job.spec.outer_levels.iter().map(|key| label(node, key)).collect();
            Some((label(node, key)?, outer))
        };
        let home = job.running.first().and_then(|pod| domain(cluster.placed(*pod)?));
        let mut places = FxHashMap::default();
        let mut domains: Vec<VecDeque<NodeId>> = Vec::new();
        for node in nodes {
            if let Some(value) = domain(node).filter(|value| home.as_ref().is_none_or(|home| home == value)) {
                let at = *places.entry(value).or_insert(domains.len());
                domains.resize(domains.len().max(at + 1), VecDeque::new());
                domains[at].push_back(node);
            }
        }
        domains
    }

    fn try_nodes(&mut self, cluster: &mut Cluster, nodes: &mut VecDeque<NodeId>) -> Option<Plan> {
        let mut trial = cluster.trial();
        let placed =
            self.place_all(&mut trial, nodes).filter(|_| self.meet_bounds(&mut trial) && !self.invites_reclaim());
        let victims = std::mem::take(&mut self.victims);
        victims.iter().for_each(|(pods, _)| self.set_lifted(&mut trial, pods, false));
        self.visited.clear();
        Some(Plan { nodes: placed?, victims })
    }

    fn place_all(&mut self, trial: &mut Trial<'_>, nodes: &mut VecDeque<NodeId>) -> Option<Vec<NodeId>> {
        let unit = self.unit;
        let all = if self.may_find_free_room() { nodes.clone() } else { VecDeque::new() };
        let domain: FxHashSet<NodeId> = all.iter().copied().collect();
        // Nodes that may have room without further victims.
        let mut free = VecDeque::new();
        let mut shape = None;
        let mut placed = Vec::new();
        for pod in &unit.pods {
            let own_shape = self.jobs.members[&pod.id].shape;
            if shape.replace(own_shape) != Some(own_shape) && !all.is_empty() {
                nodes.clone_from(&all);
                free.clone_from(&all);
            }
            let known = self.victims.len();
            let node = self.place_first(trial, pod, &mut free, false);
            placed.push(node.or_else(|| self.place_first(trial, pod, nodes, true))?);

            let gone = self.victims[known..].iter().flat_map(|(pods, _)| pods);
            let freed = gone.filter_map(|id| self.jobs.members[id].stage.node());
            if all.is_empty() {
                freed.filter(|node| !placed.contains(node)).for_each(|node| nodes.push_front(node));
            } else {
                free.extend(freed.filter(|node| domain.contains(node)));
            }
        }
        Some(placed)
    }

    /// Places a pod on the first node that takes it, and drops the nodes before that one.
    fn place_first(
        &mut self,
        trial: &mut Trial<'_>,
        pod: &Pod,
        nodes: &mut VecDeque<NodeId>,
        may_lift: bool,
    ) -> Option<NodeId> {
        loop {
            let node = *nodes.front()?;
            self.work += STEP_WORK;
            let request = pinned(pod, node);
            if self.visit(trial, node)
                && (trial.fits(&request) || may_lift && self.make_room(trial, &request, node))
                && trial.place(&request).is_ok()
            {
                return Some(node);
            }
            nodes.pop_front();
        }
    }

    /// Replaces the terminating pods of a node by its nominated ones. Returns whether the node can be used.
    fn visit(&mut self, trial: &mut Trial<'_>, node: NodeId) -> bool {
        if !trial.state.node(node).present || self.excluded.is_some_and(|nodes| nodes.contains(&node)) {
            return false;
        }
        *self.visited.entry(node).or_insert_with(|| {
            for member in
                self.jobs.on_node(node).filter(|one| one.stage == Stage::Terminating(node) && self.now < one.stuck_from)
            {
                trial.remove(member.pod.id);
            }
            let mut nominated = self.jobs.on_node(node).filter(|one| one.stage == Stage::Nominated(node));
            self.is_reservation || nominated.all(|member| trial.place(&pinned(&member.pod, node)).is_ok())
        })
    }

    /// Lifts pods off a node until a request fits, and puts back those that are not in its way.
    fn make_room(&mut self, trial: &mut Trial<'_>, request: &GroupRequest, node: NodeId) -> bool {
        let known = self.victims.len();
        let priced = self.jobs.on_node(node).filter_map(|member| Some((self.cost(member)?, member.pod.id)));
        let priced: BTreeSet<(Cost, PodId)> = priced.collect();
        let fits = priced.into_iter().any(|(_, id)| self.lift(trial, id) && trial.fits(request));

        for at in (known..self.victims.len()).rev() {
            let victims = self.victims.remove(at);
            let job = &self.jobs.jobs[&self.jobs.members[&victims.0[0]].job];
            let stay = job.running.iter().filter(|id| !self.lifted.contains(id)).take(job.spec.minimum).count();
            let is_viable = self.is_reservation || stay + victims.0.len() >= job.spec.minimum.min(job.running.len());
            self.set_lifted(trial, &victims.0, false);
            if fits && !(is_viable && trial.fits(request)) {
                self.set_lifted(trial, &victims.0, true);
                self.victims.insert(at, victims);
            }
        }
        fits
    }

    /// Makes a pod a victim if the job has the right, with the rest of its gang if that cannot run without it.
    fn lift(&mut self, trial: &mut Trial<'_>, id: PodId) -> bool {
        let member = &self.jobs.members[&id];
        let Some((ground, ..)) = self.cost(member) else { return false };
        let job = &self.jobs.jobs[&member.job];
        let rest = job.running.iter().copied().filter(|id| !self.lifted.contains(id));
        let is_alone = self.is_reservation || !job.spec.is_indivisible && rest.clone().nth(job.spec.minimum).is_some();
        let pods = if is_alone { vec![id] } else { rest.collect() };
        // A pod without GPUs, such as a launcher, neither exposes nor protects the GPUs of its gang.
        let largest = pods
            .iter()
            .map(|id| &self.jobs.members[id])
            .max_by_key(|one| (one.request.0, !one.is_starting, one.lender.is_none()));
        if largest.is_none_or(|one| self.cost(one).is_none()) {
            return false;
        }
        self.set_lifted(trial, &pods, true);
        self.victims.push((pods, ground));
        true
    }

    fn set_lifted(&mut self, trial: &mut Trial<'_>, pods: &[PodId], is_lifted: bool) {
        self.work += STEP_WORK * pods.len();
        for id in pods {
            let Member { job, request, is_starting, .. } = self.jobs.members[id];
            let job = &self.jobs.jobs[&job];
            let change = if is_lifted { Amounts::default() - request } else { request };
            if is_starting {
                self.jobs.tree.charge(job.queue, |usage| usage.starting += change);
            }
            self.jobs.charge(job.queue, change, job.spec.is_preemptible);
            if is_lifted {
                self.lifted.insert(*id);
                trial.remove(*id);
            } else {
                self.lifted.remove(id);
                trial.restore(*id);
            }
        }
    }

    /// Whether a preemption within the queue would make it grow into room that another queue is waiting for. That
    /// queue would evict the job, the victims would reclaim their room, and so on for ever.
    fn invites_reclaim(&self) -> bool {
        let own =
            self.victims.iter().filter(|(_, ground)| *ground == Some(Ground::Priority)).flat_map(|(pods, _)| pods);
        let Some(freed) = own.map(|id| self.jobs.members[id].request).reduce(|sum, one| sum + one) else {
            return false;
        };
        let tree = &self.jobs.tree;
        let request = self.unit.request.against(self.unit.request);
        let growth = request - freed;
        if !self.unit.is_preemptible || growth.resources().next().is_none() {
            return false;
        }
        let is_short = |at: &usize| {
            let queue = &tree.queues[*at];
            let missing = queue.guarantee - queue.usage.allocated();
            growth.resources().any(|resource| missing.0[resource] > 0) && !tree.is_within(self.unit.queue, *at)
        };
        match tree.queues[self.unit.queue].tier(request, request) {
            Tier::Guaranteed => false,
            Tier::FairShare => tree.order[1..].iter().any(is_short),
            Tier::OverShare => true,
        }
    }

    /// Lifts further pods until the job passes no limit or quota.
    fn meet_bounds(&mut self, trial: &mut Trial<'_>) -> bool {
        while let Some(excess) = self.excess() {
            let mut candidates = self.candidates();
            candidates.sort_unstable();
            let is_met = candidates.into_iter().any(|(_, id)| {
                let member = &self.jobs.members[&id];
                let job = &self.jobs.jobs[&member.job];
                let helps = member.request.0[excess.resource] > 0
                    && self.jobs.tree.is_within(job.queue, excess.queue)
                    && !(excess.is_quota && job.spec.is_preemptible);
                helps && self.lift(trial, id) && self.excess() != Some(excess)
            });
            if !is_met {
                return false;
            }
        }
        true
    }
}
