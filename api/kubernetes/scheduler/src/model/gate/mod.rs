//! The gate that each eviction passes. [`crate::gate`] has its invariants.

mod failures;
mod stakes;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use kelson_sched::queues::{Amounts, Stage};
use kelson_sched::{ClusterEvents, NodeId, PodId};
use kelson_wire::kube::Keyed;
use rustc_hash::FxHashSet;

use crate::binding::{BindingResult, DEFAULT_SCHEDULER, Eviction, EvictionCause, PREEMPTED_IN_MEMORY};
use crate::gate::check::{Check, Objection, Subject};
use crate::gate::held::{PlanId, Room};
use crate::gate::writes::PodWrite;
use crate::model::{Model, PodStage};
use crate::view::PodView;

/// Milliseconds after which a grace period that is still too long is shortened again.
const HURRY_PERIOD: u64 = 60_000;

impl Model {
    /// Queues evictions for a pod, or for the group with this queue entry. Returns false if the gate refuses them.
    pub(super) fn evict(&mut self, preemptor: PodId, victims: &[PodId], cause: EvictionCause, now: u64) -> bool {
        let mut victims = victims.to_vec();
        if cause == EvictionCause::PartialGang {
            victims.retain(|id| !self.is_ray_head(*id));
            let harm = self.harm(&victims);
            if harm.fails_owner || harm.breaks_budget {
                return false;
            }
        }
        let evictions = self.begin_evictions(preemptor, &victims, cause, now);
        if evictions.is_empty() {
            return true;
        }
        let has_claimant =
            !matches!(cause, EvictionCause::PartialGang | EvictionCause::LostGpu | EvictionCause::Resize);
        if has_claimant && self.gate.is_checking {
            self.hold_evictions(preemptor, evictions, cause);
        } else {
            self.release_evictions(preemptor, evictions, now);
        }
        true
    }

    /// Marks victims as leaving. Returns the evictions of those that have to be deleted.
    fn begin_evictions(
        &mut self,
        preemptor: PodId,
        victims: &[PodId],
        cause: EvictionCause,
        now: u64,
    ) -> Vec<Eviction> {
        let mut evictions = Vec::new();
        let group = self.pod_groups.get(preemptor);
        let own = self.pods.get(&preemptor).map(|tracked| &tracked.view);
        let Some(pod) = own.or_else(|| self.first_member(group?)) else { return evictions };
        let uid = match group {
            Some(group) if cause == EvictionCause::PartialGang => group.key.name.clone(),
            Some(group) => group.object.as_ref().map_or(&group.key.name, |object| &object.meta().uid).clone(),
            None => pod.meta().uid.clone(),
        };
        let scheduler: Arc<str> =
            if pod.scheduler_name.is_empty() { DEFAULT_SCHEDULER.into() } else { pod.scheduler_name.clone() };
        let nominated = self.cluster.nominated(preemptor);
        let node: Arc<str> = nominated.map_or_else(|| "cluster".into(), |node| self.cluster.node_name(node).clone());

        for &id in victims {
            let Some(victim) = self.pods.get(&id).map(|tracked| tracked.view.clone()) else { continue };
            if victim.meta().is_terminating() || self.evicting.contains_key(&id) || self.displace(id, now) {
                continue;
            }
            self.evicting.insert(id, preemptor);
            if let Some(tracked) = self.pods.get_mut(&preemptor) {
                tracked.victims += 1;
            } else if let Some(group) = self.pod_groups.get_mut(preemptor) {
                group.victims += 1;
            }
            let job = self.queues.core.member(id).and_then(|member| self.queues.core.spec(member.job));
            let owner = victim.job_uid().and_then(|uid| self.gate.jobs.get(uid));
            let is_borrower = matches!(cause, EvictionCause::Reclaim | EvictionCause::Backfill);
            evictions.push(Eviction {
                id,
                is_uncounted: is_borrower && owner.is_some_and(|owner| owner.progress.counts_by_default),
                victim,
                cause,
                queue: job.map(|job| job.queue.clone()),
                preemptor: uid.clone(),
                scheduler: scheduler.clone(),
                node: node.clone(),
            });
        }
        evictions
    }

    /// Takes the node from a victim whose binding is not sent yet, so that it need not be deleted. Returns false for
    /// other pods.
    fn displace(&mut self, id: PodId, now: u64) -> bool {
        match self.pods.get(&id).map(|tracked| tracked.stage) {
            // The current batch has placed it.
            Some(PodStage::Pending) => {
                self.cluster.remove_pod(id);
            }
            Some(PodStage::Binding) => {
                let Some(cycle) = self.volume_binder.cancel(id) else { return self.device_waits.preempt(id) };
                self.binding_ended(cycle.binding, BindingResult::Refused(PREEMPTED_IN_MEMORY.into()), now, now);
            }
            _ => return false,
        }
        self.has_displaced_pod = true;
        true
    }

    /// Keeps evictions until their check, with what they free and what their claimant counts on.
    fn hold_evictions(&mut self, claimant: PodId, evictions: Vec<Eviction>, cause: EvictionCause) {
        let core = &self.queues.core;
        let request_of = |sum: Amounts, id: PodId| sum + core.member(id).map_or(Amounts::default(), |pod| pod.request);
        let shares = |queue: &str| Vec::from_iter(self.queues.path(queue).map(|level| Room::Share(level.name.clone())));
        let request = evictions.iter().map(|eviction| eviction.id).fold(Amounts::default(), request_of);

        // Preemption outside of queues waits for no other plan, as in kube-scheduler.
        let mut needs = Vec::new();
        let mut refilled = Vec::new();
        if let Some(job) = core.member(claimant).and_then(|member| core.spec(member.job)) {
            let nominees = self.nominees(claimant);
            needs = shares(&job.queue);
            // Nominees of earlier passes have had victims of their own.
            let new = nominees.iter().map(|(id, _)| *id).filter(|id| !self.queues.shown_nominations.contains_key(id));
            let claimed = new.fold(Amounts::default(), request_of);
            let left = request + self.gate.held.requested(claimant) - claimed;
            if left.0.iter().all(|amount| *amount <= 0) {
                refilled.clone_from(&needs);
            }
            needs.extend(nominees.into_iter().map(|(_, node)| Room::Node(node)));
            needs.extend((cause == EvictionCause::Consolidation).then_some(Room::Anywhere));
        }

        let mut frees = vec![Room::Anywhere];
        for eviction in &evictions {
            frees.extend(self.cluster.placed(eviction.id).map(Room::Node));
            frees.extend(eviction.queue.iter().flat_map(|queue| shares(queue)).filter(|one| !refilled.contains(one)));
        }
        self.gate.held.hold(claimant, evictions, request, &needs, &frees);
    }

    /// Lets evictions go out.
    fn release_evictions(&mut self, preemptor: PodId, evictions: Vec<Eviction>, now: u64) {
        if evictions.iter().any(|eviction| eviction.cause == EvictionCause::PartialGang) {
            // The gang would otherwise start, break and be evicted over and over.
            let mut failed = self.waiting_pods(preemptor);
            failed.retain(|id| self.gate.failed_bindings.contains_key(id));
            failed.into_iter().for_each(|id| self.note_waste(id, now));
        } else {
            let nominees = self.nominees(preemptor);
            self.gate.claimants.extend(nominees.into_iter().map(|(id, _)| id));
        }
        evictions.iter().filter(|one| !one.is_uncounted).for_each(|eviction| self.charge_owner(&eviction.victim));
        self.evictions.extend(evictions);
    }

    /// Releases the evictions of a plan whose checks have passed, unless its claimant no longer waits for them.
    fn release_plan(&mut self, plan: PlanId, mut evictions: Vec<Eviction>, now: u64) {
        let nodes = FxHashSet::from_iter(self.nominees(plan.claimant).into_iter().map(|(_, node)| node));
        if nodes.is_empty() || self.gate.held.cleared_nodes(plan).any(|node| !nodes.contains(&node)) {
            return self.recall_plan(plan, now);
        }
        self.gate.held.remove(plan);
        evictions.retain(|eviction| self.evicting.get(&eviction.id) == Some(&plan.claimant));
        self.release_evictions(plan.claimant, evictions, now);
    }

    /// Lets the victims of a plan run on, and those of the plans that may count on it.
    fn recall_plan(&mut self, plan: PlanId, now: u64) {
        for (claimant, mut victims) in self.gate.held.drop_with_dependents(plan) {
            victims.retain(|victim| self.evicting.get(victim) == Some(&claimant));
            victims.into_iter().for_each(|victim| self.abandon_eviction(victim, now));
            self.queues.core.review_nominations(claimant);
        }
        // Another preemptor may have counted on the same victims.
        self.wake_pods("AssignedPodDelete", ClusterEvents::POD_REMOVED, now);
    }

    /// No event follows, so the pod that preempted the victim is activated.
    fn abandon_eviction(&mut self, victim: PodId, now: u64) {
        self.queues.touch(victim);
        if let Some(tracked) = self.evicting.get(&victim).and_then(|preemptor| self.pods.get_mut(preemptor)) {
            tracked.awaits_evictions = true;
        }
        self.eviction_ended(victim, now);
    }

    /// Returns the nominated pods of the job or the group of a preemptor.
    fn nominees(&self, preemptor: PodId) -> Vec<(PodId, NodeId)> {
        let core = &self.queues.core;
        let Some(job) = core.member(preemptor).map(|member| member.job) else {
            let waiting = self.waiting_pods(preemptor).into_iter();
            return waiting.filter_map(|id| Some((id, self.cluster.nominated(id)?))).collect();
        };
        let nominee = |id: PodId| match core.member(id)?.stage {
            Stage::Nominated(node) => Some((id, node)),
            _ => None,
        };
        core.pending(job).map_while(nominee).collect()
    }

    /// Returns the next check, which the caller passes to [`Model::check_ended`].
    pub fn next_check(&mut self, now: u64) -> Option<Check> {
        while let Some((plan, evictions)) = self.gate.held.next_to_check() {
            let mut nominees = self.nominees(plan.claimant);
            if nominees.is_empty() {
                self.recall_plan(plan, now);
                self.release_ready_plans(now);
                continue;
            }
            nominees.retain(|(id, _)| !self.has_extender(*id, |extender| extender.bind.is_some()));
            let bindings = nominees.into_iter().filter_map(|(id, node)| self.binding(id, node)).collect();
            return Some(Check { subject: Subject::Plan(plan), bindings, evictions });
        }
        self.next_recheck(now)
    }

    /// Releases or recalls the evictions of a check.
    pub fn check_ended(&mut self, check: Check, outcome: Result<(), Objection>, now: u64) {
        let Check { subject, bindings, evictions } = check;
        let plan = match subject {
            Subject::Plan(plan) => plan,
            Subject::Refused(id) => return self.recheck_ended(id, outcome.is_ok(), now),
        };
        match outcome {
            Ok(()) => self.gate.held.pass(plan, evictions),
            Err(Objection::Binding(at, why)) => {
                self.note_refusal(&bindings[at], &why, now);
                self.recall_plan(plan, now);
            }
            Err(Objection::Deletion(victim, error)) => {
                let pod = self.pods.get(&victim).map(|tracked| tracked.view.meta().key());
                tracing::warn!(%error, pod, "the pod cannot be deleted, so queues choose other victims");
                self.spare(victim, now);
                self.recall_plan(plan, now);
            }
        }
        self.release_ready_plans(now);
    }

    fn release_ready_plans(&mut self, now: u64) {
        while let Some((plan, evictions)) = self.gate.held.next_ready() {
            self.release_plan(plan, evictions, now);
        }
    }

    /// Returns the next pod to evict. A pod is evicted for one other pod at a time.
    pub fn next_eviction(&mut self) -> Option<Eviction> {
        self.evictions.pop_front()
    }

    /// Shortens the grace periods with which borrowers would keep their room from another queue.
    pub(super) fn hurry_borrowers(&mut self, now: u64) {
        let Some(seconds) = self.extensions.queues().map(|settings| settings.max_grace_seconds) else { return };
        for id in self.queues.core.lingering_borrowers(self.queues.epoch + now + 1000 * seconds) {
            if self.gate.hurried.get(&id).is_none_or(|last| now >= last + HURRY_PERIOD) {
                self.gate.hurried.insert(id, now);
                self.gate.unsent.insert(id, PodWrite::GracePeriod(seconds));
            }
        }
    }

    pub fn next_pod_write(&mut self) -> Option<(Arc<PodView>, PodWrite)> {
        let mut writes = std::iter::from_fn(|| self.gate.unsent.pop_first());
        writes.find_map(|(id, write)| Some((self.pods.get(&id)?.view.clone(), write)))
    }

    /// Handles a victim that is deleted or terminating. The pod that preempted it can then preempt again.
    pub(super) fn eviction_ended(&mut self, victim: PodId, now: u64) {
        let Some(preemptor) = self.evicting.remove(&victim) else { return };
        if let Some(group) = self.pod_groups.get_mut(preemptor) {
            group.victims = group.victims.saturating_sub(1);
            if group.victims == 0 {
                self.queue.wake_pod(preemptor, now);
            }
        } else if let Some(tracked) = self.pods.get_mut(&preemptor) {
            tracked.victims = tracked.victims.saturating_sub(1);
            if tracked.victims == 0 && std::mem::take(&mut tracked.awaits_evictions) {
                self.queue.wake_pod(preemptor, now);
            }
        }
    }

    /// Handles a victim that could not be evicted.
    pub fn eviction_failed(&mut self, victim: PodId, now: u64) {
        self.spare(victim, now);
        self.abandon_eviction(victim, now);
    }
}
