//! Keeps a deleted PodGroup until its pods have ended. Admission has added the finalizer.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::Gvr;
use kelson_wire::kube::informer::{Index, Informer};
use kelson_wire::kube::work_queue::{Key, WorkQueue};

use crate::context::ControllerContext;
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::{PartialObject, Pod};

const FINALIZER: &str = "scheduling.k8s.io/podgroup-protection";

/// Returns the key of the group that a pod keeps.
fn kept_group(pod: &Pod) -> Option<Key> {
    pod.group_key().filter(|_| !pod.is_finished())
}

/// The controller. Its keys are those of PodGroups.
pub(crate) struct PodGroupProtection {
    context: Arc<ControllerContext>,
    groups: Arc<Informer<PartialObject>>,
    active_pods: Arc<Index<Key, Pod>>,
    queue: WorkQueue,
}

impl PodGroupProtection {
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<PodGroupProtection> {
        let this = Arc::new(PodGroupProtection {
            context: context.clone(),
            groups: context.watch(Gvr::POD_GROUPS),
            active_pods: context.pods.index(kept_group),
            queue: WorkQueue::new(Duration::ZERO),
        });
        this.queue_if(&this.groups, |group| group.metadata.is_terminating());
        this.on_change(&context.pods, |this, delta| {
            if let Some(key) = delta.old.as_deref().and_then(kept_group)
                && delta.new.as_deref().and_then(kept_group).as_ref() != Some(&key)
            {
                this.queue.add(key);
            }
        });
        this
    }
}

queued!(PodGroupProtection, "pod group protection");

impl Controller for PodGroupProtection {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(group) = self.groups.get(key) else { return Ok(None) };
        let meta = &group.metadata;
        if meta.is_terminating() && control::has_finalizer(meta, FINALIZER) && self.active_pods.count(key) == 0 {
            self.context.api(&Gvr::POD_GROUPS).remove_finalizer(meta, FINALIZER).await?;
        }
        Ok(None)
    }
}
