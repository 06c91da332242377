//! Changes to `status.volumesAttached` of nodes. All other entries stay as they are.

use std::collections::BTreeMap;

use kelson_common::sort;
use kelson_wire::kube::work_queue::Key;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

use crate::view::{AttachedVolume, Node};

/// By node and disk: whether the disk must be listed. An entry stays until the cache shows the change.
#[derive(Default)]
pub(super) struct PendingStatus(Mutex<FxHashMap<Key, BTreeMap<Key, bool>>>);

pub(super) fn lists(node: &Node, disk: &str) -> bool {
    node.volumes_attached.iter().any(|volume| volume.name == disk)
}

impl PendingStatus {
    /// Records whether a node must list a disk. Returns whether that takes a write.
    pub(super) fn set(&self, node: &Node, disk: &Key, is_listed: bool) -> bool {
        let name = &node.metadata.name;
        let mut pending = self.0.lock();
        let needs_write = lists(node, disk) != is_listed;
        if needs_write {
            pending.entry(name.clone()).or_default().insert(disk.clone(), is_listed);
        } else if let Some(changes) = pending.get_mut(name) {
            changes.remove(disk);
            if changes.is_empty() {
                pending.remove(name);
            }
        }
        needs_write
    }

    pub(super) fn forget(&self, node: &str) {
        self.0.lock().remove(node);
    }

    /// Returns the new list of a node, or `None` if it is up to date.
    pub(super) fn apply(&self, node: &Node) -> Option<Vec<AttachedVolume>> {
        let pending = self.0.lock();
        let changes = pending.get(&node.metadata.name)?;
        let mut volumes = node.volumes_attached.clone();
        volumes.retain(|volume| changes.get(volume.name.as_str()) != Some(&false));
        let added = changes.iter().filter(|(disk, is_listed)| **is_listed && !lists(node, disk));
        volumes.extend(added.map(|(disk, _)| AttachedVolume { name: disk.to_string(), device_path: String::new() }));
        sort::by(&mut volumes, |one, other| one.name.cmp(&other.name));
        (volumes != node.volumes_attached).then_some(volumes)
    }
}
