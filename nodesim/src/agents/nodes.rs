//! Follows the Nodes of the API.

use std::cmp::Reverse;

use super::{Agents, RETRY, Timer};
use crate::Millis;
use crate::agents::queue::Slot;
use crate::node::Mode;
use crate::node::health::{CHAOS, Chaos};
use crate::node::lease::Lease;
use crate::view;

/// Failed reports in a row after which a node no longer counts as starting.
const START_ATTEMPTS: u8 = 3;

impl Agents {
    /// See [`Handle::has_started`](crate::Handle::has_started).
    pub fn has_started(&self) -> bool {
        self.started
            && !self.runtime.sources.is_listing()
            && self.kwok.are_settled()
            && self.nodes().all(|node| node.has_reported || node.mode != Mode::Up || node.attempts >= START_ATTEMPTS)
    }

    /// Applies an update of a Node.
    pub fn node_updated(&mut self, now: Millis, node: view::Node) {
        self.note_pod_network(&node.metadata.name, &node.spec.pod_cidr);
        self.follow_kwok_node(now, &node);
        let Some(&slot) = self.names.get(&node.metadata.name) else { return };
        if !self.started && node.status.has_condition("Ready", true) {
            // The node had its network in an earlier process.
            self.install_network_plugin(slot, now);
        }
        let Some(own) = self.nodes.get_mut(slot) else { return };
        // Updates during the registration were caused by the agent itself.
        let is_new = own.uid != node.metadata.uid && !own.in_flight;
        let is_reported = node.status.has_condition("Ready", own.has_network());
        let chaos = Chaos::of(node.metadata.annotations.get(CHAOS).map(String::as_str));
        let attached = node.status.volumes_attached.iter().map(|volume| volume.name.as_str().into()).collect();
        self.with_node_counts(slot, |agents| {
            if let Some(own) = agents.nodes.get_mut(slot) {
                own.update(node, &agents.settings);
            }
        });
        self.volumes_attached(now, slot, attached);
        self.set_chaos(slot, chaos, now);
        let Some(own) = self.nodes.get_mut(slot) else { return };
        if is_new && self.started {
            // The object was replaced, or created by another client.
            own.lease = Lease { queued: own.lease.queued, in_flight: own.lease.in_flight, ..Default::default() };
            own.stale = true;
            self.queue_lease_renewal(slot);
        } else if !is_reported && self.started && own.mode == Mode::Up {
            // The API shows another readiness, so its status is reported again.
            own.stale = true;
        }
        if self.nodes.get(slot).is_some_and(|own| own.lease.version.is_empty()) && self.started {
            self.queue_lease_renewal(slot);
        }
        if self.started && self.nodes.get(slot).is_some_and(|own| own.stale) {
            // The delay avoids a tight loop with another client that changes the status.
            self.timers.push(Reverse((now + RETRY.0, Timer::NodeRetry(slot))));
        }
    }

    /// Handles the deletion of a Node object. If a VM still exists, its agent registers again.
    pub fn node_deleted(&mut self, name: &str, uid: &str) {
        self.release_kwok_node(name);
        let Some(&slot) = self.names.get(name) else { return self.pod_networks.release(name) };
        let Some(node) = self.nodes.get_mut(slot).filter(|node| node.uid.is_empty() || *node.uid == *uid) else {
            return;
        };
        node.uid = "".into();
        (node.labels, node.taints) = (None, Box::default());
        node.lease.version = "".into();
        node.lease.absent = true;
        self.with_node_counts(slot, |agents| {
            if let Some(node) = agents.nodes.get_mut(slot) {
                (node.exists, node.ready) = (false, false);
            }
        });
        if self.started {
            self.queue_node_update(slot);
        }
    }

    /// Changes a node and updates the node counts.
    pub(crate) fn with_node_counts(&mut self, slot: Slot, change: impl FnOnce(&mut Agents)) {
        let counts_of = |agents: &Agents| {
            let node = agents.nodes.get(slot).filter(|node| node.exists);
            (usize::from(node.is_some()), usize::from(node.is_some_and(|node| node.ready)))
        };
        let before = counts_of(self);
        change(self);
        let after = counts_of(self);
        self.counts.registered = self.counts.registered + after.0 - before.0;
        self.counts.ready = self.counts.ready + after.1 - before.1;
    }
}
