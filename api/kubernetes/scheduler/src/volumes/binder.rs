//! Pods that wait until their volume claims are bound.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelson_sched::PodId;
use rustc_hash::FxHashMap;

use crate::binding::BindingCycle;
use crate::convert::set_entry;
use crate::devices::Key;
use crate::volumes::prebind::WrittenVolumes;
use crate::volumes::view::{ClaimView, VolumeView};

/// A pod that waits until its claims are bound.
#[derive(Debug)]
pub struct VolumeWait {
    pub cycle: BindingCycle,
    pub written: WrittenVolumes,
    /// Time at which the wait fails, in the model's milliseconds.
    pub deadline: u64,
}

/// Latest known claims and volumes, and the pods that wait for them.
#[derive(Debug, Default)]
pub struct VolumeBinder {
    claims: FxHashMap<Key, Arc<ClaimView>>,
    volumes: FxHashMap<Arc<str>, Arc<VolumeView>>,
    waiting: BTreeMap<PodId, VolumeWait>,
    pub by_claim: FxHashMap<Key, BTreeSet<PodId>>,
    by_volume: FxHashMap<Arc<str>, BTreeSet<PodId>>,
    deadlines: BTreeSet<(u64, PodId)>,
    /// Pods whose claims must be checked again.
    to_check: BTreeSet<PodId>,
}

fn remove<K: std::hash::Hash + Eq>(map: &mut FxHashMap<K, BTreeSet<PodId>>, key: &K, id: PodId) {
    if map.get_mut(key).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
        map.remove(key);
    }
}

impl VolumeBinder {
    /// Sets or removes a claim.
    pub fn set_claim(&mut self, key: &Key, view: Option<Arc<ClaimView>>) {
        set_entry(&mut self.claims, key, view);
        self.check_claim(key);
    }

    /// Sets or removes a volume.
    pub fn set_volume(&mut self, name: &Arc<str>, view: Option<Arc<VolumeView>>) {
        set_entry(&mut self.volumes, name, view);
        self.to_check.extend(self.by_volume.get(name).into_iter().flatten());
    }

    /// Returns a claim.
    ///
    /// # Errors
    /// Returns a message if the claim does not exist.
    pub fn claim(&self, namespace: &Arc<str>, name: &Arc<str>) -> Result<&Arc<ClaimView>, String> {
        self.claims
            .get(&(namespace.clone(), name.clone()))
            .ok_or_else(|| format!("failed to check binding: persistentvolumeclaims \"{namespace}/{name}\" not found"))
    }

    /// Returns a volume.
    ///
    /// # Errors
    /// Returns a message if the volume does not exist.
    pub fn volume(&self, name: &str) -> Result<&Arc<VolumeView>, String> {
        let found = self.volumes.get(name);
        found.ok_or_else(|| format!("failed to check binding: persistentvolumes {name:?} not found"))
    }

    /// Adds a pod whose claims were written. `deadline` is in the model's milliseconds.
    pub fn wait(&mut self, cycle: BindingCycle, written: WrittenVolumes, deadline: u64) {
        let id = cycle.binding.id;
        for key in written.keys(&cycle.binding) {
            self.by_claim.entry(key).or_default().insert(id);
        }
        for (name, ..) in &written.volumes {
            self.by_volume.entry(name.clone()).or_default().insert(id);
        }
        self.deadlines.insert((deadline, id));
        self.to_check.insert(id);
        self.waiting.insert(id, VolumeWait { cycle, written, deadline });
    }

    /// Removes a waiting pod.
    pub fn cancel(&mut self, id: PodId) -> Option<BindingCycle> {
        let VolumeWait { cycle, written, deadline } = self.waiting.remove(&id)?;
        for key in written.keys(&cycle.binding) {
            remove(&mut self.by_claim, &key, id);
        }
        for (name, ..) in &written.volumes {
            remove(&mut self.by_volume, name, id);
        }
        self.deadlines.remove(&(deadline, id));
        self.to_check.remove(&id);
        Some(cycle)
    }

    /// Returns a waiting pod.
    pub fn waiting(&self, id: PodId) -> Option<&VolumeWait> {
        self.waiting.get(&id)
    }

    /// Returns the pods whose claims, volumes or node changed, and those whose deadline has passed.
    pub fn take_due(&mut self, now: u64) -> BTreeSet<PodId> {
        let late = self.deadlines.iter().take_while(|(deadline, _)| *deadline <= now).map(|(_, id)| *id);
        self.to_check.extend(late);
        std::mem::take(&mut self.to_check)
    }

    /// Marks the pods that wait for a claim, after a change of the claim or of a volume for it.
    pub fn check_claim(&mut self, key: &Key) {
        self.to_check.extend(self.by_claim.get(key).into_iter().flatten());
    }

    /// Marks the pods that wait on a node, after a change of the node.
    pub fn check_node(&mut self, name: &str) {
        let on_node = self.waiting.iter().filter(|(_, waiting)| *waiting.cycle.binding.node == *name);
        self.to_check.extend(on_node.map(|(id, _)| *id));
    }

    /// Returns the earliest deadline.
    pub fn next_deadline(&self) -> Option<u64> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }
}
