//! One call of the scheduler: tries jobs in the order of the round. A job takes free room, else room that it may evict
//! pods from, else it applies for the reservation.

mod nomination;
mod reports;

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;

use crate::cluster::Cluster;
use crate::nodes::ledger::NodeId;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::queues::admission;
use crate::queues::fence::fenced;
use crate::queues::jobs::{JobId, Jobs, Stage, Unit, Wait};
use crate::queues::order::Round;
use crate::queues::pacing::Pacing;
pub(super) use crate::queues::pass::nomination::Nomination;
use crate::queues::queue::Tier;
use crate::queues::reservation::{Access, Reservations};
use crate::queues::search::NodeOrder;
use crate::queues::victims::Ground;

/// Estimated microseconds of work after which a pass returns, so that the caller can apply updates.
const MAX_WORK: usize = 50_000;

/// Pods of one job to evict.
#[derive(Debug)]
#[non_exhaustive]
pub struct Eviction {
    pub claimant: JobId,
    pub pods: Vec<PodId>,
    pub ground: Ground,
}

/// Decisions for the caller to carry out.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Outcome {
    /// Pods that are placed in the cluster.
    pub started: BTreeMap<PodId, NodeId>,
    pub evictions: Vec<Eviction>,
    /// Jobs with a new reason to wait.
    pub waits: BTreeMap<JobId, Wait>,
    /// Jobs that were placed, and lost their nodes to a stronger job in the same call.
    pub displaced: BTreeSet<JobId>,
}

/// The claims of waiting jobs on room that is not free yet.
#[derive(Debug, Default)]
pub(super) struct Claims {
    pub reservations: Reservations,
    pub nominations: Vec<Nomination>,
    pub pacing: Pacing,
}

pub(super) struct Pass<'a> {
    jobs: &'a mut Jobs,
    cluster: &'a mut Cluster,
    round: &'a mut Round,
    claims: &'a mut Claims,
    now: u64,
    nominated_nodes: BTreeSet<NodeId>,
    /// By key of the backlog; see `Search::run`.
    hints: FxHashMap<u64, NodeOrder>,
    pub outcome: Outcome,
    pub has_acted: bool,
    /// Estimated microseconds of searches and failed attempts.
    pub work: usize,
}

impl<'a> Pass<'a> {
    pub fn new(
        jobs: &'a mut Jobs,
        cluster: &'a mut Cluster,
        round: &'a mut Round,
        claims: &'a mut Claims,
        now: u64,
    ) -> Pass<'a> {
        Pass {
            jobs,
            cluster,
            round,
            claims,
            now,
            nominated_nodes: BTreeSet::new(),
            hints: FxHashMap::default(),
            outcome: Outcome::default(),
            has_acted: false,
            work: 0,
        }
    }

    /// Tries the jobs that room is kept for.
    pub fn resume(&mut self) {
        for nomination in std::mem::take(&mut self.claims.nominations) {
            self.follow(nomination);
        }
        let holder = self.claims.reservations.current.as_ref().and_then(|held| self.jobs.unit(held.unit.job));
        if let Some(unit) = holder.filter(|unit| self.obstacle(unit).is_none()) {
            self.try_start(&unit, true);
        }
        self.claims.reservations.review(self.jobs, self.now);
        self.grant_reservation();
    }

    fn grant_reservation(&mut self) {
        while self.claims.reservations.is_vacant() {
            self.work += self.claims.reservations.grant(self.jobs, self.cluster, self.now);
        }
    }

    /// Tries jobs until the round ends, which returns true, or until a bound is reached.
    pub fn run(&mut self, limit: usize) -> bool {
        let max_work = self.work + MAX_WORK;
        // Batches grow while all of their pods find a node.
        let mut size = 1;
        while self.outcome.started.len() < limit && self.work < max_work {
            let mut batch = Vec::new();
            let mut other = None;
            while batch.len() < size.min(limit - self.outcome.started.len()) && other.is_none() {
                let Some(unit) = self.round.next(self.jobs) else { break };
                if size > 1 && self.is_plain(&unit) && admission::admit(self.jobs, &unit) {
                    batch.push(unit);
                } else {
                    other = Some(unit);
                }
            }
            let is_placed = match other {
                None if batch.is_empty() => {
                    if self.round.may_evict || self.round.failed.is_empty() {
                        return true;
                    }
                    *self.round = Round::new(self.jobs, true);
                    false
                }
                Some(unit) if batch.is_empty() => self.attempt(&unit),
                _ => {
                    other.into_iter().for_each(|unit| self.round.urgent.push_front(unit.job));
                    self.start_batch(&batch)
                }
            };
            size = if is_placed { size.saturating_mul(2) } else { 1 };
        }
        false
    }

    fn obstacle(&self, unit: &Unit) -> Option<Wait> {
        let defect = self.jobs.tree.queues[unit.queue].defect.clone();
        let job = &self.jobs.jobs[&unit.job];
        // The other members would be bound, and hold their nodes in vain.
        let has_no_workers = || job.running.iter().all(|id| self.jobs.members[id].role.is_master);
        let would_break = job.spec.is_refused && unit.pods.len() > 1 && has_no_workers();
        defect
            .map(Wait::Defect)
            .or((!unit.is_complete).then_some(Wait::Incomplete))
            .or(would_break.then_some(Wait::Refused))
    }

    /// Whether a unit is a single pod that only needs a free node.
    fn is_plain(&self, unit: &Unit) -> bool {
        let job = &self.jobs.jobs[&unit.job];
        let held = self.claims.reservations.current.as_ref();
        job.members.len() == 1
            && !job.spec.has_topology()
            && self.obstacle(unit).is_none()
            && held.is_none_or(|held| held.unit.job != unit.job && !held.is_crowded_by(self.jobs, unit))
    }

    fn closed_nodes(&mut self, avoids_reserved: bool) -> BTreeSet<NodeId> {
        let mut closed = self.nominated_nodes.clone();
        closed.extend(self.claims.reservations.current.iter().filter(|_| avoids_reserved).flat_map(|held| &held.nodes));
        self.work += closed.len() / 4;
        closed
    }

    /// Places admitted pods with all workers. The first that fails and those after it are tried again, in order.
    fn start_batch(&mut self, batch: &[Unit]) -> bool {
        let pods: Vec<Pod> = batch.iter().map(|unit| unit.pods[0].clone()).collect();
        let closed = self.closed_nodes(true);
        let nodes = fenced(self.cluster, &closed, |cluster| cluster.place_batch(&pods));
        batch.iter().for_each(|unit| admission::refund(self.jobs, unit));

        let placed = nodes.iter().take_while(|node| node.is_some()).count();
        for (unit, node) in batch.iter().zip(&nodes).take(placed) {
            self.start(unit, node.as_slice());
        }
        for unit in batch[placed..].iter().rev() {
            // A job can have two turns in a batch.
            if !self.outcome.started.contains_key(&unit.pods[0].id) {
                self.cluster.remove_pod(unit.pods[0].id);
                self.round.urgent.push_front(unit.job);
            }
        }
        placed == batch.len()
    }

    /// Tries one unit. Returns whether it has started.
    fn attempt(&mut self, unit: &Unit) -> bool {
        self.work += unit.pods.len();
        let job = &self.jobs.jobs[&unit.job];
        let key = job.listed.map(|(key, _)| key);
        // Other jobs must not take the room that victims or an interrupted binding have left for this one.
        let may_evict = self.round.may_evict || job.wait == Some(Wait::Evicting) || job.is_broken();
        let obstacle = self.obstacle(unit);
        if obstacle.is_none() {
            if self.try_start(unit, may_evict) {
                return self.outcome.started.contains_key(&unit.pods[0].id);
            }
            if self.claims.pacing.has_budget(self.now) {
                self.claims.reservations.apply(self.jobs, unit, self.now);
                self.grant_reservation();
            }
        }
        self.round.failed.extend(key);
        if may_evict {
            let wait = obstacle.unwrap_or_else(|| self.diagnose(unit));
            self.report_backlog(unit, &wait);
        }
        false
    }

    /// Starts or nominates a unit. It uses what is reserved for another job only if it finds no other free room.
    fn try_start(&mut self, unit: &Unit, may_evict: bool) -> bool {
        let is_rival = |holder: &Unit| holder.job != unit.job && self.jobs.tree.share_nodes(holder.queue, unit.queue);
        let Some(held) = self.claims.reservations.current.as_ref().filter(|held| is_rival(&held.unit)) else {
            return self.start_free(unit, false) || may_evict && self.nominate(unit, false);
        };
        let access = held.access(self.jobs, unit, self.now);
        let evictions = self.outcome.evictions.len();
        let has_headroom = !held.is_crowded_by(self.jobs, unit);
        if has_headroom && self.start_free(unit, true) {
            return true;
        }
        if access == Access::Denied || !self.start_free(unit, false) {
            let may_enter = matches!(access, Access::Overriding | Access::Evictable);
            if !may_evict || !may_enter {
                return may_evict && has_headroom && self.nominate(unit, true);
            }
            if !self.nominate(unit, false) {
                return false;
            }
            let nodes = self.claims.nominations.last().map_or(&[][..], |nomination| &nomination.nodes);
            let held = self.claims.reservations.current.as_ref();
            if has_headroom && held.is_some_and(|held| !nodes.iter().any(|node| held.nodes.contains(node))) {
                return true;
            }
        }

        let Some(held) = &mut self.claims.reservations.current else { return true };
        // A job that takes the place of a blocker fills no gap. The holder must not profit from its right to evict.
        let mut victims = self.outcome.evictions[evictions..].iter().flat_map(|eviction| &eviction.pods);
        let is_successor = victims.any(|id| self.jobs.members[id].lender != Some(held.unit.pods[0].id));
        for pod in &unit.pods {
            if access == Access::Evictable && !is_successor {
                self.jobs.members.entry(pod.id).and_modify(|member| member.lender = Some(held.unit.pods[0].id));
                held.borrowers.push(pod.id);
            } else {
                held.blockers.extend((access != Access::Overriding).then_some(pod.id));
                held.start_by.take_if(|start| *start < self.now.saturating_add(unit.runtime));
            }
        }
        true
    }

    fn place(&mut self, unit: &Unit, avoids_reserved: bool) -> Option<Vec<NodeId>> {
        let request = self.jobs.request(unit);
        let closed = self.closed_nodes(avoids_reserved);
        let is_single = unit.pods.len() == 1 && !self.jobs.jobs[&unit.job].spec.has_topology();
        let nodes = fenced(self.cluster, &closed, |cluster| match is_single {
            true => Some(cluster.place_batch(&unit.pods)),
            false => cluster.schedule_group(&request).ok(),
        });
        let nodes: Option<Vec<NodeId>> = nodes.and_then(|nodes| nodes.into_iter().collect());
        self.work += if nodes.is_none() { unit.pods.len() + self.cluster.nodes() / 32 } else { 0 };
        nodes
    }

    fn start_free(&mut self, unit: &Unit, avoids_reserved: bool) -> bool {
        // An equal job has needed victims in this pass.
        let is_full = self.jobs.jobs[&unit.job].listed.is_some_and(|(key, _)| self.hints.contains_key(&key));
        !is_full
            && admission::excess(self.jobs, unit).is_none()
            && self.place(unit, avoids_reserved).map(|nodes| self.start(unit, &nodes)).is_some()
    }

    /// Records that the pods of a unit are placed.
    fn start(&mut self, unit: &Unit, nodes: &[NodeId]) {
        for (pod, node) in unit.pods.iter().zip(nodes) {
            self.jobs.update(pod.id, |member| {
                member.stage = Stage::Running(*node);
                member.started = self.now;
                member.is_starting = true;
            });
            self.outcome.started.insert(pod.id, *node);
        }
        let tier = |at: usize| self.jobs.tree.queues[at].tier(unit.request.leading(), Default::default());
        let is_protected = self.claims.reservations.is_held_by(unit.job)
            && self.jobs.tree.path(unit.queue).any(|at| tier(at) == Tier::OverShare);
        self.jobs.jobs.entry(unit.job).and_modify(|job| {
            if (std::mem::take(&mut job.has_evicted_backfill) || is_protected) && job.running.len() == nodes.len() {
                job.protected_until = self.now.saturating_add(self.claims.reservations.timeout);
            }
            job.wait = None;
        });
        self.claims.reservations.withdraw(unit.queue, unit.job);
        self.outcome.waits.remove(&unit.job);
        self.advance(unit.job);
    }

    fn advance(&mut self, job: JobId) {
        self.has_acted = true;
        self.jobs.update_backlogs();
        self.round.add(self.jobs, job);
    }
}
