//! The claims of PodGroups (`DRAWorkloadResourceClaims`). A pod whose entry in `spec.resourceClaims` equals one of its
//! group uses the claim of the group, which stays reserved until the group is deleted.

use std::sync::Arc;

use kelson_objects::{core, json_view};
use kelson_wire::keyed;
use kelson_wire::kube::informer::{Index, Informer};
use kelson_wire::kube::meta::null_default;
use kelson_wire::kube::work_queue::Key;
use kelson_wire::kube::{Gvr, ObjectMeta};
use serde::Serialize;

use crate::context::{ControllerContext, join};
use crate::error::Error;
use crate::view::{Consumer, Pod, ResourceClaim};

/// A PodGroup with its claims.
#[json_view]
pub(super) struct PodGroup {
    pub metadata: ObjectMeta,
    pub spec: GroupSpec,
    #[serde(deserialize_with = "null_default")]
    pub status: GroupStatus,
}

#[json_view]
pub(super) struct GroupSpec {
    pub resource_claims: Vec<GroupClaim>,
}

#[json_view]
pub(super) struct GroupStatus {
    pub resource_claim_statuses: Vec<GroupClaim>,
}

/// An entry of the spec or of the status.
#[json_view]
#[derive(Clone, Serialize)]
pub(super) struct GroupClaim {
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource_claim_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource_claim_template_name: Option<String>,
}

keyed!(PodGroup);

impl PodGroup {
    /// Whether a pod's entry with this name, claim and template stands for a claim of the group.
    pub(super) fn has_entry(&self, name: &str, claim: Option<&str>, template: Option<&str>) -> bool {
        self.spec.resource_claims.iter().any(|entry| {
            entry.name == name
                && entry.resource_claim_name.as_deref() == claim
                && entry.resource_claim_template_name.as_deref() == template
        })
    }

    fn consumer(&self) -> Consumer {
        Consumer {
            api_group: Gvr::POD_GROUPS.group.into(),
            resource: Gvr::POD_GROUPS.resource.into(),
            name: self.metadata.name.to_string(),
            uid: self.metadata.uid.to_string(),
        }
    }
}

/// The PodGroups and their pods. Both are empty while the gate is off.
pub(super) struct Groups {
    context: Arc<ControllerContext>,
    pub informer: Arc<Informer<PodGroup>>,
    /// The pods with claims by the key of their group.
    pub members: Arc<Index<Key, Pod>>,
}

impl Groups {
    pub(super) fn new(context: &Arc<ControllerContext>) -> Groups {
        let is_on = context.features.has_group_claims();
        let gvr = Gvr::POD_GROUPS;
        Groups {
            context: context.clone(),
            informer: if is_on { context.watch(gvr) } else { Informer::new(gvr) },
            members: context.pods.index(move |pod| pod.group_key().filter(|_| is_on && pod.has_resource_claims)),
        }
    }

    /// Returns the key of a pod's group, if groups have claims.
    pub(super) fn key_of(&self, pod: &Pod) -> Option<Key> {
        pod.group_key().filter(|_| self.context.features.has_group_claims())
    }

    /// Whether a consumer is a group that was deleted. The API is asked for one that the cache lacks, because the
    /// scheduler can be ahead of it.
    pub(super) async fn is_gone(&self, namespace: &str, consumer: &Consumer) -> Result<bool, Error> {
        let is_it = |group: &PodGroup| *group.metadata.uid == *consumer.uid;
        if !consumer.is_group()
            || !self.context.features.has_group_claims()
            || self.informer.get(&join(namespace, &consumer.name)).is_some_and(|group| is_it(&group))
        {
            return Ok(false);
        }
        let live = self.context.api(&Gvr::POD_GROUPS).get_live::<PodGroup>(namespace, &consumer.name).await?;
        Ok(live.is_none_or(|group| !is_it(&group)))
    }

    /// Returns the object for which a claim must be reserved so that a pod can use it. `None` if the pod's group has
    /// the reservation already, or does not exist yet.
    pub(super) async fn consumer(&self, claim: &ResourceClaim, pod: &Pod) -> Result<Option<Consumer>, Error> {
        let meta = &pod.metadata;
        let name = meta.name.to_string();
        let own = Consumer { api_group: String::new(), resource: "pods".into(), name, uid: meta.uid.to_string() };
        let Some(key) = self.key_of(pod) else { return Ok(Some(own)) };
        let Some(group) = self.informer.get(&key) else { return Ok(None) };
        let of_group = group.consumer();
        if claim.status.reserved_for.iter().any(|consumer| consumer.uid == of_group.uid || consumer.uid == own.uid) {
            return Ok(None);
        }
        if claim.metadata.controller().is_some_and(|owner| owner.uid == of_group.uid) {
            return Ok(Some(of_group));
        }

        // The cache of pods lacks the names of their entries.
        let full = self.context.api(&Gvr::PODS).get_live::<core::Pod>(&meta.namespace, &meta.name).await?;
        let Some(full) = full else { return Ok(None) };
        let named = Some(&*claim.metadata.name);
        let mut entries = full.spec().resource_claims().iter().filter(|entry| entry.resource_claim_name() == named);
        let is_shared = entries.any(|entry| group.has_entry(entry.name(), named, None));
        Ok(Some(if is_shared { of_group } else { own }))
    }
}
