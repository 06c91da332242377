//! Handles the responses of API calls, and retries failed ones.

use std::cmp::Reverse;

use super::{Agents, Call, CallError, RETRY, Request, Timer};
use crate::Millis;
use crate::agents::queue::{Job, Slot};
use crate::digest::{between, mix};
use crate::view;

type CallResult = Result<view::Written, CallError>;

impl Agents {
    /// Processes the answer to a call.
    pub fn handle_response(&mut self, now: Millis, call: &Call, response: CallResult) {
        match response {
            Err(CallError::Retry) => self.counts.retries += 1,
            Err(CallError::Refused) => self.counts.rejected_calls += 1,
            _ => {}
        }
        match call.job {
            Job::Node(slot) => {
                self.with_node_counts(slot, |agents| agents.handle_node_response(slot, now, &call.request, response));
            }
            Job::Lease(slot) => self.handle_lease_response(slot, now, &call.request, response),
            Job::Pod(slot) => self.handle_pod_response(slot, now, &call.request, response),
            Job::Kwok(slot) => self.handle_kwok_response(slot, now, &call.request, response),
        }
    }

    fn handle_node_response(&mut self, slot: Slot, now: Millis, request: &Request, response: CallResult) {
        let Some(node) = self.nodes.get_mut(slot) else { return };
        node.in_flight = false;
        let creating = matches!(request, Request::CreateNode(_));
        match response {
            Ok(written) => {
                (node.attempts, node.has_reported) = (0, true);
                node.uid = written.metadata.uid;
                if creating {
                    node.exists = true;
                    // Some API servers drop the status of a new object. It is written again then.
                    node.stale |= written.status.conditions.is_empty();
                }
                node.ready |= !written.status.conditions.is_empty() && node.has_network();
                let stale = node.stale;
                if node.lease.version.is_empty() {
                    self.queue_lease_renewal(slot);
                }
                if stale {
                    self.queue_node_update(slot);
                }
            }
            Err(CallError::Exists) => {
                node.exists = true;
                node.stale = true;
                node.lease.absent = false;
                self.queue_node_update(slot);
            }
            Err(CallError::NotFound) => {
                node.exists = false;
                node.uid = "".into();
                self.queue_node_update(slot);
            }
            Err(_) => {
                node.stale = true;
                let at = now + retry_pause(node.attempts, &node.name, self.runtime.seed);
                node.attempts = node.attempts.saturating_add(1);
                self.timers.push(Reverse((at, Timer::NodeRetry(slot))));
            }
        }
    }

    fn handle_lease_response(&mut self, slot: Slot, now: Millis, request: &Request, response: CallResult) {
        let Some(node) = self.nodes.get_mut(slot) else { return };
        let read = matches!(request, Request::ReadLease { .. });
        node.lease.in_flight = false;
        match response {
            Ok(written) => {
                node.lease.version = written.metadata.resource_version;
                node.lease.absent = false;
                node.lease.attempts = 0;
                // The lease was only read, so it still has to be renewed.
                if read {
                    self.queue_lease_renewal(slot);
                }
            }
            Err(failed) => {
                node.lease.version = "".into();
                node.lease.absent = failed == CallError::NotFound;
                node.lease.attempts = node.lease.attempts.saturating_add(1);
                // The cause is known after one of these errors, so the first retry has no delay.
                let known = matches!(failed, CallError::NotFound | CallError::Conflict | CallError::Exists);
                if known && node.lease.attempts < 4 {
                    self.queue_lease_renewal(slot);
                } else {
                    let at = now + retry_pause(node.lease.attempts, &node.name, self.runtime.seed);
                    self.timers.push(Reverse((at, Timer::LeaseRetry(slot))));
                }
            }
        }
    }

    fn handle_pod_response(&mut self, slot: Slot, now: Millis, request: &Request, response: CallResult) {
        let Some(pod) = self.pods.get_mut(slot) else { return };
        pod.in_flight = false;
        match response {
            Ok(_) | Err(CallError::NotFound) => {
                // The watch will report the deletion.
                pod.attempts = 0;
                pod.removed |= matches!(request, Request::DeletePod { .. }) || response.is_err();
            }
            // Another pod has the same name by now.
            Err(CallError::Conflict) if matches!(request, Request::DeletePod { .. }) => pod.removed = true,
            Err(failed) => {
                pod.published = 0;
                pod.attempts = pod.attempts.saturating_add(1);
                let status = matches!(request, Request::PodStatus { .. });
                let is_permanent = failed == CallError::Refused || (failed == CallError::Conflict && pod.attempts > 3);
                if status && is_permanent {
                    // The status is written again when it changes.
                    tracing::warn!(pod = %pod.key, "the API server refuses the pod's status");
                } else {
                    if status {
                        pod.dirty.get_or_insert(now);
                    }
                    pod.not_before = now + retry_pause(pod.attempts, &pod.uid, self.runtime.seed);
                }
            }
        }
        self.sync_pod(slot, now);
    }
}

/// Returns the delay before a retry. It doubles with each attempt and varies by object.
fn retry_pause(attempts: u8, name: &str, seed: u64) -> Millis {
    let pause = (RETRY.0 << attempts.min(6)).min(RETRY.1);
    pause + between(mix(seed ^ u64::from(attempts), name), 0, pause / 4)
}
