//! The memory of failed bindings and evictions.

use std::sync::Arc;

use kelson_sched::PodId;
use kelson_wire::kube::Keyed;

use crate::binding::{PREEMPTED_IN_MEMORY, PodBinding};
use crate::gate::check::{Check, Subject};
use crate::gate::{PAUSED, Timer};
use crate::model::Model;
use crate::view::PodView;

/// Least and most milliseconds between two dry runs for a refused pod.
const MIN_RECHECK: u64 = 1000;
const MAX_RECHECK: u64 = 10_000;
/// Milliseconds after which a refused pod looks for victims again. The refusal may concern only one node.
const MAX_REFUSAL: u64 = 600_000;
/// Milliseconds for which a pod evicts no others after the first, second and further evictions in vain.
const PAUSES: [u64; 5] = [60_000, 600_000, 3_600_000, 6 * 3_600_000, 24 * 3_600_000];
/// Milliseconds for which queues choose other victims after the first, second and further failed evictions of a pod.
const SPARING: [u64; 4] = [5000, 30_000, 120_000, 600_000];

/// Returns the time for the failure with this number, from 1.
fn step(times: &[u64], failures: u32) -> u64 {
    times[(failures.saturating_sub(1) as usize).min(times.len() - 1)]
}

impl Model {
    /// Takes over the pause that an earlier process has reported for an unbound pod. Dry runs find a refusal again.
    pub(in crate::model) fn restore_failures(&mut self, id: PodId, view: &PodView, now: u64) {
        let Some(condition) = view.condition.as_ref().filter(|_| self.profile(view).is_some()) else { return };
        if condition.message.contains(PAUSED) {
            const WASTED: u32 = 2;
            self.gate.failed_bindings.entry(id).or_default().wasted = WASTED;
            self.gate.pause(id, now + step(&PAUSES, WASTED));
        }
    }

    /// Notes the failure of a binding cycle. Call it before the pod loses its node.
    pub(in crate::model) fn binding_failed(&mut self, binding: &PodBinding, why: &str, now: u64) {
        if why.contains(PREEMPTED_IN_MEMORY) {
            return;
        }
        let id = binding.id;
        self.gate.failed_bindings.entry(id).or_default().message = why.into();
        if self.gate.claimants.remove(&id) {
            self.note_waste(id, now);
        }
        if self.gate.is_checking && self.queues.core.member(id).is_some() {
            self.note_refusal(binding, why, now);
        }
    }

    /// Notes that pods were evicted in vain, because this one could not be bound.
    pub(super) fn note_waste(&mut self, id: PodId, now: u64) {
        let is_in_queue = self.queues.is_enabled && self.job_spec(self.pod_groups.entry_of(id).unwrap_or(id)).is_some();
        let failures = self.gate.failed_bindings.entry(id).or_default();
        failures.wasted = failures.wasted.saturating_add(1);
        // Outside of queues, a single failure does not change what kube-scheduler would do.
        let counted = failures.wasted - u32::from(!is_in_queue);
        if counted > 0 {
            self.gate.pause(id, now + step(&PAUSES, counted));
            self.queues.touch(id);
        }
    }

    /// Keeps a pod from evicting until a dry run of its binding succeeds.
    pub(super) fn note_refusal(&mut self, binding: &PodBinding, why: &str, now: u64) {
        let id = binding.id;
        if self.pods.get(&id).is_none_or(|tracked| !tracked.view.node_name.is_empty()) {
            return;
        }
        let failures = self.gate.failed_bindings.entry(id).or_default();
        failures.message = why.into();
        if failures.refusal.is_none() {
            failures.refusal = Some((binding.node.clone(), now));
            self.gate.timers.insert((now + MIN_RECHECK, Timer::Recheck, id));
        }
        self.queues.touch(id);
    }

    pub(super) fn next_recheck(&mut self, now: u64) -> Option<Check> {
        while let Some(id) = self.gate.rechecks.pop_first() {
            let Some((node, since)) = self.gate.failed_bindings.get(&id).and_then(|one| one.refusal.as_ref()) else {
                continue;
            };
            let is_testable = now < since + MAX_REFUSAL && !self.has_extender(id, |extender| extender.bind.is_some());
            match self.cluster.node(node).filter(|_| is_testable).and_then(|node| self.binding(id, node)) {
                Some(binding) => {
                    return Some(Check {
                        subject: Subject::Refused(id),
                        bindings: vec![binding],
                        evictions: Vec::new(),
                    });
                }
                None => self.recheck_ended(id, true, now),
            }
        }
        None
    }

    pub(super) fn recheck_ended(&mut self, id: PodId, has_passed: bool, now: u64) {
        let Some(failures) = self.gate.failed_bindings.get_mut(&id) else { return };
        match &failures.refusal {
            Some((_, since)) if !has_passed => {
                let pause = now.saturating_sub(*since).clamp(MIN_RECHECK, MAX_RECHECK);
                self.gate.timers.insert((now + pause, Timer::Recheck, id));
            }
            _ => {
                failures.refusal = None;
                self.wake_claimant(id, now);
            }
        }
    }

    fn wake_claimant(&mut self, id: PodId, now: u64) {
        self.queues.touch(id);
        self.queue.wake_pod(self.pod_groups.entry_of(id).unwrap_or(id), now);
    }

    /// Lets queues choose other victims for a while.
    pub(super) fn spare(&mut self, victim: PodId, now: u64) {
        if !self.pods.contains_key(&victim) || self.gate.spares(victim) {
            return;
        }
        let failures = self.gate.failed_evictions.entry(victim).or_default();
        failures.count = failures.count.saturating_add(1);
        let until = now + step(&SPARING, failures.count);
        failures.spared_until = Some(until);
        self.gate.timers.insert((until, Timer::EndOfSparing, victim));
    }

    pub(in crate::model) fn expire_gate_timers(&mut self, now: u64) {
        while self.gate.next_timer().is_some_and(|time| time <= now)
            && let Some((_, timer, id)) = self.gate.timers.pop_first()
        {
            match timer {
                Timer::Recheck => _ = self.gate.rechecks.insert(id),
                Timer::EndOfPause => {
                    self.gate.failed_bindings.entry(id).and_modify(|failures| failures.paused_until = None);
                    self.wake_claimant(id, now);
                }
                Timer::EndOfSparing => {
                    self.gate.failed_evictions.entry(id).and_modify(|failures| failures.spared_until = None);
                    self.queues.touch(id);
                }
            }
        }
    }

    /// Returns a pod of an entry of the scheduling queue for which no pod may be evicted, and why.
    pub(in crate::model) fn barred_pod(&self, entry: PodId) -> Option<(PodId, &'static str)> {
        let barred = |id: &PodId| Some((*id, self.gate.obstacle(*id)?));
        match self.pod_groups.get(entry) {
            None => barred(&entry),
            Some(group) if group.waiting.len() <= self.gate.failed_bindings.len() => {
                group.waiting.iter().find_map(barred)
            }
            Some(group) => {
                self.gate.failed_bindings.keys().filter(|id| group.waiting.contains(*id)).filter_map(barred).min()
            }
        }
    }

    /// Adds to the message of a job's queue why the job may not evict.
    pub(in crate::model) fn explain_bar(&self, job: PodId, message: &str) -> Option<Arc<str>> {
        let (id, obstacle) = self.barred_pod(job)?;
        let name = &self.pods.get(&id)?.view.meta().name;
        Some(self.gate.with_failure(id, format!("{message} Pod {name} is {obstacle}")).into())
    }
}
