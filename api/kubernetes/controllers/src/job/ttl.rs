//! Deletes finished Jobs after `ttlSecondsAfterFinished`.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::Gvr;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use serde_json::json;

use super::plan::finished_at;
use crate::context::ControllerContext;
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::{Job, Seconds, now_seconds};

/// The controller. Its keys are those of Jobs.
pub(crate) struct FinishedJobs {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
}

/// Returns the time at which a Job is deleted. `None` if it stays, or if the time of its end is unknown.
pub(super) fn expiry(job: &Job) -> Option<Seconds> {
    let ttl = job.spec.ttl_seconds_after_finished.filter(|_| !job.metadata.is_terminating())?;
    Some(finished_at(job).filter(|at| *at != 0)?.saturating_add(ttl))
}

impl FinishedJobs {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<FinishedJobs> {
        let this = Arc::new(FinishedJobs { context: context.clone(), queue: WorkQueue::new(Duration::ZERO) });
        this.queue_if(&context.jobs, |job| expiry(job).is_some());
        this
    }
}

queued!(FinishedJobs, "TTL after finished");

impl Controller for FinishedJobs {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(job) = self.context.jobs.get(key) else { return Ok(None) };
        let Some(expiry) = expiry(&job) else { return Ok(None) };
        let left = expiry.saturating_sub(now_seconds());
        if left > 0 {
            return Ok(Some(Duration::from_secs(left.unsigned_abs())));
        }
        let meta = &job.metadata;
        // The resource version protects a Job whose time was just extended.
        let options = json!({"propagationPolicy": "Foreground", "preconditions": control::guard(meta)});
        control::ignore_gone(self.context.client.delete(&Gvr::JOBS, &meta.namespace, &meta.name, &options).await)?;
        Ok(None)
    }
}
