//! The pods and groups that wait for their extenders. The pending pods bound all of these collections.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_sched::{Diagnosis, PodId, Preemption};
use rustc_hash::FxHashSet;

use crate::extenders::questions::{LaneKey, Verdicts};

/// A scheduling attempt of a pod or a group that takes several questions.
pub struct Consultation {
    /// The entry of the scheduling queue. It is in flight there.
    pub entry: PodId,
    /// The pod of the last question.
    pub asked: PodId,
    pub verdicts: BTreeMap<PodId, Verdicts>,
    /// Members for which extenders have left one node. Later members are offered what remains beside them.
    pub pinned: Vec<(PodId, Arc<str>)>,
    /// Members are also offered the nodes that only other pods make infeasible.
    pub offers_occupied: bool,
    /// Why a single pod has no node, and the preemptions that were offered for it.
    pub failure: Option<(Arc<Diagnosis>, Vec<Preemption>)>,
    /// [`Lanes::changes`] at the start.
    pub changes: u64,
}

/// Lanes, each with at most one open question.
#[derive(Default)]
pub struct Lanes {
    /// By priority and arrival. No lane is empty.
    waiting: BTreeMap<LaneKey, BTreeMap<(Reverse<i32>, u64), PodId>>,
    /// The entries that wait or are consulted.
    entries: FxHashSet<PodId>,
    arrivals: u64,
    pub open: BTreeMap<LaneKey, Consultation>,
    /// Entries that extenders have rejected. Any change of the cluster may help them.
    pub rejected: FxHashSet<PodId>,
    /// Number of changes of the cluster so far.
    pub changes: u64,
}

impl Lanes {
    /// Adds an entry, unless it is in a lane.
    pub fn push(&mut self, lane: LaneKey, entry: PodId, priority: i32) {
        if self.entries.insert(entry) {
            self.arrivals += 1;
            self.waiting.entry(lane).or_default().insert((Reverse(priority), self.arrivals), entry);
        }
    }

    /// Returns the lane without an open question whose first entry is the most urgent.
    pub fn next_lane(&self) -> Option<&LaneKey> {
        let idle = self.waiting.iter().filter(|(lane, _)| !self.open.contains_key(*lane));
        idle.min_by_key(|(_, entries)| entries.keys().next()).map(|(lane, _)| lane)
    }

    /// Begins the next consultation. [`Lanes::finish`] ends it.
    pub fn pop(&mut self) -> Option<(LaneKey, Consultation)> {
        let lane = self.next_lane()?.clone();
        let (_, entry) = self.waiting.get_mut(&lane)?.pop_first()?;
        self.waiting.retain(|_, entries| !entries.is_empty());
        let consultation = Consultation {
            entry,
            asked: entry,
            verdicts: BTreeMap::new(),
            pinned: Vec::new(),
            offers_occupied: false,
            failure: None,
            changes: self.changes,
        };
        Some((lane, consultation))
    }

    pub fn finish(&mut self, entry: PodId) {
        self.entries.remove(&entry);
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }
}
