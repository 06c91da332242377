//! Attach and detach: each disk is attached to the nodes on which pods use it.
//!
//! A CSI volume, migrated or not, gets a VolumeAttachment. The driver attaches it and sets `status.attached`. This
//! controller then lists it in the status of the node, for which the kubelet waits. iSCSI and Fibre Channel volumes are
//! only listed. A disk with exclusive access is never attached to two nodes.
//!
//! All work starts from a disk, so an attachment whose disk cannot be identified is left alone.

mod disks;
mod node_status;
mod plan;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kelson_wire::clock::Instant;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Delta, Gvr};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use serde_json::json;

use super::informers::StorageInformers;
use super::simulated;
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;
use crate::view::{CsiId, Disk, Node, Pod, VolumeAttachment};
use disks::{DiskIndex, NodeUsers, Users};
use node_status::{PendingStatus, lists};
use plan::Holders;

/// Time between two checks of a disk that waits.
const RECHECK: Duration = Duration::from_secs(15);
/// Prefix of the keys of nodes.
const NODE_KEY: &str = "node ";

/// The attach and detach controller. Its keys are the unique names of disks, and names of nodes after [`NODE_KEY`].
pub(crate) struct Attachments {
    storage: Arc<StorageInformers>,
    disks: DiskIndex,
    queue: WorkQueue,
    events: Events,
    /// By disk. This includes attachments that the caches do not show yet.
    holders: Mutex<FxHashMap<Key, Holders>>,
    /// By disk, the Nodes that were deleted while they had it mounted. Their machines may still write to it.
    deleted_nodes: Mutex<FxHashMap<Key, BTreeSet<Key>>>,
    status: PendingStatus,
}

impl Attachments {
    pub(crate) fn new(storage: &Arc<StorageInformers>) -> Arc<Attachments> {
        let this = Arc::new(Attachments {
            storage: storage.clone(),
            disks: DiskIndex::new(storage),
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&storage.context.client, "attachdetach-controller"),
            holders: Mutex::default(),
            deleted_nodes: Mutex::default(),
            status: PendingStatus::default(),
        });
        this.on_change(&storage.context.pods, |this, delta| {
            let pod = delta.latest();
            let needs_volumes = |pod: &Option<Arc<Pod>>| pod.as_deref().is_some_and(Pod::needs_volumes);
            if pod.volumes.is_some() && needs_volumes(&delta.old) != needs_volumes(&delta.new) {
                this.queue_disks(this.disks.of_pod(pod));
            }
        });
        this.on_change(&storage.claims, |this, delta| {
            this.queue_disks(this.disks.of_volume(&delta.latest().spec.volume_name));
        });
        this.on_change(&storage.volumes, |this, delta| {
            this.queue_disks(delta.old.iter().chain(&delta.new).filter_map(|volume| Some(volume.disk()?.unique_name)));
        });
        this.on_change(&storage.drivers, |this, delta| {
            this.queue_disks(this.disks.of_driver(&delta.latest().metadata.name));
        });
        this.on_change(&storage.attachments, |this, delta| {
            this.queue_disks(this.disks.of_attachment(delta.latest()));
            if let (Some(old), Some(new)) = (&delta.old, &delta.new) {
                this.attachment_changed(old, new);
            }
        });
        this.on_change(&storage.context.nodes, Self::node_changed);
        this
    }

    fn queue_disks(&self, disks: impl IntoIterator<Item = Key>) {
        disks.into_iter().for_each(|disk| self.queue.add(disk));
    }

    fn node_changed(&self, delta: &Delta<Node>) {
        let node = delta.latest();
        let name = &node.metadata.name;
        let mut affected: Vec<&str> =
            delta.old.iter().chain(&delta.new).flat_map(|node| disks::reported_by(node)).collect();
        match (&delta.old, &delta.new) {
            (Some(old), Some(new)) => {
                let state = |node: &Node, disk: &str| (lists(node, disk), plan::is_mounted(node, disk, false));
                affected.retain(|disk| state(old, disk) != state(new, disk));
            }
            (None, _) => {
                let pods = self.storage.context.pods_by_node.get(&name.to_string());
                self.queue_disks(pods.iter().flat_map(|pod| self.disks.of_pod(pod)));
            }
            (_, None) => {
                self.status.forget(name);
                for disk in affected.iter().filter(|disk| self.holds_data(disk) && plan::is_mounted(node, disk, false))
                {
                    self.deleted_nodes.lock().entry(Key::from(*disk)).or_default().insert(name.clone());
                }
            }
        }
        self.queue_disks(affected.into_iter().filter(|disk| Disk::is_managed(disk)).map(Key::from));
    }

    /// Whether a disk is one of this controller's, and is not simulated.
    fn holds_data(&self, disk: &str) -> bool {
        let config = &self.storage.context.config;
        Disk::is_managed(disk) && !CsiId::of(disk).is_some_and(|id| simulated::stands_in_for(config, id.driver))
    }

    fn attachment_changed(&self, old: &VolumeAttachment, new: &VolumeAttachment) {
        let failure = new.status.attach_error.as_ref().filter(|_| new.status.attach_error != old.status.attach_error);
        if old.status.attached || !new.status.attached && failure.is_none() {
            return;
        }
        let Some(disk) = self.disks.of_attachment(new) else { return };
        if let Some(users) = self.disks.users(&disk).get(new.spec.node_name.as_str()) {
            self.announce(users, failure.filter(|_| !new.status.attached).map(|failure| failure.message.as_str()));
        }
    }

    /// Records the success or failure of an attachment as Events of the pods that wait for it.
    fn announce(&self, users: &NodeUsers, failure: Option<&str>) {
        let name = &users.disk.name;
        for pod in &users.pods {
            if let Some(failure) = failure {
                let message = format!("AttachVolume.Attach failed for volume {name:?} : {failure}");
                self.events.warning(&Gvr::PODS, &pod.metadata, "FailedAttachVolume", &message);
            } else {
                let message = format!("AttachVolume.Attach succeeded for volume {name:?}");
                self.events.normal(&Gvr::PODS, &pod.metadata, "SuccessfulAttachVolume", &message);
            }
        }
    }

    fn report_blocked(&self, blocked: &NodeUsers, users: &Users, holders: &Holders) {
        let (title, outlook) = match self.storage.context.features.reports_multi_attach() {
            true => ("Multi-Attach error", " and can't be attached to another"),
            false => ("Waiting for detach", ", waiting on detach before it can be attached to another node"),
        };
        for pod in &blocked.pods {
            let others = holders.0.keys().filter_map(|node| users.get(node)).flat_map(|users| &users.pods);
            // An Event must not reveal the pods of other namespaces.
            let neighbors = others.filter(|other| other.metadata.namespace == pod.metadata.namespace);
            let mut names: Vec<&str> = neighbors.map(|other| &*other.metadata.name).collect();
            names.sort_unstable();
            let reason = if names.is_empty() {
                format!("Volume is already exclusively attached to one node{outlook}")
            } else {
                format!("Volume is already used by pod(s) {}", names.join(", "))
            };
            let message = format!("{title} for volume {:?} {reason}", blocked.disk.name);
            self.events.warning(&Gvr::PODS, &pod.metadata, "FailedAttachVolume", &message);
        }
    }

    fn set_listed(&self, disk: &Key, node: &str, is_listed: bool) {
        if self.storage.context.nodes.get(node).is_some_and(|node| self.status.set(&node, disk, is_listed)) {
            self.queue.add(format!("{NODE_KEY}{node}").into());
        }
    }

    async fn write_status(&self, name: &str) -> Result<(), Error> {
        let context = &self.storage.context;
        let Some(node) = context.nodes.get(name) else {
            self.status.forget(name);
            return Ok(());
        };
        let Some(volumes) = self.status.apply(&node) else { return Ok(()) };
        let status = json!({"volumesAttached": Some(volumes).filter(|volumes| !volumes.is_empty())});
        control::or_absent(context.api(&Gvr::NODES).set_status_if_unchanged(&node.metadata, status).await)
    }

    async fn attach(&self, users: &NodeUsers, node: &str) -> Result<(), Error> {
        let disk = &users.disk;
        let Some(id) = CsiId::of(&disk.unique_name) else {
            self.set_listed(&disk.unique_name, node, true);
            self.announce(users, None);
            return Ok(());
        };
        let source = match &disk.inline_spec {
            Some(spec) => json!({"inlineVolumeSpec": spec}),
            None => json!({"persistentVolumeName": disk.name}),
        };
        let body = json!({
            "apiVersion": Gvr::VOLUME_ATTACHMENTS.api_version(), "kind": Gvr::VOLUME_ATTACHMENTS.kind,
            "metadata": {"name": id.attachment_name(node)},
            "spec": {"attacher": id.driver, "nodeName": node, "source": source},
        });
        match self.storage.context.api(&Gvr::VOLUME_ATTACHMENTS).create("", &body).await {
            Err(error) if !error.is_already_exists() => Err(error.into()),
            _ => Ok(()),
        }
    }

    fn is_attachable(&self, disk: &str) -> bool {
        let driver = CsiId::of(disk).and_then(|id| self.storage.drivers.get(id.driver));
        driver.is_none_or(|driver| driver.spec.attach_required != Some(false))
    }

    /// Returns the VolumeAttachment of a disk and a node. The API server confirms the absence of an expected one.
    async fn attachment(
        &self,
        disk: &str,
        node: &str,
        is_expected: bool,
    ) -> Result<Option<Arc<VolumeAttachment>>, Error> {
        let Some(name) = CsiId::of(disk).map(|id| id.attachment_name(node)) else { return Ok(None) };
        match self.storage.attachments.get(&name) {
            None if is_expected => {
                let api = self.storage.context.api(&Gvr::VOLUME_ATTACHMENTS);
                Ok(api.get_live::<VolumeAttachment>("", &name).await?.map(Arc::new))
            }
            cached => Ok(cached),
        }
    }

    /// Updates the status of a node that may have a disk, and detaches the disk once the node is done with it.
    async fn sync_holder(&self, disk: &Key, name: &Key, has_users: bool, holders: &mut Holders) -> Result<(), Error> {
        let context = &self.storage.context;
        let node = context.nodes.get(name);
        let is_listed = node.as_ref().is_some_and(|node| lists(node, disk));
        let is_expected = is_listed || holders.0.contains_key(name);
        let attachment = self.attachment(disk, name, is_expected).await?;
        let is_holder = if CsiId::of(disk).is_some() { attachment.is_some() } else { is_expected };
        if !is_holder {
            holders.0.remove(name);
            self.set_listed(disk, name, false);
            return Ok(());
        }

        let is_referenced =
            |attachment: &VolumeAttachment| self.is_attachable(disk) && self.disks.is_referenced(attachment);
        let is_needed = has_users || attachment.as_deref().is_some_and(is_referenced);
        let is_overdue = holders.observe(name, is_needed, Instant::now()) && context.config.force_detach_on_timeout;
        let is_mounted = match &node {
            Some(node) => plan::is_mounted(node, disk, is_overdue),
            None => !is_overdue && self.deleted_nodes.lock().get(disk).is_some_and(|nodes| nodes.contains(name)),
        };
        let stays = is_needed || is_mounted;
        let is_detaching = attachment.as_ref().is_some_and(|attachment| attachment.metadata.is_terminating());
        let is_attached = attachment.as_ref().is_none_or(|attachment| attachment.status.attached);
        self.set_listed(disk, name, stays && is_attached && !is_detaching);
        if stays || is_detaching || is_listed {
            return Ok(());
        }

        // A kubelet lists a volume as in use before it checks that it is attached, so one of the two sees the other.
        let live: Option<Node> = context.api(&Gvr::NODES).get_live("", name).await?;
        if live.is_some_and(|node| lists(&node, disk) || plan::is_mounted(&node, disk, is_overdue)) {
            return Ok(());
        }
        if let Some(attachment) = attachment {
            return context.api(&Gvr::VOLUME_ATTACHMENTS).delete(&attachment.metadata).await;
        }
        holders.0.remove(name);
        Ok(())
    }

    async fn sync_disk(&self, disk: &Key, holders: &mut Holders) -> Result<Option<Duration>, Error> {
        let users = if self.is_attachable(disk) { self.disks.users(disk) } else { Users::new() };
        let mut nodes = self.disks.reporting_nodes(disk);
        nodes.extend(holders.0.keys().chain(users.keys()).cloned());
        let mut foreign = BTreeSet::new();
        for attachment in self.disks.attachments(disk) {
            let group = if disks::is_attachment_of(&attachment, disk) { &mut nodes } else { &mut foreign };
            group.insert(Key::from(attachment.spec.node_name.as_str()));
        }
        for node in &nodes {
            self.sync_holder(disk, node, users.contains_key(node), holders).await?;
        }

        let plan = plan::plan(&users, holders, &foreign);
        for node in &plan.attach {
            // A request that fails may still have created the attachment.
            holders.0.insert(node.clone(), None);
            self.attach(&users[node], node).await?;
        }
        for node in &plan.blocked {
            self.report_blocked(&users[node], &users, holders);
        }
        let waits = !plan.blocked.is_empty() || holders.0.keys().any(|node| !users.contains_key(node));
        Ok(waits.then_some(RECHECK))
    }

    fn remember(&self, disk: &Key, holders: Holders) {
        let mut deleted_nodes = self.deleted_nodes.lock();
        if holders.0.is_empty() {
            deleted_nodes.remove(disk);
            self.holders.lock().remove(disk);
            return;
        }
        if let Some(nodes) = deleted_nodes.get_mut(disk) {
            nodes.retain(|node| holders.0.contains_key(node));
        }
        self.holders.lock().insert(disk.clone(), holders);
    }
}

queued!(Attachments, "volume attachment");

impl Controller for Attachments {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        if let Some(node) = key.strip_prefix(NODE_KEY) {
            return self.write_status(node).await.map(|()| None);
        }
        let mut holders = self.holders.lock().get(key).cloned().unwrap_or_default();
        let outcome = self.sync_disk(key, &mut holders).await;
        self.remember(key, holders);
        outcome
    }
}
