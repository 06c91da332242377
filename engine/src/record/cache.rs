//! A cache of recent and frequently read records with a limited size.
//!
//! Each revision has two possible slots in a table. A queue of occupied slots provides CLOCK eviction: a record
//! that was read since it was queued gets a second chance. No operation waits for a lock: a slot with a writer is a
//! miss for readers, and the writer skips slots with readers.
//!
//! The cache starts small, and grows with the records that reads do not find in it. Clients that follow a watch, and
//! members without clients, rarely read a record again.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use crossbeam_queue::SegQueue;
use parking_lot::RwLock;

use crate::Revision;

/// Memory in bytes for each record in addition to its content.
const SLOT_OVERHEAD: u64 = 96;
/// Size of the cache in bytes until reads miss it.
const FIRST_BYTES: u64 = 4 << 20;
/// Bytes by which the cache grows for each byte that a read has missed.
const GROWTH: u64 = 8;
/// Slots that are allocated together.
const CHUNK_SLOTS: usize = 1024;

/// Only locked with `try_` methods, for a few instructions.
type LockedSlot = RwLock<Option<Slot>>;

struct Slot {
    at: Revision,
    /// Empty after [`Cache::remove`]. The slot stays occupied, because the queue has an entry for it.
    bytes: Bytes,
    recently_read: AtomicBool,
}

impl Slot {
    fn cost(&self) -> u64 {
        if self.bytes.is_empty() { 0 } else { self.bytes.len() as u64 + SLOT_OVERHEAD }
    }
}

/// A cache of single records with a limited size.
pub(crate) struct Cache {
    /// The table. A chunk is allocated at its first use.
    chunks: Box<[OnceLock<Box<[LockedSlot]>>]>,
    /// Most slots; a power of two.
    max_slots: usize,
    /// One entry for each occupied slot, oldest first.
    order: SegQueue<u32>,
    used: AtomicU64,
    /// Present limit in bytes. It grows up to `budget`.
    limit: AtomicU64,
    budget: u64,
}

impl Cache {
    /// `budget` is in bytes. 0 disables the cache.
    pub fn new(budget: u64) -> Cache {
        let max_slots = (budget / 512).clamp(1, 1 << 18).next_power_of_two() as usize;
        let chunks = (0..max_slots.div_ceil(CHUNK_SLOTS)).map(|_| OnceLock::new()).collect();
        let limit = AtomicU64::new(budget.min(FIRST_BYTES));
        Cache { chunks, max_slots, order: SegQueue::new(), used: AtomicU64::new(0), limit, budget }
    }

    /// Number of slots in use; a power of two. When it doubles, half of the records are no longer found. They leave
    /// like any others.
    fn slot_count(&self) -> usize {
        ((self.limit.load(Relaxed) / 256).min(self.max_slots as u64) as usize).next_power_of_two()
    }

    fn slot(&self, index: usize) -> &LockedSlot {
        let allocate = || (0..CHUNK_SLOTS.min(self.max_slots)).map(|_| RwLock::new(None)).collect();
        &self.chunks[index / CHUNK_SLOTS].get_or_init(allocate)[index % CHUNK_SLOTS]
    }

    /// The two possible slots of a record. Consecutive revisions have consecutive first slots.
    fn candidate_slots(&self, at: Revision) -> [usize; 2] {
        let hash = (at.main as u64).wrapping_add(u64::from(at.sub).wrapping_mul(0x9E37_79B9));
        let other = hash.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
        let mask = self.slot_count() - 1;
        [hash, other].map(|hash| hash as usize & mask)
    }

    pub fn get(&self, at: Revision) -> Option<Bytes> {
        for slot_index in self.candidate_slots(at) {
            let Some(slot) = self.slot(slot_index).try_read() else { continue };
            let Some(slot) = slot.as_ref().filter(|slot| slot.at == at) else { continue };
            if !slot.recently_read.load(Relaxed) {
                slot.recently_read.store(true, Relaxed);
            }
            return Some(slot.bytes.clone());
        }
        None
    }

    /// Chooses a slot for a record. It avoids slots with recently read records.
    fn slot_index(&self, at: Revision) -> usize {
        let candidate_slots = self.candidate_slots(at);
        let is_recently_read = |slot_index: &usize| {
            let slot = self.slot(*slot_index).try_read();
            slot.is_none_or(|slot| slot.as_ref().is_some_and(|slot| slot.at != at && slot.recently_read.load(Relaxed)))
        };
        candidate_slots.into_iter().find(|slot_index| !is_recently_read(slot_index)).unwrap_or(candidate_slots[0])
    }

    /// Caches a record that a read has missed, and lets the cache grow.
    pub fn insert_missed(&self, at: Revision, bytes: Bytes) {
        let more = (bytes.len() as u64 + SLOT_OVERHEAD) * GROWTH;
        let grown = |limit: u64| (limit < self.budget).then(|| limit.saturating_add(more).min(self.budget));
        // Fails if the cache has its full size.
        let _ = self.limit.try_update(Relaxed, Relaxed, grown);
        self.insert(at, bytes);
    }

    /// Caches a record, unless it exceeds an eighth of the budget or the slot is in use.
    pub fn insert(&self, at: Revision, bytes: Bytes) {
        let new_slot = Slot { at, bytes, recently_read: AtomicBool::new(false) };
        let cost = new_slot.cost();
        if cost > self.budget / 8 {
            return;
        }
        let slot_index = self.slot_index(at);
        let Some(mut slot) = self.slot(slot_index).try_write() else { return };
        self.used.fetch_add(cost, Relaxed);
        match slot.replace(new_slot) {
            // The existing queue entry now stands for the new record.
            Some(before) => _ = self.used.fetch_sub(before.cost(), Relaxed),
            None => self.order.push(slot_index as u32),
        }
        drop(slot);
        self.evict();
    }

    /// Frees a record, unless its slot is in use.
    pub fn remove(&self, at: Revision) {
        for slot_index in self.candidate_slots(at) {
            let Some(mut slot) = self.slot(slot_index).try_write() else { continue };
            let Some(slot) = slot.as_mut().filter(|slot| slot.at == at) else { continue };
            self.used.fetch_sub(slot.cost(), Relaxed);
            // No record has revision 0.
            *slot = Slot { at: Revision::default(), bytes: Bytes::new(), recently_read: AtomicBool::new(false) };
            return;
        }
    }

    fn evict(&self) {
        // Limits the work if all records were read recently. The next insertion evicts the excess.
        let mut chances = 64;
        while self.used.load(Relaxed) > self.limit.load(Relaxed) {
            let Some(slot_index) = self.order.pop() else { return };
            let slot = self.slot(slot_index as usize).try_write();
            let spare = chances > 0
                && slot
                    .as_ref()
                    .is_none_or(|slot| slot.as_ref().is_some_and(|slot| slot.recently_read.swap(false, Relaxed)));
            match slot {
                Some(mut slot) if !spare => {
                    if let Some(gone) = slot.take() {
                        self.used.fetch_sub(gone.cost(), Relaxed);
                    }
                }
                _ => {
                    self.order.push(slot_index);
                    if chances == 0 {
                        return;
                    }
                    chances -= 1;
                }
            }
        }
    }

    /// Size in bytes, including overhead.
    pub fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(main: i64) -> Revision {
        Revision { main, sub: 0 }
    }

    fn record(length: usize) -> Bytes {
        Bytes::from(vec![7; length])
    }

    fn slots(cache: &Cache) -> impl Iterator<Item = &LockedSlot> {
        cache.chunks.iter().filter_map(OnceLock::get).flatten()
    }

    #[test]
    fn it_grows_only_when_reads_miss_it_and_then_holds_what_they_read() {
        let cache = Cache::new(4 * FIRST_BYTES);
        let value = record(1000);
        (1..=20_000).for_each(|main| cache.insert(at(main), value.clone()));
        assert!(cache.used() <= FIRST_BYTES && slots(&cache).count() < cache.max_slots);
        let misses = || {
            let missed = (1..=10_000).filter(|main| cache.get(at(*main)).is_none());
            missed.map(|main| cache.insert_missed(at(main), value.clone())).count()
        };
        assert_eq!(misses(), 10_000);
        misses();
        assert_eq!(misses(), 0);
        (1..=40_000).for_each(|main| cache.insert_missed(at(main), value.clone()));
        assert!(cache.used() <= 4 * FIRST_BYTES);
    }

    #[test]
    fn stays_within_its_budget_and_keeps_the_newest() {
        let cache = Cache::new(100_000);
        for main in 0..1000 {
            cache.insert(at(main), record(1000));
            assert!(cache.used() <= 100_000);
        }
        assert!(cache.get(at(999)).is_some());
        assert!(cache.get(at(0)).is_none());
        assert!((0..1000).filter(|&main| cache.get(at(main)).is_some()).count() > 60);
    }

    #[test]
    fn frequently_read_records_stay_cached() {
        let cache = Cache::new(300_000);
        cache.insert(Revision { main: 3, sub: 17 }, record(10));
        for main in 100..500 {
            cache.insert(at(main), record(1000));
            assert!(cache.get(Revision { main: 3, sub: 17 }).is_some(), "gone at {main}");
        }
        assert!(cache.get(at(100)).is_none());
    }

    #[test]
    fn each_slot_has_one_queue_entry() {
        let cache = Cache::new(40_000);
        for main in 0..10_000 {
            cache.insert(at(main), record(1));
            cache.remove(at(main - main % 3));
        }
        assert!(cache.order.len() <= cache.max_slots);
        let cost: u64 = slots(&cache).filter_map(|slot| slot.read().as_ref().map(Slot::cost)).sum();
        assert_eq!(cache.used(), cost);
    }

    #[test]
    fn large_records_and_a_budget_of_zero() {
        let cache = Cache::new(8000);
        cache.insert(at(1), record(1000));
        assert!(cache.get(at(1)).is_none());
        let none = Cache::new(0);
        none.insert(at(1), record(1));
        assert_eq!((none.get(at(1)), none.used()), (None, 0));
    }

    #[test]
    fn the_size_is_exact_after_concurrent_use() {
        let cache = Cache::new(50_000);
        std::thread::scope(|scope| {
            for offset in 0..3 {
                let cache = &cache;
                scope.spawn(move || {
                    for main in 0..20_000 {
                        cache.insert(at(main * 3 + offset), record(main as usize % 700));
                        cache.get(at(main));
                        cache.remove(at(main * 2));
                    }
                });
            }
        });
        let cost: u64 = slots(&cache).filter_map(|slot| slot.read().as_ref().map(Slot::cost)).sum();
        assert_eq!(cache.used(), cost);
        let occupied = slots(&cache).filter(|slot| slot.read().is_some()).count();
        assert_eq!(cache.order.len(), occupied);
    }
}
