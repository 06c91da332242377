//! Resets the condition `DisruptionTarget` of pods whose announced deletion did not take place.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::Gvr;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use serde_json::json;

use crate::context::ControllerContext;
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::{Pod, now_seconds, rfc3339};

/// The controller. Its keys are those of pods.
pub(crate) struct StaleDisruptions {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
}

fn is_marked(pod: &Pod) -> bool {
    pod.disrupted_since != 0 && pod.is_active()
}

impl StaleDisruptions {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<StaleDisruptions> {
        let this = Arc::new(StaleDisruptions { context: context.clone(), queue: WorkQueue::new(Duration::ZERO) });
        this.queue_if(&context.pods, is_marked);
        this
    }
}

queued!(StaleDisruptions, "stale disruption");

impl Controller for StaleDisruptions {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(pod) = self.context.pods.get(key).filter(|pod| is_marked(pod)) else { return Ok(None) };
        let now = now_seconds();
        let age = Duration::from_secs(u64::try_from(now - pod.disrupted_since).unwrap_or(0));
        let timeout = self.context.config.stale_pod_disruption_timeout;
        if age < timeout {
            return Ok(Some(timeout - age));
        }
        let meta = &pod.metadata;
        let condition = json!({
            "type": "DisruptionTarget", "status": "False", "reason": null, "message": null,
            "observedGeneration": meta.generation, "lastTransitionTime": rfc3339(now),
        });
        let patch = json!({"metadata": control::guard(meta), "status": {"conditions": [condition]}});
        control::ignore_gone(self.context.api(&Gvr::PODS).patch_conditions(meta, &patch).await).map(|()| None)
    }
}
