//! Evictions that wait for their checks.
//!
//! Queues go on deciding as if these victims were leaving. A later plan may therefore need their room, or be within its
//! share only without them. It waits until the earlier plan has gone out, and is dropped with it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelson_sched::queues::Amounts;
use kelson_sched::{NodeId, PodId};
use rustc_hash::FxHashMap;

use crate::binding::Eviction;

/// Evictions for one claimant that are checked together. Earlier plans are less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PlanId {
    number: u64,
    pub claimant: PodId,
}

/// What victims free, and a claimant can count on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Room {
    Node(NodeId),
    /// A part of the share of this queue.
    Share(Arc<str>),
    /// Each plan frees this. A moved pod needs it, because it may be meant for any node.
    Anywhere,
}

#[derive(Debug, Default)]
struct Plan {
    victims: Vec<PodId>,
    /// What the victims request.
    request: Amounts,
    /// Empty while the check has them.
    evictions: Vec<Eviction>,
    needs: BTreeSet<Room>,
    frees: BTreeSet<Room>,
}

/// The plans that free, or that need, each room.
#[derive(Debug, Default)]
struct PlansByRoom(BTreeMap<Room, BTreeSet<PlanId>>);

impl PlansByRoom {
    fn of(&self, room: &Room) -> &BTreeSet<PlanId> {
        static NONE: BTreeSet<PlanId> = BTreeSet::new();
        self.0.get(room).unwrap_or(&NONE)
    }

    fn insert(&mut self, rooms: &[Room], id: PlanId) {
        rooms.iter().for_each(|room| _ = self.0.entry(room.clone()).or_default().insert(id));
    }

    fn remove(&mut self, rooms: &BTreeSet<Room>, id: PlanId) {
        for room in rooms {
            if self.0.get_mut(room).is_some_and(|plans| plans.remove(&id) && plans.is_empty()) {
                self.0.remove(room);
            }
        }
    }
}

#[derive(Debug, Default)]
pub struct HeldEvictions {
    last_number: u64,
    plans: BTreeMap<PlanId, Plan>,
    /// Plans whose check has not begun.
    unsent: BTreeSet<PlanId>,
    /// The last of these for each claimant.
    open: FxHashMap<PodId, PlanId>,
    /// Plans whose own check has passed.
    passed: BTreeSet<PlanId>,
    freeing: PlansByRoom,
    needing: PlansByRoom,
}

impl HeldEvictions {
    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        self.plans.is_empty()
    }

    /// Returns what the victims of a claimant request, as far as their check has not begun.
    pub fn requested(&self, claimant: PodId) -> Amounts {
        self.open.get(&claimant).map_or(Amounts::default(), |id| self.plans[id].request)
    }

    /// Adds to the claimant's open plan. A plan can only wait for earlier ones, so a need of a later one opens another.
    pub fn hold(
        &mut self,
        claimant: PodId,
        evictions: Vec<Eviction>,
        request: Amounts,
        needs: &[Room],
        frees: &[Room],
    ) {
        let is_last = |id: &PlanId| needs.iter().all(|room| self.freeing.of(room).last().is_none_or(|last| last <= id));
        let id = self.open.get(&claimant).copied().filter(is_last).unwrap_or_else(|| {
            self.last_number += 1;
            PlanId { number: self.last_number, claimant }
        });
        let plan = self.plans.entry(id).or_default();
        plan.victims.extend(evictions.iter().map(|eviction| eviction.id));
        plan.request += request;
        plan.evictions.extend(evictions);
        plan.needs.extend(needs.iter().cloned());
        plan.frees.extend(frees.iter().cloned());
        self.needing.insert(needs, id);
        self.freeing.insert(frees, id);
        self.unsent.insert(id);
        self.open.insert(claimant, id);
    }

    fn close(&mut self, id: PlanId) {
        self.unsent.remove(&id);
        if self.open.get(&id.claimant) == Some(&id) {
            self.open.remove(&id.claimant);
        }
    }

    /// Returns a plan to check. Its outcome goes to [`Self::pass`] or [`Self::drop_with_dependents`].
    pub fn next_to_check(&mut self) -> Option<(PlanId, Vec<Eviction>)> {
        let id = *self.unsent.first()?;
        self.close(id);
        Some((id, std::mem::take(&mut self.plans.get_mut(&id)?.evictions)))
    }

    /// A plan that was dropped during its check stays dropped.
    pub fn pass(&mut self, id: PlanId, evictions: Vec<Eviction>) {
        if let Some(plan) = self.plans.get_mut(&id) {
            plan.evictions = evictions;
            self.passed.insert(id);
        }
    }

    /// Returns a plan that has passed and waits for no other. Pass it to [`Self::remove`] or
    /// [`Self::drop_with_dependents`].
    pub fn next_ready(&mut self) -> Option<(PlanId, Vec<Eviction>)> {
        let is_first = |id: &PlanId, room: &Room| self.freeing.of(room).first().is_none_or(|first| first >= id);
        let id = *self.passed.iter().find(|id| self.plans[*id].needs.iter().all(|room| is_first(id, room)))?;
        Some((id, std::mem::take(&mut self.plans.get_mut(&id)?.evictions)))
    }

    /// Returns the nodes on which a plan makes room for its own claimant.
    pub fn cleared_nodes(&self, id: PlanId) -> impl Iterator<Item = NodeId> {
        let rooms = self.plans.get(&id).into_iter().flat_map(|plan| plan.needs.intersection(&plan.frees));
        rooms.filter_map(|room| if let Room::Node(node) = room { Some(*node) } else { None })
    }

    /// Forgets a plan that goes out.
    pub fn remove(&mut self, id: PlanId) {
        self.take(id);
    }

    fn take(&mut self, id: PlanId) -> Option<Plan> {
        let plan = self.plans.remove(&id)?;
        self.close(id);
        self.passed.remove(&id);
        self.needing.remove(&plan.needs, id);
        self.freeing.remove(&plan.frees, id);
        Some(plan)
    }

    /// Forgets a plan and those that count on it. Returns their claimants and victims.
    pub fn drop_with_dependents(&mut self, id: PlanId) -> Vec<(PodId, Vec<PodId>)> {
        let mut dropped = Vec::new();
        let mut pending = Vec::from_iter(self.take(id).map(|plan| (id, plan)));
        while let Some((id, plan)) = pending.pop() {
            for room in &plan.frees {
                let later = Vec::from_iter(self.needing.of(room).range(id..).copied());
                pending.extend(later.into_iter().filter_map(|id| Some((id, self.take(id)?))));
            }
            dropped.push((id.claimant, plan.victims));
        }
        dropped
    }
}
