//! Table of pods that hold capacity on a node.

use std::hash::{BuildHasher, BuildHasherDefault};
use std::sync::Arc;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::devices::objects::DevicePlan;
use crate::nodes::ledger::NodeId;
use crate::pods::class::PodClass;
use crate::pods::template::PodId;
use crate::sequential_map::SequentialHasher;
use crate::volumes::objects::VolumePlan;

/// State of a placed pod that is not part of its template.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PodState {
    pub priority: i32,
    /// Start time in milliseconds; 0 if the pod has not started. Any clock works if all pods use the same one.
    pub started: u64,
    /// The pod is being deleted. Topology spread does not count it.
    pub terminating: bool,
}

#[derive(Debug)]
pub(crate) struct PlacedPod {
    pub node: NodeId,
    pub class: Arc<PodClass>,
    pub pod_state: PodState,
    /// Reserved volumes and devices. `None` for classes that use neither.
    pub reservations: Option<Box<Reservations>>,
}

/// Volumes and devices that are reserved for a pod until the API shows them as bound.
#[derive(Debug, Default)]
pub(crate) struct Reservations {
    pub volumes: VolumePlan,
    /// Reservation number of each claim in `volumes`.
    pub numbers: Vec<u64>,
    pub devices: DevicePlan,
    /// Reservation number of each claim in `devices`.
    pub device_reservations: Vec<u64>,
}

/// Number of slots allocated at a time.
const PAGE: usize = 4096;

type Page = Vec<Option<(PodId, PlacedPod)>>;

/// A hash map from pod to node and state. Entries stay in their slots and only a small index is rebuilt when the map
/// grows, because moving the entries of millions of pods is slow. Free slots are reused and never returned to the
/// allocator.
#[derive(Debug, Default)]
pub(crate) struct PlacedPods {
    /// Slot number of each pod.
    index: HashTable<u32>,
    /// All pages except the last are full.
    pages: Vec<Page>,
    free: Vec<u32>,
}

fn hash(id: PodId) -> u64 {
    BuildHasherDefault::<SequentialHasher>::default().hash_one(id)
}

fn holds(pages: &[Page], slot: u32, id: PodId) -> bool {
    matches!(&pages[slot as usize / PAGE][slot as usize % PAGE], Some((held, _)) if *held == id)
}

fn new_slot(pages: &mut Vec<Page>) -> u32 {
    if pages.last().is_none_or(|page| page.len() == PAGE) {
        pages.push(Vec::with_capacity(PAGE));
    }
    let last = pages.len() - 1;
    pages[last].push(None);
    u32::try_from(last * PAGE + pages[last].len() - 1).expect("fewer than 2^32 pods hold places")
}

impl PlacedPods {
    pub fn len(&self) -> usize {
        self.index.len()
    }

    fn slot(&self, id: PodId) -> Option<usize> {
        self.index.find(hash(id), |slot| holds(&self.pages, *slot, id)).map(|slot| *slot as usize)
    }

    pub fn contains(&self, id: PodId) -> bool {
        self.slot(id).is_some()
    }

    pub fn get(&self, id: PodId) -> Option<&PlacedPod> {
        let slot = self.slot(id)?;
        self.pages[slot / PAGE][slot % PAGE].as_ref().map(|(_, placed)| placed)
    }

    pub fn get_mut(&mut self, id: PodId) -> Option<&mut PlacedPod> {
        let slot = self.slot(id)?;
        self.pages[slot / PAGE][slot % PAGE].as_mut().map(|(_, placed)| placed)
    }

    /// Adds or replaces a pod. Returns the previous entry.
    ///
    /// # Panics
    /// With more than 2^32 pods.
    pub fn insert(&mut self, id: PodId, placed: PlacedPod) -> Option<PlacedPod> {
        let Self { index, pages, free } = self;
        let again =
            |slot: &u32| pages[*slot as usize / PAGE][*slot as usize % PAGE].as_ref().map_or(0, |(id, _)| hash(*id));
        match index.entry(hash(id), |slot| holds(pages, *slot, id), again) {
            Entry::Occupied(entry) => {
                let slot = *entry.get() as usize;
                pages[slot / PAGE][slot % PAGE].replace((id, placed)).map(|(_, before)| before)
            }
            Entry::Vacant(entry) => {
                let slot = free.pop().unwrap_or_else(|| new_slot(pages));
                pages[slot as usize / PAGE][slot as usize % PAGE] = Some((id, placed));
                entry.insert(slot);
                None
            }
        }
    }

    pub fn remove(&mut self, id: PodId) -> Option<PlacedPod> {
        let Self { index, pages, free } = self;
        let entry = index.find_entry(hash(id), |slot| holds(pages, *slot, id)).ok()?;
        let (slot, _) = entry.remove();
        free.push(slot);
        pages[slot as usize / PAGE][slot as usize % PAGE].take().map(|(_, placed)| placed)
    }

    pub fn iter(&self) -> impl Iterator<Item = (PodId, &PlacedPod)> {
        self.pages.iter().flatten().flatten().map(|(id, placed)| (*id, placed))
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::cluster::Cluster;
    use crate::pods::template::PodTemplate;

    fn placed(class: &Arc<PodClass>, priority: i32) -> PlacedPod {
        let pod_state = PodState { priority, ..PodState::default() };
        PlacedPod { node: NodeId(priority as u32), class: class.clone(), pod_state, reservations: None }
    }

    fn class() -> Arc<PodClass> {
        Cluster::default().class(&Arc::new(PodTemplate::default()))
    }

    proptest! {
        #[test]
        fn it_is_a_map(steps in prop::collection::vec((0_u64..40, any::<bool>(), 0..1000), 0..400)) {
            let class = class();
            let mut placements = PlacedPods::default();
            let mut model = BTreeMap::new();
            for (id, put, priority) in steps {
                // Mixes neighbouring and distant ids.
                let id = PodId(if id % 3 == 0 { id << 40 } else { id });
                let before = if put {
                    let before = placements.insert(id, placed(&class, priority));
                    prop_assert_eq!(before.map(|placed| placed.pod_state.priority), model.insert(id.0, priority));
                    Some(priority)
                } else {
                    let before = placements.remove(id);
                    prop_assert_eq!(before.map(|placed| placed.pod_state.priority), model.remove(&id.0));
                    None
                };
                prop_assert_eq!(placements.get(id).map(|placed| placed.pod_state.priority), before);
                prop_assert_eq!(placements.contains(id), put);
                prop_assert_eq!(placements.len(), model.len());
            }
            let all: BTreeMap<u64, i32> = placements.iter().map(|(id, placed)| (id.0, placed.pod_state.priority)).collect();
            prop_assert_eq!(all, model);
        }
    }

    #[test]
    fn pods_that_come_and_go_take_no_more_memory_than_those_that_are_there() {
        let class = class();
        let mut placements = PlacedPods::default();
        for id in 0..10 * PAGE as u64 {
            placements.insert(PodId(id), placed(&class, 0));
            if id >= PAGE as u64 {
                assert!(placements.remove(PodId(id - PAGE as u64)).is_some());
            }
        }
        assert_eq!((placements.len(), placements.pages.len()), (PAGE, 2));
    }
}
