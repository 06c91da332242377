//! Deletes old PodCertificateRequests, whatever their outcome. A kubelet that still needs a certificate asks again.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::clock;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, timestamp};

use crate::context::ControllerContext;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::PartialObject;

/// The controller.
pub(crate) struct PodRequestCleaner {
    context: Arc<ControllerContext>,
    requests: Arc<Informer<PartialObject>>,
    queue: WorkQueue,
}

impl PodRequestCleaner {
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<PodRequestCleaner> {
        let requests = context.watch(context.features.served(Gvr::POD_CERTIFICATE_REQUESTS));
        let queue = WorkQueue::new(Duration::ZERO);
        let this = Arc::new(PodRequestCleaner { context: context.clone(), requests, queue });
        this.on_change(&this.requests, |this, delta| this.queue.add(delta.latest().metadata.key().into()));
        this
    }
}

queued!(PodRequestCleaner, "pod certificate request cleaner");

impl Controller for PodRequestCleaner {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(request) = self.requests.get(key).filter(|one| !one.metadata.is_terminating()) else {
            return Ok(None);
        };
        let created = request.metadata.creation_timestamp.as_deref().and_then(timestamp::parse);
        let age = created.map(clock::since).unwrap_or_default();
        let lifetime = self.context.config.pod_certificate_request_lifetime;
        if age < lifetime {
            return Ok(Some(lifetime - age));
        }
        let gvr = self.context.features.served(Gvr::POD_CERTIFICATE_REQUESTS);
        self.context.api(&gvr).delete(&request.metadata).await.map(|()| None)
    }
}
