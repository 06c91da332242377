//! Evictions that wait for their checks.
//!
//! Queues go on deciding as if these victims were leaving. A later plan may therefore need their room, or be within its
//! share only without them. It waits for all checks up to its own round, and is dropped if one of them fails.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelson_sched::{NodeId, PodId};
use rustc_hash::FxHashSet;

use crate::binding::Eviction;

/// The evictions for one claimant that were decided between two checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PlanId {
    round: u64,
    pub claimant: PodId,
}

#[derive(Debug, Default)]
struct Plan {
    victims: Vec<PodId>,
    /// Empty while the check has them.
    evictions: Vec<Eviction>,
    is_dependent: bool,
}

#[derive(Debug, Default)]
pub struct HeldEvictions {
    round: u64,
    plans: BTreeMap<PlanId, Plan>,
    /// Plans whose check has not begun.
    unsent: BTreeSet<PlanId>,
    /// Plans whose check has not ended.
    unchecked: BTreeSet<PlanId>,
    /// Dependent plans whose own check has passed.
    passed: BTreeSet<PlanId>,
    /// The nodes and queues that have got victims since no plan was held.
    pub freed_nodes: FxHashSet<NodeId>,
    pub relieved_queues: FxHashSet<Arc<str>>,
}

impl HeldEvictions {
    pub fn is_empty(&self) -> bool {
        self.plans.is_empty()
    }

    pub fn hold(&mut self, claimant: PodId, evictions: Vec<Eviction>, is_dependent: bool) {
        let id = PlanId { round: self.round, claimant };
        let plan = self.plans.entry(id).or_default();
        plan.victims.extend(evictions.iter().map(|eviction| eviction.id));
        plan.evictions.extend(evictions);
        plan.is_dependent |= is_dependent;
        self.unsent.insert(id);
        self.unchecked.insert(id);
    }

    /// Returns a plan to check. Its outcome goes to [`Self::pass`] or [`Self::drop_with_dependents`].
    pub fn next_to_check(&mut self) -> Option<(PlanId, Vec<Eviction>)> {
        let id = self.unsent.pop_first()?;
        self.round += 1;
        Some((id, std::mem::take(&mut self.plans.get_mut(&id)?.evictions)))
    }

    /// Returns the evictions if they depend on no others. A plan that was dropped during its check stays dropped.
    pub fn pass(&mut self, id: PlanId, evictions: Vec<Eviction>) -> Option<Vec<Eviction>> {
        let plan = self.plans.get_mut(&id)?;
        self.unchecked.remove(&id);
        if !plan.is_dependent {
            return Some(evictions);
        }
        plan.evictions = evictions;
        self.passed.insert(id);
        None
    }

    /// Returns a dependent plan that has no check left to wait for.
    pub fn next_passed(&mut self) -> Option<(PlanId, Vec<Eviction>)> {
        let is_free = |id: &&PlanId| self.unchecked.first().is_none_or(|open| open.round > id.round);
        let id = *self.passed.first().filter(is_free)?;
        self.passed.remove(&id);
        Some((id, std::mem::take(&mut self.plans.get_mut(&id)?.evictions)))
    }

    /// Forgets a plan. Returns its victims.
    pub fn remove(&mut self, id: PlanId) -> Vec<PodId> {
        let victims = self.plans.remove(&id).map(|plan| plan.victims).unwrap_or_default();
        for plans in [&mut self.unsent, &mut self.unchecked, &mut self.passed] {
            plans.remove(&id);
        }
        if self.is_empty() {
            self.freed_nodes.clear();
            self.relieved_queues.clear();
        }
        victims
    }

    /// Forgets a plan and those that may count on it. Returns their claimants and victims.
    pub fn drop_with_dependents(&mut self, id: PlanId) -> Vec<(PodId, Vec<PodId>)> {
        if !self.plans.contains_key(&id) {
            return Vec::new();
        }
        let later = self.plans.range(PlanId { claimant: PodId(0), ..id }..);
        let dropped =
            Vec::from_iter(later.filter(|(other, plan)| **other == id || plan.is_dependent).map(|(id, _)| *id));
        dropped.into_iter().map(|id| (id.claimant, self.remove(id))).collect()
    }
}
