//! Evictions under pressure, and failures of nodes.

use std::cmp::Reverse;

use super::{Agents, Timer};
use crate::Millis;
use crate::agents::queue::Slot;
use crate::node::Mode;
use crate::node::health::{Chaos, EVICTION_INTERVAL, MEMORY_THRESHOLD, REBOOT_TIME};
use crate::pod::Pod;

/// Resource that is scarce on a node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scarce {
    Memory,
    Disk,
}

/// Returns the order of eviction: pods above their requests first, then by priority, then by the excess.
fn rank(pod: &Pod) -> (Reverse<bool>, i64, Reverse<i64>) {
    let excess = pod.memory_usage().saturating_sub(pod.plan.requests.memory);
    (Reverse(excess > 0), pod.plan.priority, Reverse(excess))
}

fn eviction_message(pod: &Pod, scarce: Scarce, available: i64) -> String {
    let kibibytes = |bytes: i64| format!("{}Ki", bytes.max(0) / 1024);
    if scarce == Scarce::Disk {
        return "The node was low on resource: ephemeral-storage. ".into();
    }
    let available = kibibytes(available);
    let mut message =
        format!("The node was low on resource: memory. Threshold quantity: 100Mi, available: {available}. ");
    for index in pod.plan.init_count..pod.plan.main_end {
        let plan = &pod.plan.containers[index];
        let used = pod.usage(index).memory_bytes;
        let request = plan.resources.request("memory").unwrap_or("0");
        if used > kelson_wire::kube::quantity::units(request).unwrap_or(0) {
            message.push_str(&format!(
                "Container {} was using {}, request is {request}, has larger consumption of memory. ",
                plan.name,
                kibibytes(used)
            ));
        }
    }
    message
}

impl Agents {
    /// Updates the memory that a node uses after a change of a pod, and checks it if it is scarce.
    pub(super) fn account_memory(&mut self, pod: Slot, now: Millis) {
        let Some(pod) = self.pods.get_mut(pod) else { return };
        let used = if pod.holds_resources { pod.memory_usage() } else { 0 };
        if used == pod.memory_used {
            return;
        }
        let change = used - std::mem::replace(&mut pod.memory_used, used);
        let Some(node) = self.nodes.get_mut(pod.node) else { return };
        node.health.memory_used += change;
        if node.health.memory_used > node.allocatable().memory && !node.health.is_checked {
            let slot = pod.node;
            self.check_later(slot, now + 1);
        }
    }

    fn check_later(&mut self, node: Slot, at: Millis) {
        if let Some(own) = self.nodes.get_mut(node)
            && !std::mem::replace(&mut own.health.is_checked, true)
        {
            self.timers.push(Reverse((at, Timer::Health(node))));
        }
    }

    /// Reports pressures, and evicts a pod if a resource is scarce.
    pub(super) fn check_health(&mut self, slot: Slot, now: Millis) {
        let Some(node) = self.nodes.get_mut(slot) else { return };
        node.health.is_checked = false;
        if node.mode == Mode::Crashed {
            return;
        }
        let available = node.allocatable().memory + MEMORY_THRESHOLD - node.health.memory_used;
        let no_memory = available < MEMORY_THRESHOLD;
        let is_full = node.health.chaos == Chaos::Full;
        let changed = [node.health.memory.observe(no_memory, now), node.health.disk.observe(is_full, now)];
        let is_under_pressure = node.health.memory.is_reported() || node.health.disk.is_reported();
        if changed.contains(&true) {
            node.stale = true;
            self.queue_node_update(slot);
        }
        if no_memory {
            self.evict(slot, Scarce::Memory, available, now);
        } else if is_full {
            self.collect_images(slot);
            self.evict(slot, Scarce::Disk, 0, now);
        }
        if is_under_pressure {
            self.check_later(slot, now + EVICTION_INTERVAL);
        }
    }

    /// Removes the images that no pod of a node uses.
    fn collect_images(&mut self, node: Slot) {
        let on_node = self.pods.iter().filter(|(_, pod)| pod.node == node && pod.holds_resources);
        let containers = on_node.flat_map(|(_, pod)| pod.plan.containers.iter());
        let used = containers.map(|container| self.runtime.images.id(&container.image)).collect();
        if let Some(node) = self.nodes.get_mut(node) {
            node.remove_images(&used);
        }
    }

    fn evict(&mut self, node: Slot, scarce: Scarce, available: i64, now: Millis) {
        let on_node =
            self.pods.iter().filter(|(_, pod)| pod.node == node && !pod.is_finished() && pod.stopping.is_none());
        let Some((slot, _)) = on_node.min_by_key(|(_, pod)| rank(pod)) else { return };
        let Some(pod) = self.pods.get_mut(slot) else { return };
        let Some(own) = self.nodes.get_mut(node) else { return };
        let message = eviction_message(pod, scarce, available);
        pod.evict(message, &mut self.runtime.context(now, own));
        self.sync_pod(slot, now);
    }

    /// Applies the failure that the annotation of a Node asks for.
    pub(super) fn set_chaos(&mut self, slot: Slot, chaos: Chaos, now: Millis) {
        let Some(node) = self.nodes.get_mut(slot) else { return };
        if node.health.chaos == chaos {
            return;
        }
        let name = node.name.clone();
        let before = std::mem::replace(&mut node.health.chaos, chaos.clone());
        let mode = match &chaos {
            Chaos::Lost => Some(Mode::Partitioned),
            Chaos::Reboot(_) => Some(Mode::Crashed),
            _ if before == Chaos::Lost => Some(Mode::Up),
            _ => None,
        };
        if let Some(mode) = mode {
            // The node exists.
            let _ = self.set_mode(&name, mode, now);
        }
        match chaos {
            Chaos::Reboot(_) => self.timers.push(Reverse((now + REBOOT_TIME, Timer::Boot(slot)))),
            Chaos::Full => self.check_later(slot, now + 1),
            _ => {}
        }
    }

    /// Starts a node again. Its containers were killed, and are restarted as their policy says.
    pub(super) fn boot(&mut self, slot: Slot, now: Millis) {
        let Some(node) = self.nodes.get_mut(slot) else { return };
        node.health.boots += 1;
        node.booted = now;
        node.restore_labels(&self.settings);
        let name = node.name.clone();
        for pod in self.pods_on(slot) {
            let (Some(pod), Some(node)) = (self.pods.get_mut(pod), self.nodes.get_mut(slot)) else { continue };
            pod.lose_containers(&mut self.runtime.context(now, node));
        }
        // The node exists.
        let _ = self.set_mode(&name, Mode::Up, now);
    }
}
