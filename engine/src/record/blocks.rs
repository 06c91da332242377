//! A cache of record blocks for large ranges and pages.
//!
//! Reading records from the backend one by one costs more than sending them. A block has the records of a fixed number
//! of consecutive revisions in one allocation, and each record is a slice of it. Published records never change, so a
//! block of published revisions stays valid. A compaction evicts the blocks of the records that it drops. A read may
//! cache such a block once more, but no later read asks for these records.

use std::sync::Arc;

use bytes::Bytes;
use rustc_hash::FxHashMap;

use crate::backend::{Backend, Space};
use crate::sync::Mutex;
use crate::{Error, Revision};

/// Number of revisions in a block.
const BLOCK_REVISIONS: i64 = 16;
/// A block is read if at least one in this many of its records is needed. Otherwise the records are read one by one.
const MAX_READ_RATIO: usize = 4;
/// Maximum size of a cached block in bytes. The cache saves a fixed cost for each record, so many small records are
/// worth more than one large one.
const MAX_BLOCK_BYTES: usize = 128 << 10;
/// Memory in bytes for each record in addition to its content, and for each block.
const ENTRY_BYTES: usize = size_of::<(Revision, u32)>();
const BLOCK_OVERHEAD: usize = 160;

/// The records of [`BLOCK_REVISIONS`] consecutive revisions.
pub(crate) struct RecordBlock {
    number: i64,
    /// Revision and end offset in `bytes` of each record, ascending.
    ends: Box<[(Revision, u32)]>,
    bytes: Bytes,
}

impl RecordBlock {
    /// Number of the block that contains a write.
    pub fn number(at: Revision) -> i64 {
        at.main / BLOCK_REVISIONS
    }

    /// Reads a block. `None` if it has more than `most` records or 4 GiB.
    fn read(backend: &dyn Backend, number: i64, most: usize) -> Result<Option<RecordBlock>, Error> {
        let [start, end] =
            [number, number + 1].map(|number| Revision { main: number * BLOCK_REVISIONS, sub: 0 }.to_bytes());
        let mut ends = Vec::new();
        let mut bytes = Vec::new();
        let mut fits = true;
        backend.scan(Space::Revisions, &start, Some(&end), &mut |key, record| {
            let at = Revision::from_bytes(key).ok_or_else(|| Error::Storage("damaged revision key".into()))?;
            let end = u32::try_from(bytes.len() + record.len()).ok().filter(|_| ends.len() < most);
            fits = end.is_some();
            if let Some(end) = end {
                bytes.extend_from_slice(record);
                ends.push((at, end));
            }
            Ok(fits)
        })?;
        let block = || RecordBlock { number, ends: ends.into(), bytes: bytes.into_boxed_slice().into() };
        Ok(fits.then(block))
    }

    /// The records at the ascending revisions `at`; `None` for compacted records.
    pub fn records(&self, at: &[Revision]) -> impl Iterator<Item = Option<Bytes>> {
        let mut next = 0;
        at.iter().map(move |at| {
            next += self.ends[next..].iter().take_while(|(here, _)| here < at).count();
            let (_, end) = self.ends.get(next).filter(|(here, _)| here == at)?;
            let start = next.checked_sub(1).map_or(0, |before| self.ends[before].1);
            Some(self.bytes.slice(start as usize..*end as usize))
        })
    }

    fn cost(&self) -> usize {
        self.bytes.len() + self.ends.len() * ENTRY_BYTES + BLOCK_OVERHEAD
    }
}

#[derive(Default)]
struct BlockTable {
    blocks: Vec<Arc<RecordBlock>>,
    /// Index in `blocks` of each block number.
    positions: FxHashMap<i64, usize>,
    used: usize,
    random_state: u64,
}

impl BlockTable {
    fn insert(&mut self, block: Arc<RecordBlock>) {
        self.positions.insert(block.number, self.blocks.len());
        self.used += block.cost();
        self.blocks.push(block);
    }

    /// Evicts a random block. Eviction by last use would be worse: if a range is slightly larger than the cache and is
    /// read repeatedly, each block would be evicted just before its next use.
    fn evict_random(&mut self) {
        self.random_state = self.random_state.wrapping_mul(0x5851_F42D_4C95_7F2D).wrapping_add(0x1405_7B7E_F767_814F);
        self.remove((self.random_state >> 33) as usize % self.blocks.len());
    }

    fn remove(&mut self, position: usize) {
        let block = self.blocks.swap_remove(position);
        self.used -= block.cost();
        self.positions.remove(&block.number);
        if let Some(moved) = self.blocks.get(position) {
            self.positions.insert(moved.number, position);
        }
    }
}

/// A cache of record blocks with a limited size.
pub(crate) struct RecordBlocks {
    table: Mutex<BlockTable>,
    budget: usize,
}

impl RecordBlocks {
    /// `budget` is in bytes. 0 disables the cache.
    pub fn new(budget: usize) -> RecordBlocks {
        RecordBlocks { table: Mutex::default(), budget }
    }

    /// Returns the block of the writes `revisions`, which are all in one block, if it is cached or worth reading. The
    /// backend has all revisions up to `published`.
    pub fn get(
        &self,
        backend: &dyn Backend,
        revisions: &[Revision],
        published: i64,
    ) -> Result<Option<Arc<RecordBlock>>, Error> {
        let Some(number) = revisions.first().map(|at| RecordBlock::number(*at)) else { return Ok(None) };
        {
            let table = self.table.lock();
            if let Some(position) = table.positions.get(&number) {
                return Ok(Some(Arc::clone(&table.blocks[*position])));
            }
        }
        if revisions.len() * MAX_READ_RATIO < BLOCK_REVISIONS as usize {
            return Ok(None);
        }
        let Some(block) = RecordBlock::read(backend, number, revisions.len() * MAX_READ_RATIO)?.map(Arc::new) else {
            return Ok(None);
        };
        let is_complete = (number + 1) * BLOCK_REVISIONS <= published + 1;
        if is_complete && block.cost() <= MAX_BLOCK_BYTES.min(self.budget / 8) {
            let mut table = self.table.lock();
            // Another thread may have inserted the block in the meantime.
            if !table.positions.contains_key(&number) {
                table.insert(Arc::clone(&block));
            }
            while table.used > self.budget {
                table.evict_random();
            }
        }
        Ok(Some(block))
    }

    /// Evicts the blocks with any of these writes.
    pub fn evict(&self, revisions: impl Iterator<Item = Revision>) {
        let mut table = self.table.lock();
        for at in revisions {
            if let Some(&position) = table.positions.get(&RecordBlock::number(at)) {
                table.remove(position);
            }
        }
    }

    /// Size in bytes, including overhead.
    pub fn used(&self) -> usize {
        self.table.lock().used
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::Batch;
    use crate::backend::memory::MemoryBackend;

    fn at(main: i64, sub: u32) -> Revision {
        Revision { main, sub }
    }

    /// A backend with one write of `length` bytes in each revision from 1 to `last`.
    fn backend(last: i64, length: usize) -> MemoryBackend {
        let backend = MemoryBackend::new();
        write(&backend, (1..=last).map(|main| at(main, 0)), length);
        backend
    }

    fn write(backend: &MemoryBackend, writes: impl Iterator<Item = Revision>, length: usize) {
        let mut batch = Batch::default();
        writes.for_each(|at| batch.put(Space::Revisions, &at.to_bytes(), record(at, length)));
        backend.write(batch).unwrap();
    }

    fn record(at: Revision, length: usize) -> Bytes {
        at.to_bytes().into_iter().cycle().take(length).collect::<Vec<_>>().into()
    }

    #[test]
    fn all_records_of_a_block_are_found_except_compacted_ones() {
        let backend = backend(40, 50);
        write(&backend, [at(17, 1), at(17, 2), at(18, 7)].into_iter(), 0);
        let mut compacted = Batch::default();
        [at(16, 0), at(20, 0)].iter().for_each(|gone| compacted.delete(Space::Revisions, &gone.to_bytes()));
        backend.write(compacted).unwrap();
        let blocks = RecordBlocks::new(10_000);
        let wanted =
            [at(16, 0), at(17, 0), at(17, 0), at(17, 2), at(18, 7), at(19, 0), at(20, 0), at(31, 0), at(31, 1)];
        let lengths = [None, Some(50), Some(50), Some(0), Some(0), Some(50), None, Some(50), None];
        let expected: Vec<_> = wanted.iter().zip(lengths).map(|(at, length)| Some(record(*at, length?))).collect();
        for _ in 0..2 {
            let block = blocks.get(&backend, &wanted, 40).unwrap().unwrap();
            assert_eq!(block.records(&wanted).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn blocks_are_read_only_for_enough_records() {
        let backend = backend(100, 10);
        write(&backend, (1..100).map(|sub| at(40, sub)), 10);
        let blocks = RecordBlocks::new(10_000);
        let is_there = |revisions: &[Revision]| blocks.get(&backend, revisions, 100).unwrap().is_some();
        assert!(!is_there(&[at(16, 0), at(17, 0), at(18, 0)]));
        assert!(is_there(&[at(16, 0), at(17, 0), at(18, 0), at(31, 0)]));
        assert!(is_there(&[at(18, 0)]));
        let of_a_large_transaction: Vec<Revision> = (0..28).map(|sub| at(40, sub)).collect();
        assert!(!is_there(&of_a_large_transaction));
        assert!(is_there(&(0..29).map(|sub| at(40, sub)).collect::<Vec<_>>()));
    }

    #[test]
    fn incomplete_blocks_are_not_cached() {
        let backend = backend(30, 10);
        let blocks = RecordBlocks::new(10_000);
        let revisions: Vec<Revision> = (16..32).map(|main| at(main, 0)).collect();
        let found = |published| {
            let block = blocks.get(&backend, &revisions, published).unwrap().unwrap();
            block.records(&revisions).flatten().count()
        };
        assert_eq!((found(30), blocks.used()), (15, 0));
        write(&backend, [at(31, 0)].into_iter(), 10);
        assert_eq!(found(31), 16);
        assert_eq!(blocks.used(), 16 * (10 + ENTRY_BYTES) + BLOCK_OVERHEAD);
    }

    #[test]
    fn the_cache_is_bounded_and_useful_for_a_range_that_exceeds_it() {
        let backend = backend(16 * 200, 1000);
        let budget = 100 * 16 * 1100;
        let blocks = RecordBlocks::new(budget);
        let revisions = |number: i64| (0..16).map(|main| at(number * 16 + main, 0)).collect::<Vec<_>>();
        let cached = || (1..150).filter(|number| blocks.table.lock().positions.contains_key(number)).count();
        for _ in 0..5 {
            for number in 1..150 {
                let revisions = revisions(number);
                let block = blocks.get(&backend, &revisions, 16 * 200).unwrap().unwrap();
                assert!(block.records(&revisions).zip(&revisions).all(|(found, at)| found == Some(record(*at, 1000))));
                assert!(blocks.used() <= budget);
            }
            assert!(cached() > 90, "{}", cached());
        }
        let costs: usize = blocks.table.lock().blocks.iter().map(|block| block.cost()).sum();
        assert_eq!(costs, blocks.used());
    }

    #[test]
    fn a_block_too_large_for_the_budget_is_not_cached() {
        let backend = backend(64, 1000);
        let blocks = RecordBlocks::new(100_000);
        let revisions: Vec<Revision> = (16..32).map(|main| at(main, 0)).collect();
        assert!(blocks.get(&backend, &revisions, 64).unwrap().is_some());
        assert_eq!(blocks.used(), 0);
    }

    #[test]
    fn blocks_of_large_records_are_not_cached() {
        let blocks = RecordBlocks::new(64 << 20);
        let revisions: Vec<Revision> = (16..32).map(|main| at(main, 0)).collect();
        assert!(blocks.get(&backend(64, 8 << 10), &revisions, 64).unwrap().is_some());
        assert_eq!(blocks.used(), 0);
        assert!(blocks.get(&backend(64, 7 << 10), &revisions, 64).unwrap().is_some());
        assert_eq!(blocks.used(), 16 * ((7 << 10) + ENTRY_BYTES) + BLOCK_OVERHEAD);
    }
}
