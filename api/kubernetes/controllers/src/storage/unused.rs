//! The condition `Unused` of bound claims, whose time says since when no pod refers to a claim.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{ApiError, Gvr, ObjectMeta, timestamp};
use serde_json::json;

use super::informers::StorageInformers;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::{Condition, Pod, condition};

const UNUSED: &str = "Unused";

/// Whether a pod from the index of a claim uses it. A pod without a node does, too.
fn uses(pod: &Pod, claim: &ObjectMeta) -> bool {
    let is_named = pod.volumes.iter().flat_map(|volumes| &volumes.claims).any(|name| **name == *claim.name);
    let is_own = claim.controller().is_some_and(|owner| *owner.uid == *pod.metadata.uid);
    !pod.is_finished() && (is_named || is_own)
}

/// The controller. Its keys are those of claims.
pub(super) struct UnusedClaims {
    storage: Arc<StorageInformers>,
    queue: WorkQueue,
}

impl UnusedClaims {
    pub(super) fn new(storage: &Arc<StorageInformers>) -> Arc<UnusedClaims> {
        let this = Arc::new(UnusedClaims { storage: storage.clone(), queue: WorkQueue::new(Duration::ZERO) });
        this.on_change(&storage.claims, |this, delta| this.queue.add(delta.latest().metadata.key().into()));
        this.on_change(&storage.context.pods, |this, delta| {
            for pod in delta.old.iter().chain(&delta.new) {
                pod.claim_keys().into_iter().for_each(|key| this.queue.add(key));
            }
        });
        this
    }
}

queued!(UnusedClaims, "unused persistent volume claim");

impl Controller for UnusedClaims {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(claim) = self.storage.claims.get(key) else { return Ok(None) };
        let meta = &claim.metadata;
        let (status, reason, message) = match self.storage.pods_by_claim.get(key).iter().any(|pod| uses(pod, meta)) {
            true => ("False", "PodUsingPVC", "A pod is currently referencing this PVC"),
            false => ("True", "NoPodsUsingPVC", "No pods are currently referencing this PVC"),
        };
        let is_current = condition(&claim.status.conditions, UNUSED).is_some_and(|known| known.status == status);
        if is_current || claim.status.phase != "Bound" || meta.is_terminating() {
            return Ok(None);
        }

        let mut conditions = claim.status.conditions.clone();
        conditions.retain(|one| one.kind != UNUSED);
        conditions.push(Condition::new(UNUSED, status, reason, message.into(), timestamp::now()));
        let status = json!({"conditions": conditions});
        match self.storage.context.api(&Gvr::VOLUME_CLAIMS).set_status_if_unchanged(meta, status).await {
            // The roles of older versions do not have this right.
            Err(Error::Api(ApiError::Status { code: 403 | 404, .. })) => Ok(None),
            written => written.map(|()| None),
        }
    }
}
