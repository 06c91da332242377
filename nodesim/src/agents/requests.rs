//! Creates the API calls of the agents. The content of a call is created when it is sent.

use std::hash::BuildHasher;
use std::sync::Arc;

use rustc_hash::FxBuildHasher;
use serde_json::value::to_raw_value;

use super::{Agents, Call, Request};
use crate::Millis;
use crate::agents::queue::{Job, Slot};
use crate::node::lease::LeaseObject;
use crate::node::{Mode, object_of};
use crate::pod::status;

impl Agents {
    /// Returns the next call. Its content is computed now, so it contains the latest state.
    pub fn next_call(&mut self, now: Millis) -> Option<Call> {
        loop {
            let job = self.queue.pop(now, self.runtime.timings.lease)?;
            let request = match job {
                Job::Node(slot) => self.node_request(slot, now),
                Job::Lease(slot) => self.lease_request(slot, now),
                Job::Pod(slot) => self.pod_request(slot),
                Job::Kwok(slot) => self.kwok_request(slot, now),
            };
            if let Some(request) = request {
                self.counts.calls += 1;
                return Some(Call { job, request });
            }
        }
    }

    /// Name of the node that makes a call.
    pub fn caller(&self, call: &Call) -> Option<Arc<str>> {
        let node = match call.job {
            Job::Node(slot) | Job::Lease(slot) => self.nodes.get(slot)?,
            Job::Pod(slot) => self.nodes.get(self.pods.get(slot)?.node)?,
            Job::Kwok(_) => return None,
        };
        Some(node.name.clone())
    }

    fn node_request(&mut self, slot: Slot, now: Millis) -> Option<Request> {
        self.choose_pod_network(slot);
        let node = self.nodes.get_mut(slot)?;
        node.queued = false;
        if node.mode != Mode::Up || (node.exists && !node.stale) {
            return None;
        }
        node.in_flight = true;
        node.stale = false;
        let repair = node.begin_repair(now);
        let node = self.nodes.get(slot)?;
        let images = &self.runtime.images;
        if !node.exists {
            return Some(Request::CreateNode(node.object(&self.settings, images, now)));
        }
        let patch = match repair {
            Some(repair) => repair.patch(node.status(&self.settings, images, now)),
            None if node.ready && now > node.booted + self.runtime.timings.heartbeat / 4 => node.heartbeat(images, now),
            None => object_of([("status", node.status(&self.settings, images, now))]),
        };
        Some(Request::NodeStatus { name: node.name.clone(), patch })
    }

    fn lease_request(&mut self, slot: Slot, now: Millis) -> Option<Request> {
        let node = self.nodes.get_mut(slot)?;
        node.lease.queued = false;
        if node.mode != Mode::Up || node.uid.is_empty() {
            return None;
        }
        let name = node.name.clone();
        let interval = self.runtime.timings.lease;
        let lease = to_raw_value(&LeaseObject::new(&node.name, &node.uid, &node.lease.version, now, interval)).ok()?;
        node.lease.in_flight = true;
        Some(if node.lease.absent {
            Request::CreateLease(lease)
        } else if node.lease.version.is_empty() {
            Request::ReadLease { name }
        } else {
            self.counts.renewals += 1;
            Request::RenewLease { name, lease }
        })
    }

    fn pod_request(&mut self, slot: Slot) -> Option<Request> {
        let pod = self.pods.get_mut(slot)?;
        pod.queued = false;
        let node = self.nodes.get(pod.node).filter(|node| node.mode == Mode::Up)?;
        if pod.dirty.is_some() && (!pod.is_deletable() || pod.needs_final_status) {
            pod.dirty = None;
            let (patch, expected) =
                status::patch(pod, &node.options, &self.settings.address, &self.runtime.timings).ok()?;
            let digest = FxBuildHasher.hash_one(patch.get());
            if digest != pod.published {
                pod.published = digest;
                pod.repair.expect(expected.hash);
                pod.in_flight = true;
                self.counts.status_writes += 1;
                return Some(Request::PodStatus { key: pod.key.clone(), patch });
            }
        }
        if pod.is_deletable() && !pod.removed {
            pod.in_flight = true;
            return Some(Request::DeletePod { key: pod.key.clone(), uid: pod.uid.clone() });
        }
        None
    }
}
