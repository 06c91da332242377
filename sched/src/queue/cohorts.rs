//! Cohorts: equal pods that have failed together. Only the first, the leader, is woken and tried again. The others
//! follow it and share its backoff, so an event costs the same however many of them wait.
//!
//! The caller gives equal pods the same shape. Before each batch it also says how many pods of a shape can start at
//! most. That many followers are released, so each one that stays behind would have failed like the new leader.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use crate::pods::template::PodId;
use crate::queue::{Entry, Part, Rank, SchedulingQueue};

pub(super) type CohortId = u64;

#[derive(Debug)]
struct Cohort {
    shape: u32,
    leader: PodId,
    /// All rank behind the leader.
    followers: BTreeMap<Rank, PodId>,
}

/// A shape has several cohorts while their backoffs end at different times.
#[derive(Debug, Default)]
pub(super) struct Cohorts {
    by_id: FxHashMap<CohortId, Cohort>,
    /// The cohort of each shape that has failed last.
    latest: FxHashMap<u32, CohortId>,
    last_id: CohortId,
}

impl SchedulingQueue {
    /// Lists the active pods in the order of the queue.
    pub fn active(&self) -> impl Iterator<Item = PodId> {
        self.active.values().copied()
    }

    /// Unites a rejected pod and its followers with the pods of its shape that have failed at the same time, once it
    /// has reached the longest backoff. [`SchedulingQueue::depths`] does not count followers.
    pub fn join_cohort(&mut self, id: PodId, shape: u32) {
        let waits = self.waits;
        let is_ready = |entry: &&mut Entry| {
            matches!(entry.part, Part::Unschedulable { .. }) && entry.backoff(waits) == waits.max_backoff
        };
        let Some(entry) = self.entries.get_mut(&id).filter(is_ready) else { return };
        let cohorts = &mut self.cohorts;
        let own = *entry.cohort.get_or_insert_with(|| {
            cohorts.last_id += 1;
            cohorts.by_id.insert(cohorts.last_id, Cohort { shape, leader: id, followers: BTreeMap::new() });
            cohorts.last_id
        });
        let Some(other) = cohorts.latest.insert(shape, own).filter(|other| *other != own) else { return };

        let state = |cohort: CohortId| {
            let leader = self.entries.get(&self.cohorts.by_id.get(&cohort)?.leader)?;
            Some((leader.part, leader.last_attempt, leader.rejected_by))
        };
        if state(own) == state(other) {
            let size = |cohort| self.cohorts.by_id.get(&cohort).map(|cohort| cohort.followers.len());
            let (smaller, larger) = if size(own) < size(other) { (own, other) } else { (other, own) };
            self.merge(smaller, larger);
        }
    }

    /// Call it before [`SchedulingQueue::pop`] with the same `limit`. `room` returns how many pods of a shape can
    /// start or preempt at most.
    pub fn release_followers(&mut self, limit: usize, room: &dyn Fn(u32) -> usize) {
        let active: Vec<CohortId> = self.active().take(limit).filter_map(|id| self.entries.get(&id)?.cohort).collect();
        for cohort in active {
            for _ in 0..self.cohorts.by_id.get(&cohort).map_or(0, |cohort| room(cohort.shape)) {
                if !self.promote(cohort) {
                    break;
                }
            }
        }
    }

    /// Lets a pod wait on its own, in the state that it has shared.
    pub(super) fn leave_cohort(&mut self, id: PodId) {
        if self.cohorts.by_id.is_empty() {
            return;
        }
        let Some(&Entry { cohort: Some(cohort_id), rank, .. }) = self.entries.get(&id) else { return };
        let Some(cohort) = self.cohorts.by_id.get_mut(&cohort_id) else { return };
        let leader = cohort.leader;
        if cohort.followers.remove(&rank).is_some() {
            self.restore(id, leader);
        } else {
            self.promote(cohort_id);
        }
    }

    /// Both leaders are unschedulable. The one that ranks first leads all.
    fn merge(&mut self, from: CohortId, into: CohortId) {
        let Some(mut moved) = self.cohorts.by_id.remove(&from) else { return };
        let Some(kept) = self.cohorts.by_id.get_mut(&into) else { return };
        for id in moved.followers.values().chain([&moved.leader]) {
            self.entries.entry(*id).and_modify(|entry| entry.cohort = Some(into));
        }
        let rank = |id: PodId| self.entries.get(&id).map(|entry| entry.rank);
        if rank(moved.leader) < rank(kept.leader) {
            std::mem::swap(&mut moved.leader, &mut kept.leader);
        }

        if let Some(entry) = self.entries.get_mut(&moved.leader) {
            if let Part::Unschedulable { since } = std::mem::replace(&mut entry.part, Part::Following) {
                self.unschedulable.remove(&(since, moved.leader));
            }
            kept.followers.insert(entry.rank, moved.leader);
        }
        kept.followers.extend(moved.followers);
        self.cohorts.latest.insert(kept.shape, into);
    }

    /// Replaces the leader by its first follower. Without one the cohort ends, and the result is false.
    fn promote(&mut self, cohort_id: CohortId) -> bool {
        let Some(cohort) = self.cohorts.by_id.get_mut(&cohort_id) else { return false };
        let former = cohort.leader;
        self.entries.entry(former).and_modify(|entry| entry.cohort = None);
        let Some((_, next)) = cohort.followers.pop_first() else {
            self.cohorts.by_id.remove(&cohort_id);
            return false;
        };
        cohort.leader = next;
        self.restore(next, former);
        self.entries.entry(next).and_modify(|entry| entry.cohort = Some(cohort_id));
        true
    }

    /// Gives a former follower the state of its leader.
    fn restore(&mut self, id: PodId, leader: PodId) {
        let Some(&Entry { part, last_attempt, rejected_by, .. }) = self.entries.get(&leader) else { return };
        let Some(entry) = self.entries.get_mut(&id) else { return };
        entry.part = part;
        entry.last_attempt = last_attempt;
        entry.rejected_by = rejected_by;
        entry.cohort = None;
        match part {
            Part::Backoff { until } => _ = self.backoff.insert((until, id)),
            Part::Unschedulable { since } => _ = self.unschedulable.insert((since, id)),
            Part::Active | Part::InFlight | Part::Following => self.activate(id),
        }
    }
}
