//! The state of all queues, its updates, and the pace of the rounds.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::cluster::Cluster;
use crate::nodes::ledger::NodeId;
use crate::pods::template::PodId;
use crate::queues::amounts::Amounts;
use crate::queues::harm::{Harm, Stakes, Tolerance};
use crate::queues::history::History;
use crate::queues::jobs::{JobId, JobSpec, Jobs, Member, Stage, Wait};
use crate::queues::order::Round;
use crate::queues::outsiders;
use crate::queues::pacing::Pacing;
use crate::queues::pass::{Claims, Nomination, Outcome, Pass};
use crate::queues::queue::{Queue, QueueSpec, Usage};
use crate::queues::reversals::Reversals;
use crate::queues::rules::Rules;

/// Milliseconds after which waiting jobs are tried again without a change. Minimum runtimes and timeouts end unnoticed.
const IDLE_PERIOD: u64 = 10_000;
/// Longest pause between two rounds, in milliseconds. A pause is twice the estimated work of the failed attempts.
const MAX_PAUSE: u64 = 2_000;

/// Queues and their jobs. The caller keeps running pods in the [`Cluster`] too.
#[derive(Debug, Default)]
pub struct Queues {
    jobs: Jobs,
    claims: Claims,
    /// The version of the jobs for which the cluster knows the protected pods.
    protected_version: Option<u64>,
    round: Option<Round>,
    /// Estimated work of the current round, in microseconds.
    work: usize,
    paused_until: u64,
    has_changed: bool,
}

impl Queues {
    /// Creates an empty state. A reservation without progress for `reservation_timeout` goes to the next job.
    pub fn new(reservation_timeout: u64) -> Queues {
        Queues::with_rules(Rules { reservation_timeout, ..Rules::default() })
    }

    /// Creates an empty state with all settings.
    pub fn with_rules(rules: Rules) -> Queues {
        let mut queues = Queues::default();
        queues.claims.reservations.timeout = rules.reservation_timeout;
        queues.claims.pacing = Pacing::new(rules);
        queues
    }

    /// Sets a queue. `None` removes it.
    pub fn set_queue(&mut self, name: &Arc<str>, spec: Option<QueueSpec>) {
        self.jobs.tree.set(name, spec);
        self.has_changed |= self.jobs.tree.is_stale;
    }

    /// Sets what the top queues without a pool share.
    pub fn set_capacity(&mut self, capacity: Amounts) {
        self.set_pool_capacity(None, capacity);
    }

    /// Sets what the top queues of a pool share. `None` stands for the nodes of no pool.
    pub fn set_pool_capacity(&mut self, pool: Option<&Arc<str>>, capacity: Amounts) {
        let capacities = &mut self.jobs.tree.capacities;
        let before = match capacity == Amounts::default() {
            true => capacities.remove(&pool.cloned()),
            false => capacities.insert(pool.cloned(), capacity),
        };
        self.has_changed |= before.unwrap_or_default() != capacity;
    }

    /// Notes a change of the cluster after which a waiting job may fit.
    pub fn wake(&mut self) {
        self.has_changed = true;
    }

    /// Notes that a node is removed, or may reject pods that it accepted.
    pub fn node_changed(&mut self, node: NodeId) {
        self.has_changed |= self.claims.reservations.current.take_if(|held| held.nodes.contains(&node)).is_some();
        for nomination in self.claims.nominations.iter_mut().filter(|one| one.nodes.contains(&node)) {
            nomination.is_in_doubt = true;
            self.has_changed = true;
        }
    }

    /// Notes that victims of a pod's job stay after all, so that the job looks for room again.
    pub fn review_nominations(&mut self, id: PodId) {
        let Some(job) = self.member(id).map(|member| member.job) else { return };
        for nomination in self.claims.nominations.iter_mut().filter(|one| one.unit.job == job) {
            nomination.is_in_doubt = true;
            self.has_changed = true;
        }
    }

    /// Sets what a key of [`Stakes`] tolerates. `None` removes it.
    pub fn set_tolerance(&mut self, key: &Arc<str>, tolerance: Option<Tolerance>) {
        let before = match tolerance {
            Some(tolerance) => self.jobs.tolerances.left.insert(key.clone(), tolerance),
            None => self.jobs.tolerances.left.remove(key),
        };
        self.has_changed |= before.zip(tolerance).is_some_and(|(before, now)| before.avoidable < now.avoidable);
    }

    /// Returns the harm of evicting running pods with these stakes.
    pub fn harm(&self, pods: &[Stakes]) -> Harm {
        self.jobs.tolerances.harm(pods.iter(), 1)
    }

    /// Adds or updates a pod, and sets the spec of its job. A pod that stays on its node keeps its time of start.
    pub fn set_pod(&mut self, mut member: Member, spec: &JobSpec) {
        let id = member.pod.id;
        if self.member(id).is_some_and(|known| known.job != member.job) {
            self.remove_pod(id);
        }
        let is_new_spec = self.spec(member.job) != Some(spec);
        if is_new_spec {
            self.jobs.set_spec(member.job, spec);
        }
        if let Some(known) = self.member(id) {
            let stage = if matches!(known.stage, Stage::Nominated(_)) { Stage::Waiting } else { known.stage };
            let terms = |one: &Member| (one.request, one.deadline, one.role, one.created);
            let victim = |one: &Member| (one.is_replaceable, one.resists_eviction, one.grace_end, one.is_binding);
            let is_same_victim = victim(known) == victim(&member) && known.stakes == member.stakes;
            let is_same =
                stage == member.stage && terms(known) == terms(&member) && (stage == Stage::Waiting || is_same_victim);
            let has_same_class = known.shape == member.shape && Arc::ptr_eq(&known.pod.class, &member.pod.class);
            if is_same && !is_new_spec && (stage != Stage::Waiting || has_same_class) {
                return;
            }
            if stage.node().is_some() && stage.node() == member.stage.node() {
                let Member { started, lender, outlasted, is_evicted, charge, stuck_from, .. } = *known;
                member = Member { started, lender, outlasted, ..member };
                if matches!(member.stage, Stage::Terminating(_)) {
                    member = Member { is_evicted: is_evicted || member.is_evicted, charge, stuck_from, ..member };
                } else {
                    self.claims.pacing.refund(charge);
                }
            }
        }
        if let Some(job) = self.jobs.jobs.get_mut(&member.job).filter(|_| member.is_protected) {
            let end = member.started.saturating_add(self.claims.reservations.timeout);
            job.protected_until = job.protected_until.max(end);
        }
        self.jobs.insert(member);
        self.has_changed = true;
    }

    /// Sets [`Member::is_binding`] for a pod that has just started. A later [`Queues::set_pod`] ends that.
    pub fn begin_binding(&mut self, id: PodId) {
        if self.member(id).is_some() {
            self.jobs.update(id, |member| member.is_binding = true);
        }
    }

    /// Continues the nominations of a job that an earlier process has made, as far as its limits allow. `node_of`
    /// returns the node of a waiting pod. The next pass ends those that have no prospect.
    pub fn restore_nominations(
        &mut self,
        cluster: &mut Cluster,
        job: JobId,
        node_of: impl Fn(PodId) -> Option<NodeId>,
        now: u64,
    ) {
        if self.jobs.tree.is_stale {
            self.update_shares();
        }
        let known = self.claims.nominations.len();
        while let Some(unit) = self.jobs.unit(job).filter(|unit| unit.is_complete)
            && self.jobs.tree.excess(unit.queue, unit.request, unit.is_preemptible, Usage::allocated).is_none()
            && let Some(nodes) = unit.pods.iter().map(|pod| node_of(pod.id)).collect()
        {
            self.claims.nominations.push(Nomination::begin(&mut self.jobs, unit, nodes, now));
            self.jobs.jobs.entry(job).and_modify(|job| job.wait = Some(Wait::Evicting));
        }
        outsiders::keep_room(&self.claims.nominations[known..], &[], cluster);
    }

    /// Lists the pods that wait for their victims, with their nodes.
    pub fn nominated(&self) -> impl Iterator<Item = (PodId, NodeId)> {
        let is_nominated = |id: &PodId| matches!(self.jobs.members[id].stage, Stage::Nominated(_));
        self.jobs.in_transit.iter().map(|(id, node)| (*id, *node)).filter(move |(id, _)| is_nominated(id))
    }

    /// Lists the terminating pods that may stay beyond a time in borrowed room, which another queue waits for.
    pub fn lingering_borrowers(&self, time: u64) -> Vec<PodId> {
        let Jobs { tree, jobs, members, in_transit, .. } = &self.jobs;
        let is_in_the_way = |member: &Member, nominee: &Member| {
            let has_borrowed = |id: usize| {
                let level = &tree.queues[id];
                let borrowed = level.usage.running + level.usage.terminating - level.spec.quota;
                level.judged(member.request).any(|at| borrowed.0[at] > 0)
            };
            let [own, other] = [member, nominee].map(|pod| jobs[&pod.job].queue);
            // The quota of a lower level has not protected a pod that was evicted.
            tree.rival(own, other).is_some_and(has_borrowed)
                && (member.is_evicted || tree.branch(own, other).all(has_borrowed))
        };
        let lingers = |id: &PodId| match &members[id] {
            member @ Member { stage: Stage::Terminating(node), grace_end: Some(end), .. } if *end > time => {
                self.jobs.on_node(*node).any(|one| one.stage == Stage::Nominated(*node) && is_in_the_way(member, one))
            }
            _ => false,
        };
        in_transit.keys().copied().filter(lingers).collect()
    }

    /// Whether a pod has started beyond the fair share after a reservation. For a time only a guarantee evicts its job.
    pub fn is_protected(&self, id: PodId) -> bool {
        let end = |member: &Member| member.started.saturating_add(self.claims.reservations.timeout);
        self.member(id).is_some_and(|member| self.jobs.jobs[&member.job].protected_until == end(member))
    }

    /// Returns what a later process needs to know about a queue.
    pub fn history(&self, queue: &Queue, now: u64) -> History {
        let Reversals { count, until, was_victim } = queue.reversals;
        let mut history = History::default();
        if now < until {
            history = History { reversals: count, reversals_until: until, was_victim, ..history };
        }
        if let Some(since) = queue.waiting_since {
            history.waiting_since = since;
            self.claims.pacing.record(&mut history, now);
        }
        history
    }

    /// Takes over a result of [`Queues::history`]. Call it after [`Queues::set_queue`].
    pub fn restore_history(&mut self, name: &str, history: &History, now: u64) {
        let Some(at) = self.jobs.tree.by_name.get(name) else { return };
        let queue = &mut self.jobs.tree.queues[*at];
        queue.waiting_since = Some(history.waiting_since).filter(|since| (1..=now).contains(since));
        queue.reversals =
            Reversals { count: history.reversals, until: history.reversals_until, was_victim: history.was_victim };
        self.claims.pacing.restore(history, now);
    }

    /// Makes the next failure of a pod's job report its reason, even if that is the same.
    pub fn report_again(&mut self, id: PodId) {
        if let Some(member) = self.member(id).cloned() {
            self.jobs.insert(member);
        }
    }

    /// Removes a pod, if it is known.
    pub fn remove_pod(&mut self, id: PodId) {
        if self.member(id).is_some() {
            self.jobs.remove(id);
            self.has_changed = true;
        }
    }

    /// Returns the time from which [`Queues::schedule`] has something to do.
    pub fn next_wake(&self) -> Option<u64> {
        if self.jobs.waiting_pods == 0
            && self.claims.nominations.is_empty()
            && self.claims.reservations.current.is_none()
        {
            return None;
        }
        Some(self.paused_until + if self.has_changed || self.round.is_some() { 0 } else { IDLE_PERIOD })
    }

    /// Brings the hierarchy and the shares up to date.
    pub fn update_shares(&mut self) {
        if self.jobs.tree.is_stale {
            self.has_changed |= self.round.take().is_some();
            self.protected_version = None;
            // An edit of a queue can change the reason of any job.
            self.jobs.backlogs.values_mut().for_each(|backlog| backlog.reported = None);
        }
        self.jobs.tree.divide();
    }

    /// Keeps pods without a queue from preempting the pods that are guaranteed. Call it before each such preemption.
    /// It examines all running pods if one has changed since the last call.
    pub fn protect_guarantees(&mut self, cluster: &mut Cluster) {
        if self.jobs.tree.is_stale {
            self.update_shares();
        }
        if self.protected_version.replace(self.jobs.version) != Some(self.jobs.version) {
            cluster.set_victim_priorities(outsiders::victim_priorities(&self.jobs));
        }
    }

    /// Begins or continues a round. It stops after about `limit` pods, or after a bounded amount of work.
    pub fn schedule(&mut self, cluster: &mut Cluster, limit: usize, now: u64) -> Outcome {
        self.update_shares();
        self.jobs.release_overdue(now);
        self.jobs.tree.note_waiting(now);
        self.jobs.update_backlogs();
        self.claims.pacing.observe(&self.jobs, now);
        let nominated = outsiders::release_room(&self.claims.nominations, cluster);
        let is_new = self.round.is_none();
        if is_new {
            self.has_changed = false;
            self.work = self.jobs.tree.order.len();
        }
        let round = self.round.get_or_insert_with(|| Round::new(&self.jobs, false));
        let mut pass = Pass::new(&mut self.jobs, cluster, round, &mut self.claims, now);
        pass.resume();
        let is_done = pass.run(limit);
        self.work += pass.work;
        let outcome = pass.outcome;
        let has_acted = pass.has_acted;
        outcome.started.keys().for_each(|id| self.jobs.confirm(*id));
        outsiders::keep_room(&self.claims.nominations, &nominated, cluster);
        self.jobs.tree.note_waiting(now);

        // A start or an eviction can give a job that has failed a right to evict.
        self.has_changed |= has_acted;
        if is_done {
            self.round = None;
            self.paused_until = now + (self.work as u64 / 500).min(MAX_PAUSE);
        }
        outcome
    }

    /// Number of pods that wait and are not nominated.
    pub fn waiting_pods(&self) -> usize {
        self.jobs.waiting_pods
    }

    /// Returns a pod.
    pub fn member(&self, id: PodId) -> Option<&Member> {
        self.jobs.members.get(&id)
    }

    /// Returns the spec of a job with pods.
    pub fn spec(&self, job: JobId) -> Option<&JobSpec> {
        Some(&self.jobs.jobs.get(&job)?.spec)
    }

    /// Whether a pod of a job runs in a queue that can start jobs.
    pub fn is_running(&self, job: JobId) -> bool {
        self.jobs
            .jobs
            .get(&job)
            .is_some_and(|job| !job.running.is_empty() && self.jobs.tree.queues[job.queue].defect.is_none())
    }

    /// Returns the pods of a job that have not started.
    pub fn pending(&self, job: JobId) -> impl Iterator<Item = PodId> {
        self.jobs.jobs.get(&job).into_iter().flat_map(|job| job.nominated.iter().chain(&job.waiting)).copied()
    }

    /// Returns a queue, with the shares of the last [`Queues::update_shares`].
    pub fn queue(&self, name: &str) -> Option<&Queue> {
        Some(&self.jobs.tree.queues[*self.jobs.tree.by_name.get(name)?])
    }

    /// Returns for the queues with waiting jobs the first of them, and its reason.
    pub fn first_waiting(&self) -> impl Iterator<Item = (&Arc<str>, JobId, &Wait)> {
        let mut first = BTreeMap::new();
        // Nominated jobs have no rank, and so come first.
        let nominated = self.claims.nominations.iter().map(|one| (None, one.unit.job));
        let heads = self.jobs.backlogs.values().filter_map(|backlog| backlog.jobs.first());
        for place in nominated.chain(heads.map(|rank| (Some(*rank), rank.job))) {
            let Some(job) = self.jobs.jobs.get(&place.1) else { continue };
            let best = first.entry(job.queue).or_insert(place);
            *best = place.min(*best);
        }
        first.into_values().filter_map(|(_, id)| {
            let job = &self.jobs.jobs[&id];
            Some((&job.spec.queue, id, job.wait.as_ref()?))
        })
    }

    /// Returns the job that holds the reservation, and the time by which it starts if deadlines determine one.
    pub fn reservation(&self) -> Option<(JobId, Option<u64>)> {
        self.claims.reservations.current.as_ref().map(|held| (held.unit.job, held.start_by))
    }
}
