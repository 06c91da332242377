//! Protects VolumeAttributesClasses that claims or volumes refer to from removal.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::informer::{Index, Informer};
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, Keyed};

use super::informers::StorageInformers;
use super::protection::protect;
use crate::context::ControllerContext;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::{PartialObject, Volume, VolumeClaim};

const FINALIZER: &str = "kubernetes.io/vac-protection";

/// The controller. Its keys are names of classes.
pub(super) struct AttributesClassProtection {
    context: Arc<ControllerContext>,
    classes: Arc<Informer<PartialObject>>,
    claims_by_class: Arc<Index<Key, VolumeClaim>>,
    volumes_by_class: Arc<Index<Key, Volume>>,
    queue: WorkQueue,
}

fn keys<const N: usize>(names: [&Option<String>; N]) -> Vec<Key> {
    names.into_iter().flatten().filter(|name| !name.is_empty()).map(|name| name.as_str().into()).collect()
}

/// A claim uses the class that it wants, the one that it has, and the one of a change in progress.
fn classes_of_claim(claim: &VolumeClaim) -> Vec<Key> {
    keys([
        &claim.spec.volume_attributes_class_name,
        &claim.status.current_volume_attributes_class_name,
        &claim.status.modify_volume_status.target_volume_attributes_class_name,
    ])
}

fn classes_of_volume(volume: &Volume) -> Vec<Key> {
    keys([&volume.spec.volume_attributes_class_name])
}

impl AttributesClassProtection {
    pub(super) fn new(storage: &Arc<StorageInformers>) -> Arc<AttributesClassProtection> {
        let this = Arc::new(AttributesClassProtection {
            context: storage.context.clone(),
            classes: storage.context.watch(Gvr::ATTRIBUTES_CLASSES),
            claims_by_class: storage.claims.index_many(classes_of_claim),
            volumes_by_class: storage.volumes.index_many(classes_of_volume),
            queue: WorkQueue::new(Duration::ZERO),
        });
        this.on_change(&this.classes, |this, delta| this.queue.add(delta.latest().metadata.name.clone()));
        this.follow(&storage.claims, classes_of_claim);
        this.follow(&storage.volumes, classes_of_volume);
        this
    }

    /// Queues the classes that a changed object may not use any more.
    fn follow<T: Keyed>(self: &Arc<Self>, users: &Informer<T>, classes: fn(&T) -> Vec<Key>) {
        self.on_change(users, move |this, delta| {
            delta.old.iter().flat_map(|old| classes(old)).for_each(|class| this.queue.add(class));
        });
    }
}

queued!(AttributesClassProtection, "volume attributes class protection");

impl Controller for AttributesClassProtection {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(class) = self.classes.get(key) else { return Ok(None) };
        let is_used = self.claims_by_class.count(key) + self.volumes_by_class.count(key) > 0;
        protect(self.context.api(&Gvr::ATTRIBUTES_CLASSES), &class.metadata, FINALIZER, is_used).await
    }
}
