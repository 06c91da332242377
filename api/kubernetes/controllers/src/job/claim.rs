//! Adoption and release of pods by the selector of a Job. The tracking finalizer comes and goes with the owner.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::{Delta, Gvr};
use serde_json::json;

use super::plan::{TRACKING, is_tracked};
use super::{BATCH_PERIOD, Jobs};
use crate::context::{join, pod_controller_key};
use crate::control;
use crate::error::Error;
use crate::view::{Job, PartialObject, Pod};

/// Prefix of the keys of pods that have the tracking finalizer and no Job.
pub(super) const POD_KEY: &str = "pod ";

/// Time until a Job looks again at pods that it has adopted or released. Normally their events are earlier.
pub(super) const RECHECK: Duration = Duration::from_secs(1);

/// Time for the garbage collector to delete the pod of a deleted Job. A concurrent write would cause a conflict.
const COLLECTION_DELAY: Duration = Duration::from_millis(500);

impl Jobs {
    pub(super) fn pod_changed(&self, delta: &Delta<Pod>) {
        let owner = |pod: &Arc<Pod>| pod_controller_key(pod, Gvr::JOBS.kind);
        if let Some(pod) = &delta.new {
            self.queue_if_abandoned(pod);
        }
        let after = owner(delta.latest());
        if let Some(key) = &after {
            self.expectations.observe(key, delta);
        }
        if let Some(key) = delta.old.as_ref().and_then(owner).filter(|before| after.as_ref() != Some(before)) {
            self.queue.add_after(key, BATCH_PERIOD);
        }
        match after {
            Some(key) => self.queue.add_after(key, BATCH_PERIOD),
            None => self.orphan_changed(delta),
        }
    }

    /// Whether a pod has the tracking finalizer, and the cache has no Job that would remove it.
    fn is_abandoned(&self, pod: &Pod) -> bool {
        is_tracked(pod)
            && pod.controller().is_none_or(|owner| {
                let job = || self.context.jobs.get(&join(&pod.metadata.namespace, &owner.name));
                (owner.kind == Gvr::JOBS.kind && owner.api_version == "batch/v1")
                    && job().is_none_or(|job| *job.metadata.uid != *owner.uid)
            })
    }

    pub(super) fn queue_if_abandoned(&self, pod: &Pod) {
        if self.is_abandoned(pod) {
            let delay = if pod.controller().is_some() && pod.deleted == 0 { COLLECTION_DELAY } else { Duration::ZERO };
            self.queue.add_after(format!("{POD_KEY}{}", pod.metadata.key()).into(), delay);
        }
    }

    /// Removes the tracking finalizer from a pod whose Job is deleted, or has orphaned it.
    pub(super) async fn release_abandoned(&self, key: &str) -> Result<(), Error> {
        let Some(pod) = self.context.pods.get(key).filter(|pod| self.is_abandoned(pod)) else { return Ok(()) };
        let meta = &pod.metadata;
        let is_deleted = |uid: &str| self.deleted.lock().iter().any(|deleted| **deleted == *uid);
        if let Some(owner) = pod.controller().filter(|owner| !is_deleted(&owner.uid)) {
            let job = self.context.api(&Gvr::JOBS).get_live::<PartialObject>(&meta.namespace, &owner.name);
            if job.await?.is_some_and(|job| *job.metadata.uid == *owner.uid) {
                return Ok(());
            }
        }
        if pod.deleted != 0 {
            // No Job adopts it any more, and a resource version would conflict with the last statuses of its node.
            return self.release(&pod).await;
        }
        // The resource version protects a pod that a Job has just adopted.
        self.context.api(&Gvr::PODS).remove_finalizer(meta, TRACKING).await
    }

    /// A pod without a controller may belong to a Job.
    fn orphan_changed(&self, delta: &Delta<Pod>) {
        let Some(pod) = delta.new.as_ref().filter(|pod| pod.controller().is_none() && pod.deleted == 0) else { return };
        for job in self.context.jobs_by_namespace.get(&pod.metadata.namespace) {
            if selects(&job, pod) {
                self.queue.add_after(job.metadata.key().into(), BATCH_PERIOD);
            }
        }
    }

    /// Adopts and releases pods. Returns whether there was one.
    pub(super) async fn claim(&self, job: &Job, owned: &[Arc<Pod>], mut orphans: Vec<Arc<Pod>>) -> Result<bool, Error> {
        let meta = &job.metadata;
        if meta.is_terminating() || job.spec.selector.is_empty() {
            return Ok(false);
        }
        let released: Vec<_> = owned.iter().filter(|pod| !selects(job, pod)).collect();
        for pod in &released {
            let gone = json!({
                "uid": pod.metadata.uid,
                "ownerReferences": [{"$patch": "delete", "uid": meta.uid}],
                "$deleteFromPrimitiveList/finalizers": [TRACKING],
            });
            self.context.api(&Gvr::PODS).patch_metadata(&pod.metadata, gone).await?;
        }
        orphans.retain(|pod| pod.deleted == 0 && selects(job, pod));
        if orphans.is_empty() {
            return Ok(!released.is_empty());
        }
        self.context.api(&Gvr::JOBS).confirm_adopter(meta).await?;
        for pod in &orphans {
            let owner = control::controller_ref(&Gvr::JOBS, meta);
            let own = json!({"uid": pod.metadata.uid, "ownerReferences": [owner], "finalizers": [TRACKING]});
            self.context.api(&Gvr::PODS).patch_metadata(&pod.metadata, own).await?;
        }
        Ok(true)
    }
}

fn selects(job: &Job, pod: &Pod) -> bool {
    !job.spec.selector.is_empty() && job.spec.selector.matches(&pod.labels)
}
