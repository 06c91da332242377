//! Reports claims that ask for more than their volume has. A component of the CSI driver resizes the volume.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::Gvr;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use serde_json::json;

use super::informers::StorageInformers;
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;
use crate::view::{Migration, VolumeClaim};

/// Annotation of a claim with an in-tree volume. The CSI driver resizes the volume only if this names it.
const RESIZER: &str = "volume.kubernetes.io/storage-resizer";

/// The expansion controller. Its keys are those of claims.
pub(super) struct Expansion {
    storage: Arc<StorageInformers>,
    queue: WorkQueue,
    events: Events,
}

/// Returns whether a bound claim wants a larger volume.
pub(super) fn wants_more(claim: &VolumeClaim) -> bool {
    let has = claim.status.capacity.get("storage").and_then(|text| kelson_wire::kube::quantity::units(text));
    claim.status.phase == "Bound" && has.is_some_and(|has| claim.requested() > has)
}

impl Expansion {
    pub(super) fn new(storage: &Arc<StorageInformers>) -> Arc<Expansion> {
        let this = Arc::new(Expansion {
            storage: storage.clone(),
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&storage.context.client, "volume_expand"),
        });
        this.on_change(&storage.claims, |this, delta| {
            let Some(new) = delta.new.as_ref().filter(|new| wants_more(new)) else { return };
            if delta.old.as_ref().is_none_or(|old| new.requested() > old.requested() || !wants_more(old)) {
                this.queue.add(new.metadata.key().into());
            }
        });
        this
    }
}

queued!(Expansion, "volume expansion");

impl Controller for Expansion {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(claim) = self.storage.claims.get(key).filter(|claim| wants_more(claim)) else { return Ok(None) };
        let meta = &claim.metadata;
        let volume = self.storage.volumes.get(&claim.spec.volume_name).filter(|volume| volume.is_for(meta));
        let volume = volume.ok_or_else(|| Error::Pending(format!("no volume is bound to the claim {key}")))?;
        let message = match volume.spec.in_tree.as_ref().and_then(|source| source.migration()) {
            Some(Migration { plugin, driver }) => {
                // The controller's default role may write only the status, which also accepts annotations.
                let mut metadata = control::guard(meta);
                metadata.annotations_mut().insert(RESIZER, driver);
                let patch = json!({"metadata": metadata});
                self.storage.context.api(&Gvr::VOLUME_CLAIMS).patch_status(meta, &patch).await?;
                format!("CSI migration enabled for {plugin}; waiting for external resizer to expand the pvc")
            }
            None => "waiting for an external controller to expand this PVC".into(),
        };
        self.events.normal(&Gvr::VOLUME_CLAIMS, meta, "ExternalExpanding", &message);
        Ok(None)
    }
}
