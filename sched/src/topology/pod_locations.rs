//! Log of the nodes on which pods with equal labels are placed.

use crate::nodes::ledger::NodeId;
use crate::sequential_map::SequentialMap;

/// Number of entries that the log may have beyond two per pod.
const SLACK: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    /// A pod was added.
    Added,
    /// A terminating pod was added.
    AddedTerminating,
    /// A pod was removed.
    Removed,
    RemovedTerminating,
    /// A pod on the node began to terminate.
    Terminating,
}

/// Number of pods on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodePodCount {
    pub all: u32,
    /// Number of pods that are not terminating.
    pub live: u32,
}

/// Additions and removals of pods, as a log. Appending is cheap; the totals are computed only when a new constraint
/// needs them. Uses up to 16 bytes per pod.
#[derive(Debug, Default)]
pub(crate) struct PodLocations {
    changes: Vec<(NodeId, Event)>,
    pods: usize,
}

impl PodLocations {
    pub fn is_empty(&self) -> bool {
        self.pods == 0
    }

    /// Adds (`by` = 1) or removes (-1) a pod.
    pub fn count(&mut self, node: NodeId, live: bool, by: i32) {
        let event = match (by > 0, live) {
            (true, true) => Event::Added,
            (true, false) => Event::AddedTerminating,
            (false, true) => Event::Removed,
            (false, false) => Event::RemovedTerminating,
        };
        self.pods = self.pods.wrapping_add_signed(by.signum() as isize);
        self.push(node, event);
    }

    /// Marks a pod as terminating.
    pub fn mark_terminating(&mut self, node: NodeId) {
        self.push(node, Event::Terminating);
    }

    fn push(&mut self, node: NodeId, event: Event) {
        if self.changes.len() >= 2 * self.pods + SLACK {
            self.compact();
        }
        self.changes.push((node, event));
    }

    /// Returns the number of pods per node.
    pub fn totals(&self) -> SequentialMap<NodeId, NodePodCount> {
        let mut totals: SequentialMap<NodeId, NodePodCount> = SequentialMap::default();
        for (node, event) in &self.changes {
            let total = totals.entry(*node).or_default();
            let (all, live) = match event {
                Event::Added => (1, 1),
                Event::AddedTerminating => (1, 0),
                Event::Removed => (-1, -1),
                Event::RemovedTerminating => (-1, 0),
                Event::Terminating => (0, -1),
            };
            total.all = total.all.wrapping_add_signed(all);
            total.live = total.live.wrapping_add_signed(live);
        }
        totals
    }

    /// Reduces the log to one entry per pod.
    fn compact(&mut self) {
        let totals = self.totals();
        debug_assert!(
            totals.values().all(|here| here.live <= here.all && here.all <= i32::MAX as u32),
            "none goes that had not come"
        );
        self.changes.clear();
        for (node, NodePodCount { all, live }) in totals {
            let event = |at| if at < live { Event::Added } else { Event::AddedTerminating };
            self.changes.extend((0..all).map(|at| (node, event(at))));
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn changes_add_up_and_stay_few(steps in prop::collection::vec((0..6_u32, 0..5_u8), 0..2_000)) {
            let mut locations = PodLocations::default();
            let mut model = BTreeMap::<NodeId, NodePodCount>::new();
            for (node, step) in steps {
                let node = NodeId(node);
                let here = model.entry(node).or_default();
                match step {
                    0 | 1 => {
                        here.all += 1;
                        here.live += u32::from(step == 0);
                        locations.count(node, step == 0, 1);
                    }
                    2 if here.live > 0 => {
                        here.all -= 1;
                        here.live -= 1;
                        locations.count(node, true, -1);
                    }
                    3 if here.all > here.live => {
                        here.all -= 1;
                        locations.count(node, false, -1);
                    }
                    4 if here.live > 0 => {
                        here.live -= 1;
                        locations.mark_terminating(node);
                    }
                    _ => {}
                }
                let pods = model.values().map(|here| here.all as usize).sum::<usize>();
                prop_assert_eq!(locations.is_empty(), pods == 0);
                prop_assert!(locations.changes.len() <= 2 * (pods + 1) + SLACK + 1);
            }
            let totals: BTreeMap<_, _> = locations.totals().into_iter().filter(|(_, here)| here.all > 0).collect();
            model.retain(|_, here| here.all > 0);
            prop_assert_eq!(totals, model);
        }
    }
}
