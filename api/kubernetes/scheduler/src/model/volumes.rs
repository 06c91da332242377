//! Volumes in the model: updates from the API, and pods that wait until their claims are bound.

use std::sync::Arc;

use kelson_sched::{ClusterEvents, NodeId};
use kelson_wire::kube::{Delta, Keyed};

use crate::binding::{BindingCycle, PodBinding};
use crate::model::Model;
use crate::volumes::prebind::{VolumeWrites, WrittenVolumes};
use crate::volumes::view::{AttachmentView, CapacityView, ClaimView, ClassView, DriverView, LimitsView, VolumeView};

/// Returns the name of an event in the metrics, from the names for add, update and delete.
fn event<T>(names: [&'static str; 3], delta: &Delta<T>) -> &'static str {
    match (&delta.old, &delta.new) {
        (_, None) => names[2],
        (None, _) => names[0],
        _ => names[1],
    }
}

macro_rules! events {
    ($kind:literal) => {
        [concat!($kind, "Add"), concat!($kind, "Update"), concat!($kind, "Delete")]
    };
}

impl Model {
    /// Applies an update of a PersistentVolumeClaim.
    pub fn claim_changed(&mut self, delta: &Delta<ClaimView>, now: u64) {
        let meta = delta.latest().meta();
        let key = (meta.namespace.clone(), meta.name.clone());
        self.volume_binder.set_claim(&key, delta.new.clone());
        let claim = delta.new.as_ref().map(|view| view.claim.clone());
        let events = self.cluster.set_volume_claim(&key.0, &key.1, claim);
        self.wake_pods(event(events!("PersistentVolumeClaim"), delta), events, now);
    }

    /// Applies an update of a PersistentVolume.
    pub fn volume_changed(&mut self, delta: &Delta<VolumeView>, now: u64) {
        let name = &delta.latest().meta().name;
        self.volume_binder.set_volume(name, delta.new.clone());
        // The volume may have been provisioned for a claim that a pod waits for.
        let claims = [&delta.old, &delta.new].into_iter().flatten().filter_map(|view| view.volume.claim.as_ref());
        for claim in claims {
            self.volume_binder.check_claim(&(claim.namespace.clone(), claim.name.clone()));
        }
        let volume = delta.new.as_ref().map(|view| view.volume.clone());
        let events = self.cluster.set_volume(name, volume);
        self.wake_pods(event(events!("PersistentVolume"), delta), events, now);
    }

    /// Applies an update of a StorageClass.
    pub fn class_changed(&mut self, delta: &Delta<ClassView>, now: u64) {
        let class = delta.new.as_ref().map(|view| view.class.clone());
        let events = self.cluster.set_storage_class(&delta.latest().meta().name, class);
        self.wake_pods(event(events!("StorageClass"), delta), events, now);
    }

    /// Applies an update of a CSIDriver.
    pub fn driver_changed(&mut self, delta: &Delta<DriverView>, now: u64) {
        let tracks_capacity = delta.new.as_ref().is_some_and(|view| view.tracks_capacity);
        let is_required = self.features.volume_limit_scaling && delta.new.as_ref().is_some_and(|view| view.is_required);
        let name = &delta.latest().meta().name;
        let events = self.cluster.set_csi_driver(name, tracks_capacity)
            | self.cluster.set_csi_driver_required(name, is_required);
        self.wake_pods(event(events!("CSIDriver"), delta), events, now);
    }

    /// Applies an update of a CSINode.
    pub fn limits_changed(&mut self, delta: &Delta<LimitsView>, now: u64) {
        let limits = delta.new.as_ref().map(|view| view.limits.clone());
        let drivers = delta.new.as_ref().map(|view| view.drivers.clone());
        let node = &delta.latest().meta().name;
        let events = self.cluster.set_volume_limits(node, limits) | self.cluster.set_node_drivers(node, drivers);
        // kube-scheduler also retries the pods that `VolumeBinding` has rejected.
        self.wake_pods(event(events!("CSINode"), delta), events | ClusterEvents::VOLUMES, now);
    }

    /// Applies an update of a CSIStorageCapacity.
    pub fn capacity_changed(&mut self, delta: &Delta<CapacityView>, now: u64) {
        let meta = delta.latest().meta();
        let capacity = delta.new.as_ref().map(|view| view.capacity.clone());
        self.cluster.set_free_storage(&meta.namespace, &meta.name, delta.new.as_ref().and_then(|view| view.free));
        let events = self.cluster.set_storage_capacity(&meta.namespace, &meta.name, capacity);
        self.wake_pods(event(events!("CSIStorageCapacity"), delta), events, now);
    }

    /// Applies an update of a VolumeAttachment.
    pub fn attachment_changed(&mut self, delta: &Delta<AttachmentView>, now: u64) {
        let attachment = delta.new.as_ref().and_then(|view| view.attachment.clone());
        let events = self.cluster.set_attachment(&delta.latest().meta().name, attachment);
        self.wake_pods(event(events!("VolumeAttachment"), delta), events, now);
    }

    /// Checks the waiting pods of a node that was removed or whose labels changed.
    pub(super) fn storage_of_node_changed(&mut self, name: &str, events: ClusterEvents) {
        if events.intersects(ClusterEvents::NODE_REMOVED | ClusterEvents::NODE_LABELS) {
            self.volume_binder.check_node(name);
        }
    }

    /// Returns the writes that are needed before a pod can be bound. `None` if no write is needed.
    ///
    /// # Errors
    /// Returns a message if a claim or volume does not exist. The pod must be scheduled again.
    pub fn volume_writes(&self, binding: &PodBinding) -> Option<Result<VolumeWrites, String>> {
        let plan = self.cluster.volume_plan(binding.id)?;
        if plan.bind.is_empty() && plan.provision.is_empty() {
            return None;
        }
        let namespace = &binding.view.meta().namespace;
        let claim = |name: &Arc<str>| self.volume_binder.claim(namespace, name).cloned();
        let gather = || {
            let mut writes = VolumeWrites { node: binding.node.clone(), ..VolumeWrites::default() };
            for (name, volume_name) in &plan.bind {
                writes.volumes.push((self.volume_binder.volume(volume_name)?.clone(), claim(name)?));
            }
            for name in &plan.provision {
                writes.claims.push(claim(name)?);
            }
            Ok(writes)
        };
        Some(gather())
    }

    /// Adds a pod that waits until its claims are bound. [`Model::finished_volume_waits`] returns it. Ignores a pod
    /// whose binding cycle has ended.
    pub fn wait_for_volumes(&mut self, cycle: BindingCycle, written: WrittenVolumes, now: u64) {
        if self.is_binding(&cycle.binding) {
            let profile = self.profile(&cycle.binding.view).and_then(|at| self.profiles.get(at));
            let within = profile.map_or(0, |profile| profile.bind_within.as_millis());
            let deadline = now.saturating_add(u64::try_from(within).unwrap_or(u64::MAX));
            self.volume_binder.wait(cycle, written, deadline);
        }
    }

    /// Returns the pods whose claims are bound, and those whose claims cannot be bound, with the reason.
    pub fn finished_volume_waits(&mut self, now: u64) -> Vec<(BindingCycle, Result<(), String>)> {
        let mut finished = Vec::new();
        for id in self.volume_binder.take_due(now) {
            let Some(waiting) = self.volume_binder.waiting(id) else { continue };
            let outcome = match self.are_bound(&waiting.cycle.binding, &waiting.written) {
                Ok(false) if waiting.deadline > now => continue,
                Ok(false) => Err("context deadline exceeded".to_string()),
                Ok(true) => Ok(()),
                Err(why) => Err(why),
            };
            let outcome = outcome.map_err(|why| format!("binding volumes: {why}"));
            finished.extend(self.volume_binder.cancel(id).map(|cycle| (cycle, outcome)));
        }
        finished
    }

    /// Whether the watch shows all writes, and all claims as bound.
    ///
    /// # Errors
    /// Returns the reason if this is not possible any more.
    fn are_bound(&self, binding: &PodBinding, written: &WrittenVolumes) -> Result<bool, String> {
        let node = self.cluster.node(&binding.node);
        let node = node.ok_or_else(|| format!("failed to get node {0:?}: node {0:?} not found", binding.node))?;
        let namespace = &binding.view.meta().namespace;
        let claim = |name: &Arc<str>| self.volume_binder.claim(namespace, name);
        for (name, revision, claim_name) in &written.volumes {
            let view = self.volume_binder.volume(name)?;
            let claim = &claim(claim_name)?.claim;
            if view.meta().revision() < *revision {
                return Ok(false);
            }
            self.reaches(name, node)?;
            if view.volume.claim.as_ref().is_none_or(|claim| claim.uid.is_empty()) {
                return Err(format!("ClaimRef got reset for pv {name:?}"));
            }
            if !(claim.bind_completed && claim.volume.is_some()) {
                return Ok(false);
            }
        }
        for (name, revision) in &written.claims {
            let view = claim(name).map_err(|why| why.replace("check binding", "check provisioning pvc"))?;
            if view.meta().revision() < *revision {
                return Ok(false);
            }
            match &view.claim.selected_node {
                None => return Err(format!("selectedNode annotation reset for PVC {name:?}")),
                Some(selected) if *selected != binding.node => {
                    return Err(format!("provisioning failed for PVC {name:?}"));
                }
                Some(_) => {}
            }
            let Some(volume) = &view.claim.volume else { return Ok(false) };
            if self.volume_binder.volume(volume).is_err() {
                return Ok(false);
            }
            self.reaches(volume, node)?;
            if !view.claim.bind_completed {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn reaches(&self, volume: &Arc<str>, node: NodeId) -> Result<(), String> {
        if self.cluster.is_volume_accessible(volume, node) {
            return Ok(());
        }
        let node = self.cluster.node_name(node);
        Err(format!("pv {volume:?} node affinity doesn't match node {node:?}: no matching NodeSelectorTerms"))
    }
}

#[cfg(test)]
#[path = "volume_tests.rs"]
mod tests;
