//! Pod groups: the pods of a group are placed together or not at all.
//!
//! Groups are those of the coscheduling plugin. Pods have the label `scheduling.x-k8s.io/pod-group`, and a PodGroup of
//! that name contains the minimum number of pods. Without that resource, the label
//! `pod-group.scheduling.sigs.k8s.io/min-available` of earlier plugin versions contains it.
//!
//! A group has one entry in the scheduling queue, and all its waiting pods are placed together. Placed pods count
//! towards the minimum, so a pod that is created later or whose binding failed can be placed alone. Groups do not
//! preempt other pods.

use std::collections::BTreeSet;
use std::sync::Arc;

use kelson_sched::PodId;
use kelson_wire::kube::{Delta, Keyed, ObjectMeta};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::view::PodView;
use crate::{convert, raw};

const GROUP: &str = "scheduling.x-k8s.io/pod-group";
const OLD_GROUP: &str = "pod-group.scheduling.sigs.k8s.io/name";
const OLD_MINIMUM: &str = "pod-group.scheduling.sigs.k8s.io/min-available";

/// Namespace and name of a group.
pub type GroupKey = (Arc<str>, Arc<str>);

/// A PodGroup.
#[derive(Debug)]
pub struct PodGroupView {
    meta: ObjectMeta,
    /// Minimum number of pods.
    pub minimum: usize,
}

convert::keyed!(PodGroupView from raw::PodGroup<'_>);

impl From<raw::PodGroup<'_>> for PodGroupView {
    fn from(raw: raw::PodGroup<'_>) -> PodGroupView {
        let minimum = usize::try_from(raw.spec.min_member).unwrap_or(0);
        PodGroupView { meta: convert::meta(&raw.metadata), minimum }
    }
}

/// Returns the group of a pod and the minimum size in the pod's labels.
pub fn group_of(pod: &PodView) -> Option<(GroupKey, usize)> {
    let label = |key: &str| pod.template.labels.iter().find(|(have, _)| **have == *key).map(|(_, value)| value);
    let name = label(GROUP).or_else(|| label(OLD_GROUP)).filter(|name| !name.is_empty())?;
    let minimum = label(OLD_MINIMUM).and_then(|text| text.parse().ok()).unwrap_or(0);
    Some(((pod.template.namespace.clone(), name.clone()), minimum))
}

#[derive(Debug)]
pub struct GroupMembers {
    /// Id of the group's entry in the scheduling queue.
    pub id: PodId,
    pub waiting: BTreeSet<PodId>,
    pub placed: FxHashSet<PodId>,
    /// Largest minimum in the labels of the group's pods.
    minimum: usize,
}

/// All groups with pods.
#[derive(Debug, Default)]
pub struct PodGroups {
    groups: FxHashMap<GroupKey, GroupMembers>,
    by_id: FxHashMap<PodId, GroupKey>,
    minimums: FxHashMap<GroupKey, usize>,
}

impl PodGroups {
    /// Returns the group of a queue entry.
    pub fn get(&self, id: PodId) -> Option<(&GroupKey, &GroupMembers)> {
        let key = self.by_id.get(&id)?;
        Some((key, self.groups.get(key)?))
    }

    /// Returns the number of pods without which no pod of the group is placed.
    pub fn minimum(&self, key: &GroupKey) -> usize {
        let by_pods = self.groups.get(key).map_or(0, |group| group.minimum);
        self.minimums.get(key).copied().unwrap_or(0).max(by_pods)
    }

    /// Whether no pod of the group waits.
    pub fn has_no_waiting_pods(&self, key: &GroupKey) -> bool {
        self.groups.get(key).is_some_and(|group| group.waiting.is_empty())
    }

    /// Whether a queue entry is a group.
    pub fn is_group(&self, id: PodId) -> bool {
        !self.by_id.is_empty() && self.by_id.contains_key(&id)
    }

    /// Applies an update of a PodGroup. Returns the queue entry of the group.
    pub fn group_changed(&mut self, delta: &Delta<PodGroupView>) -> Option<PodId> {
        let meta = delta.latest().meta();
        let key = (meta.namespace.clone(), meta.name.clone());
        match &delta.new {
            Some(view) => self.minimums.insert(key.clone(), view.minimum),
            None => self.minimums.remove(&key),
        };
        self.groups.get(&key).map(|group| group.id)
    }

    /// Adds a waiting pod. Returns the group's queue entry, which is `new` if the group did not exist.
    pub fn wait(&mut self, key: GroupKey, minimum: usize, pod: PodId, new: PodId) -> PodId {
        let by_id = &mut self.by_id;
        let group = self.groups.entry(key).or_insert_with_key(|key| {
            by_id.insert(new, key.clone());
            GroupMembers { id: new, waiting: BTreeSet::new(), placed: FxHashSet::default(), minimum: 0 }
        });
        group.minimum = group.minimum.max(minimum);
        group.placed.remove(&pod);
        group.waiting.insert(pod);
        group.id
    }

    /// Marks a pod of the group as placed.
    pub fn place(&mut self, key: &GroupKey, pod: PodId) {
        if let Some(group) = self.groups.get_mut(key) {
            group.waiting.remove(&pod);
            group.placed.insert(pod);
        }
    }

    /// Removes a pod. Returns the queue entry to remove if no pod of the group waits any more.
    pub fn leave(&mut self, key: &GroupKey, pod: PodId) -> Option<PodId> {
        let group = self.groups.get_mut(key)?;
        group.waiting.remove(&pod);
        group.placed.remove(&pod);
        let id = group.id;
        let idle = group.waiting.is_empty();
        if idle && group.placed.is_empty() {
            self.groups.remove(key);
            self.by_id.remove(&id);
        }
        idle.then_some(id)
    }
}
