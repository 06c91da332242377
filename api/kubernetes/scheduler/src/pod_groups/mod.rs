//! Pod groups of Kubernetes, of the coscheduling plugin and of KAI, with their members.
//!
//! A group has one entry in the scheduling queue, and all its waiting pods are placed in one attempt. Placed pods count
//! towards the minimum, so a pod that is created later or whose binding failed can be placed alone.

pub mod levels;
pub mod life;
pub mod messages;
pub mod settings;
pub mod status;
pub mod subgroups;
pub mod view;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use kelson_sched::{Gang, PodId};
use rustc_hash::FxHashMap;

use crate::convert::set_entry;
use crate::pod_groups::life::{Life, RecordQueue};
use crate::pod_groups::settings::GroupSettings;
use crate::pod_groups::status::ConditionQueue;
use crate::pod_groups::view::{GroupApi, GroupKey, PodGroupView, TopologyView};
use crate::view::PodView;

/// Why a group is not tried.
#[derive(Clone, Debug)]
pub enum GroupObstacle {
    /// kube-scheduler does not queue such a group, and reports nothing.
    Gated(String),
    /// Objects or pods are missing.
    Incomplete(String),
    Invalid(String),
}

/// What is known about a gang of KAI that may run below its minimum.
#[derive(Debug, Default)]
pub struct Staleness {
    /// Time since which the gang is stale, in milliseconds since 1970.
    pub since: Option<u64>,
    /// This process has seen the gang while it was not stale, so a time in its PodGroup is out of date.
    pub was_healthy: bool,
    /// A member has succeeded, so the gang is finishing.
    pub is_finishing: bool,
}

/// A group that has pods.
#[derive(Debug, Default)]
pub struct Group {
    pub key: GroupKey,
    pub object: Option<Arc<PodGroupView>>,
    pub waiting: BTreeSet<PodId>,
    /// Members with scheduling gates.
    pub gated: BTreeSet<PodId>,
    /// Members that have a node, and do not terminate.
    pub placed: BTreeSet<PodId>,
    /// The placed members whose binding the watch has shown.
    pub bound: BTreeSet<PodId>,
    /// Unbound members that have lost a node before. Their next loss is followed by a backoff.
    pub refused: BTreeSet<PodId>,
    /// Largest minimum in the labels of the members.
    pub label_minimum: usize,
    /// Highest priority of the members.
    pub priority: Option<i32>,
    /// The minimum that the gang was placed with or has reached, less the members that have succeeded since.
    pub reached_minimum: Option<usize>,
    /// Time of the first attempt since the gang has run in part, in milliseconds since 1970.
    pub partial_since: Option<u64>,
    /// The waiting pod that records `partial_since`, and the value that it has or is about to get.
    pub partial_record: Option<(PodId, Option<u64>)>,
    /// Number of pods that are being evicted for the group.
    pub victims: u32,
    /// The subgroups with the levels of their topologies. It is reset when the PodGroup or a Topology changes.
    pub resolved_gang: OnceLock<Result<Arc<Gang>, GroupObstacle>>,
    pub staleness: Staleness,
    pub life: Life,
    /// The group is within its `preemptionDelay`.
    pub is_delayed: bool,
    /// The time of its entry in `PodGroups::timers`.
    timer: Option<u64>,
}

impl Group {
    /// Returns the subgroups without their topologies, with the minima that are in force.
    pub fn gang(&self) -> Option<&Arc<Gang>> {
        self.life.lowered.as_ref().map_or(self.specified_gang(), |lowered| lowered.gang.as_ref())
    }

    pub fn specified_gang(&self) -> Option<&Arc<Gang>> {
        Some(&self.object.as_ref()?.subgroups.as_ref()?.gang)
    }

    /// Returns the number of pods without which no pod of the group is placed, at least 1.
    pub fn minimum(&self) -> usize {
        self.specified_minimum().min(self.life.lowered.as_ref().map_or(usize::MAX, |lowered| lowered.pods.max(1)))
    }

    pub fn specified_minimum(&self) -> usize {
        self.object.as_ref().map_or(0, |object| object.minimum).max(self.label_minimum).max(1)
    }

    /// Returns the number of members that a running gang needs. Raising its minimum does not change it.
    pub fn running_minimum(&self) -> usize {
        self.minimum().min(self.reached_minimum.unwrap_or(usize::MAX))
    }

    /// Whether some members hold nodes, but too few to run.
    pub fn is_partial(&self) -> bool {
        (1..self.running_minimum()).contains(&self.placed.len())
    }

    /// Whether a preemption takes all members or none. Only Kubernetes' API has a field for this.
    pub fn is_evicted_whole(&self, settings: GroupSettings) -> bool {
        match self.key.api {
            GroupApi::Kubernetes => self.object.as_ref().is_some_and(|object| object.is_evicted_whole),
            GroupApi::Coscheduling => settings.coscheduling_preemption && self.specified_minimum() > 1,
            GroupApi::Kai => self.specified_minimum() > 1 || self.gang().is_some(),
        }
    }
}

/// All groups. The objects and pods of the API bound their size.
#[derive(Debug, Default)]
pub struct PodGroups {
    /// By the id of their entry in the scheduling queue.
    groups: FxHashMap<PodId, Group>,
    by_key: FxHashMap<GroupKey, PodId>,
    by_pod: FxHashMap<PodId, PodId>,
    objects: FxHashMap<GroupKey, Arc<PodGroupView>>,
    pub topologies: FxHashMap<Arc<str>, Arc<TopologyView>>,
    pub conditions: ConditionQueue,
    pub records: RecordQueue,
    /// Groups whose members or spec have changed since the last review of their life cycle.
    pub unreviewed: BTreeSet<PodId>,
    /// The PodGroups of the coscheduling plugin are watched, so pods wait for theirs.
    pub has_coscheduling: bool,
    /// The pods that have succeeded or terminate on a node, by uid. They are no members any more.
    pub departed: FxHashMap<GroupKey, FxHashMap<Arc<str>, Arc<PodView>>>,
    /// For PodGroups with a `preemptionDelay`: the time of the last eviction, in milliseconds since 1970.
    pub last_evictions: FxHashMap<GroupKey, u64>,
    /// The groups that are examined again at a time of the model. Each has at most one entry.
    timers: BTreeSet<(u64, PodId)>,
}

impl PodGroups {
    /// Returns the group of a queue entry.
    pub fn get(&self, entry: PodId) -> Option<&Group> {
        self.groups.get(&entry)
    }

    pub fn get_mut(&mut self, entry: PodId) -> Option<&mut Group> {
        self.groups.get_mut(&entry)
    }

    pub fn iter(&self) -> impl Iterator<Item = (PodId, &Group)> {
        self.groups.iter().map(|(entry, group)| (*entry, group))
    }

    /// Whether a queue entry is a group.
    pub fn is_group(&self, entry: PodId) -> bool {
        self.groups.contains_key(&entry)
    }

    /// Returns the queue entry of a member's group.
    pub fn entry_of(&self, pod: PodId) -> Option<PodId> {
        self.by_pod.get(&pod).copied()
    }

    /// Returns the queue entry of a group that has pods.
    pub fn find(&self, key: &GroupKey) -> Option<PodId> {
        self.by_key.get(key).copied()
    }

    /// Lets the timer of a group expire no later than `time`.
    pub fn set_timer(&mut self, entry: PodId, time: u64) {
        let Some(group) = self.groups.get_mut(&entry) else { return };
        if group.timer.is_some_and(|earlier| earlier <= time) {
            return;
        }
        if let Some(later) = group.timer.replace(time) {
            self.timers.remove(&(later, entry));
        }
        self.timers.insert((time, entry));
    }

    pub fn next_timer(&self) -> Option<u64> {
        self.timers.first().map(|(time, _)| *time)
    }

    /// Removes an expired timer, and returns the queue entry of its group.
    pub fn pop_timer(&mut self, now: u64) -> Option<PodId> {
        self.next_timer().filter(|time| *time <= now)?;
        let (_, entry) = self.timers.pop_first()?;
        self.groups.entry(entry).and_modify(|group| group.timer = None);
        Some(entry)
    }

    pub fn object(&self, key: &GroupKey) -> Option<&PodGroupView> {
        self.objects.get(key).map(Arc::as_ref)
    }

    pub fn has_object(&self, key: &GroupKey) -> bool {
        self.objects.contains_key(key)
    }

    /// Sets or removes a PodGroup. Returns the queue entry of the group if it has pods.
    pub fn set_object(&mut self, key: &GroupKey, object: Option<Arc<PodGroupView>>) -> Option<PodId> {
        set_entry(&mut self.objects, key, object.clone());
        let entry = *self.by_key.get(key)?;
        self.groups.get_mut(&entry)?.object = object;
        Some(entry)
    }

    /// Returns the queue entry and the group of a member, which the caller adds to one of the sets. A new group gets
    /// the entry `unused`.
    pub fn join(&mut self, key: &GroupKey, pod: PodId, unused: PodId) -> (PodId, &mut Group) {
        let entry = *self.by_pod.entry(pod).or_insert_with(|| *self.by_key.entry(key.clone()).or_insert(unused));
        let new = || Group { key: key.clone(), object: self.objects.get(key).cloned(), ..Group::default() };
        (entry, self.groups.entry(entry).or_insert_with(new))
    }

    /// Removes a member, and its group after the last one. Returns the queue entry of the group.
    pub fn leave(&mut self, pod: PodId) -> Option<PodId> {
        let entry = self.by_pod.remove(&pod)?;
        let group = self.groups.get_mut(&entry)?;
        for members in [&mut group.waiting, &mut group.gated, &mut group.placed, &mut group.bound, &mut group.refused] {
            members.remove(&pod);
        }
        if group.placed.is_empty() {
            group.reached_minimum = None;
            group.staleness.is_finishing = false;
        }
        if group.bound.is_empty() || group.waiting.is_empty() {
            group.partial_since = None;
        }
        if group.waiting.is_empty() && group.gated.is_empty() && group.placed.is_empty() {
            if let Some(time) = group.timer {
                self.timers.remove(&(time, entry));
            }
            self.by_key.remove(&group.key);
            self.groups.remove(&entry);
        }
        Some(entry)
    }
}
