//! Search for nodes on which a job fits when other pods are gone. It changes nothing.
//!
//! The search empties one node at a time, cheapest first. A queue gives up only a part of its pods, and these must be
//! on the same nodes to make room for large pods.

mod lifting;
mod moves;
mod placement;

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::{FxHashMap, FxHashSet};

use crate::cluster::Cluster;
use crate::groups::request::GroupRequest;
use crate::nodes::ledger::NodeId;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::queues::admission;
use crate::queues::amounts::Amounts;
use crate::queues::jobs::{JobId, Jobs, Unit, Wait};
use crate::queues::queue::Tier;
use crate::queues::rights::{self, Moves, Rights};
use crate::queues::victims::{Cost, Ground, Victim};

/// Estimated work of one step of a trial, in microseconds.
const STEP_WORK: usize = 2;
/// Most plans for different topology domains of which the cheapest is taken.
const MAX_PLANS: usize = 8;
/// Most attempts that one search repeats after the moved pods or the subgroups have found no room.
const MAX_RETRIES: usize = 8;

/// Nodes by the least cost that room on them is expected to have. `None` stands for room that is free or comes free.
pub(super) type NodeOrder = BTreeSet<(Option<Cost>, NodeId)>;

/// Pods that leave together.
#[derive(Debug)]
pub(super) struct Victims {
    pub pods: Vec<PodId>,
    pub victim: Victim,
    pub cost: Cost,
}

#[derive(Debug)]
pub(super) struct Plan {
    /// The node of each pod of the unit.
    pub nodes: Vec<NodeId>,
    pub victims: Vec<Victims>,
}

/// The choice without which a failed attempt is worth repeating.
#[derive(Clone, Copy, Debug)]
enum Suspect {
    Node(NodeId),
    Move(JobId),
}

pub(super) struct Search<'a> {
    jobs: &'a mut Jobs,
    unit: &'a Unit,
    rights: Rights,
    pub excluded: Option<&'a BTreeSet<NodeId>>,
    /// Pods that run in the reservation of the job.
    pub borrowers: &'a [PodId],
    /// Estimated work, in microseconds.
    pub work: usize,
    victims: Vec<Victims>,
    /// Whether each visited node can be used.
    visited: FxHashMap<NodeId, bool>,
    suspect: Option<Suspect>,
    /// Moved pods may move further pods.
    chains_moves: bool,
}

/// Returns the request for one pod on one node.
pub(super) fn pinned(pod: &Pod, node: NodeId) -> GroupRequest {
    let mut request = GroupRequest::new(vec![pod.clone()], 1);
    request.within = Some(vec![node]);
    request
}

fn total_cost(victims: &[Victims]) -> Option<Cost> {
    victims.iter().map(|one| one.cost).reduce(Cost::and)
}

impl<'a> Search<'a> {
    pub fn new(jobs: &'a mut Jobs, unit: &'a Unit, rights: Rights) -> Search<'a> {
        Search {
            jobs,
            unit,
            rights,
            excluded: None,
            borrowers: &[],
            work: 0,
            victims: Vec::new(),
            visited: FxHashMap::default(),
            suspect: None,
            chains_moves: false,
        }
    }

    /// Finds a plan. `hint` has the nodes that the search for an equal job has left, and gets those that this one
    /// leaves. It saves ranking all nodes for each of many equal pods.
    pub fn run(&mut self, cluster: &mut Cluster, hint: &mut NodeOrder) -> Option<Plan> {
        let is_plain = !self.may_find_free_room() && !self.jobs.jobs[&self.unit.job].spec.has_topology();
        if is_plain
            && !hint.is_empty()
            && let Some(plan) = self.try_nodes(cluster, hint, &NodeOrder::new())
        {
            return Some(plan);
        }
        self.work += self.rights.examine(self.jobs, self.unit, cluster);
        let mut ranked = self.rank_nodes()?;
        if !is_plain {
            let listed: FxHashSet<NodeId> = ranked.iter().map(|(_, node)| *node).collect();
            let others = cluster.state.ids().filter(|node| !listed.contains(node));
            ranked.extend(others.map(|node| (Some(Cost::unknown()), node)));
        }

        if self.rights.means.moves != Moves::None {
            // Moving only small jobs, and each straight to free room, disturbs least.
            self.rights.moves_below = Some(self.unit.request);
            if let Some(plan) = self.cheapest_plan(cluster, &ranked, hint) {
                return Some(plan);
            }
            self.rights.moves_below = None;
            self.chains_moves = true;
        }
        self.cheapest_plan(cluster, &ranked, hint)
    }

    fn cheapest_plan(&mut self, cluster: &mut Cluster, ranked: &NodeOrder, hint: &mut NodeOrder) -> Option<Plan> {
        let mut plans = Vec::new();
        let mut retries = 0;
        for mut domain in self.domains(cluster, ranked) {
            loop {
                hint.clone_from(&domain);
                plans.extend(self.try_nodes(cluster, hint, ranked));
                match self.suspect.take().filter(|_| retries < MAX_RETRIES) {
                    Some(Suspect::Node(suspect)) => domain.retain(|(_, node)| *node != suspect),
                    Some(Suspect::Move(job)) => self.rights.unmovable.push(job),
                    None => break,
                }
                retries += 1;
            }
            self.rights.unmovable.clear();
            if plans.len() == MAX_PLANS {
                break;
            }
        }
        plans.into_iter().min_by_key(|plan| total_cost(&plan.victims))
    }

    /// Whether the job may have failed although some nodes have room for its pods.
    fn may_find_free_room(&self) -> bool {
        self.unit.pods.len() > 1 || admission::excess(self.jobs, self.unit).is_some()
    }

    /// Lists all pods whose room the job can have.
    fn candidates(&mut self) -> Vec<(Cost, PodId)> {
        let mut members = self.rights.candidates(self.jobs, self.unit);
        members.extend(self.borrowers.iter().filter_map(|id| self.jobs.members.get(id)));
        let queues = if rights::is_entitled(self.jobs, self.unit) { self.jobs.tree.order.len() } else { 0 };
        self.work += members.len() / 2 + queues / 16;
        members.into_iter().filter_map(|member| Some((self.cost(member)?, member.pod.id))).collect()
    }

    /// Orders the nodes on which room can come free. `None` if the search is hopeless.
    fn rank_nodes(&mut self) -> Option<NodeOrder> {
        let means = self.rights.means;
        let mut costs: BTreeMap<NodeId, Cost> = BTreeMap::new();
        let mut available = self.jobs.tree.unallocated(self.unit.queue);
        for (cost, id) in self.candidates() {
            let member = &self.jobs.members[&id];
            let Some(node) = member.stage.node() else { continue };
            // A reservation mostly needs whole nodes. Evictions are priced again when a node is examined.
            let merge = |known: &mut Cost| *known = if means.waits { known.and(cost) } else { cost.min(*known) };
            costs.entry(node).and_modify(merge).or_insert(cost);
            if cost.ground != Some(Ground::Consolidation) {
                available += member.request;
            }
        }
        if means.moves != Moves::None && !available.covers(self.unit.request) {
            return None;
        }

        let has_evicted = self.jobs.jobs[&self.unit.job].wait == Some(Wait::Evicting);
        let mut leaving = BTreeSet::new();
        if !costs.is_empty() || means.waits || has_evicted || rights::is_entitled(self.jobs, self.unit) {
            leaving.extend(self.jobs.in_transit.values().copied());
        }
        let others = costs.into_iter().filter(|(node, _)| !leaving.contains(node));
        let mut ranked: NodeOrder = others.map(|(node, cost)| (Some(cost), node)).collect();
        ranked.extend(leaving.into_iter().map(|node| (None, node)));
        (!ranked.is_empty()).then_some(ranked)
    }

    /// Splits nodes into the topology domains to one of which the job is confined.
    fn domains(&self, cluster: &Cluster, nodes: &NodeOrder) -> Vec<NodeOrder> {
        let job = &self.jobs.jobs[&self.unit.job];
        let Some(key) = job.spec.levels.last().filter(|_| job.spec.is_confined) else { return vec![nodes.clone()] };
        let label = |node: NodeId, key: &str| cluster.state.label(node, cluster.state.labels.find(key)?);
        let domain = |node: NodeId| {
            let outer: Vec<_> = job.spec.outer_levels.iter().map(|key| label(node, key)).collect();
            Some((label(node, key)?, outer))
        };
        let home = job.running.first().and_then(|pod| domain(cluster.placed(*pod)?));
        let mut places = FxHashMap::default();
        let mut domains: Vec<NodeOrder> = Vec::new();
        for &(cost, node) in nodes {
            if let Some(value) = domain(node).filter(|value| home.as_ref().is_none_or(|home| home == value)) {
                let position = *places.entry(value).or_insert(domains.len());
                domains.resize(domains.len().max(position + 1), NodeOrder::new());
                domains[position].insert((cost, node));
            }
        }
        domains
    }

    /// Makes one attempt on `nodes`. Moved pods can go to `all_nodes`.
    fn try_nodes(&mut self, cluster: &mut Cluster, nodes: &mut NodeOrder, all_nodes: &NodeOrder) -> Option<Plan> {
        self.suspect = None;
        let mut trial = cluster.trial();
        let placed = match self.jobs.jobs[&self.unit.job].spec.has_nested_topology() {
            true => self.place_together(&mut trial, nodes),
            false => self.place_each(&mut trial, nodes).and_then(|placed| self.trim(&mut trial, placed)),
        };
        let is_valid = placed.is_some()
            && self.place_moved(&mut trial, all_nodes)
            && self.meet_bounds(&mut trial)
            && self.is_rightful()
            && !self.invites_reclaim();
        let victims = std::mem::take(&mut self.victims);
        victims.iter().for_each(|one| self.set_lifted(&mut trial, one, false));
        self.visited.clear();
        Some(Plan { nodes: placed.filter(|_| is_valid)?, victims })
    }

    /// Whether a preemption within the queue would make it grow into room that another queue is waiting for. That
    /// queue would evict the job, the victims would reclaim their room, and so on for ever.
    fn invites_reclaim(&self) -> bool {
        let own = self.victims.iter().filter(|one| one.cost.ground == Some(Ground::Priority));
        let Some(freed) = own.map(|one| one.victim.request).reduce(|sum, one| sum + one) else { return false };
        let tree = &self.jobs.tree;
        let request = self.unit.request.leading();
        let growth = request - freed;
        if !self.unit.is_preemptible || !self.rights.means.reclaims || growth.resources().next().is_none() {
            return false;
        }
        let tier = tree.queues[self.unit.queue].tier(request, request);
        let is_short = |id: &usize| {
            let queue = &tree.queues[*id];
            let right = match tier {
                Tier::Guaranteed => Amounts::default(),
                Tier::FairShare => queue.guarantee,
                Tier::OverShare => queue.share,
            };
            let missing = right - queue.usage.allocated();
            let is_rival = !tree.is_within(self.unit.queue, *id) && tree.share_nodes(self.unit.queue, *id);
            is_rival && growth.resources().any(|resource| missing.0[resource] > 0)
        };
        tree.order[1..].iter().any(is_short)
    }
}
