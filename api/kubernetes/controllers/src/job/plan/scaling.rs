//! Plans the creation and deletion of pods, with delays after failures.

use std::collections::BTreeSet;
use std::sync::Arc;

use kelson_common::sort;

use super::{Action, BURST, NewPod, Planner, index_failures, is_indexed, limit, only_replaces_failed};
use crate::job::backoff::finished_time;
use crate::job::policy::{FailureAction, failure_action};
use crate::view::{Job, Phase, Pod, Seconds};

/// Returns a key by which the pods that are worth least come first: unbound, not running, not ready, recently ready,
/// often restarted, young.
fn worth(pod: &Pod) -> (bool, Phase, bool, Seconds, i64, Seconds) {
    let ready_since = if pod.ready { pod.ready_since } else { 0 };
    (!pod.node.is_empty(), pod.phase, pod.ready, -ready_since, -pod.most_restarts, -pod.created)
}

impl Planner<'_> {
    /// Plans the creation and deletion of pods, by parallelism and completions.
    pub(super) fn size(&mut self) {
        let mut active = self.active();

        if is_indexed(self.job) {
            self.drop_duplicates(&mut active);
        }
        let parallelism = self.job.spec.parallelism.unwrap_or(1);
        let count = i64::try_from(active.len()).unwrap_or(i64::MAX);
        let wanted = match self.job.spec.completions {
            Some(completions) => parallelism.min(completions - self.succeeded()),
            // Without `completions`, no new pods are started after the first success.
            None if self.succeeded() > 0 => count,
            None => parallelism,
        };
        let deletes = count > wanted.max(0) || !self.plan.retire.is_empty();
        self.plan.action = if deletes { Action::PodsDeleted } else { Action::Tracking };
        if count > wanted {
            let surplus = usize::try_from(count - wanted.max(0)).unwrap_or(0).min(BURST);
            sort::by_key(&mut active, |pod| worth(pod));
            self.plan.retire.extend(active.into_iter().take(surplus));
            return;
        }
        let terminating = if only_replaces_failed(self.job) { self.terminating() } else { 0 };
        let missing = usize::try_from(wanted - count - terminating).unwrap_or(0).min(BURST);
        if missing == 0 {
            return;
        }
        if !deletes {
            self.plan.action = Action::PodsCreated;
        }
        if self.job.spec.backoff_limit_per_index.is_none() {
            let wait = self.backoff.remaining(self.now);
            if wait > 0 {
                return self.look_again(wait);
            }
            let vacant = self.vacant(&active, missing).into_iter();
            self.plan.create = vacant.map(|index| NewPod { index, failures: None }).collect();
            return;
        }
        for index in self.vacant(&active, missing) {
            let replaced = index.and_then(|index| self.unreplaced.get(&index));
            let wait = replaced.map_or(0, |pod| {
                self.backoff.remaining_after(index_failures(pod).saturating_add(1), finished_time(pod), self.now)
            });
            if wait > 0 {
                self.look_again(wait);
            } else {
                let failures = replaced.map_or((0, 0), |pod| failures_after(self.job, pod));
                self.plan.create.push(NewPod { index, failures: Some(failures) });
            }
        }
    }

    /// Deletes pods without a valid index, and all but the best pod of each index.
    fn drop_duplicates(&mut self, active: &mut Vec<Arc<Pod>>) {
        sort::by_key(active, |pod| (pod.completion_index, std::cmp::Reverse(worth(pod))));
        let limit = limit(self.job);
        let mut last = None;
        let superfluous = |pod: &mut Arc<Pod>| {
            let index = pod.completion_index.filter(|index| *index < limit);
            let duplicate = index.is_none() || index == last;
            last = index.or(last);
            duplicate
        };
        self.plan.retire.extend(active.extract_if(.., superfluous));
    }

    /// Returns the lowest indexes without a pod. For jobs without indexes, returns `count` times `None`.
    fn vacant(&self, active: &[Arc<Pod>], count: usize) -> Vec<Option<u32>> {
        if !is_indexed(self.job) {
            return vec![None; count];
        }
        let mut busy: BTreeSet<u32> = active.iter().filter_map(|pod| pod.completion_index).collect();
        if only_replaces_failed(self.job) {
            let terminating = self.pods.iter().filter(|pod| pod.deleted != 0 && !pod.is_finished());
            busy.extend(terminating.filter_map(|pod| pod.completion_index));
        }
        let is_free = |index: &u32| {
            !busy.contains(index) && !self.completed.contains(index) && !self.failed_indexes.contains(index)
        };
        (0..limit(self.job)).filter(is_free).take(count).map(Some).collect()
    }
}

/// Returns the counted and ignored failures of a completion index, including those of this pod.
fn failures_after(job: &Job, pod: &Pod) -> (u32, u32) {
    let before = pod.failure.as_ref().map_or((0, 0), |one| (one.index_failures, one.ignored_index_failures));
    match failure_action(job, pod) {
        FailureAction::Ignore => (before.0, before.1.saturating_add(1)),
        _ => (before.0.saturating_add(1), before.1),
    }
}
