//! Plays the API server and the controller of claims for a [`Model`]. Every write succeeds at once.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use kelson_objects::Object;
use kelson_objects::core::Pod;
use kelson_objects::resource::ResourceClaim;
use kelson_wire::kube::{Delta, Keyed, timestamp};
use rustc_hash::FxHashMap;
use serde_json::{Value, json};

use crate::binding::PodBinding;
use crate::devices::Key;
use crate::devices::view::ResourceClaimView;
use crate::gpu_sharing::state::Handover;
use crate::model::Model;
use crate::replay::objects::view;
use crate::view::PodView;

/// The date of the virtual time 0, in milliseconds since 1970. The scheduler takes a date of 0 for a missing one.
const EPOCH: u64 = 1_000_000_000_000;

struct StoredPod {
    object: Pod,
    view: Arc<PodView>,
    claims: Vec<Key>,
}

struct StoredClaim {
    object: ResourceClaim,
    view: Arc<ResourceClaimView>,
    /// The claim is deleted with the last of these pods.
    users: usize,
}

pub(super) struct VirtualApi {
    pub model: Model,
    /// In milliseconds.
    pub now: u64,
    /// By uid.
    pods: FxHashMap<Arc<str>, StoredPod>,
    claims: FxHashMap<Key, StoredClaim>,
}

fn date(time: u64) -> String {
    timestamp::format(UNIX_EPOCH + Duration::from_millis(EPOCH + time))
}

fn key_of(claim: &ResourceClaimView) -> Key {
    (claim.meta().namespace.clone(), claim.meta().name.clone())
}

impl VirtualApi {
    pub fn new(mut model: Model) -> VirtualApi {
        model.queues.epoch = EPOCH;
        VirtualApi { model, now: 0, pods: FxHashMap::default(), claims: FxHashMap::default() }
    }

    /// Activates pods as the driver does before each batch.
    pub fn has_ready_pods(&mut self) -> bool {
        self.model.wake(self.now);
        if self.model.ready() == 0 && self.model.may_shorten_backoffs() {
            self.model.shorten_backoffs();
        }
        self.model.ready() > 0
    }

    /// Creates a pod, and those of its claims that do not exist. Returns its uid.
    pub fn create_pod(&mut self, mut object: Pod, claims: Vec<Value>) -> Result<Arc<str>, String> {
        let claims = claims.into_iter().map(|claim| self.use_claim(claim.into())).collect();
        let profiles = &self.model.profiles;
        let named = profiles.iter().find(|profile| *profile.core.name == *object.spec().scheduler_name());
        if let Some(profile) = named.or(profiles.first()) {
            object.spec_mut().set_scheduler_name(&*profile.core.name);
        }
        object.metadata_mut().set_creation_timestamp(date(self.now));

        let view: Arc<PodView> = view(object.json())?;
        let uid = view.meta().uid.clone();
        self.model.pod_changed(&Delta { old: None, new: Some(view.clone()) }, self.now);
        self.pods.insert(uid.clone(), StoredPod { object, view, claims });
        Ok(uid)
    }

    fn use_claim(&mut self, object: ResourceClaim) -> Key {
        let view = Arc::new(ResourceClaimView::from(object.clone()));
        let key = key_of(&view);
        let stored = self.claims.entry(key.clone()).or_insert_with(|| {
            self.model.resource_claim_changed(&Delta { old: None, new: Some(view.clone()) }, self.now);
            StoredClaim { object, view, users: 0 }
        });
        stored.users += 1;
        key
    }

    /// Allocates the claims of a pod, binds it and starts it.
    pub fn bind(&mut self, binding: &PodBinding) -> Result<(), String> {
        let mut created = None;
        if let Some((writes, hold)) = self.model.device_writes(binding).transpose()? {
            for (claim, given) in writes.claims {
                self.reserve(&key_of(&claim), given.map(|given| given.allocation), &binding.view);
            }
            if let Some((claim, given)) = writes.extended {
                let key = self.use_claim(claim.object.into());
                self.reserve(&key, Some(given.allocation), &binding.view);
                created = Some(key);
            }
            self.model.release_devices(hold, self.now);
        }

        let Some(pod) = self.pods.get_mut(&binding.view.meta().uid) else { return Ok(()) };
        pod.claims.extend(created);
        // A bound pod does not change any more, so its object is not kept.
        let mut object = std::mem::take(&mut pod.object);
        object.spec_mut().set_node_name(&*binding.node);
        if let Some(Handover::Ready(grant)) = self.model.gpu_handover(binding) {
            let metadata = object.metadata_mut();
            grant.labels.iter().for_each(|(key, value)| metadata.labels_mut().insert(key, value.as_str()));
            grant.annotations.iter().for_each(|(key, value)| metadata.annotations_mut().insert(*key, value.as_str()));
        }
        object.status_mut().set_phase("Running");
        object.status_mut().set_start_time(date(self.now));
        let old = std::mem::replace(&mut pod.view, view(object.json())?);
        self.model.pod_changed(&Delta { old: Some(old), new: Some(pod.view.clone()) }, self.now);
        Ok(())
    }

    fn reserve(&mut self, key: &Key, allocation: Option<Value>, pod: &PodView) {
        let Some(claim) = self.claims.get_mut(key) else { return };
        let status = claim.object.status_mut();
        if let Some(allocation) = allocation {
            *status.allocation_mut() = allocation.into();
        }
        let consumer = json!({"resource": "pods", "name": &*pod.meta().name, "uid": &*pod.meta().uid});
        status.reserved_for_mut().push(kelson_objects::resource::ResourceClaimConsumerReference::from(consumer));
        self.model.resource_claim_changed(&claim.changed(), self.now);
    }

    /// Lets a pod succeed, so that the rest of its gang runs on.
    pub fn complete_pod(&mut self, uid: &str) {
        let Some(pod) = self.pods.get_mut(uid) else { return };
        let mut completed = PodView::clone(&pod.view);
        completed.ended = true;
        completed.has_succeeded = true;
        let old = std::mem::replace(&mut pod.view, Arc::new(completed));
        self.model.pod_changed(&Delta { old: Some(old), new: Some(pod.view.clone()) }, self.now);
    }

    /// Returns the date that was this many milliseconds ago.
    pub fn date_before(&self, millis: u64) -> String {
        timestamp::format(UNIX_EPOCH + Duration::from_millis((EPOCH + self.now).saturating_sub(millis)))
    }

    pub fn delete_pod(&mut self, uid: &str) {
        let Some(pod) = self.pods.remove(uid) else { return };
        self.model.pod_changed(&Delta { old: Some(pod.view), new: None }, self.now);
        for key in pod.claims {
            let Some(claim) = self.claims.get_mut(&key) else { continue };
            claim.users -= 1;
            let delta = if claim.users == 0 {
                Delta { old: self.claims.remove(&key).map(|claim| claim.view), new: None }
            } else {
                claim.release(uid)
            };
            self.model.resource_claim_changed(&delta, self.now);
        }
    }
}

impl StoredClaim {
    /// Removes a consumer, and the allocation with the last one.
    fn release(&mut self, uid: &str) -> Delta<ResourceClaimView> {
        let status = self.object.status_mut();
        status.reserved_for_mut().retain(|consumer| consumer.uid() != uid);
        if status.reserved_for().is_empty() {
            *status = json!({}).into();
        }
        self.changed()
    }

    fn changed(&mut self) -> Delta<ResourceClaimView> {
        let old = std::mem::replace(&mut self.view, Arc::new(self.object.clone().into()));
        Delta { old: Some(old), new: Some(self.view.clone()) }
    }
}
