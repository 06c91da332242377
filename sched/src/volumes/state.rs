//! Claims, volumes and storage classes, the pods that use them, and the volumes that are reserved for placed pods.
//!
//! A reservation is what kube-scheduler calls an assumed binding: a volume for a claim, or a node on which a volume
//! will be provisioned. It ends when the pod is removed or the API shows the binding. Pods with volumes are placed one
//! at a time, so no volume is reserved twice.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::nodes::ledger::NodeId;
use crate::pods::class::PodClass;
use crate::queue::ClusterEvents;
use crate::volumes::migration::InTreePlugin;
use crate::volumes::objects::{
    AccessModes, Disk, PodVolume, StorageCapacity, StorageClass, Volume, VolumeAttachment, VolumeClaim, VolumePlan,
};

/// Namespace and name.
pub(crate) type Key = (Arc<str>, Arc<str>);

/// Driver name and volume handle. A claim without a volume has a unique handle of its own.
pub(crate) type VolumeHandle = (Arc<str>, Arc<str>);

/// Volume or node that is reserved for a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VolumeReservation {
    Volume(Arc<str>),
    /// Name of the node on which a volume will be provisioned.
    Node(Arc<str>),
}

/// Claims and disks in use on one node, with the number of pods.
#[derive(Debug, Default)]
pub(crate) struct NodeVolumes {
    claims: FxHashMap<Key, u32>,
    disks: Vec<(Disk, u32)>,
    /// Inline volumes of in-tree plugins.
    migrated: FxHashMap<VolumeHandle, u32>,
}

#[derive(Debug, Default)]
pub(crate) struct VolumeState {
    claims: FxHashMap<Key, VolumeClaim>,
    volumes: FxHashMap<Arc<str>, Volume>,
    /// Volumes by storage class, smallest first.
    by_class: FxHashMap<Arc<str>, BTreeSet<(i64, Arc<str>)>>,
    classes: FxHashMap<Arc<str>, StorageClass>,
    /// CSI drivers that report their capacity.
    drivers_with_capacity: FxHashSet<Arc<str>>,
    capacities: FxHashMap<Key, StorageCapacity>,
    /// Free bytes of the capacities that report them.
    free_storage: FxHashMap<Key, i64>,
    /// CSI drivers that a node must have to get pods with their volumes.
    required_drivers: FxHashSet<Arc<str>>,
    /// Installed CSI drivers, by node name.
    node_drivers: FxHashMap<Arc<str>, Vec<Arc<str>>>,
    /// Maximum number of volumes per driver, by node name.
    limits: FxHashMap<Arc<str>, Vec<(Arc<str>, i64)>>,
    attachments: FxHashMap<Arc<str>, VolumeAttachment>,
    /// Names of attachments, by node name.
    attachments_by_node: FxHashMap<Arc<str>, Vec<Arc<str>>>,
    in_use: FxHashMap<NodeId, NodeVolumes>,
    /// Number of placed pods by claim, without ephemeral volumes.
    pods_by_claim: FxHashMap<Key, u32>,
    /// Reservation, reservation number and number of pods, by claim.
    reservations: FxHashMap<Key, (VolumeReservation, u64, u32)>,
    /// Number of the latest reservation.
    last_reservation: u64,
    /// Claims by reserved volume.
    reserved_volumes: FxHashMap<Arc<str>, Key>,
}

/// Sets or removes an entry. Returns true if the map changed.
pub(crate) fn put<K: std::hash::Hash + Eq, V: PartialEq>(map: &mut FxHashMap<K, V>, key: K, value: Option<V>) -> bool {
    match value {
        Some(value) => {
            let same = map.get(&key) == Some(&value);
            if !same {
                map.insert(key, value);
            }
            !same
        }
        None => map.remove(&key).is_some(),
    }
}

fn events_if(changed: bool, events: ClusterEvents) -> ClusterEvents {
    if changed { events } else { ClusterEvents::default() }
}

impl VolumeState {
    pub fn set_claim(&mut self, key: Key, claim: Option<VolumeClaim>) -> ClusterEvents {
        // A reservation ends when the API shows the binding.
        let shown = match (&claim, self.reservations.get(&key)) {
            (None, Some(_)) => true,
            (Some(claim), Some((VolumeReservation::Volume(_), ..))) => claim.volume.is_some(),
            (Some(claim), Some((VolumeReservation::Node(_), ..))) => {
                claim.volume.is_some() || claim.selected_node.is_some()
            }
            (_, None) => false,
        };
        if shown {
            self.remove_reservation(&key);
        }
        events_if(put(&mut self.claims, key, claim), ClusterEvents::VOLUMES)
    }

    pub fn set_volume(&mut self, name: &Arc<str>, volume: Option<Volume>) -> ClusterEvents {
        if let Some(before) = self.volumes.get(name)
            && let Some(names) = self.by_class.get_mut(&before.class)
        {
            names.remove(&(before.capacity, name.clone()));
            if names.is_empty() {
                self.by_class.remove(&before.class);
            }
        }
        if let Some(volume) = &volume {
            self.by_class.entry(volume.class.clone()).or_default().insert((volume.capacity, name.clone()));
        }
        events_if(put(&mut self.volumes, name.clone(), volume), ClusterEvents::VOLUMES)
    }

    pub fn set_class(&mut self, name: Arc<str>, class: Option<StorageClass>) -> ClusterEvents {
        events_if(put(&mut self.classes, name, class), ClusterEvents::VOLUMES)
    }

    pub fn set_driver(&mut self, name: Arc<str>, tracks_capacity: bool) -> ClusterEvents {
        let changed = if tracks_capacity {
            self.drivers_with_capacity.insert(name)
        } else {
            self.drivers_with_capacity.remove(&name)
        };
        events_if(changed, ClusterEvents::VOLUMES)
    }

    pub fn set_capacity(&mut self, key: Key, capacity: Option<StorageCapacity>) -> ClusterEvents {
        events_if(put(&mut self.capacities, key, capacity), ClusterEvents::VOLUMES)
    }

    pub fn set_free_storage(&mut self, key: Key, bytes: Option<i64>) {
        put(&mut self.free_storage, key, bytes);
    }

    pub fn set_driver_required(&mut self, name: Arc<str>, is_required: bool) -> ClusterEvents {
        let changed =
            if is_required { self.required_drivers.insert(name) } else { self.required_drivers.remove(&name) };
        events_if(changed, ClusterEvents::VOLUME_LIMITS)
    }

    pub fn set_node_drivers(&mut self, node: Arc<str>, drivers: Option<Vec<Arc<str>>>) -> ClusterEvents {
        events_if(put(&mut self.node_drivers, node, drivers), ClusterEvents::VOLUME_LIMITS)
    }

    /// Whether a driver is required, and not installed on a node.
    pub fn lacks_driver(&self, node: &str, driver: &Arc<str>) -> bool {
        self.required_drivers.contains(driver) && self.node_drivers.get(node).is_none_or(|all| !all.contains(driver))
    }

    pub fn set_limits(&mut self, node: Arc<str>, limits: Option<Vec<(Arc<str>, i64)>>) -> ClusterEvents {
        events_if(put(&mut self.limits, node, limits), ClusterEvents::VOLUME_LIMITS)
    }

    pub fn set_attachment(&mut self, name: &Arc<str>, attachment: Option<VolumeAttachment>) -> ClusterEvents {
        if let Some(before) = self.attachments.get(name)
            && let Some(names) = self.attachments_by_node.get_mut(&before.node)
        {
            names.retain(|have| have != name);
            if names.is_empty() {
                self.attachments_by_node.remove(&before.node);
            }
        }
        if let Some(attachment) = &attachment {
            self.attachments_by_node.entry(attachment.node.clone()).or_default().push(name.clone());
        }
        events_if(put(&mut self.attachments, name.clone(), attachment), ClusterEvents::VOLUME_LIMITS)
    }

    pub fn claim(&self, key: &Key) -> Option<&VolumeClaim> {
        self.claims.get(key)
    }

    pub fn volume(&self, name: &str) -> Option<&Volume> {
        self.volumes.get(name)
    }

    pub fn class(&self, name: &str) -> Option<&StorageClass> {
        self.classes.get(name)
    }

    /// Returns the volumes of a storage class, smallest first.
    pub fn of_storage_class(&self, class: &str) -> impl Iterator<Item = (&Arc<str>, &Volume)> {
        let names = self.by_class.get(class).into_iter().flatten();
        names.filter_map(|(_, name)| Some((name, self.volumes.get(name)?)))
    }

    /// Returns the reported capacities of a storage class, each with its free bytes. `None` if the driver does not
    /// report any; volumes can then be provisioned everywhere.
    pub fn capacities(&self, class_name: &str, provisioner: &str) -> Option<Vec<(&StorageCapacity, i64)>> {
        let of_class = self.capacities.iter().filter(|(_, capacity)| *capacity.class == *class_name);
        let sized = of_class.map(|(key, capacity)| (capacity, self.free_storage.get(key).copied().unwrap_or(0)));
        self.drivers_with_capacity.contains(provisioner).then(|| sized.collect())
    }

    /// Returns the volume limits of a node. Empty if there are none.
    pub fn limits(&self, node: &str) -> &[(Arc<str>, i64)] {
        self.limits.get(node).map_or(&[], Vec::as_slice)
    }

    /// Whether a placed pod uses the claim.
    pub fn is_used(&self, key: &Key) -> bool {
        self.pods_by_claim.contains_key(key)
    }

    /// Returns the disks in use on a node.
    pub fn disks(&self, node: NodeId) -> impl Iterator<Item = &Disk> {
        self.in_use.get(&node).into_iter().flat_map(|in_use| in_use.disks.iter().map(|(disk, _)| disk))
    }

    /// Returns the reservation of a claim.
    pub fn reservation(&self, key: &Key) -> Option<&VolumeReservation> {
        self.reservations.get(key).map(|(reservation, ..)| reservation)
    }

    /// Returns the claim that a volume is reserved for.
    pub fn reserved_for(&self, volume: &str) -> Option<&Key> {
        self.reserved_volumes.get(volume)
    }

    /// Returns the handle that volume limits use for a claim. `None` if the claim does not count.
    pub fn handle(&self, key: &Key) -> Option<VolumeHandle> {
        let claim = self.claims.get(key)?;
        if let Some(volume) = claim.volume.as_ref().and_then(|name| self.volumes.get(name)) {
            return volume.csi.clone().or_else(|| volume.migrated.clone());
        }
        // A volume that is not provisioned yet is counted by its claim.
        let class = self.classes.get(&claim.class)?;
        let plugin = InTreePlugin::of_provisioner(&class.provisioner);
        let driver = plugin.map_or_else(|| class.provisioner.clone(), |plugin| plugin.driver().into());
        Some((driver, format!("\0{}/{}", key.0, key.1).into()))
    }

    /// Whether these volumes exceed a limit of the node, together with those in use and attached.
    pub fn exceeds_limits(&self, node: NodeId, name: &str, wanted: &[VolumeHandle]) -> bool {
        let limits = self.limits(name);
        if limits.is_empty() || wanted.is_empty() {
            return false;
        }
        let in_use = self.in_use.get(&node);
        let attachments_by_node = self.attachments_by_node.get(name).map_or(&[][..], Vec::as_slice);
        let of_pods = in_use.map_or(0, |in_use| in_use.claims.len() + in_use.migrated.len());
        let at_most = (of_pods + attachments_by_node.len() + wanted.len()) as i64;
        let applies = |limit: &(Arc<str>, i64)| wanted.iter().any(|(driver, _)| *driver == limit.0);
        // Fast path: the total over all drivers is usually within each limit.
        if limits.iter().filter(|limit| applies(limit)).all(|(_, limit)| at_most <= *limit) {
            return false;
        }
        let mut by_pods: FxHashSet<VolumeHandle> =
            in_use.into_iter().flat_map(|in_use| in_use.claims.keys().filter_map(|key| self.handle(key))).collect();
        by_pods.extend(in_use.into_iter().flat_map(|in_use| in_use.migrated.keys().cloned()));
        let of_attachment = |name: &Arc<str>| {
            let attachment = self.attachments.get(name)?;
            let (_, handle) = self.volumes.get(&attachment.volume)?.csi.clone()?;
            Some((attachment.driver.clone(), handle))
        };
        let others: FxHashSet<VolumeHandle> =
            attachments_by_node.iter().filter_map(of_attachment).filter(|handle| !by_pods.contains(handle)).collect();
        limits.iter().filter(|limit| applies(limit)).any(|(driver, limit)| {
            let of_driver = |handle: &&VolumeHandle| handle.0 == *driver;
            let have = by_pods.iter().filter(of_driver).count() + others.iter().filter(of_driver).count();
            // Volumes that pods on the node already use are not counted again.
            let new: FxHashSet<&VolumeHandle> =
                wanted.iter().filter(of_driver).filter(|handle| !by_pods.contains(*handle)).collect();
            !new.is_empty() && (have + new.len()) as i64 > *limit
        })
    }

    /// Adds (`by` = 1) or removes (-1) the volumes of a pod on a node.
    pub fn count(&mut self, class: &PodClass, node: NodeId, by: i32) {
        let template = &class.template;
        let in_use = self.in_use.entry(node).or_default();
        for volume in &template.volumes {
            match volume {
                PodVolume::Claim(name) | PodVolume::Ephemeral(name) => {
                    let key = (template.namespace.clone(), name.clone());
                    adjust(&mut in_use.claims, &key, by);
                    if matches!(volume, PodVolume::Claim(_)) {
                        adjust(&mut self.pods_by_claim, &key, by);
                    }
                }
                PodVolume::Disk(disk) => match in_use.disks.iter().position(|(have, _)| have == disk) {
                    Some(at) => {
                        let count = &mut in_use.disks[at].1;
                        *count = count.wrapping_add_signed(by);
                        if *count == 0 {
                            in_use.disks.swap_remove(at);
                        }
                    }
                    None => in_use.disks.push((disk.clone(), by.unsigned_abs())),
                },
            }
        }
        template.migrated_volumes.iter().for_each(|handle| adjust(&mut in_use.migrated, handle, by));
        if in_use.claims.is_empty() && in_use.disks.is_empty() && in_use.migrated.is_empty() {
            self.in_use.remove(&node);
        }
    }

    /// Whether no volume is in use or reserved.
    pub fn is_unused(&self) -> bool {
        self.in_use.is_empty()
            && self.pods_by_claim.is_empty()
            && self.reservations.is_empty()
            && self.reserved_volumes.is_empty()
    }

    /// Reserves the volumes of a plan for a pod on a node. Returns the number of each reservation.
    pub fn reserve(&mut self, namespace: &Arc<str>, plan: &VolumePlan, node: &Arc<str>) -> Vec<u64> {
        let mut numbers = Vec::new();
        let bound = plan.bind.iter().map(|(claim, volume)| (claim, VolumeReservation::Volume(volume.clone())));
        let made = plan.provision.iter().map(|claim| (claim, VolumeReservation::Node(node.clone())));
        for (claim, reservation) in bound.chain(made) {
            let key = (namespace.clone(), claim.clone());
            // Pods that share a claim share its reservation.
            let (_, number, pods) = self.reservations.entry(key.clone()).or_insert_with(|| {
                if let VolumeReservation::Volume(volume) = &reservation {
                    self.reserved_volumes.insert(volume.clone(), key);
                }
                self.last_reservation += 1;
                (reservation, self.last_reservation, 0)
            });
            *pods += 1;
            numbers.push(*number);
        }
        numbers
    }

    /// Releases reservations of a pod by number. Reservations that have ended, or were replaced by one for another pod,
    /// are skipped.
    pub fn unreserve(&mut self, namespace: &Arc<str>, plan: &VolumePlan, numbers: &[u64]) {
        let claims = plan.bind.iter().map(|(claim, _)| claim).chain(&plan.provision);
        for (claim, number) in claims.zip(numbers) {
            let key = (namespace.clone(), claim.clone());
            if let Some((_, have, pods)) = self.reservations.get_mut(&key)
                && have == number
            {
                *pods -= 1;
                if *pods == 0 {
                    self.remove_reservation(&key);
                }
            }
        }
    }

    fn remove_reservation(&mut self, key: &Key) {
        if let Some((VolumeReservation::Volume(volume), ..)) = self.reservations.remove(key) {
            self.reserved_volumes.remove(&volume);
        }
    }

    /// Whether only one pod can use the claim at a time.
    pub fn is_exclusive(&self, key: &Key) -> bool {
        self.claims.get(key).is_some_and(|claim| claim.access_modes.contains(AccessModes::READ_WRITE_ONCE_POD))
    }
}

fn adjust(counts: &mut FxHashMap<Key, u32>, key: &Key, by: i32) {
    let count = counts.entry(key.clone()).or_default();
    *count = count.wrapping_add_signed(by);
    if *count == 0 {
        counts.remove(key);
    }
}
