//! Pods that arrive before their ResourceClaims. The two come from different watches, and a claim from a template is
//! created after its pod.

use kelson_sched::PodId;

use crate::devices::Key;
use crate::model::Model;

/// Milliseconds that a new pod waits for its claims. After that an attempt reports the missing one.
const GRACE: u64 = 1000;

impl Model {
    /// Returns a pod to the queue without an attempt, if it is new and lacks a claim.
    pub(super) fn defer_for_claims(&mut self, id: PodId, now: u64) -> bool {
        let Some(tracked) = self.pods.get(&id) else { return false };
        let template = &tracked.view.template;
        let until = tracked.since.unwrap_or(0) + GRACE;
        let is_deferred =
            self.features.dynamic_resources && now < until && self.claims_in(template).any(|one| one.is_none());
        if is_deferred {
            self.queue.defer(id, until);
        }
        is_deferred
    }

    /// Activates the pods that name a new claim. It frees no device, so it helps no other pod.
    pub(super) fn wake_users(&mut self, what: &'static str, claim: &Key, now: u64) {
        let before = self.queue.depths();
        for id in self.devices.claim_users.of(claim) {
            self.queue.wake_pod(self.pod_groups.entry_of(id).unwrap_or(id), now);
            // A group keeps its backoff, because each of its members can have a claim.
            self.queue.end_backoff(id);
            self.queues.core.wake();
        }
        self.count_incoming(what, before);
    }
}
