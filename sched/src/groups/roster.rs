//! The waiting and running pods of one gang, and the order in which they start and go.
//!
//! A subgroup is *whole* if it has its minimum of running pods, or of whole children. It is *partial* if it has running
//! pods and is not whole.
//!
//! Invariants, which `tests/gangs` checks:
//! - A gang without a partial subgroup has none after [`Roster::next_start`], [`Roster::next_stop`] or
//!   [`Roster::leaving_with`] is carried out.
//! - A pod goes only with or after the less important pods of its subgroup.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::groups::gang::{Gang, ROOT, Role};
use crate::pods::template::PodId;

/// A pod in the order of its subgroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RankedPod {
    importance: Reverse<(bool, Option<i64>)>,
    created: u64,
    id: PodId,
}

impl RankedPod {
    fn new(id: PodId, role: Role) -> RankedPod {
        RankedPod { importance: Reverse((role.is_master, role.priority)), created: role.created, id }
    }
}

/// The order of siblings. The first grows next, and the last shrinks next.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Partial,
    Absent,
    /// Members for each required one, as a fixed-point number.
    Whole(u64),
    /// The subgroup has the minimum 0, and this number of members.
    Optional(usize),
}

#[derive(Clone, Debug, Default)]
struct SubgroupState {
    waiting: BTreeSet<RankedPod>,
    /// The root of a gang with subgroups has the pods that belong to no leaf.
    running: BTreeSet<RankedPod>,
    /// Number of running pods, including those of all descendants.
    pods: usize,
    whole_children: usize,
}

/// The pods of a gang by subgroup.
#[derive(Clone, Debug)]
pub struct Roster {
    gang: Option<Arc<Gang>>,
    /// The minimum of a gang without subgroups.
    minimum: usize,
    states: Vec<SubgroupState>,
}

impl Default for Roster {
    fn default() -> Roster {
        Roster::new(None, 1)
    }
}

impl Roster {
    /// Creates a roster without pods. `minimum` applies if there are no subgroups.
    pub fn new(gang: Option<Arc<Gang>>, minimum: usize) -> Roster {
        let subgroups = gang.as_ref().map_or(1, |gang| gang.subgroups.len());
        let mut roster = Roster { gang, minimum, states: vec![SubgroupState::default(); subgroups] };
        roster.count_whole_children(ROOT);
        roster
    }

    /// Counts the subgroups that are whole without pods.
    fn count_whole_children(&mut self, index: usize) {
        for child in self.children(index).to_vec() {
            self.count_whole_children(child);
            self.states[index].whole_children += usize::from(self.has_minimum(child));
        }
    }

    fn children(&self, index: usize) -> &[usize] {
        self.gang.as_ref().map_or(&[], |gang| &gang.subgroups[index].children)
    }

    fn parent(&self, index: usize) -> Option<usize> {
        self.gang.as_ref()?.path(index).nth(1)
    }

    fn minimum(&self, index: usize) -> usize {
        self.gang.as_ref().map_or(self.minimum, |gang| gang.subgroups[index].minimum())
    }

    /// Returns the number that is compared with the minimum.
    fn members(&self, index: usize) -> usize {
        let state = &self.states[index];
        if self.children(index).is_empty() { state.running.len() } else { state.whole_children }
    }

    fn has_minimum(&self, index: usize) -> bool {
        self.members(index) >= self.minimum(index)
    }

    /// Returns the leaf of a pod, or else the root.
    fn subgroup_of(&self, role: Role) -> usize {
        let is_leaf = role.subgroup < self.states.len() && self.children(role.subgroup).is_empty();
        if is_leaf { role.subgroup } else { ROOT }
    }

    fn need(&self, index: usize) -> Need {
        let members = self.members(index);
        match self.minimum(index) {
            0 => Need::Optional(members),
            minimum if members >= minimum => Need::Whole(((members as u64) << u32::BITS) / minimum as u64),
            _ if self.states[index].pods > 0 => Need::Partial,
            _ => Need::Absent,
        }
    }

    fn children_by_need(&self, index: usize) -> Vec<usize> {
        let mut children = self.children(index).to_vec();
        children.sort_by_key(|child| self.need(*child));
        children
    }

    /// Adds a waiting pod, or removes it. The role must be the same both times.
    pub fn set_waiting(&mut self, id: PodId, role: Role, is_waiting: bool) {
        let index = self.subgroup_of(role);
        let waiting = &mut self.states[index].waiting;
        if is_waiting {
            waiting.insert(RankedPod::new(id, role));
        } else {
            waiting.remove(&RankedPod::new(id, role));
        }
    }

    /// Adds a pod that counts towards the minimum, or removes it. The role must be the same both times.
    pub fn set_running(&mut self, id: PodId, role: Role, is_running: bool) {
        let mut index = self.subgroup_of(role);
        let mut was_whole = self.has_minimum(index);
        let pod = RankedPod::new(id, role);
        let running = &mut self.states[index].running;
        let has_changed = if is_running { running.insert(pod) } else { running.remove(&pod) };
        if !has_changed {
            return;
        }
        let step = if is_running { 1 } else { -1 };
        loop {
            self.states[index].pods = self.states[index].pods.saturating_add_signed(step);
            let Some(parent) = self.parent(index) else { return };
            let has_flipped = self.has_minimum(index) != was_whole;
            was_whole = self.has_minimum(parent);
            if has_flipped {
                self.states[parent].whole_children = self.states[parent].whole_children.saturating_add_signed(step);
            }
            index = parent;
        }
    }

    /// Whether the running pods meet the minimum of the gang.
    pub fn is_whole(&self) -> bool {
        self.has_minimum(ROOT)
    }

    /// Whether the gang or one of its subgroups has running pods, but too few.
    pub fn is_partial(&self) -> bool {
        (0..self.states.len()).any(|index| self.need(index) == Need::Partial)
    }

    /// Whether the gang or one of its subgroups runs with more than its minimum.
    pub fn has_surplus(&self) -> bool {
        let exceeds = |index: usize| self.states[index].pods > 0 && self.members(index) > self.minimum(index);
        self.last_stray().is_some() || (0..self.states.len()).any(exceeds)
    }

    /// Returns a running pod that belongs to no leaf.
    fn last_stray(&self) -> Option<PodId> {
        self.states[ROOT].running.last().filter(|_| !self.children(ROOT).is_empty()).map(|pod| pod.id)
    }

    /// Returns the pods that start next, all or none: those that the minimum lacks, else one further subgroup or pod.
    /// `None` if too few pods wait for that.
    pub fn next_start(&self) -> Option<Vec<PodId>> {
        self.next_start_in(ROOT)
    }

    fn next_start_in(&self, index: usize) -> Option<Vec<PodId>> {
        let missing = self.minimum(index).saturating_sub(self.members(index));
        if self.children(index).is_empty() {
            let waiting = &self.states[index].waiting;
            let needed = missing.max(1);
            return (waiting.len() >= needed).then(|| waiting.iter().take(needed).map(|pod| pod.id).collect());
        }
        let mut children = self.children_by_need(index).into_iter();
        if missing == 0 {
            return children.find_map(|child| self.next_start_in(child));
        }
        let lacking = children.filter(|child| !self.has_minimum(*child));
        let starts: Vec<Vec<PodId>> = lacking.filter_map(|child| self.next_start_in(child)).take(missing).collect();
        (starts.len() == missing).then(|| starts.concat())
    }

    /// Returns the running pods that go if this one does, including itself: the less important pods of its subgroup,
    /// and all pods of each subgroup that would be left below its minimum.
    pub fn leaving_with(&self, id: PodId, role: Role) -> Vec<PodId> {
        let mut index = self.subgroup_of(role);
        if !self.children(index).is_empty() {
            return vec![id];
        }
        let running = &self.states[index].running;
        let last_equal = RankedPod { created: u64::MAX, id: PodId(u64::MAX), ..RankedPod::new(id, role) };
        let less_important = running.range((Bound::Excluded(last_equal), Bound::Unbounded));
        let leaving: Vec<PodId> = less_important.rev().map(|pod| pod.id).chain([id]).collect();
        if running.len().saturating_sub(leaving.len()) >= self.minimum(index) {
            return leaving;
        }
        while let Some(parent) = self.parent(index)
            && self.members(parent) - usize::from(self.has_minimum(index)) < self.minimum(parent)
        {
            index = parent;
        }
        self.running_in(index)
    }

    /// Returns the pods that go next: one pod above a minimum, else a subgroup above a minimum, else all.
    pub fn next_stop(&self) -> Vec<PodId> {
        let stray = self.last_stray().map(|id| vec![id]);
        stray.or_else(|| self.surplus_in(ROOT)).unwrap_or_else(|| self.running_in(ROOT))
    }

    /// Returns all running pods in the steps of [`Roster::next_stop`].
    pub fn stops(&self) -> Vec<Vec<PodId>> {
        let mut roles = FxHashMap::default();
        for (subgroup, state) in self.states.iter().enumerate() {
            for pod in &state.running {
                let Reverse((is_master, priority)) = pod.importance;
                roles.insert(pod.id, Role { subgroup, is_master, priority, created: pod.created });
            }
        }
        let mut rest = self.clone();
        let mut steps = Vec::new();
        while rest.states[ROOT].pods > 0 {
            let step = rest.next_stop();
            step.iter().for_each(|id| rest.set_running(*id, roles[id], false));
            steps.push(step);
        }
        steps
    }

    fn surplus_in(&self, index: usize) -> Option<Vec<PodId>> {
        let exceeds = self.members(index) > self.minimum(index);
        if self.children(index).is_empty() {
            return self.states[index].running.last().filter(|_| exceeds).map(|pod| vec![pod.id]);
        }
        let mut children = self.children_by_need(index);
        children.retain(|child| self.states[*child].pods > 0);
        if let Some(pods) = children.iter().rev().find_map(|child| self.surplus_in(*child)) {
            return Some(pods);
        }
        let partial = children.first().filter(|child| self.has_minimum(index) && !self.has_minimum(**child));
        let spare = partial.or(children.last().filter(|_| exceeds))?;
        Some(self.running_in(*spare))
    }

    /// Returns the running pods of the largest partial subgroups. The other pods are not partial without them.
    pub fn partial_pods(&self) -> Vec<PodId> {
        self.partial_pods_in(ROOT)
    }

    fn partial_pods_in(&self, index: usize) -> Vec<PodId> {
        if !self.has_minimum(index) {
            return self.running_in(index);
        }
        self.children(index).iter().flat_map(|child| self.partial_pods_in(*child)).collect()
    }

    /// Returns the running pods of a subgroup and its descendants. The least important pods of each leaf are first.
    fn running_in(&self, index: usize) -> Vec<PodId> {
        let own = self.states[index].running.iter().rev().map(|pod| pod.id);
        own.chain(self.children(index).iter().flat_map(|child| self.running_in(*child))).collect()
    }
}
