//! Scheduling queue: active pods in priority order, pods in backoff after a failure, and unschedulable pods that wait
//! for an event. Times are in milliseconds of a monotonic clock.

mod cohorts;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{BitOr, BitOrAssign};
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::pods::class::{Pod, PodClass};
use crate::pods::template::PodId;
use crate::reason::{Filter, FilterSet};

/// Set of cluster events that may make unschedulable pods schedulable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterEvents(u32);

impl ClusterEvents {
    pub const NODE_ADDED: ClusterEvents = ClusterEvents(1);
    /// An allocatable amount increased.
    pub const NODE_ALLOCATABLE: ClusterEvents = ClusterEvents(2);
    pub const NODE_LABELS: ClusterEvents = ClusterEvents(4);
    pub const NODE_TAINTS: ClusterEvents = ClusterEvents(8);
    /// The node was uncordoned.
    pub const NODE_SCHEDULABLE: ClusterEvents = ClusterEvents(16);
    /// A placed pod was removed.
    pub const POD_REMOVED: ClusterEvents = ClusterEvents(32);
    /// A pod that some constraint counts was placed or changed its labels.
    pub const POD_COUNTED: ClusterEvents = ClusterEvents(64);
    pub const NODE_REMOVED: ClusterEvents = ClusterEvents(128);
    /// Labels of a namespace changed.
    pub const NAMESPACE_LABELS: ClusterEvents = ClusterEvents(256);
    /// A claim, a volume, a storage class or the capacity of a driver changed.
    pub const VOLUMES: ClusterEvents = ClusterEvents(512);
    /// The volume limits or the attached volumes of a node changed.
    pub const VOLUME_LIMITS: ClusterEvents = ClusterEvents(1024);
    /// The declared features of a node changed.
    pub const NODE_FEATURES: ClusterEvents = ClusterEvents(2048);
    /// A resource claim, resource slice or device class changed.
    pub const DEVICES: ClusterEvents = ClusterEvents(4096);

    /// Whether the set is empty.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether the sets have an event in common.
    pub fn intersects(self, other: ClusterEvents) -> bool {
        self.0 & other.0 != 0
    }

    /// Whether the events may change the result of one of these filters.
    pub fn may_help(self, filters: FilterSet) -> bool {
        let placement = Self::POD_REMOVED | Self::POD_COUNTED | Self::NODE_LABELS;
        let helpful = |filter: Filter| match filter {
            Filter::NodeUnschedulable => Self::NODE_SCHEDULABLE,
            Filter::NodeName => Self::default(),
            Filter::TaintToleration => Self::NODE_TAINTS,
            Filter::NodeAffinity => Self::NODE_LABELS,
            Filter::NodePorts => Self::POD_REMOVED,
            Filter::NodeResourcesFit => Self::POD_REMOVED | Self::NODE_ALLOCATABLE,
            Filter::VolumeRestrictions => Self::POD_REMOVED | Self::VOLUMES,
            Filter::NodeVolumeLimits => Self::POD_REMOVED | Self::VOLUMES | Self::VOLUME_LIMITS,
            Filter::VolumeBinding | Filter::VolumeZone => Self::VOLUMES | Self::NODE_LABELS,
            Filter::PodTopologySpread => placement | Self::NODE_TAINTS | Self::NODE_REMOVED,
            Filter::InterPodAffinity => placement | Self::NAMESPACE_LABELS,
            Filter::DynamicResources => Self::DEVICES | Self::NODE_LABELS,
            Filter::NodeDeclaredFeatures => Self::NODE_FEATURES,
        };
        let helps = |filter: Filter| filters.contains(filter) && self.intersects(helpful(filter) | Self::NODE_ADDED);
        Filter::ALL.into_iter().any(helps)
    }
}

impl BitOr for ClusterEvents {
    type Output = ClusterEvents;

    fn bitor(self, other: ClusterEvents) -> ClusterEvents {
        ClusterEvents(self.0 | other.0)
    }
}

impl BitOrAssign for ClusterEvents {
    fn bitor_assign(&mut self, other: ClusterEvents) {
        self.0 |= other.0;
    }
}

/// Waiting times, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueConfig {
    /// Backoff after the first failure. It doubles with each further failure.
    pub initial_backoff: u64,
    pub max_backoff: u64,
    /// Maximum time that a pod waits for an event. It is then tried again.
    pub max_unschedulable: u64,
}

impl Default for QueueConfig {
    /// Defaults of kube-scheduler: 1 s, 10 s and 5 min.
    fn default() -> QueueConfig {
        QueueConfig { initial_backoff: 1_000, max_backoff: 10_000, max_unschedulable: 300_000 }
    }
}

/// Queue order of `PrioritySort`: higher priority, then older timestamp, then order of arrival.
type Rank = (Reverse<i32>, u64, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Active,
    Backoff {
        until: u64,
    },
    Unschedulable {
        since: u64,
    },
    /// Popped, and being placed or bound.
    InFlight,
    /// Shares the state of the leader of its cohort.
    Following,
}

#[derive(Debug)]
struct Entry {
    class: Arc<PodClass>,
    rank: Rank,
    part: Part,
    attempts: u32,
    last_attempt: u64,
    rejected_by: FilterSet,
    /// The cohort that the pod leads or follows.
    cohort: Option<cohorts::CohortId>,
}

impl Entry {
    fn backoff(&self, waits: QueueConfig) -> u64 {
        let doublings = self.attempts.saturating_sub(1).min(20);
        (waits.initial_backoff << doublings).min(waits.max_backoff)
    }
}

/// The scheduling queue. It contains each pod at most once, so the caller's pods bound its size.
#[derive(Debug, Default)]
pub struct SchedulingQueue {
    waits: QueueConfig,
    entries: FxHashMap<PodId, Entry>,
    active: BTreeMap<Rank, PodId>,
    backoff: BTreeSet<(u64, PodId)>,
    unschedulable: BTreeSet<(u64, PodId)>,
    /// Events that help none of the unschedulable pods, so that repeating them costs no pass over these.
    unhelpful: ClusterEvents,
    sequence: u64,
    cohorts: cohorts::Cohorts,
}

impl SchedulingQueue {
    /// Creates an empty queue.
    pub fn new(waits: QueueConfig) -> SchedulingQueue {
        SchedulingQueue { waits, ..SchedulingQueue::default() }
    }

    /// Adds or updates a pod. An update that changes the class or priority activates an unschedulable pod. `timestamp`
    /// orders pods of equal priority, for example by creation time; pods with equal timestamps keep their order of
    /// arrival.
    pub fn add(&mut self, id: PodId, class: Arc<PodClass>, priority: i32, timestamp: u64, now: u64) {
        self.sequence += 1;
        self.leave_cohort(id);
        let Some(entry) = self.entries.get_mut(&id) else {
            let rank = (Reverse(priority), timestamp, self.sequence);
            let rejected_by = FilterSet::default();
            let entry =
                Entry { class, rank, part: Part::Active, attempts: 0, last_attempt: 0, rejected_by, cohort: None };
            self.entries.insert(id, entry);
            self.active.insert(rank, id);
            return;
        };
        let changed = !Arc::ptr_eq(&entry.class, &class) || entry.rank.0 != Reverse(priority);
        entry.class = class;
        if entry.rank.0 != Reverse(priority) {
            if entry.part == Part::Active {
                self.active.remove(&entry.rank);
            }
            entry.rank.0 = Reverse(priority);
            if entry.part == Part::Active {
                self.active.insert(entry.rank, id);
            }
        }
        if changed && let Part::Unschedulable { since } = entry.part {
            self.unschedulable.remove(&(since, id));
            self.wake(id, now);
        }
    }

    /// Removes a pod that is bound or deleted, or belongs to another scheduler.
    pub fn remove(&mut self, id: PodId) {
        self.leave_cohort(id);
        let Some(entry) = self.entries.remove(&id) else { return };
        match entry.part {
            Part::Active => _ = self.active.remove(&entry.rank),
            Part::Backoff { until } => _ = self.backoff.remove(&(until, id)),
            Part::Unschedulable { since } => _ = self.unschedulable.remove(&(since, id)),
            Part::InFlight | Part::Following => {}
        }
    }

    /// Pops up to `limit` active pods in order. Each stays in flight until it is removed, or returned by
    /// [`SchedulingQueue::reject`] or [`SchedulingQueue::retry`].
    pub fn pop(&mut self, limit: usize, now: u64) -> Vec<Pod> {
        self.expire(now);
        let mut pods = Vec::with_capacity(limit.min(self.active.len()));
        while pods.len() < limit
            && let Some((_, id)) = self.active.pop_first()
        {
            if let Some(entry) = self.entries.get_mut(&id) {
                entry.part = Part::InFlight;
                entry.attempts = entry.attempts.saturating_add(1);
                entry.last_attempt = now;
                pods.push(Pod { id, class: entry.class.clone(), priority: entry.rank.0.0 });
            }
        }
        pods
    }

    /// Returns a pod that these filters rejected. It waits for an event.
    pub fn reject(&mut self, id: PodId, filters: FilterSet, now: u64) {
        if let Some(entry) = self.entries.get_mut(&id).filter(|entry| entry.part == Part::InFlight) {
            entry.rejected_by = filters;
            if self.unhelpful.may_help(filters) {
                self.unhelpful = ClusterEvents::default();
            }
            entry.part = Part::Unschedulable { since: now };
            self.unschedulable.insert((now, id));
        }
    }

    /// Returns a pod that failed for another reason than a filter, for example in binding. It goes into backoff.
    pub fn retry(&mut self, id: PodId, now: u64) {
        if let Some(entry) = self.entries.get_mut(&id).filter(|entry| entry.part == Part::InFlight) {
            entry.rejected_by = FilterSet::default();
            self.wake(id, now);
        }
    }

    /// Activates a pod that waits for an event, after the rest of its backoff.
    pub fn wake_pod(&mut self, id: PodId, now: u64) {
        self.leave_cohort(id);
        if let Some(Part::Unschedulable { since }) = self.entries.get(&id).map(|entry| entry.part) {
            self.unschedulable.remove(&(since, id));
            self.wake(id, now);
        }
    }

    /// Activates the pods that the events may make schedulable, after the rest of their backoff.
    pub fn notice(&mut self, events: ClusterEvents, now: u64) {
        if events | self.unhelpful == self.unhelpful || self.unschedulable.is_empty() {
            return;
        }
        self.unhelpful |= events;
        let entries = &self.entries;
        let helped = |(_, id): &(u64, PodId)| entries.get(id).is_some_and(|entry| events.may_help(entry.rejected_by));
        let woken: Vec<(u64, PodId)> = self.unschedulable.iter().copied().filter(helped).collect();
        for key in woken {
            self.unschedulable.remove(&key);
            self.wake(key.1, now);
        }
    }

    /// Lists the pods in backoff that filters have rejected and an event has woken, in the order of the queue.
    pub fn woken_in_backoff(&self) -> Vec<Pod> {
        let entries = self.backoff.iter().filter_map(|(_, id)| self.entries.get_key_value(id));
        let mut woken: Vec<_> = entries.filter(|(_, entry)| entry.rejected_by != FilterSet::default()).collect();
        woken.sort_unstable_by_key(|(_, entry)| entry.rank);
        woken.iter().map(|(id, entry)| Pod { id: **id, class: entry.class.clone(), priority: entry.rank.0.0 }).collect()
    }

    /// Returns a pod in flight without an attempt. It is in backoff until this time.
    pub fn defer(&mut self, id: PodId, until: u64) {
        if let Some(entry) = self.entries.get_mut(&id).filter(|entry| entry.part == Part::InFlight) {
            entry.attempts -= 1;
            entry.rejected_by = FilterSet::default();
            entry.part = Part::Backoff { until };
            self.backoff.insert((until, id));
        }
    }

    /// Lets the next backoff of a pod count from now, because its attempt has taken time.
    pub fn prolong_attempt(&mut self, id: PodId, now: u64) {
        self.entries.entry(id).and_modify(|entry| entry.last_attempt = now);
    }

    /// Leaves it to the caller to wake a rejected pod. [`SchedulingQueue::woken_in_backoff`] does not list it.
    pub fn ignore_events(&mut self, id: PodId) {
        self.entries.entry(id).and_modify(|entry| entry.rejected_by = FilterSet::default());
    }

    /// Activates a pod that is in backoff.
    pub fn end_backoff(&mut self, id: PodId) {
        if let Some(Part::Backoff { until }) = self.entries.get(&id).map(|entry| entry.part) {
            self.backoff.remove(&(until, id));
            self.activate(id);
        }
    }

    /// Returns the time at which the next backoff or wait ends. `None` if there is none.
    pub fn next_wake(&self) -> Option<u64> {
        let backoff = self.backoff.first().map(|(until, _)| *until);
        let flush = self.unschedulable.first().map(|(since, _)| since + self.waits.max_unschedulable);
        backoff.into_iter().chain(flush).min()
    }

    /// Number of active pods.
    pub fn ready(&self) -> usize {
        self.active.len()
    }

    /// Number of active pods, pods in backoff and unschedulable pods. Pods in flight are not counted.
    pub fn depths(&self) -> [usize; 3] {
        [self.active.len(), self.backoff.len(), self.unschedulable.len()]
    }

    /// Activates pods whose backoff or maximum wait has ended. [`SchedulingQueue::pop`] does this as well.
    pub fn expire(&mut self, now: u64) {
        while let Some(&(since, id)) = self.unschedulable.first()
            && since + self.waits.max_unschedulable <= now
        {
            self.unschedulable.pop_first();
            self.wake(id, now);
        }
        while let Some(&(until, id)) = self.backoff.first()
            && until <= now
        {
            self.backoff.pop_first();
            self.activate(id);
        }
    }

    /// Activates a pod after the rest of its backoff.
    fn wake(&mut self, id: PodId, now: u64) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        let until = entry.last_attempt.saturating_add(entry.backoff(self.waits));
        if entry.attempts > 0 && until > now {
            entry.part = Part::Backoff { until };
            self.backoff.insert((until, id));
        } else {
            self.activate(id);
        }
    }

    fn activate(&mut self, id: PodId) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.part = Part::Active;
            self.active.insert(entry.rank, id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Cluster;

    fn class() -> Arc<PodClass> {
        Cluster::default().class(&Arc::default())
    }

    fn ids(pods: &[Pod]) -> Vec<u64> {
        pods.iter().map(|pod| pod.id.0).collect()
    }

    fn rejected(filter: Filter) -> FilterSet {
        let mut set = FilterSet::default();
        set.insert(filter);
        set
    }

    #[test]
    fn priority_then_age_then_arrival() {
        let mut queue = SchedulingQueue::default();
        let class = class();
        for (id, priority, timestamp) in [(1, 0, 20), (2, 5, 30), (3, 0, 10), (4, 0, 20)] {
            queue.add(PodId(id), class.clone(), priority, timestamp, 0);
        }
        assert_eq!(ids(&queue.pop(3, 0)), [2, 3, 1]);
        assert_eq!(ids(&queue.pop(3, 0)), [4]);
        assert_eq!(queue.depths(), [0, 0, 0]);
    }

    #[test]
    fn backoff_doubles_to_its_bound() {
        let mut queue = SchedulingQueue::default();
        queue.add(PodId(1), class(), 0, 0, 0);
        let mut now = 0;
        for wait in [1_000, 2_000, 4_000, 8_000, 10_000, 10_000] {
            assert_eq!(ids(&queue.pop(1, now)), [1]);
            queue.retry(PodId(1), now);
            assert_eq!(queue.next_wake(), Some(now + wait));
            assert!(queue.pop(1, now + wait - 1).is_empty());
            now += wait;
        }
    }

    #[test]
    fn only_an_event_that_helps_wakes_a_rejected_pod() {
        let mut queue = SchedulingQueue::default();
        queue.add(PodId(1), class(), 0, 0, 0);
        queue.pop(1, 0);
        queue.reject(PodId(1), rejected(Filter::TaintToleration), 0);
        queue.notice(ClusterEvents::POD_REMOVED | ClusterEvents::NODE_LABELS, 20_000);
        assert!(queue.pop(1, 20_000).is_empty());
        queue.notice(ClusterEvents::NODE_TAINTS, 20_000);
        assert_eq!(ids(&queue.pop(1, 20_000)), [1], "its backoff ran out long ago");
        queue.reject(PodId(1), rejected(Filter::TaintToleration), 20_000);
        queue.notice(ClusterEvents::NODE_ADDED, 20_001);
        assert!(queue.pop(1, 20_001).is_empty(), "it backs off first");
        assert_eq!(queue.next_wake(), Some(22_000));
    }

    #[test]
    fn a_forgotten_pod_is_tried_again_after_five_minutes() {
        let mut queue = SchedulingQueue::default();
        queue.add(PodId(1), class(), 0, 0, 0);
        queue.pop(1, 0);
        queue.reject(PodId(1), rejected(Filter::NodeName), 7);
        assert_eq!(queue.next_wake(), Some(300_007));
        assert!(queue.pop(1, 300_006).is_empty());
        assert_eq!(ids(&queue.pop(1, 300_007)), [1]);
    }

    #[test]
    fn a_removed_pod_is_in_no_part() {
        let mut queue = SchedulingQueue::default();
        for id in 1..=4 {
            queue.add(PodId(id), class(), 0, id, 0);
        }
        queue.pop(3, 0);
        queue.reject(PodId(1), FilterSet::ALL, 0);
        queue.retry(PodId(2), 0);
        (1..=4).for_each(|id| queue.remove(PodId(id)));
        assert_eq!((queue.depths(), queue.entries.len()), ([0, 0, 0], 0));
        queue.reject(PodId(3), FilterSet::ALL, 0);
        assert_eq!(queue.next_wake(), None);
    }

    #[test]
    fn an_update_of_its_own_wakes_a_pod() {
        let mut queue = SchedulingQueue::default();
        let mut cluster = Cluster::default();
        let class = cluster.class(&Arc::default());
        queue.add(PodId(1), class.clone(), 0, 0, 0);
        queue.pop(1, 0);
        queue.reject(PodId(1), FilterSet::ALL, 0);
        queue.add(PodId(1), class, 0, 0, 5_000);
        assert!(queue.pop(1, 5_000).is_empty(), "nothing that matters changed");
        let node_name = Some("n1".into());
        let other = cluster.class(&Arc::new(crate::PodTemplate { node_name, ..Default::default() }));
        queue.add(PodId(1), other.clone(), 0, 0, 5_000);
        let popped = queue.pop(1, 5_000);
        assert!(Arc::ptr_eq(&popped[0].class, &other));
    }
}
