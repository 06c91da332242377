//! Devices in the model: updates from the API, and the writes that allocate devices to a pod.

use std::sync::Arc;
use std::time::Duration;

use kelson_sched::{
    Allocation, ClusterEvents, DeviceBackedResource, DeviceReservation, Diagnosis, EXTENDED_RESOURCE_CLAIM, Filter,
    Pod, PodId, Reason, ResourceSlice,
};
use kelson_wire::kube::{Delta, Keyed};
use serde::Deserialize;

use crate::binding::PodBinding;
use crate::convert::set_entry;
use crate::devices::extended::{ExtendedClaim, ResourceRequests};
use crate::devices::prebind::{ClaimAllocation, ClaimConsumer, ClaimWrites, GroupConsumer};
use crate::devices::taint_rule::TaintRuleView;
use crate::devices::view::{DeviceClassView, ResourceClaimView, ResourceSliceView, claim_name};
use crate::devices::{Key, capacity};
use crate::model::Model;
use crate::view::PodView;

impl Model {
    /// Applies an update of a ResourceClaim.
    pub fn resource_claim_changed(&mut self, delta: &Delta<ResourceClaimView>, now: u64) {
        let uid = |side: &Option<Arc<ResourceClaimView>>| side.as_ref().map(|view| view.meta().uid.clone());
        if let Some(old) = delta.old.as_ref().filter(|_| uid(&delta.old) != uid(&delta.new)) {
            // The claim was deleted, or replaced by another one of the same name.
            let key = (old.meta().namespace.clone(), old.meta().name.clone());
            if self.devices.claims.get(&key).is_some_and(|tracked| tracked.meta().uid == old.meta().uid) {
                self.devices.set_claim(&key, None);
                self.device_waits.claim_changed();
                let events = self.cluster.set_resource_claim(&key.0, &key.1, None);
                self.wake_pods("ResourceClaimDelete", events, now);
            }
        }
        if let Some(view) = &delta.new {
            self.set_claim(view, now);
        }
    }

    /// Applies answers to writes. The watch may already have newer versions.
    pub fn claims_written(&mut self, claims: &[Arc<ResourceClaimView>], now: u64) {
        for view in claims {
            let key = (view.meta().namespace.clone(), view.meta().name.clone());
            if self.devices.claims.get(&key).is_some_and(|tracked| tracked.meta().uid == view.meta().uid) {
                self.set_claim(view, now);
            }
        }
    }

    fn set_claim(&mut self, view: &Arc<ResourceClaimView>, now: u64) {
        let meta = view.meta();
        let key = (meta.namespace.clone(), meta.name.clone());
        let tracked = self.devices.claims.get(&key);
        if tracked.is_some_and(|tracked| tracked.meta().uid == meta.uid && tracked.meta().revision() > meta.revision())
        {
            return;
        }
        let is_new = tracked.is_none() && view.claim.allocation.is_none();
        let what = if tracked.is_some() { "ResourceClaimUpdate" } else { "ResourceClaimAdd" };
        self.devices.set_claim(&key, Some(view));
        self.claim_of_queues_changed(view);
        self.device_waits.claim_changed();
        let events = self.cluster.set_resource_claim(&key.0, &key.1, Some(view.claim.clone()));
        self.confirm_extended_claim(view);
        if is_new {
            self.wake_users(what, &key, now);
        } else {
            self.wake_pods(what, events, now);
        }
    }

    /// Ends the reservation for a pod's extended resources when the claim of its binding cycle holds the devices.
    fn confirm_extended_claim(&mut self, view: &ResourceClaimView) {
        let Some(id) = view.extended_for().and_then(|pod| self.by_uid.get(pod)).copied() else { return };
        let is_current = self.pods.get(&id).is_some_and(|pod| pod.extended_claim.as_ref() == Some(&view.meta().name));
        if is_current && view.claim.allocation.is_some() {
            self.cluster.confirm_extended_resources(id);
        }
    }

    /// Whether a profile has the plugin `DynamicResources`.
    fn uses_devices(&self, profile: usize) -> bool {
        self.profiles.get(profile).is_none_or(|one| one.core.filters.contains(Filter::DynamicResources))
    }

    /// Time after an allocation in which its binding conditions must become true.
    pub(super) fn binding_timeout(&self, profile: usize) -> Duration {
        self.profiles.get(profile).map_or(Duration::MAX, |one| one.devices_within)
    }

    /// Returns the extended resources of a pod that a DeviceClass provides, by name.
    pub(super) fn device_backed(&self, view: &PodView, profile: usize) -> Vec<DeviceBackedResource> {
        if view.extended.is_empty() || !self.features.extended_resources || !self.uses_devices(profile) {
            return Vec::new();
        }
        let backed = |(name, _): &(Arc<str>, i64)| {
            let class = self.devices.class_of_resource(name)?.clone();
            let requests = ResourceRequests::of(&view.extended, name).requests;
            (!requests.is_empty()).then(|| DeviceBackedResource { name: name.clone(), class, requests })
        };
        view.template.requests.resources.extended.iter().filter_map(backed).collect()
    }

    /// Makes the claims of a pod unavailable on all nodes if their devices have failed or were not ready in time. The
    /// pod is then unschedulable, which deallocates them.
    pub(super) fn exclude_failed_claims(&mut self, view: &PodView) {
        let timeout = self.binding_timeout(self.profile(view).unwrap_or(0));
        for name in view.template.claims.iter().filter_map(claim_name) {
            let key: Key = (view.meta().namespace.clone(), name.clone());
            let tracked = self.devices.claims.get(&key);
            if let Some(failed) = tracked.filter(|one| one.readiness.remaining(name, timeout).is_err()) {
                let mut claim = failed.claim.clone();
                claim.allocation.iter_mut().for_each(|allocation| allocation.nodes = Some(Vec::new()));
                self.cluster.set_resource_claim(&key.0, &key.1, Some(claim));
            }
        }
    }

    /// Applies an update of a DeviceClass.
    pub fn device_class_changed(&mut self, delta: &Delta<DeviceClassView>, now: u64) {
        self.queues.have_all_changed = true;
        self.queues.is_capacity_stale = true;
        let name = &delta.latest().meta().name;
        set_entry(&mut self.devices.classes, name, delta.new.clone());
        let class = delta.new.as_ref().map(|view| view.class.clone());
        // A class also provides extended resources, for which pods may have been rejected.
        let events =
            self.cluster.set_device_class(name, class) | ClusterEvents::DEVICES | ClusterEvents::NODE_ALLOCATABLE;
        let what = if delta.old.is_none() { "DeviceClassAdd" } else { "DeviceClassUpdate" };
        self.wake_pods(what, events, now);
    }

    /// Applies an update of a ResourceSlice.
    pub fn resource_slice_changed(&mut self, delta: &Delta<ResourceSliceView>, now: u64) {
        self.queues.is_capacity_stale = true;
        let name = &delta.latest().meta().name;
        set_entry(&mut self.devices.slices, name, delta.new.clone());
        let slice = delta.new.as_ref().map(|view| self.effective_slice(view));
        let events = self.cluster.set_resource_slice(name, slice);
        let what = if delta.old.is_none() { "ResourceSliceAdd" } else { "ResourceSliceUpdate" };
        self.wake_pods(what, events, now);
    }

    /// Applies an update of a DeviceTaintRule.
    pub fn taint_rule_changed(&mut self, delta: &Delta<TaintRuleView>, now: u64) {
        let name = &delta.latest().meta().name;
        let rule = delta.new.as_ref().and_then(|view| view.rule.clone());
        let before = set_entry(&mut self.devices.taint_rules, name, rule.clone());
        if before == rule {
            return;
        }

        let mut events = ClusterEvents::default();
        for (name, view) in &self.devices.slices {
            if before.iter().chain(&rule).any(|rule| rule.concerns(&view.slice)) {
                events |= self.cluster.set_resource_slice(name, Some(self.effective_slice(view)));
            }
        }
        self.wake_pods("ResourceSliceUpdate", events, now);
    }

    /// Returns a slice with the taints of all rules, and without what disabled gates exclude.
    fn effective_slice(&self, view: &ResourceSliceView) -> ResourceSlice {
        let mut slice = view.slice.clone();
        self.devices.taint_rules.values().for_each(|rule| rule.apply(&mut slice));
        for device in &mut slice.devices {
            if !self.features.device_taints {
                device.taints.clear();
            }
            if !self.features.fractional_ranges {
                device.consumable.iter_mut().for_each(capacity::round_range);
            }
        }
        slice
    }

    /// Returns the events that removing a pod causes for pods that wait for devices.
    pub(super) fn device_events(&self, id: PodId) -> ClusterEvents {
        let promised = self.cluster.device_plan(id).is_some_and(|plan| !plan.is_empty());
        if promised { ClusterEvents::DEVICES } else { ClusterEvents::default() }
    }

    /// Returns the claims of a pod. Empty if its profile disables `DynamicResources`.
    pub(super) fn claims_of(&self, binding: &PodBinding) -> Vec<(Arc<str>, Option<Arc<ResourceClaimView>>)> {
        let on = self.uses_devices(binding.profile);
        let mut claims: Vec<(Arc<str>, Option<Arc<ResourceClaimView>>)> = Vec::new();
        for name in binding.view.template.claims.iter().filter(|_| on).filter_map(claim_name) {
            if claims.iter().all(|(have, _)| have != name) {
                let key = (binding.view.meta().namespace.clone(), name.clone());
                claims.push((name.clone(), self.devices.claims.get(&key).cloned()));
            }
        }
        claims
    }

    /// Returns the writes that are needed before a pod can be bound, and a reservation that keeps the devices until
    /// they are written. `None` if no write is needed.
    ///
    /// # Errors
    /// Returns a message if a claim does not exist. The pod must be scheduled again.
    pub fn device_writes(
        &mut self,
        binding: &PodBinding,
    ) -> Option<Result<(ClaimWrites, Option<DeviceReservation>), String>> {
        let meta = binding.view.meta();
        let mut pod = ClaimConsumer {
            namespace: meta.namespace.clone(),
            name: meta.name.clone(),
            uid: meta.uid.clone(),
            has_group: binding.view.group.is_some(),
            groups: Vec::new(),
        };
        let plan = self.cluster.device_plan(binding.id).cloned().unwrap_or_default();
        let mut claims = Vec::new();
        for (name, view) in self.claims_of(binding) {
            let Some(view) = view else {
                return Some(Err(format!("could not find ResourceClaim \"{}/{name}\"", meta.namespace)));
            };
            let planned = plan.iter().find(|(claim, _)| *claim == name).filter(|_| view.claim.allocation.is_none());
            let given = planned.map(|(_, allocation)| ClaimAllocation {
                devices: allocation.devices.clone(),
                allocation: self.devices.allocation(&view, allocation),
            });
            if let Some(group) = self.group_of_claim(&binding.view, &view).map(Keyed::meta) {
                pod.groups.push(GroupConsumer { claim: name, name: group.name.clone(), uid: group.uid.clone() });
            }
            if given.is_some() || !self.is_reserved(&binding.view, &view) {
                claims.push((view, given));
            }
        }
        let planned = plan.iter().find(|(name, _)| name.starts_with(EXTENDED_RESOURCE_CLAIM));
        let extended = match planned.map(|(_, allocation)| self.extended_claim(binding, allocation)).transpose() {
            Ok(extended) => extended,
            Err(error) => return Some(Err(format!("create claim for extended resources {}: {error}", meta.key()))),
        };
        let stale: Vec<_> = self.devices.extended_claims_of(&pod.uid).cloned().collect();
        let has_stale_status = binding.view.names_extended_claim;
        if claims.is_empty() && extended.is_none() && stale.is_empty() && !has_stale_status {
            return None;
        }
        let hold = self.cluster.retain_devices(binding.id);
        let turns = self.devices.turns.clone();
        Some(Ok((ClaimWrites { pod, claims, extended, stale, has_stale_status, turns }, hold)))
    }

    /// Returns the claim to create for the extended resources of a pod, with its allocation.
    fn extended_claim(
        &mut self,
        binding: &PodBinding,
        allocation: &Allocation,
    ) -> Result<(ExtendedClaim, ClaimAllocation), serde_json::Error> {
        let template = self.pods.get(&binding.id).and_then(|pod| pod.profile_template.clone());
        let resources = template.as_ref().map_or(&[][..], |template| &template.device_backed);
        let claim = ExtendedClaim::new(binding.view.meta(), &binding.view.extended, resources, allocation);
        let view = ResourceClaimView::deserialize(&claim.object)?;
        if let Some(pod) = self.pods.get_mut(&binding.id) {
            pod.extended_claim = Some(view.meta().name.clone());
        }
        let devices = allocation.devices.clone();
        Ok((claim, ClaimAllocation { devices, allocation: self.devices.allocation(&view, allocation) }))
    }

    /// Returns the claims that are reserved for a pod. The reservations must be removed if its binding fails.
    pub fn reserved_claims(&self, binding: &PodBinding) -> Vec<Arc<ResourceClaimView>> {
        let claims = self.claims_of(binding).into_iter().filter_map(|(_, view)| view);
        claims.filter(|view| view.is_reserved_for(&binding.view.meta().uid)).collect()
    }

    /// Ends a reservation of devices.
    pub fn release_devices(&mut self, hold: Option<DeviceReservation>, now: u64) {
        if let Some(hold) = hold {
            let events = self.cluster.release_devices(hold);
            self.wake_pods("ResourceClaimUpdate", events, now);
        }
    }

    /// Returns an unused claim of an unschedulable pod whose allocation excludes all feasible nodes, and the message of
    /// kube-scheduler about it.
    pub(super) fn find_deallocation(
        &self,
        pod: &Pod,
        diagnosis: &Diagnosis,
    ) -> (Option<Arc<ResourceClaimView>>, Option<&'static str>) {
        let template = pod.class.template();
        let Some(tracked) = self.pods.get(&pod.id).filter(|_| self.uses_devices(template.profile)) else {
            return (None, None);
        };
        let uid = &tracked.view.meta().uid;
        if let Some(stale) = self.devices.extended_claims_of(uid).next() {
            // The claim of an earlier attempt may hold the devices that the pod needs.
            return (Some(stale.clone()), Some("deletion of ResourceClaim completed"));
        }
        if template.claims.is_empty() && template.device_backed.is_empty() {
            return (None, diagnosis.refusal.is_none().then_some("no new claims to deallocate"));
        }
        match &diagnosis.refusal {
            Some(refusal) if refusal.filter() == Filter::DynamicResources => {
                return (None, Some("no new claims to deallocate"));
            }
            Some(_) => return (None, None),
            None => {}
        }
        let timeout = self.binding_timeout(template.profile);
        let is_elsewhere = diagnosis.reasons.contains_key(&Reason::ClaimElsewhere);
        let unused = |view: &&Arc<ResourceClaimView>| {
            let bound = view.claim.allocation.as_ref().is_some_and(|allocation| allocation.nodes.is_some());
            let has_failed = view.readiness.remaining("", timeout).is_err();
            let is_own = view.reserved_for.iter().all(|one| *one.uid() == **uid);
            is_elsewhere && (bound || has_failed) && (is_own || self.is_idle_group_claim(&tracked.view, view))
        };
        let names = template.claims.iter().filter_map(claim_name);
        let found =
            names.filter_map(|name| self.devices.claims.get(&(template.namespace.clone(), name.clone()))).find(unused);
        let said = if found.is_some() { "deallocation of ResourceClaim completed" } else { "still not schedulable" };
        (found.cloned(), Some(said))
    }
}

#[cfg(test)]
#[path = "device_tests.rs"]
mod tests;
