//! In-place resize: changed requests and limits of a running pod.

use crate::Millis;
use crate::node::Node;
use crate::plan::Plan;
use crate::pod::{Pod, StepContext};

/// Time after which a deferred resize is tried again.
const RETRY: Millis = 3_000;

/// State of the latest resize.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Resize {
    #[default]
    None,
    /// The node has no room: `Deferred` if it will have when other pods end, or `Infeasible`.
    Pending { reason: &'static str, message: String, plan: Box<Plan> },
    /// The condition of an earlier state has to be removed.
    Applied,
}

/// Returns why a node cannot accept changed requests.
fn refusal(node: &Node, old: &Plan, new: &Plan) -> Option<Resize> {
    let all = node.allocatable();
    let used = node.used.minus(old.requests);
    let amounts = [
        ("cpu", old.requests.cpu, new.requests.cpu, used.cpu, all.cpu),
        ("memory", old.requests.memory, new.requests.memory, used.memory, all.memory),
    ];
    for (name, before, wanted, used, capacity) in amounts {
        if wanted > before && wanted > capacity {
            let message =
                format!("Node didn't have enough capacity: {name}, requested: {wanted}, capacity: {capacity}");
            return Some(Resize::Pending { reason: "Infeasible", message, plan: Box::new(new.clone()) });
        }
        if wanted > before && wanted > capacity.saturating_sub(used) {
            let message = format!(
                "Node didn't have enough resource: {name}, requested: {wanted}, used: {used}, capacity: {capacity}"
            );
            return Some(Resize::Pending { reason: "Deferred", message, plan: Box::new(new.clone()) });
        }
    }
    None
}

impl Pod {
    /// Whether a resize waits for room on the node.
    fn awaits_resize(&self) -> bool {
        matches!(self.resize, Resize::Pending { .. })
    }

    /// Returns the plan whose requests the node may accept later.
    pub fn deferred_plan(&self) -> Option<Plan> {
        match &self.resize {
            Resize::Pending { reason: "Deferred", plan, .. } => Some((**plan).clone()),
            _ => None,
        }
    }

    /// Returns the time at which a deferred resize is tried again, or [`Millis::MAX`].
    pub fn next_resize(&self, now: Millis) -> Millis {
        if matches!(self.resize, Resize::Pending { reason: "Deferred", .. }) { now + RETRY } else { Millis::MAX }
    }

    /// Accounts for the changed requests of a plan. Returns whether the node accepts them.
    pub fn resize(&mut self, plan: &Plan, context: &mut StepContext) -> bool {
        if !self.holds_resources || plan.requests == self.plan.requests {
            if self.awaits_resize() {
                self.resize = Resize::Applied;
                self.dirty.get_or_insert(context.now);
            }
            return true;
        }
        let refusal = refusal(context.node, &self.plan, plan);
        let state = refusal.unwrap_or(if self.resize == Resize::None { Resize::None } else { Resize::Applied });
        if state != self.resize {
            self.resize = state;
            self.dirty.get_or_insert(context.now);
        }
        if self.awaits_resize() {
            return false;
        }
        context.node.used = context.node.used.minus(self.plan.requests).plus(plan.requests);
        self.dirty.get_or_insert(context.now);
        true
    }
}
