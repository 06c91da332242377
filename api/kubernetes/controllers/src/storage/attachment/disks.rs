//! Finds the pods, nodes and VolumeAttachments of a disk in the caches, and the disks of these objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelson_wire::kube::informer::Index;
use kelson_wire::kube::work_queue::Key;

use crate::storage::informers::StorageInformers;
use crate::view::{CsiId, Disk, Node, Pod, Volume, VolumeAttachment};

/// The pods of one node that use a disk, and the disk as one of them describes it.
pub(super) struct NodeUsers {
    pub disk: Disk,
    pub pods: Vec<Arc<Pod>>,
}

/// The users of a disk by node.
pub(super) type Users = BTreeMap<Key, NodeUsers>;

/// Indexes by the unique name of a disk.
pub(super) struct DiskIndex {
    storage: Arc<StorageInformers>,
    volumes: Arc<Index<Key, Volume>>,
    inline_users: Arc<Index<Key, Pod>>,
    inline_attachments: Arc<Index<Key, VolumeAttachment>>,
    reporting_nodes: Arc<Index<Key, Node>>,
}

fn inline_disks(pod: &Pod) -> impl Iterator<Item = &Disk> {
    pod.volumes.iter().flat_map(|volumes| &volumes.inline)
}

fn inline_name(attachment: &VolumeAttachment) -> Option<Key> {
    Some(attachment.spec.source.inline_volume_spec.as_ref()?.csi.as_ref()?.unique_name())
}

/// Returns the disks that a node reports as attached or in use.
pub(super) fn reported_by(node: &Node) -> impl Iterator<Item = &str> {
    node.volumes_attached.iter().map(|volume| &volume.name).chain(&node.volumes_in_use).map(String::as_str)
}

/// Whether an attachment has the name that a controller gives it for this disk. Others were created by someone else.
pub(super) fn is_attachment_of(attachment: &VolumeAttachment, disk: &str) -> bool {
    CsiId::of(disk).is_some_and(|id| id.attachment_name(&attachment.spec.node_name) == *attachment.metadata.name)
}

impl DiskIndex {
    pub(super) fn new(storage: &Arc<StorageInformers>) -> DiskIndex {
        let context = &storage.context;
        DiskIndex {
            storage: storage.clone(),
            volumes: storage.volumes.index(|volume| Some(volume.disk()?.unique_name)),
            inline_users: context
                .pods
                .index_many(|pod| inline_disks(pod).map(|disk| disk.unique_name.clone()).collect()),
            inline_attachments: storage.attachments.index(inline_name),
            reporting_nodes: context.nodes.index_many(|node| reported_by(node).map(Key::from).collect()),
        }
    }

    pub(super) fn of_volume(&self, name: &str) -> Option<Key> {
        Some(self.storage.volumes.get(name)?.disk()?.unique_name)
    }

    pub(super) fn of_pod(&self, pod: &Pod) -> Vec<Key> {
        let claims = pod.claim_keys().into_iter().filter_map(|key| self.storage.claims.get(&key));
        let persistent = claims.filter_map(|claim| self.of_volume(&claim.spec.volume_name));
        persistent.chain(inline_disks(pod).map(|disk| disk.unique_name.clone())).collect()
    }

    pub(super) fn of_driver(&self, driver: &str) -> Vec<Key> {
        let all = self.volumes.groups().into_iter().chain(self.inline_users.groups());
        all.filter(|disk| CsiId::of(disk).is_some_and(|id| id.driver == driver)).collect()
    }

    /// Returns the disk of an attachment. If its PersistentVolume is gone, its node may still tell.
    pub(super) fn of_attachment(&self, attachment: &VolumeAttachment) -> Option<Key> {
        let spec = &attachment.spec;
        inline_name(attachment).or_else(|| self.of_volume(&spec.source.persistent_volume_name)).or_else(|| {
            let node = self.storage.context.nodes.get(&spec.node_name)?;
            let pods = self.storage.context.pods_by_node.get(&spec.node_name);
            let needed = pods.iter().flat_map(|pod| self.of_pod(pod));
            reported_by(&node).map(Key::from).chain(needed).find(|disk| is_attachment_of(attachment, disk))
        })
    }

    /// Returns the attachments whose source is this disk, whoever has created them.
    pub(super) fn attachments(&self, disk: &str) -> Vec<Arc<VolumeAttachment>> {
        let volumes = self.volumes.get(disk).into_iter();
        let persistent = volumes.flat_map(|volume| self.storage.attachments_by_volume.get(&*volume.metadata.name));
        persistent.chain(self.inline_attachments.get(disk)).collect()
    }

    /// Returns the nodes that report a disk as attached or in use.
    pub(super) fn reporting_nodes(&self, disk: &str) -> BTreeSet<Key> {
        self.reporting_nodes.get(disk).iter().map(|node| node.metadata.name.clone()).collect()
    }

    pub(super) fn users(&self, unique_name: &str) -> Users {
        let mut users = Users::new();
        let mut add = |pod: &Arc<Pod>, disk: &Disk| {
            if pod.needs_volumes() {
                let first = || NodeUsers { disk: disk.clone(), pods: Vec::new() };
                users.entry(pod.node.as_str().into()).or_insert_with(first).pods.push(pod.clone());
            }
        };
        for volume in self.volumes.get(unique_name) {
            if let Some((key, disk)) = volume.claim_key().zip(volume.disk())
                && let Some(claim) = self.storage.claims.get(&key)
                && *claim.spec.volume_name == *volume.metadata.name
                && volume.is_for(&claim.metadata)
            {
                self.storage.pods_by_claim.get(&*key).iter().for_each(|pod| add(pod, &disk));
            }
        }
        for pod in self.inline_users.get(unique_name) {
            if let Some(disk) = inline_disks(&pod).find(|disk| *disk.unique_name == *unique_name) {
                add(&pod, disk);
            }
        }
        users
    }

    /// Whether a pod on the node of an attachment refers to its PersistentVolume. Unlike [`DiskIndex::users`], this
    /// also holds if the claim or the volume has disappeared under the pod.
    pub(super) fn is_referenced(&self, attachment: &VolumeAttachment) -> bool {
        let volume = &attachment.spec.source.persistent_volume_name;
        let reserved_for = self.storage.volumes.get(volume).and_then(|volume| volume.claim_key());
        let leads_to_volume = |key: Key| match self.storage.claims.get(&key) {
            Some(claim) => !volume.is_empty() && claim.spec.volume_name == *volume,
            None => reserved_for.as_deref() == Some(&*key),
        };
        let pods = self.storage.context.pods_by_node.get(&attachment.spec.node_name);
        pods.iter().filter(|pod| pod.needs_volumes()).flat_map(|pod| pod.claim_keys()).any(leads_to_volume)
    }
}
