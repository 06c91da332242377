//! Protects claims that pods use, and bound volumes, from removal ("Storage Object in Use Protection").

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, ListParams, ObjectMeta};

use super::informers::StorageInformers;
use crate::control::{self, ResourceClient};
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::Pod;

const CLAIM_FINALIZER: &str = "kubernetes.io/pvc-protection";
const VOLUME_FINALIZER: &str = "kubernetes.io/pv-protection";

/// Change of the finalizers of an object.
#[derive(Debug, PartialEq)]
enum Change {
    Keep,
    Add,
    Remove,
}

fn plan(meta: &ObjectMeta, finalizer: &str, is_used: bool) -> Change {
    match (meta.is_terminating(), control::has_finalizer(meta, finalizer)) {
        (false, false) => Change::Add,
        (true, true) if !is_used => Change::Remove,
        _ => Change::Keep,
    }
}

/// Adds the finalizer to an object, or removes it from a terminating one that is not used.
pub(super) async fn protect(
    api: ResourceClient<'_>,
    meta: &ObjectMeta,
    finalizer: &str,
    is_used: bool,
) -> Result<Option<Duration>, Error> {
    match plan(meta, finalizer, is_used) {
        Change::Keep => {}
        Change::Add => api.add_finalizer(meta, finalizer).await?,
        Change::Remove => api.remove_finalizer(meta, finalizer).await?,
    }
    Ok(None)
}

/// Whether a pod was deleted without a grace period, or its kubelet has confirmed its end. Finalizers can keep it.
fn is_shut_down(pod: &Pod) -> bool {
    pod.deleted != 0 && pod.metadata.deletion_grace_period_seconds == Some(0)
}

/// Whether a pod can still use a claim. A pod without a node will not be scheduled if its claim is being deleted. The
/// claim of an ephemeral volume is free before its pod is gone, because a deletion in the foreground waits for it.
fn uses(pod: &Pod, claim: &ObjectMeta) -> bool {
    let Some(volumes) = pod.volumes.as_ref().filter(|_| !pod.node.is_empty()) else { return false };
    let is_own = claim.controller().is_some_and(|owner| *owner.uid == *pod.metadata.uid);
    let is_ephemeral =
        || volumes.ephemeral.iter().any(|volume| format!("{}-{volume}", pod.metadata.name) == *claim.name);
    volumes.claims.iter().any(|name| **name == *claim.name) || is_own && !is_shut_down(pod) && is_ephemeral()
}

/// Protects claims. Its keys are those of claims.
pub(super) struct ClaimProtection {
    storage: Arc<StorageInformers>,
    queue: WorkQueue,
}

impl ClaimProtection {
    pub(super) fn new(storage: &Arc<StorageInformers>) -> Arc<ClaimProtection> {
        let this = Arc::new(ClaimProtection { storage: storage.clone(), queue: WorkQueue::new(Duration::ZERO) });
        this.queue_if(&storage.claims, |new| plan(&new.metadata, CLAIM_FINALIZER, false) != Change::Keep);
        this.on_change(&storage.context.pods, |this, delta| {
            if delta.new.as_ref().is_none_or(|pod| is_shut_down(pod)) {
                delta.latest().claim_keys().into_iter().for_each(|key| this.queue.add(key));
            }
        });
        this
    }

    /// Whether a pod uses a claim. The cache may be late, so the API is asked before a claim is released.
    async fn is_used(&self, key: &Key, claim: &ObjectMeta) -> Result<bool, Error> {
        if self.storage.pods_by_claim.get(key).iter().any(|pod| uses(pod, claim)) {
            return Ok(true);
        }
        let pods =
            self.storage.context.client.list::<Pod>(&Gvr::PODS, &claim.namespace, &ListParams::default()).await?;
        Ok(pods.items.iter().any(|pod| uses(pod, claim)))
    }
}

queued!(ClaimProtection, "persistent volume claim protection");

impl Controller for ClaimProtection {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(claim) = self.storage.claims.get(key) else { return Ok(None) };
        let meta = &claim.metadata;
        let is_used = meta.is_terminating() && self.is_used(key, meta).await?;
        protect(self.storage.context.api(&Gvr::VOLUME_CLAIMS), meta, CLAIM_FINALIZER, is_used).await
    }
}

/// Protects volumes. Its keys are their names.
pub(super) struct VolumeProtection {
    storage: Arc<StorageInformers>,
    queue: WorkQueue,
}

impl VolumeProtection {
    pub(super) fn new(storage: &Arc<StorageInformers>) -> Arc<VolumeProtection> {
        let this = Arc::new(VolumeProtection { storage: storage.clone(), queue: WorkQueue::new(Duration::ZERO) });
        this.queue_if(&storage.volumes, |new| plan(&new.metadata, VOLUME_FINALIZER, false) != Change::Keep);
        this
    }
}

queued!(VolumeProtection, "persistent volume protection");

impl Controller for VolumeProtection {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(volume) = self.storage.volumes.get(key) else { return Ok(None) };
        let is_used = volume.status.phase == "Bound";
        protect(self.storage.context.api(&Gvr::VOLUMES), &volume.metadata, VOLUME_FINALIZER, is_used).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_that_is_shut_down_holds_named_claims_and_not_those_of_ephemeral_volumes() {
        let mut pod: Pod = serde_json::from_value(serde_json::json!({
            "metadata": {"name": "p", "uid": "pu"},
            "spec": {"nodeName": "n", "volumes": [
                {"name": "scratch", "ephemeral": {}}, {"name": "v", "persistentVolumeClaim": {"claimName": "data"}},
            ]},
        }))
        .unwrap();
        let claim = |name: &str, owner: &str| {
            let owners = serde_json::json!([{"uid": owner, "controller": true}]);
            serde_json::from_value::<ObjectMeta>(serde_json::json!({"name": name, "ownerReferences": owners})).unwrap()
        };
        assert!(uses(&pod, &claim("p-scratch", "pu")) && !uses(&pod, &claim("p-scratch", "other")));
        (pod.deleted, pod.metadata.deletion_grace_period_seconds) = (1, Some(0));
        assert!(!uses(&pod, &claim("p-scratch", "pu")) && uses(&pod, &claim("data", "")));
    }

    #[test]
    fn objects_are_protected_until_they_are_not_used() {
        let mut meta = ObjectMeta::default();
        assert_eq!(plan(&meta, CLAIM_FINALIZER, false), Change::Add);
        meta.finalizers.push(CLAIM_FINALIZER.into());
        assert_eq!(plan(&meta, CLAIM_FINALIZER, false), Change::Keep);
        meta.deletion_timestamp = Some("2026-01-01T00:00:00Z".into());
        assert_eq!(plan(&meta, CLAIM_FINALIZER, true), Change::Keep);
        assert_eq!(plan(&meta, CLAIM_FINALIZER, false), Change::Remove);
        meta.finalizers.clear();
        assert_eq!(plan(&meta, CLAIM_FINALIZER, false), Change::Keep, "a terminating object gets no finalizer");
    }
}
