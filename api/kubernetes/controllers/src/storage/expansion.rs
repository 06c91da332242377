//! Reports claims that ask for more than their volume has. A component of the CSI driver resizes the volume.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::Gvr;
use kelson_wire::kube::work_queue::{Key, WorkQueue};

use super::informers::StorageInformers;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;
use crate::view::VolumeClaim;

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
            let (Some(old), Some(new)) = (&delta.old, &delta.new) else { return };
            if new.requested() > old.requested() && wants_more(new) {
                this.queue.add(new.metadata.key().into());
            }
        });
        this
    }
}

queued!(Expansion, "volume expansion");

impl Controller for Expansion {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        if let Some(claim) = self.storage.claims.get(key).filter(|claim| wants_more(claim)) {
            let message = "waiting for an external controller to expand this PVC";
            self.events.normal(&Gvr::VOLUME_CLAIMS, &claim.metadata, "ExternalExpanding", message);
        }
        Ok(None)
    }
}
