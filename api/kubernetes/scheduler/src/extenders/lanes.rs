//! The pods and groups that wait for their extenders. The pending pods bound all of these collections.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use kelson_sched::{Diagnosis, Pod, PodId, Preemption};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::extenders::questions::{LaneKey, Verdicts};

/// Milliseconds from its arrival for which the first entry of a lane holds back pods of lower priority. They would
/// otherwise take all room that becomes free, however fast the extender is.
const HEAD_START: u64 = 100;

/// A scheduling attempt of a pod or a group that takes several questions.
pub struct Consultation {
    /// The entry of the scheduling queue. It is in flight there.
    pub entry: PodId,
    /// The pod of the last question.
    pub asked: PodId,
    pub verdicts: BTreeMap<PodId, Verdicts>,
    /// Members for which extenders have left one node. Later members are offered what remains beside them.
    pub pinned: Vec<(Pod, Arc<str>)>,
    /// Members are also offered the nodes that only other pods make infeasible.
    pub offers_occupied: bool,
    /// Why a single pod has no node, and the preemptions that were offered for it.
    pub failure: Option<(Arc<Diagnosis>, Vec<Preemption>)>,
    /// Number of the cheapest preemptions that extenders have refused.
    pub vetoed: usize,
    /// [`Lanes::changes`] at the start. `None` after an update of one of the pods.
    pub changes: Option<u64>,
}

/// Lanes, each with at most one open question.
#[derive(Default)]
pub struct Lanes {
    /// By priority and arrival. No lane is empty.
    waiting: BTreeMap<LaneKey, BTreeMap<(Reverse<i32>, u64), PodId>>,
    /// The entries that wait or are consulted, each with its priority and the end of its head start.
    entries: FxHashMap<PodId, (i32, u64)>,
    /// Entries that a head start holds back, with its end.
    pub deferred: FxHashMap<PodId, u64>,
    arrivals: u64,
    pub open: BTreeMap<LaneKey, Consultation>,
    /// Entries that extenders have rejected. Any change of the cluster may help them.
    pub rejected: FxHashSet<PodId>,
    /// Number of changes of the cluster so far.
    pub changes: u64,
}

impl Lanes {
    /// Adds an entry, unless it is in a lane.
    pub fn push(&mut self, lane: LaneKey, entry: PodId, priority: i32, now: u64) {
        if let Entry::Vacant(vacant) = self.entries.entry(entry) {
            vacant.insert((priority, now + HEAD_START));
            self.arrivals += 1;
            self.waiting.entry(lane).or_default().insert((Reverse(priority), self.arrivals), entry);
        }
    }

    /// Returns the lane without an open question whose first entry is the most urgent.
    pub fn next_lane(&self) -> Option<&LaneKey> {
        let idle = self.waiting.iter().filter(|(lane, _)| !self.open.contains_key(*lane));
        idle.min_by_key(|(_, entries)| entries.keys().next()).map(|(lane, _)| lane)
    }

    /// Returns the highest priority that has a head start, and the end of that. A lane that is behind has none.
    pub fn head_start(&self, now: u64) -> Option<(i32, u64)> {
        let idle = self.waiting.iter().filter(|(lane, _)| !self.open.contains_key(*lane));
        let first =
            idle.filter_map(|(_, entries)| entries.values().next()).chain(self.open.values().map(|open| &open.entry));
        first.filter_map(|entry| self.entries.get(entry).copied()).filter(|(_, until)| *until > now).max()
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
            vetoed: 0,
            changes: Some(self.changes),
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
