//! The claims of PodGroups (`DRAWorkloadResourceClaims`). They are reserved for the group instead of each member, so
//! any number of members can share one.

use kelson_sched::{PodResourceClaim, PodTemplate};
use kelson_wire::kube::{Gvr, Keyed};

use crate::devices::view::{ResourceClaimView, claim_name};
use crate::model::Model;
use crate::pod_groups::view::{GroupApi, GroupReference, PodGroupView};
use crate::view::PodView;

impl Model {
    /// Returns what a pod says about its group, if that group can have claims.
    fn claiming_group<'a>(&self, pod: &'a PodView) -> Option<&'a GroupReference> {
        pod.group.as_deref().filter(|group| self.features.group_claims && group.key.api == GroupApi::Kubernetes)
    }

    /// Returns the PodGroup of a pod if the claim was created for it, or if both name the claim in equal entries.
    pub(super) fn group_of_claim(&self, pod: &PodView, claim: &ResourceClaimView) -> Option<&PodGroupView> {
        let reference = self.claiming_group(pod)?;
        let group = self.pod_groups.object(&reference.key)?;
        let mut entries = reference.claims.iter().filter(|entry| entry.claim == claim.meta().name);
        let is_named = entries.any(|entry| group.claims.contains(entry));
        (is_named || claim.claim.owner.as_ref() == Some(&group.meta().uid)).then_some(group)
    }

    /// Whether a claim is reserved for a pod or for its group.
    pub(super) fn is_reserved(&self, pod: &PodView, claim: &ResourceClaimView) -> bool {
        let is_consumer = |group: &GroupReference| {
            claim
                .reserved_for
                .iter()
                .any(|one| one.resource() == Gvr::POD_GROUPS.resource && *one.name() == *group.key.name)
        };
        claim.is_reserved_for(&pod.meta().uid) || self.claiming_group(pod).is_some_and(is_consumer)
    }

    /// Whether a claim is reserved only for the group of a pod, and no pod with a node uses it.
    pub(super) fn is_idle_group_claim(&self, pod: &PodView, claim: &ResourceClaimView) -> bool {
        let Some(group) = self.group_of_claim(pod, claim) else { return false };
        let members = self.pod_groups.find(&group.key).and_then(|entry| self.pod_groups.get(entry));
        let meta = claim.meta();
        let uses = |template: &PodTemplate| {
            template.namespace == meta.namespace
                && template.claims.iter().any(|used| claim_name(used) == Some(&meta.name))
        };
        // A pod that terminates is no member any more, and still has its devices.
        claim.reserved_for.iter().all(|one| *one.uid() == *group.meta().uid)
            && members.is_none_or(|members| members.placed.is_empty())
            && !self.pods.iter().any(|(id, other)| uses(&other.view.template) && self.cluster.placed(*id).is_some())
    }

    /// Returns the claims of a pod, of which those that were created for its group need not be its own. `None` if
    /// there are no such claims.
    pub(super) fn with_group_claims(&self, pod: &PodView) -> Option<Vec<PodResourceClaim>> {
        self.claiming_group(pod)?;
        let mut claims = pod.template.claims.clone();
        for used in &mut claims {
            let PodResourceClaim::Generated { claim, .. } = &*used else { continue };
            let key = (pod.meta().namespace.clone(), claim.clone());
            if self.devices.claims.get(&key).is_some_and(|view| self.group_of_claim(pod, view).is_some()) {
                *used = PodResourceClaim::Named(key.1);
            }
        }
        (claims != pod.template.claims).then_some(claims)
    }
}
