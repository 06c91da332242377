//! Dynamic resource allocation: the objects of the API, device selectors, and the writes to claims.

pub mod allocation;
pub mod capacity;
pub mod cel;
pub mod claim_users;
pub mod extended;
pub mod prebind;
pub mod readiness;
pub mod taint_rule;
pub mod view;

use std::cmp::Reverse;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::convert::set_entry;
use crate::devices::taint_rule::TaintRule;
use crate::devices::view::{DeviceClassView, ResourceClaimView, ResourceSliceView};

/// Namespace and name of a claim.
pub type Key = (Arc<str>, Arc<str>);

/// Latest known objects of dynamic resource allocation.
#[derive(Debug, Default)]
pub struct DeviceObjects {
    pub claims: FxHashMap<Key, Arc<ResourceClaimView>>,
    pub claim_users: claim_users::ClaimUsers,
    pub classes: FxHashMap<Arc<str>, Arc<DeviceClassView>>,
    /// Slices as their drivers publish them, without the taints of rules.
    pub slices: FxHashMap<Arc<str>, Arc<ResourceSliceView>>,
    pub taint_rules: FxHashMap<Arc<str>, TaintRule>,
    /// Claims that a scheduler created for extended resources, by the uid of their pod.
    pub extended_claims: FxHashMap<Arc<str>, Vec<Key>>,
    pub turns: Arc<prebind::ClaimTurns>,
}

impl DeviceObjects {
    /// Returns the name of the DeviceClass that provides an extended resource. Of several the newest counts, and of
    /// equally old ones the first by name.
    pub fn class_of_resource(&self, resource: &str) -> Option<&Arc<str>> {
        if let Some(name) = resource.strip_prefix(extended::CLASS_PREFIX) {
            return self.classes.get_key_value(name).map(|(name, _)| name);
        }
        let providers = self.classes.iter().filter(|(_, view)| view.extended_resource.as_deref() == Some(resource));
        providers.min_by_key(|(name, view)| (Reverse(view.created), *name)).map(|(name, _)| name)
    }

    /// Returns the claims that were created for the extended resources of a pod.
    pub fn extended_claims_of(&self, pod: &str) -> impl Iterator<Item = &Arc<ResourceClaimView>> {
        self.extended_claims.get(pod).into_iter().flatten().filter_map(|key| self.claims.get(key))
    }

    /// Sets or removes a claim.
    pub fn set_claim(&mut self, key: &Key, view: Option<&Arc<ResourceClaimView>>) {
        let before = set_entry(&mut self.claims, key, view.cloned());
        if let Some(pod) = before.as_ref().and_then(|before| before.extended_for())
            && let Some(keys) = self.extended_claims.get_mut(pod)
        {
            keys.retain(|have| have != key);
            if keys.is_empty() {
                self.extended_claims.remove(pod);
            }
        }
        if let Some(pod) = view.and_then(|view| view.extended_for()) {
            self.extended_claims.entry(pod.clone()).or_default().push(key.clone());
        }
    }
}
