//! Pods that wait for the terms of their workloads.

use std::sync::Arc;

use kelson_sched::PodId;

use crate::grouper::lineage::{Verdict, WAITING_FOR_WORKLOAD};
use crate::model::{Model, PodStage};
use crate::view::PodView;

impl Model {
    /// From now on, pods with owners wait for [`Model::set_verdict`] in profiles with queues. Returns the names of
    /// these profiles.
    pub fn await_verdicts(&mut self) -> Vec<Arc<str>> {
        self.awaits_verdicts = true;
        let profiles = self.profiles.iter().zip(&self.extensions.profiles);
        profiles.filter(|(_, plugins)| plugins.queues.is_some()).map(|(one, _)| Arc::from(&*one.core.name)).collect()
    }

    /// Applies what the pod grouper has found about a pod.
    pub fn set_verdict(&mut self, uid: &str, verdict: Verdict, now: u64) {
        let Some(id) = self.by_uid.get(uid).copied() else { return };
        let Some(tracked) = self.pods.get_mut(&id) else { return };
        let is_nominated = verdict == Verdict::Ready && tracked.view.nominated.is_some();
        tracked.verdict = verdict;
        if matches!(tracked.stage, PodStage::Idle | PodStage::Pending) {
            self.enqueue(id, now);
            if is_nominated {
                self.follow_nomination(id);
            }
        }
    }

    /// Takes an unbound pod out of scheduling if its terms are unknown or not supported. Returns whether it did.
    pub(super) fn hold_for_workload(&mut self, view: &PodView, id: PodId, now: u64) -> bool {
        let Some(lineage) = view.lineage.as_ref().filter(|_| self.queues.is_enabled) else { return false };
        let has_queues = self.profile(view).is_some_and(|at| self.extensions.profiles[at].queues.is_some());
        let Some(tracked) = self.pods.get_mut(&id).filter(|_| has_queues) else { return false };
        let message = match (&lineage.refusal, &tracked.verdict) {
            (Some(refusal), _) => Some(refusal.clone()),
            _ if !self.awaits_verdicts || !lineage.needs_verdict => return false,
            (None, Verdict::Ready) => return false,
            (None, Verdict::Undecided) => None,
            (None, Verdict::Held(message)) => Some(message.clone()),
        };

        tracked.stage = PodStage::Idle;
        self.queue.remove(id);
        self.queues.touch(id);
        self.leave_group(id, now);
        if let Some(message) = message {
            let nominated = self.withdraw_nomination(id);
            self.report(id, WAITING_FOR_WORKLOAD, &message, nominated);
        }
        true
    }
}
