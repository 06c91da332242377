//! Attach and detach: each volume of a CSI driver has a VolumeAttachment for each node on which pods use it.
//!
//! The driver attaches the volume and sets `status.attached`. This controller then reports it in the status of the
//! node, for which the kubelet waits. A volume with exclusive access is never attached to two nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kelson_common::sort;
use kelson_wire::clock::Instant;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, PatchKind};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use rustc_hash::FxHashMap;
use serde::de::IgnoredAny;
use serde_json::json;

use super::informers::StorageInformers;
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;
use crate::view::{AttachedVolume, Node, Pod, Volume, VolumeAttachment, is_true};

/// Time without pods after which a volume is detached from a node that is not ready and may still have it mounted.
const MAX_WAIT_FOR_UNMOUNT: Duration = Duration::from_secs(6 * 60);
/// Time between two checks whether a volume is unmounted.
const RECHECK: Duration = Duration::from_secs(15);
/// Taint of nodes that are known to be off.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// Prefix of the keys of nodes. Other keys are names of volumes.
const NODE_KEY: &str = "node ";

/// Whether a volume can be detached from a node.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mount {
    /// Not mounted, or the node does not exist any more.
    Free,
    Mounted,
}

/// Pods by the node on which they use a volume.
type Users = BTreeMap<Arc<str>, Vec<Arc<Pod>>>;

#[derive(Debug, Default)]
struct Plan {
    attach: Vec<Arc<str>>,
    detach: Vec<Arc<VolumeAttachment>>,
    /// Nodes that wait because another node has exclusive access.
    blocked: Vec<Arc<str>>,
    /// Whether an attachment waits until its node has unmounted the volume.
    waits: bool,
}

/// Compares the nodes that need a volume with its attachments.
fn plan(users: &Users, attachments: &[Arc<VolumeAttachment>], is_shared: bool, mount: impl Fn(&str) -> Mount) -> Plan {
    let mut plan = Plan::default();
    for attachment in attachments.iter().filter(|one| !users.contains_key(one.spec.node_name.as_str())) {
        if attachment.metadata.is_terminating() {
            continue;
        }
        match mount(&attachment.spec.node_name) {
            Mount::Free => plan.detach.push(attachment.clone()),
            Mount::Mounted => plan.waits = true,
        }
    }
    let mut is_taken = !attachments.is_empty();
    for node in users.keys() {
        if attachments.iter().any(|one| *one.spec.node_name == **node) {
            continue;
        }
        if is_taken && !is_shared {
            plan.blocked.push(node.clone());
        } else {
            plan.attach.push(node.clone());
            is_taken = true;
        }
    }
    plan
}

/// Whether several nodes can use a volume at a time.
fn is_shared(volume: &Volume) -> bool {
    let modes = &volume.spec.access_modes;
    modes.is_empty() || modes.iter().any(|mode| mode == "ReadWriteMany" || mode == "ReadOnlyMany")
}

/// Returns whether a node can still use a volume. `is_overdue`: no pod has needed it for [`MAX_WAIT_FOR_UNMOUNT`].
fn mount_on(node: Option<&Node>, volume: &str, is_overdue: bool) -> Mount {
    let Some(node) = node else { return Mount::Free };
    let is_off = node.spec.taints.iter().any(|taint| taint.key == OUT_OF_SERVICE);
    let is_lost = is_overdue && !is_true(&node.conditions, "Ready");
    let is_mounted = node.volumes_in_use.iter().any(|name| name == volume);
    if is_mounted && !is_off && !is_lost { Mount::Mounted } else { Mount::Free }
}

/// What the controller knows about a volume beyond its caches.
#[derive(Clone, Debug, Default, PartialEq)]
struct Progress {
    /// Time since which no pod needs the volume, for each such node with an attachment.
    unneeded_since: BTreeMap<String, Instant>,
    /// Nodes whose status must not list the volume, because its attachment is about to be deleted.
    leaving: BTreeSet<String>,
    /// Attachment of a volume with exclusive access that was requested, and is not in the cache yet.
    requested: Option<String>,
}

impl Progress {
    fn observe(&mut self, users: &Users, attachments: &[Arc<VolumeAttachment>], now: Instant) {
        let nodes = attachments.iter().map(|one| &one.spec.node_name).filter(|node| !users.contains_key(node.as_str()));
        let since = |node: &String| (node.clone(), self.unneeded_since.get(node).copied().unwrap_or(now));
        self.unneeded_since = nodes.map(since).collect();
        self.leaving.retain(|node| self.unneeded_since.contains_key(node));
        self.requested.take_if(|name| attachments.iter().any(|one| *one.metadata.name == **name));
    }

    fn is_overdue(&self, node: &str, now: Instant) -> bool {
        self.unneeded_since.get(node).is_some_and(|since| now - *since >= MAX_WAIT_FOR_UNMOUNT)
    }
}

/// The attach and detach controller. Its keys are names of volumes, and names of nodes after [`NODE_KEY`].
pub(super) struct Attachments {
    storage: Arc<StorageInformers>,
    queue: WorkQueue,
    events: Events,
    /// By the name of the volume.
    progress: Mutex<FxHashMap<Key, Progress>>,
}

impl Attachments {
    pub(super) fn new(storage: &Arc<StorageInformers>) -> Arc<Attachments> {
        let this = Arc::new(Attachments {
            storage: storage.clone(),
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&storage.context.client, "attachdetach-controller"),
            progress: Mutex::default(),
        });
        this.on_change(&storage.context.pods, |this, delta| {
            let pod = delta.latest();
            if pod.volumes.is_none() || pod.node.is_empty() {
                return;
            }
            let state = |pod: &Arc<Pod>| (pod.metadata.uid.clone(), pod.node.clone(), pod.needs_volumes());
            if delta.old.as_ref().map(state) == delta.new.as_ref().map(state) {
                return;
            }
            for key in pod.claim_keys() {
                if let Some(claim) = this.storage.claims.get(&key).filter(|claim| !claim.spec.volume_name.is_empty()) {
                    this.queue.add(claim.spec.volume_name.as_str().into());
                }
            }
        });
        this.on_change(&storage.claims, |this, delta| {
            let name = &delta.latest().spec.volume_name;
            if !name.is_empty() && delta.old.as_ref().is_none_or(|old| old.spec.volume_name != *name) {
                this.queue.add(name.as_str().into());
            }
        });
        this.on_change(&storage.volumes, |this, delta| {
            if delta.old.is_none() {
                this.queue.add(delta.latest().metadata.name.clone());
            }
        });
        this.on_change(&storage.attachments, |this, delta| {
            let attachment = delta.latest();
            this.queue.add(attachment.spec.source.persistent_volume_name.as_str().into());
            this.queue.add(node_key(&attachment.spec.node_name));
            if let (Some(old), Some(new)) = (&delta.old, &delta.new) {
                this.announce(old, new);
            }
        });
        this.on_change(&storage.context.nodes, |this, delta| {
            let is_same = delta.old.as_ref().zip(delta.new.as_ref()).is_some_and(|(old, new)| {
                (&old.volumes_attached, &old.volumes_in_use, &old.spec.taints)
                    == (&new.volumes_attached, &new.volumes_in_use, &new.spec.taints)
            });
            if !is_same {
                this.queue.add(node_key(&delta.latest().metadata.name));
            }
        });
        this
    }

    /// Returns the pods that use a volume.
    fn users(&self, volume: &Volume) -> Users {
        let mut users = Users::new();
        let Some(key) = volume.claim_key() else { return users };
        let is_bound =
            self.storage.claims.get(&key).is_some_and(|claim| {
                *claim.spec.volume_name == *volume.metadata.name && volume.is_for(&claim.metadata)
            });
        if is_bound {
            for pod in self.storage.pods_by_claim.get(&*key) {
                if pod.needs_volumes() {
                    users.entry(pod.node.as_str().into()).or_default().push(pod);
                }
            }
        }
        users
    }

    /// Records the success or failure of a driver as Events of the pods that wait for it.
    fn announce(&self, old: &VolumeAttachment, new: &VolumeAttachment) {
        let failure = new.status.attach_error.as_ref().filter(|_| new.status.attach_error != old.status.attach_error);
        if old.status.attached || !new.status.attached && failure.is_none() {
            return;
        }
        let name = &new.spec.source.persistent_volume_name;
        let Some(volume) = self.storage.volumes.get(name) else { return };
        for pod in self.users(&volume).get(new.spec.node_name.as_str()).into_iter().flatten() {
            if let Some(failure) = failure.filter(|_| !new.status.attached) {
                let message = format!("AttachVolume.Attach failed for volume {name:?} : {}", failure.message);
                self.events.warning(&Gvr::PODS, &pod.metadata, "FailedAttachVolume", &message);
            } else {
                let message = format!("AttachVolume.Attach succeeded for volume {name:?}");
                self.events.normal(&Gvr::PODS, &pod.metadata, "SuccessfulAttachVolume", &message);
            }
        }
    }

    fn report_blocked(&self, volume: &str, users: &Users, blocked: &[Arc<str>], attachments: &[Arc<VolumeAttachment>]) {
        let others = attachments.iter().filter_map(|one| users.get(one.spec.node_name.as_str())).flatten();
        let mut others: Vec<&str> = others.map(|pod| &*pod.metadata.name).collect();
        others.sort_unstable();
        let (title, outlook) = match self.storage.context.features.reports_multi_attach() {
            true => ("Multi-Attach error", " and can't be attached to another"),
            false => ("Waiting for detach", ", waiting on detach before it can be attached to another node"),
        };
        let reason = if others.is_empty() {
            format!("Volume is already exclusively attached to one node{outlook}")
        } else {
            format!("Volume is already used by pod(s) {}", others.join(", "))
        };
        let message = format!("{title} for volume {volume:?} {reason}");
        for pod in blocked.iter().filter_map(|node| users.get(node)).flatten() {
            self.events.warning(&Gvr::PODS, &pod.metadata, "FailedAttachVolume", &message);
        }
    }

    async fn attach(&self, volume: &Volume, node: &str) -> Result<(), Error> {
        let Some(csi) = &volume.spec.csi else { return Ok(()) };
        let name = attachment_name(&csi.volume_handle, &csi.driver, node);
        if !is_shared(volume) {
            self.update(&volume.metadata.name, |progress| progress.requested = Some(name.clone()));
        }
        let body = json!({
            "apiVersion": Gvr::VOLUME_ATTACHMENTS.api_version(), "kind": Gvr::VOLUME_ATTACHMENTS.kind,
            "metadata": {"name": name},
            "spec": {
                "attacher": csi.driver, "nodeName": node,
                "source": {"persistentVolumeName": volume.metadata.name},
            },
        });
        match self.storage.context.api(&Gvr::VOLUME_ATTACHMENTS).create("", &body).await {
            Err(error) if !error.is_already_exists() => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Returns the volumes that are attached to a node. Entries of other plugins than CSI stay.
    fn attached_to(&self, node: &Node) -> Vec<AttachedVolume> {
        let others = node.volumes_attached.iter().filter(|one| !one.name.starts_with("kubernetes.io/csi/")).cloned();
        let node = &*node.metadata.name;
        let attachments = self.storage.attachments_by_node.get(node);
        let is_leaving = |one: &VolumeAttachment| {
            let volume = one.spec.source.persistent_volume_name.as_str();
            one.metadata.is_terminating()
                || self.progress.lock().get(volume).is_some_and(|progress| progress.leaving.contains(node))
        };
        let attached = attachments.iter().filter(|one| one.status.attached && !is_leaving(one));
        let name = |one: &Arc<VolumeAttachment>| {
            let volume = self.storage.volumes.get(&one.spec.source.persistent_volume_name)?;
            Some(AttachedVolume { name: volume.spec.csi.as_ref()?.unique_name(), device_path: String::new() })
        };
        let mut volumes: Vec<AttachedVolume> = attached.filter_map(name).chain(others).collect();
        sort::by(&mut volumes, |one, other| one.name.cmp(&other.name));
        volumes
    }

    async fn report(&self, node: &Node) -> Result<(), Error> {
        let volumes = self.attached_to(node);
        if node.volumes_attached == volumes {
            return Ok(());
        }
        let client = &self.storage.context.client;
        let meta = &node.metadata;
        let volumes = Some(volumes).filter(|volumes| !volumes.is_empty());
        let patch = json!({"metadata": {"uid": meta.uid}, "status": {"volumesAttached": volumes}});
        control::ignore_gone(client.patch_status(&Gvr::NODES, "", &meta.name, PatchKind::Merge, &patch).await)
    }

    /// Changes the progress of a volume, and returns it. Volumes at rest have no entry.
    fn update(&self, volume: &str, change: impl FnOnce(&mut Progress)) -> Progress {
        let mut all = self.progress.lock();
        let mut progress = all.remove(volume).unwrap_or_default();
        let leaving = progress.leaving.clone();
        change(&mut progress);
        if progress != Progress::default() {
            all.insert(volume.into(), progress.clone());
        }
        leaving.difference(&progress.leaving).for_each(|node| self.queue.add(node_key(node)));
        progress
    }

    /// Deletes an attachment, unless its node has begun to mount the volume. Returns whether it did.
    async fn detach(&self, attachment: &VolumeAttachment, unique_name: &str, is_overdue: bool) -> Result<bool, Error> {
        let name = &attachment.spec.node_name;
        let volume = &attachment.spec.source.persistent_volume_name;
        self.update(volume, |progress| progress.leaving.extend([name.clone()]));
        if let Some(node) = self.storage.context.nodes.get(name) {
            self.report(&node).await?;
        }
        // A kubelet lists a volume as in use before it checks that it is attached, so one of the two sees the other.
        let node: Option<Node> = self.storage.context.api(&Gvr::NODES).get_live("", name).await?;
        if mount_on(node.as_ref(), unique_name, is_overdue) == Mount::Mounted {
            return Ok(false);
        }
        self.storage.context.api(&Gvr::VOLUME_ATTACHMENTS).delete(&attachment.metadata).await.map(|()| true)
    }

    async fn sync_volume(&self, name: &str) -> Result<Option<Duration>, Error> {
        let attachments = self.storage.attachments_by_volume.get(name);
        let volume = self.storage.volumes.get(name);
        let csi = volume.as_ref().and_then(|volume| volume.spec.csi.as_ref());
        let (Some(volume), Some(csi)) = (&volume, csi) else {
            self.progress.lock().remove(name);
            // The volume does not exist any more. Objects that were not made for one are not this controller's.
            let is_own =
                |one: &&Arc<VolumeAttachment>| !one.metadata.is_terminating() && is_derived(&one.metadata.name);
            for attachment in attachments.iter().filter(is_own) {
                self.storage.context.api(&Gvr::VOLUME_ATTACHMENTS).delete(&attachment.metadata).await?;
            }
            return Ok(None);
        };
        let driver = self.storage.drivers.get(&csi.driver);
        let is_attachable = driver.is_none_or(|driver| driver.spec.attach_required != Some(false));
        let users = if is_attachable { self.users(volume) } else { Users::new() };
        let now = Instant::now();
        let unique = csi.unique_name();
        let progress = self.update(name, |progress| progress.observe(&users, &attachments, now));
        let forces_detach = self.storage.context.config.force_detach_on_timeout;
        let is_overdue = |node: &str| forces_detach && progress.is_overdue(node, now);
        let mount = |node: &str| mount_on(self.storage.context.nodes.get(node).as_deref(), &unique, is_overdue(node));
        let mut plan = plan(&users, &attachments, is_shared(volume), mount);
        for attachment in plan.detach.iter().filter(|one| is_derived(&one.metadata.name)) {
            plan.waits |= !self.detach(attachment, &unique, is_overdue(&attachment.spec.node_name)).await?;
        }
        if let Some(requested) = progress.requested.as_ref().filter(|_| !plan.attach.is_empty())
            && self.storage.context.api(&Gvr::VOLUME_ATTACHMENTS).get_live::<IgnoredAny>("", requested).await?.is_some()
        {
            // Its arrival in the cache queues the volume again.
            return Ok(Some(RECHECK));
        }
        for node in &plan.attach {
            self.attach(volume, node).await?;
        }
        if !plan.blocked.is_empty() {
            self.report_blocked(name, &users, &plan.blocked, &attachments);
        }
        Ok((plan.waits || !plan.blocked.is_empty()).then_some(RECHECK))
    }
}

fn node_key(node: &str) -> Key {
    format!("{NODE_KEY}{node}").into()
}

/// Whether a name has the form of [`attachment_name`]. Users create VolumeAttachments with other names.
fn is_derived(name: &str) -> bool {
    name.strip_prefix("csi-").is_some_and(|hash| hash.len() == 64 && hash.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Returns the name of a VolumeAttachment as Kubernetes derives it, so that drivers find it.
fn attachment_name(handle: &str, driver: &str, node: &str) -> String {
    let hash = digest(&SHA256, format!("{handle}{driver}{node}").as_bytes());
    let mut name = String::from("csi-");
    hash.as_ref().iter().for_each(|byte| name.push_str(&format!("{byte:02x}")));
    name
}

queued!(Attachments, "volume attachment");

impl Controller for Attachments {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(name) = key.strip_prefix(NODE_KEY) else { return self.sync_volume(key).await };
        // The node may have unmounted a volume that waits for this.
        for attachment in self.storage.attachments_by_node.get(name) {
            let volume = attachment.spec.source.persistent_volume_name.as_str();
            if self.progress.lock().get(volume).is_some_and(|progress| progress.unneeded_since.contains_key(name)) {
                self.queue.add(volume.into());
            }
        }
        if let Some(node) = self.storage.context.nodes.get(name) {
            self.report(&node).await?;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn attachment(node: &str) -> Arc<VolumeAttachment> {
        let source = json!({"persistentVolumeName": "pv"});
        let text = json!({"metadata": {"name": node}, "spec": {"nodeName": node, "attacher": "d", "source": source}});
        Arc::new(serde_json::from_str(&text.to_string()).unwrap())
    }

    fn users(nodes: &[&str]) -> Users {
        nodes.iter().map(|node| ((*node).into(), Vec::new())).collect()
    }

    #[test]
    fn a_volume_with_exclusive_access_moves_in_two_steps() {
        let free = |_: &str| Mount::Free;
        let first = plan(&users(&["a"]), &[], false, free);
        assert_eq!((first.attach.len(), first.blocked.len()), (1, 0));
        let moving = plan(&users(&["b"]), &[attachment("a")], false, free);
        assert_eq!((moving.detach.len(), moving.attach.len(), moving.blocked.len()), (1, 0, 1));
        let mounted = plan(&users(&["b"]), &[attachment("a")], false, |_| Mount::Mounted);
        assert!(mounted.detach.is_empty() && mounted.waits && mounted.attach.is_empty());
        let both = plan(&users(&["a", "b"]), &[], false, free);
        assert_eq!((both.attach.len(), both.blocked.len()), (1, 1));
    }

    #[test]
    fn shared_volumes_are_attached_to_all_nodes() {
        let plan = plan(&users(&["a", "b", "c"]), &[attachment("a")], true, |_| Mount::Free);
        assert_eq!((plan.attach.len(), plan.blocked.len()), (2, 0));
    }

    #[test]
    fn only_a_node_that_is_lost_or_off_loses_a_mounted_volume() {
        let node = |ready: &str, taints: Value| -> Node {
            let status = json!({"conditions": [{"type": "Ready", "status": ready}], "volumesInUse": ["v"]});
            serde_json::from_str(&json!({"spec": {"taints": taints}, "status": status}).to_string()).unwrap()
        };
        assert_eq!(mount_on(Some(&node("True", json!([]))), "v", true), Mount::Mounted);
        assert_eq!(mount_on(Some(&node("True", json!([]))), "other", false), Mount::Free);
        assert_eq!(mount_on(Some(&node("Unknown", json!([]))), "v", false), Mount::Mounted);
        assert_eq!(mount_on(Some(&node("Unknown", json!([]))), "v", true), Mount::Free);
        let off = json!([{"key": OUT_OF_SERVICE, "effect": "NoExecute"}]);
        assert_eq!(mount_on(Some(&node("Unknown", off)), "v", false), Mount::Free);
        assert_eq!(mount_on(None, "v", false), Mount::Free);
    }

    #[test]
    fn the_six_minutes_begin_when_the_last_pod_is_gone() {
        let start = Instant::now();
        let attachments = [attachment("a")];
        let mut progress = Progress::default();
        let at = |minutes: u64| start + Duration::from_secs(minutes * 60);
        progress.observe(&users(&["a"]), &attachments, at(0));
        progress.observe(&users(&["b"]), &attachments, at(60));
        progress.observe(&users(&["b"]), &attachments, at(63));
        assert!(!progress.is_overdue("a", at(65)) && progress.is_overdue("a", at(66)));
        progress.observe(&users(&["a"]), &attachments, at(66));
        assert_eq!(progress, Progress::default());
    }

    #[test]
    fn attachments_are_named_as_drivers_expect() {
        let name = attachment_name("vol-1", "example.com/disk", "node-1");
        assert_eq!((name.len(), &name[..4]), (68, "csi-"));
        assert!(is_derived(&name) && !is_derived("csi-mine") && !is_derived("va-1"));
        assert_ne!(name, attachment_name("vol-1", "example.com/disk", "node-2"));
    }
}
