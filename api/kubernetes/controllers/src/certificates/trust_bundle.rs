//! Publishes the authority of the API server's certificate as the only ClusterTrustBundle of its signer.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use kelson_objects::json_view;
use kelson_wire::keyed;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{ApiError, Gvr, ObjectMeta};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use crate::context::ControllerContext;
use crate::controller::{Controller, queued};
use crate::error::Error;

const SIGNER: &str = "kubernetes.io/kube-apiserver-serving";
/// Bytes of the hash of the certificates in the name of the bundle.
const NAME_HASH: usize = 12;
/// Time between attempts on an API server that lacks the resource or the role.
const UNSERVED_RETRY: Duration = Duration::from_secs(60);

#[json_view]
struct TrustBundle {
    metadata: ObjectMeta,
    spec: Value,
}

keyed!(TrustBundle);

/// The controller. Its only key is the name of the bundle.
pub(crate) struct TrustBundlePublisher {
    context: Arc<ControllerContext>,
    bundles: Arc<Informer<TrustBundle>>,
    queue: WorkQueue,
}

impl TrustBundlePublisher {
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<TrustBundlePublisher> {
        let selector = format!("spec.signerName={SIGNER}");
        let this = Arc::new(TrustBundlePublisher {
            context: context.clone(),
            bundles: context.watch_selected(context.features.served(Gvr::TRUST_BUNDLES), &selector),
            queue: WorkQueue::new(Duration::ZERO),
        });
        let mut name = format!("{}:", SIGNER.replace('/', ":"));
        for byte in &digest(&SHA256, context.config.root_ca_pem.as_bytes()).as_ref()[..NAME_HASH] {
            let _ = write!(name, "{byte:02x}");
        }
        let key = Key::from(name);
        this.queue.add(key.clone());
        this.on_change(&this.bundles, move |this, _| this.queue.add(key.clone()));
        this
    }
}

queued!(TrustBundlePublisher, "trust bundle publisher");

impl Controller for TrustBundlePublisher {
    async fn sync(&self, name: &Key) -> Result<Option<Duration>, Error> {
        let gvr = &self.context.features.served(Gvr::TRUST_BUNDLES);
        let spec = json!({"signerName": SIGNER, "trustBundle": self.context.config.root_ca_pem});
        let (own, others): (Vec<_>, Vec<_>) =
            self.bundles.all().into_iter().partition(|one| one.metadata.name == *name);
        match own.first() {
            Some(bundle) if bundle.spec == spec => {}
            Some(bundle) => {
                let new = json!({"metadata": bundle.metadata, "spec": spec});
                self.context.api(gvr).update(&bundle.metadata, "", &new).await?;
            }
            None => {
                let bundle = json!({"metadata": {"name": name}, "spec": spec});
                match self.context.api(gvr).create("", &bundle).await {
                    Err(ApiError::Status { code: 403 | 404, message, .. }) => {
                        tracing::debug!(%message, "trust bundle not published");
                        return Ok(Some(UNSERVED_RETRY));
                    }
                    created => created?,
                };
            }
        }
        for other in others.iter().filter(|other| !other.metadata.is_terminating()) {
            self.context.api(gvr).delete(&other.metadata).await?;
        }
        Ok(None)
    }
}
