//! One call of the scheduler: tries jobs in the order of the round. A job takes free room, else room that it may evict
//! pods from, else it applies for the reservation.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rustc_hash::FxHashMap;

use crate::cluster::Cluster;
use crate::nodes::ledger::NodeId;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::queues::admission;
use crate::queues::fence::fenced;
use crate::queues::jobs::{JobId, Jobs, Stage, Unit, Wait};
use crate::queues::order::Round;
use crate::queues::reservation::{Access, Reservations};
use crate::queues::search::{Search, pinned};
use crate::queues::tree::Tier;
use crate::queues::victims::{self, Ground};

/// Estimated microseconds of work after which a pass returns, so that the caller can apply updates.
const MAX_WORK: usize = 50_000;
/// Milliseconds after which a nominated job looks for nodes again, since a victim may never finish terminating.
const NOMINATION_TIMEOUT: u64 = 60_000;
/// Milliseconds for which jobs wait for a terminating pod before they evict others instead.
const MAX_TERMINATION: u64 = 600_000;
/// Milliseconds for each job of a backlog between two reports to all of them. Each report is a write for the caller.
const REPORT_SPACING: u64 = 10;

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

/// A unit that starts when its victims have left. Its nodes take other pods only through a search.
#[derive(Debug)]
pub(super) struct Nomination {
    pub unit: Unit,
    nodes: Vec<NodeId>,
    since: u64,
}

pub(super) struct Pass<'a> {
    jobs: &'a mut Jobs,
    cluster: &'a mut Cluster,
    round: &'a mut Round,
    reservations: &'a mut Reservations,
    nominations: &'a mut Vec<Nomination>,
    now: u64,
    nominated_nodes: BTreeSet<NodeId>,
    /// By key of the backlog; see [`Search::run`].
    hints: FxHashMap<u64, VecDeque<NodeId>>,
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
        reservations: &'a mut Reservations,
        nominations: &'a mut Vec<Nomination>,
        now: u64,
    ) -> Pass<'a> {
        Pass {
            jobs,
            cluster,
            round,
            reservations,
            nominations,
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
        for nomination in std::mem::take(self.nominations) {
            self.follow(nomination);
        }
        let holder = self.reservations.current.as_ref().and_then(|held| self.jobs.unit(held.unit.job));
        if let Some(unit) = holder.filter(|unit| self.obstacle(unit).is_none()) {
            self.try_start(&unit);
        }
        self.reservations.review(self.jobs, self.now);
        self.grant_reservation();
    }

    fn grant_reservation(&mut self) {
        while self.reservations.is_vacant() {
            self.work += self.reservations.grant(self.jobs, self.cluster, self.now);
        }
    }

    /// Starts a nominated unit, keeps it waiting, or returns it to its backlog.
    fn follow(&mut self, nomination: Nomination) {
        let Nomination { unit, nodes, since } = &nomination;
        let is_nominated =
            |id: &PodId| self.jobs.members.get(id).is_some_and(|one| matches!(one.stage, Stage::Nominated(_)));
        let pods: Vec<PodId> = unit.pods.iter().map(|pod| pod.id).filter(is_nominated).collect();
        let job = self
            .jobs
            .jobs
            .get(&unit.job)
            .filter(|job| job.queue == unit.queue && job.spec.is_preemptible == unit.is_preemptible);
        let is_whole =
            job.is_some_and(|job| pods.len() == nodes.len() && job.running.len() + pods.len() >= job.spec.minimum);
        self.work += pods.len();
        if is_whole && self.obstacle(unit).is_none() {
            let tree = &self.jobs.tree;
            let excess = tree.excess(unit.queue, unit.request, true, |usage| usage.running + usage.terminating);
            if excess.is_none() && place_pinned(self.cluster, &unit.pods, nodes) {
                return self.start(unit, nodes);
            }
            let is_draining =
                |node: &NodeId| self.jobs.on_node(*node).any(|one| one.stage == Stage::Terminating(*node));
            // The devices of a victim are released some time after its end.
            let may_clear = excess.is_some()
                || nodes.iter().any(is_draining)
                || unit.pods.iter().any(|pod| pod.class.template.has_devices());
            if may_clear && self.now < since + NOMINATION_TIMEOUT {
                self.nominated_nodes.extend(nodes);
                return self.nominations.push(nomination);
            }
            let awaited = nodes.iter().flat_map(|node| self.jobs.on_node(*node));
            let awaited = awaited.filter(|one| matches!(one.stage, Stage::Terminating(_))).map(|one| one.pod.id);
            for id in awaited.collect::<BTreeSet<_>>() {
                self.jobs.update(id, |member| member.stuck_from = member.stuck_from.min(since + MAX_TERMINATION));
            }
        }
        pods.into_iter().for_each(|id| self.reset(id));
        self.jobs.update_backlogs();
        self.round.urgent.push_back(unit.job);
    }

    fn reset(&mut self, id: PodId) {
        self.jobs.update(id, |member| {
            member.stage = Stage::Waiting;
            member.lender = None;
            member.is_starting = false;
        });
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
                None if batch.is_empty() => return true,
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
        defect.map(Wait::Defect).or((!unit.is_complete).then_some(Wait::Incomplete))
    }

    /// Whether a unit is a single pod that only needs a free node.
    fn is_plain(&self, unit: &Unit) -> bool {
        let job = &self.jobs.jobs[&unit.job];
        let held = self.reservations.current.as_ref();
        job.members.len() == 1
            && job.spec.levels.is_empty()
            && self.obstacle(unit).is_none()
            && held.is_none_or(|held| held.unit.job != unit.job && !held.is_crowded_by(self.jobs, unit))
    }

    fn closed_nodes(&mut self, avoids_reserved: bool) -> BTreeSet<NodeId> {
        let mut closed = self.nominated_nodes.clone();
        closed.extend(self.reservations.current.iter().filter(|_| avoids_reserved).flat_map(|held| &held.nodes));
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
        if let Some(wait) = self.obstacle(unit) {
            self.fail(unit, wait);
        } else if !self.try_start(unit) {
            self.reservations.apply(self.jobs, unit, self.now);
            self.grant_reservation();
            let wait = self.diagnose(unit);
            self.fail(unit, wait);
        }
        self.outcome.started.contains_key(&unit.pods[0].id)
    }

    /// Starts or nominates a unit. What is reserved for another job is its last resort.
    fn try_start(&mut self, unit: &Unit) -> bool {
        let Some(held) = self.reservations.current.as_ref().filter(|held| held.unit.job != unit.job) else {
            return self.start_free(unit, false) || self.nominate(unit, false);
        };
        let access = held.access(self.jobs, unit, self.now);
        let evictions = self.outcome.evictions.len();
        let has_headroom = !held.is_crowded_by(self.jobs, unit);
        // Backfill harms no running pod. A job that could delay the holder rather reclaims elsewhere.
        let fills_gaps = matches!(access, Access::Timed | Access::Evictable);
        if has_headroom && self.start_free(unit, true) {
            return true;
        }
        if !(fills_gaps && self.start_free(unit, false)) {
            if has_headroom && self.nominate(unit, true) {
                return true;
            }
            let has_entered = match access {
                Access::Overriding => self.start_free(unit, false) || self.nominate(unit, false),
                Access::Evictable => self.nominate(unit, false),
                Access::Timed | Access::Denied => false,
            };
            if !has_entered {
                return false;
            }
        }

        let Some(held) = &mut self.reservations.current else { return true };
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
        let nodes = fenced(self.cluster, &closed, |cluster| match unit.pods.len() == 1 && request.levels.is_empty() {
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
        let tier = |at: usize| self.jobs.tree.queues[at].tier(unit.request.against(unit.request), Default::default());
        let is_protected = self.reservations.is_held_by(unit.job)
            && self.jobs.tree.path(unit.queue).any(|at| tier(at) == Tier::OverShare);
        self.jobs.jobs.entry(unit.job).and_modify(|job| {
            if (std::mem::take(&mut job.has_evicted_backfill) || is_protected) && job.running.len() == nodes.len() {
                job.protected_until = self.now.saturating_add(self.reservations.timeout);
            }
            job.wait = None;
        });
        self.reservations.withdraw(unit.queue, unit.job);
        self.outcome.waits.remove(&unit.job);
        self.advance(unit.job);
    }

    fn advance(&mut self, job: JobId) {
        self.has_acted = true;
        self.jobs.update_backlogs();
        self.round.add(self.jobs, job);
    }

    /// Evicts pods for a unit, if it then fits.
    fn nominate(&mut self, unit: &Unit, avoids_reserved: bool) -> bool {
        let job = &self.jobs.jobs[&unit.job];
        let Some((key, _)) = job.listed.filter(|_| !job.spec.never_evicts) else { return false };
        let held = self.reservations.current.as_ref();
        let mut hint = self.hints.remove(&key).unwrap_or_default();
        let mut search = Search::new(self.jobs, unit, self.now);
        search.excluded = held.filter(|_| avoids_reserved).map(|held| &held.nodes);
        search.borrowers = held.filter(|held| held.unit.job == unit.job).map_or(&[], |held| &held.borrowers);
        let plan = search.run(self.cluster, &mut hint);
        self.work += search.work;
        let Some(plan) = plan else { return false };
        self.hints.insert(key, hint);

        for (mut pods, ground) in plan.victims {
            let queue = self.jobs.jobs[&self.jobs.members[&pods[0]].job].queue;
            pods.retain(|id| self.stop(*id));
            self.jobs
                .jobs
                .entry(unit.job)
                .and_modify(|job| job.has_evicted_backfill |= ground == Some(Ground::Backfill));
            if !pods.is_empty() {
                let request = self.jobs.members[&pods[0]].request;
                let is_short = self
                    .jobs
                    .tree
                    .branch(queue, unit.queue)
                    .any(|at| self.jobs.tree.queues[at].is_below_share(request));
                self.jobs.tree.queues[queue].reversals.was_victim |= is_short;
                self.jobs.tree.queues[unit.queue].reversals.claim(self.now);
            }
            let ground = ground.filter(|_| !pods.is_empty());
            self.outcome.evictions.extend(ground.map(|ground| Eviction { claimant: unit.job, pods, ground }));
        }
        for (pod, node) in unit.pods.iter().zip(&plan.nodes) {
            self.jobs.update(pod.id, |member| member.stage = Stage::Nominated(*node));
        }
        self.report(unit.job, &Wait::Evicting);
        self.advance(unit.job);
        self.nominated_nodes.extend(&plan.nodes);
        self.nominations.push(Nomination { unit: unit.clone(), nodes: plan.nodes, since: self.now });
        true
    }

    /// Takes the node from a victim. Returns false if this pass has placed it, so that it need not be evicted.
    fn stop(&mut self, id: PodId) -> bool {
        if self.outcome.started.remove(&id).is_some() {
            self.cluster.remove_pod(id);
            self.outcome.displaced.insert(self.jobs.members[&id].job);
            self.reset(id);
            return false;
        }
        self.jobs.update(id, |member| {
            member.stage = member.stage.node().map_or(Stage::Waiting, Stage::Terminating);
            member.is_evicted = true;
        });
        true
    }

    fn diagnose(&mut self, unit: &Unit) -> Wait {
        if let Some(excess) = admission::excess(self.jobs, unit) {
            let name = self.jobs.tree.queues[excess.queue].name.clone();
            return if excess.is_quota {
                Wait::Quota(name, excess.resource)
            } else {
                Wait::Limit(name, excess.resource)
            };
        }
        let held = self.reservations.current.as_ref().filter(|held| held.unit.job != unit.job);
        if held.is_some_and(|held| held.access(self.jobs, unit, self.now) == Access::Denied)
            && self.place(unit, false).is_some()
        {
            unit.pods.iter().for_each(|pod| _ = self.cluster.remove_pod(pod.id));
            return Wait::Behind;
        }
        match victims::is_entitled(self.jobs, unit) {
            true if self.jobs.tree.queues[unit.queue].reversals.allow_claim(false, self.now) => Wait::NoRoom,
            true => Wait::Cycling,
            false => Wait::OverShare,
        }
    }

    /// Ends the turns of a backlog in this round, and reports the reason for its jobs.
    fn fail(&mut self, unit: &Unit, wait: Wait) {
        let Some((key, _)) = self.jobs.jobs[&unit.job].listed else { return };
        let Some(backlog) = self.jobs.backlogs.get_mut(&key) else { return };
        self.round.failed.insert(key);
        let mut jobs = std::mem::take(&mut backlog.unreported);
        jobs.insert(unit.job);
        let spacing = REPORT_SPACING * backlog.jobs.len() as u64;
        if backlog.reported.as_ref().is_none_or(|(known, at)| *known != wait && self.now >= at + spacing) {
            jobs.extend(backlog.jobs.iter().map(|rank| rank.2));
            backlog.reported = Some((wait.clone(), self.now));
        }
        for job in jobs {
            let is_reserved = self.reservations.is_held_by(job) && matches!(wait, Wait::NoRoom | Wait::OverShare);
            self.report(job, if is_reserved { &Wait::Reserved } else { &wait });
        }
    }

    fn report(&mut self, id: JobId, wait: &Wait) {
        if let Some(job) = self.jobs.jobs.get_mut(&id).filter(|job| job.wait.as_ref() != Some(wait)) {
            job.wait = Some(wait.clone());
            self.outcome.waits.insert(id, wait.clone());
        }
    }
}

/// Places each pod on its node, or none.
fn place_pinned(cluster: &mut Cluster, pods: &[Pod], nodes: &[NodeId]) -> bool {
    let mut trial = cluster.trial();
    let fits = pods.iter().zip(nodes).all(|(pod, node)| trial.place(&pinned(pod, *node)).is_ok());
    if fits {
        trial.commit();
    }
    fits
}
