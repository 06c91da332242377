//! Follows the Pods of the API: admission, changes, steps and removal.

use std::cmp::Reverse;
use std::sync::Arc;

use kelson_wire::kube::{Keyed, ObjectMeta};

use super::network::is_network_plugin;
use super::{Agents, Timer};
use crate::Millis;
use crate::agents::queue::{Job, Slot};
use crate::config::Timings;
use crate::node::{Mode, Node};
use crate::plan::{ANNOTATION, Plan, Plans, RestartPolicy, milliseconds};
use crate::pod::admission;
use crate::pod::{Phase, Pod, StepContext};
use crate::pod_update::{PodContent, PodUpdate};
use crate::sources::SourceKind;
use crate::status_digest::StatusDigest;
use crate::{pod_decoding, view};

impl Agents {
    /// Applies an event of the watch.
    pub fn pod_received(&mut self, now: Millis, update: &PodUpdate) {
        let (text, node, digest, status_digest) = match update.take() {
            Some(PodContent::Text { text, node, digest, status_digest }) => (text, node, digest, status_digest),
            Some(PodContent::Decoded(pod)) => return self.pod_updated(now, pod),
            None => return,
        };
        let Some(&node) = self.names.get(&*node) else { return };
        let meta = update.meta();
        let generation = meta.generation.unwrap_or(0);
        if let Some(&slot) = self.keys.get(meta.key().as_str())
            && let Some(pod) = self.pods.get_mut(slot)
            && (pod.digest, &pod.uid) == (Some(digest), &meta.uid)
            // Readiness gates are the only part of a known pod's status that its agent decodes.
            && pod.plan.readiness_gates.is_empty()
            && let Some(node) = self.nodes.get(node).filter(|node| node.mode == Mode::Up)
            // The start of a deletion is a new generation with the same spec. A slow node plans the pod again.
            && (pod.generation == generation || meta.is_terminating() && !node.health.is_slow())
        {
            pod.generation = generation;
            return self.sync_observed(slot, now, meta, status_digest);
        }
        match pod_decoding::decode(&text).map(Box::new) {
            Ok(mut pod) => {
                pod.digest = Some(digest);
                pod.status_digest = status_digest;
                self.pod_updated(now, pod);
            }
            Err(error) => tracing::warn!(pod = meta.key(), %error, "pod skipped: it cannot be decoded"),
        }
    }

    /// Applies an update of a Pod.
    pub fn pod_updated(&mut self, now: Millis, pod: Box<view::Pod>) {
        let Some(&node) = self.names.get(pod.spec.node_name.as_str()) else { return };
        let key: Arc<str> = pod.metadata.key().into();
        if self.nodes.get(node).is_none_or(|node| node.mode != Mode::Up) {
            self.deferred_updates.insert(key, Some(pod));
            return;
        }
        match self.keys.get(&key).copied() {
            Some(slot) if self.pods.get(slot).is_some_and(|known| known.uid == pod.metadata.uid) => {
                self.sync_known_pod(slot, now, &pod);
            }
            known => {
                if let Some(slot) = known {
                    self.drop_pod(slot);
                }
                self.admit_pod(node, key, now, &pod);
            }
        }
    }

    /// Handles the deletion of a Pod.
    pub fn pod_deleted(&mut self, key: &str, uid: &str) {
        let Some(&slot) = self.keys.get(key) else {
            self.deferred_updates.remove(key);
            return;
        };
        let Some(pod) = self.pods.get(slot).filter(|pod| uid.is_empty() || *pod.uid == *uid) else { return };
        if self.nodes.get(pod.node).is_none_or(|node| node.mode == Mode::Up) {
            self.drop_pod(slot);
        } else {
            self.deferred_updates.insert(key.into(), None);
        }
    }

    /// Adds a pod that is new, or was started by an earlier process.
    fn admit_pod(&mut self, node_slot: Slot, key: Arc<str>, now: Millis, object: &view::Pod) {
        let Some(node) = self.nodes.get_mut(node_slot) else { return };
        let plan = self.plans.intern(plan_of(object, node, &self.runtime.timings));
        let mut pod = Pod::new(key.clone(), object.metadata.uid.clone(), node_slot, plan.clone(), now);
        pod.generation = object.metadata.generation.unwrap_or(0);
        pod.annotated = is_annotated(object);
        // The plan has the durations of other nodes.
        pod.digest = object.digest.filter(|_| !node.health.is_slow());
        pod.mounted &= plan.host_network || node.has_network();
        let known =
            pod.adopt(object, node, &mut self.runtime.images, &self.runtime.timings, &self.runtime.simulation, now);
        if !known {
            let sysctls = self.allowed_sysctls.get(&node.class.pool).map_or(&[][..], Vec::as_slice);
            if node.kwok.is_none()
                && let Some(failure) = admission::check(object, &plan, node, sysctls, &self.settings)
            {
                *self.counts.rejections.entry(failure.reason.clone()).or_default() += 1;
                tracing::warn!(pod = %key, node = %node.name, reason = failure.reason, "pod refused");
                let mut context = self.runtime.context(now, node);
                pod.warn("", &mut context, event_reason(&failure.reason), || failure.message.clone());
                pod.reject(failure, now);
            } else {
                pod.dirty = Some(now);
                pod.sandbox_at = now + self.runtime.timings.sandbox;
            }
        }
        if !pod.is_finished() {
            if pod.has_filtered_client(node) {
                self.runtime.sources.request(SourceKind::Policy);
            }
            pod.prepare_calls(&mut self.runtime.sources);
            node.add_pod(&plan);
            pod.holds_resources = true;
            if plan.host_network {
                pod.ip = Some(node.bridge_address());
            } else if pod.ip.is_none() {
                pod.ip = node.pod_address(&pod.uid);
            }
        }
        self.counts.pods_running += usize::from(pod.phase == Phase::Running);
        let slot = self.pods.insert(Box::new(pod));
        self.keys.insert(key, slot);
        self.sync_known_pod(slot, now, object);
    }

    fn sync_known_pod(&mut self, slot: Slot, now: Millis, object: &view::Pod) {
        let Some(pod) = self.pods.get_mut(slot) else { return };
        let Some(node) = self.nodes.get_mut(pod.node) else { return };
        let mut context = self.runtime.context(now, node);
        let is_planned = object.digest.is_some() && object.digest == pod.digest;
        pod.digest = object.digest;
        let annotated = is_annotated(object);
        let generation = object.metadata.generation.unwrap_or(0);
        let has_new_spec = generation != pod.generation || !same_images(pod, object);
        if has_new_spec || !is_planned && (pod.annotated || annotated || pod.plan.uses_metadata) {
            pod.annotated = annotated;
            apply_plan(&mut self.plans, pod, plan_of(object, context.node, context.timings), &mut context);
        }
        pod.gates_met = gates_met(&pod.plan, object);
        if generation != pod.generation {
            pod.generation = generation;
            if !object.metadata.is_terminating() && !pod.is_finished() {
                pod.dirty.get_or_insert(now);
            }
        }
        pod.needs_final_status = !object.metadata.finalizers.is_empty() || pod.plan.restart != RestartPolicy::Always;
        self.sync_observed(slot, now, &object.metadata, object.status_digest);
    }

    /// Stops a pod if it is being deleted, compares its status, and advances it.
    fn sync_observed(&mut self, slot: Slot, now: Millis, meta: &ObjectMeta, status: StatusDigest) {
        let Some(pod) = self.pods.get_mut(slot) else { return };
        let Some(node) = self.nodes.get_mut(pod.node) else { return };
        let mut context = self.runtime.context(now, node);
        if meta.is_terminating() {
            pod.deleting = true;
            pod.stop(meta.deletion_grace_period_seconds.map_or(pod.plan.grace, milliseconds), &mut context);
        }
        pod.observe_status(status, &mut context);
        self.sync_pod(slot, now);
    }

    /// Advances a pod to the current time and sets its timer.
    pub(crate) fn sync_pod(&mut self, slot: Slot, now: Millis) {
        let Some(pod) = self.pods.get_mut(slot) else { return };
        let Some(node) = self.nodes.get_mut(pod.node).filter(|node| node.mode != Mode::Crashed) else { return };
        let was_running = pod.phase == Phase::Running;
        let was_stale = node.stale;
        let mut context = self.runtime.context(now, node);
        if let Some(plan) = pod.deferred_plan() {
            apply_plan(&mut self.plans, pod, plan, &mut context);
        }
        pod.step(&mut context);
        let is_running = pod.phase == Phase::Running;
        self.counts.pods_running = self.counts.pods_running + usize::from(is_running) - usize::from(was_running);
        if pod.is_finished() && std::mem::take(&mut pod.holds_resources) {
            node.remove_pod(&pod.plan, pod.ip);
            node.unmount(&mut pod.attached);
        }
        let node_slot = pod.node;
        let has_changed_node = node.stale && !was_stale;
        let installs_plugin = !node.has_network() && is_running && is_network_plugin(&pod.plan);
        let mut at = pod.next_change(now).min(pod.repair.due.unwrap_or(Millis::MAX));
        if node.mode == Mode::Up && !pod.queued && !pod.in_flight {
            let write = match pod.is_deletable() && !(pod.needs_final_status && pod.dirty.is_some()) {
                true => (!pod.removed).then_some(pod.not_before),
                false => pod.next_write(now, &self.runtime.timings),
            };
            match write {
                Some(write) if write <= now => {
                    pod.queued = true;
                    self.queue.push(Job::Pod(slot));
                }
                Some(write) => at = at.min(write),
                None => {}
            }
        }
        // A timer must be in the future, or time would not advance.
        let at = at.max(now + 1);
        if at < pod.armed {
            pod.armed = at;
            self.timers.push(Reverse((at, Timer::Pod(slot))));
        }
        self.account_memory(slot, now);
        if has_changed_node {
            self.queue_node_update(node_slot);
        }
        if installs_plugin {
            self.install_network_plugin(node_slot, now);
        }
    }

    pub(crate) fn drop_pod(&mut self, slot: Slot) {
        let Some(mut pod) = self.pods.remove(slot) else { return };
        self.keys.remove(&pod.key);
        pod.forget_calls(&mut self.runtime.sources);
        self.counts.pods_running -= usize::from(pod.phase == Phase::Running);
        if pod.holds_resources
            && let Some(node) = self.nodes.get_mut(pod.node)
        {
            node.remove_pod(&pod.plan, pod.ip);
            node.unmount(&mut pod.attached);
            node.health.memory_used -= pod.memory_used;
        }
        self.plans.release(pod.plan);
    }
}

fn plan_of(pod: &view::Pod, node: &Node, timings: &Timings) -> Plan {
    if node.kwok.is_some() { Plan::of_kwok(pod, timings) } else { Plan::of(pod, timings) }
}

fn event_reason(reason: &str) -> &'static str {
    let known = [
        "OutOfcpu",
        "OutOfmemory",
        "OutOfpods",
        "NodeAffinity",
        "NodePorts",
        "TaintToleration",
        "SysctlForbidden",
        "PodOSNotSupported",
        "PodOSSelectorNodeLabelDoesNotMatch",
    ];
    known.into_iter().find(|known| *known == reason).unwrap_or("AdmissionRejected")
}

/// Applies a changed spec if the node has room for its requests.
fn apply_plan(plans: &mut Plans, pod: &mut Pod, plan: Plan, context: &mut StepContext) {
    if plan.containers.len() >= pod.containers.len() && pod.resize(&plan, context) && plan != *pod.plan {
        let plan = plans.intern(plan);
        plans.release(pod.update_plan(plan, context));
    }
}

fn is_annotated(pod: &view::Pod) -> bool {
    pod.metadata.annotations.keys().any(|key| key.starts_with(ANNOTATION))
}

fn same_images(pod: &Pod, object: &view::Pod) -> bool {
    let spec = &object.spec;
    let containers = spec.init_containers.iter().chain(&spec.containers).chain(&spec.ephemeral_containers);
    let images = containers.map(|container| container.image.as_str());
    pod.plan.containers.iter().map(|container| &*container.image).eq(images)
}

fn gates_met(plan: &Plan, object: &view::Pod) -> bool {
    plan.readiness_gates
        .iter()
        .all(|gate| object.status.conditions.iter().any(|c| *c.r#type == **gate && c.status == "True"))
}
