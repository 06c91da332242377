//! Informers and indexes that the storage controllers share, and the keys of their queues.

use std::sync::Arc;

use kelson_wire::kube::Gvr;
use kelson_wire::kube::informer::{Index, Informer};
use kelson_wire::kube::work_queue::Key;

use crate::context::ControllerContext;
use crate::view::{CsiDriver, Pod, StorageClass, Volume, VolumeAttachment, VolumeClaim};

/// Informers of the storage controllers.
#[derive(Clone)]
pub(crate) struct StorageInformers {
    pub context: Arc<ControllerContext>,
    pub claims: Arc<Informer<VolumeClaim>>,
    /// Claims without a volume.
    pub unbound_claims: Arc<Index<(), VolumeClaim>>,
    pub volumes: Arc<Informer<Volume>>,
    /// Volumes by the key of the claim that they refer to.
    pub volumes_by_claim: Arc<Index<Key, Volume>>,
    pub classes: Arc<Informer<StorageClass>>,
    pub attachments: Arc<Informer<VolumeAttachment>>,
    pub attachments_by_volume: Arc<Index<Arc<str>, VolumeAttachment>>,
    pub attachments_by_node: Arc<Index<Arc<str>, VolumeAttachment>>,
    pub drivers: Arc<Informer<CsiDriver>>,
    /// Pods by the key of each claim that they use.
    pub pods_by_claim: Arc<Index<Key, Pod>>,
}

impl StorageInformers {
    /// Registers the informers and their indexes.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<StorageInformers> {
        let claims = context.volume_claims.clone();
        let volumes = context.watch::<Volume>(Gvr::VOLUMES);
        let attachments = context.watch::<VolumeAttachment>(Gvr::VOLUME_ATTACHMENTS);
        Arc::new(StorageInformers {
            context: context.clone(),
            unbound_claims: claims.index(|claim| claim.spec.volume_name.is_empty().then_some(())),
            claims,
            volumes_by_claim: volumes.index(|volume| volume.claim_key().map(Key::from)),
            volumes,
            classes: context.watch(Gvr::STORAGE_CLASSES),
            attachments_by_volume: attachments
                .index(|attachment| Some(Arc::from(attachment.spec.source.persistent_volume_name.as_str()))),
            attachments_by_node: attachments.index(|attachment| Some(Arc::from(attachment.spec.node_name.as_str()))),
            attachments,
            drivers: context.watch(Gvr::CSI_DRIVERS),
            pods_by_claim: context.pods.index_many(|pod| pod.claim_keys()),
        })
    }

    /// Returns the class of claims that name none: the newest default class.
    pub(super) fn default_class(&self) -> Option<Arc<StorageClass>> {
        let classes = self.classes.all().into_iter().filter(|class| class.is_default());
        // The older one of two classes of the same time has the later name.
        classes.max_by(|one, other| {
            let key = |class: &StorageClass| class.metadata.creation_timestamp.clone();
            key(one).cmp(&key(other)).then(other.metadata.name.cmp(&one.metadata.name))
        })
    }
}

/// Whether a key is that of a claim. Volumes are not in a namespace.
pub(super) fn is_claim(key: &str) -> bool {
    key.contains('/')
}
