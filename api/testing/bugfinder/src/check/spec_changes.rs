//! Distinguishes the steps that declare a state from events. Only the result of the former is free of their history.

use crate::scenario::{Action, Cascade, Scenario};

impl Scenario {
    /// The last step up to this one that changes something, or 0 for the start.
    pub(super) fn last_action(&self, number: usize) -> usize {
        (1..=number).rfind(|earlier| !self.is_wait(*earlier)).unwrap_or(0)
    }

    pub(super) fn is_spec_change(&self, number: usize) -> bool {
        match self.step(number).map(|step| &step.action) {
            Some(Action::Apply(_)) => true,
            Some(Action::Patch(patch)) => patch.subresource != "status",
            // The end of a pod is a failure, and orphans are what their owner had at that time.
            Some(Action::Delete(delete)) => {
                let is_pod = ["po", "pod", "pods"].iter().any(|kind| kind.eq_ignore_ascii_case(&delete.object.kind));
                !is_pod && !matches!(delete.cascade, Cascade::Orphan)
            }
            _ => false,
        }
    }

    pub(super) fn is_deletion(&self, number: usize) -> bool {
        self.step(number).is_some_and(|step| matches!(step.action, Action::Delete(_)))
    }

    /// Whether an operator that misses this step and the next one must reach the state of the clean runs.
    pub(super) fn can_be_missed(&self, number: usize) -> bool {
        let action = self.last_action(number);
        (action == 0 || self.is_spec_change(action))
            && self.next_action(number).is_some_and(|next| self.is_spec_change(next))
    }
}
