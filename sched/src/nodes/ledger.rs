//! Resource ledger with one column per resource and one row per node. Claims use compare-and-swap.
//!
//! A claim takes amounts from several columns in column order. If one column has too little left, the claim returns
//! what it took. Therefore the claims on a column never exceed its capacity, with any number of workers. Two claims
//! cannot fail because of each other, since all claims use the same column order. In a batch only the thread that
//! commits makes claims.

use crate::sync::{AtomicI64, Ordering};

/// Index of a node's row. Rows of removed nodes are reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NodeId(pub(crate) u32);

impl NodeId {
    pub(crate) fn index(self) -> usize {
        self.0 as usize
    }
}

/// Amount of one resource, above 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ColumnAmount {
    pub column: u32,
    pub amount: i64,
}

/// Number of hot columns. All pods use them, so the hot columns of a node share a cache line.
const HOT: usize = 5;
/// Number of hot columns that have a capacity. The others are not checked.
const HOT_WITH_CAPACITY: usize = 3;

/// Hot columns of one node.
#[derive(Debug, Default)]
#[repr(align(64))]
struct HotColumns {
    capacity: [i64; HOT_WITH_CAPACITY],
    used: [AtomicI64; HOT],
}

/// Value of another column for one node.
#[derive(Debug)]
struct ColumnCell {
    capacity: i64,
    used: AtomicI64,
}

impl ColumnCell {
    fn new(capacity: i64) -> ColumnCell {
        ColumnCell { capacity, used: AtomicI64::new(0) }
    }
}

/// Adds `amount` if it fits into the capacity.
fn try_add(capacity: i64, cell: &AtomicI64, amount: i64) -> bool {
    let mut used = cell.load(Ordering::Relaxed);
    loop {
        if amount > capacity - used {
            return false;
        }
        // Relaxed ordering is enough: each cell is independent, and the journal publishes the claim.
        match cell.compare_exchange_weak(used, used + amount, Ordering::Relaxed, Ordering::Relaxed) {
            Ok(_) => return true,
            Err(now) => used = now,
        }
    }
}

/// Largest amount that a pod can request (2^50 bytes are 1 PiB). Larger requests are reduced to it, and capacities to
/// one less, so that such requests never fit. Sums over thousands of pods do not overflow.
pub(crate) const MAX_AMOUNT: i64 = 1 << 50;

/// Limits a capacity to the range that [`MAX_AMOUNT`] allows.
fn bounded(capacity: i64) -> i64 {
    capacity.clamp(0, MAX_AMOUNT - 1)
}

/// All rows and columns.
#[derive(Debug, Default)]
pub(crate) struct ResourceLedger {
    hot: Vec<HotColumns>,
    /// Number of hot columns in use.
    hot_columns: usize,
    others: Vec<Vec<ColumnCell>>,
}

impl ResourceLedger {
    /// Adds a column with the same capacity on each node. `index` is a free column to reuse.
    pub fn add_column(&mut self, index: Option<u32>, capacity: i64) -> u32 {
        if self.hot_columns < HOT {
            let capacity = bounded(capacity);
            self.hot
                .iter_mut()
                .filter_map(|hot| hot.capacity.get_mut(self.hot_columns))
                .for_each(|cell| *cell = capacity);
            self.hot_columns += 1;
            return (self.hot_columns - 1) as u32;
        }
        let column = self.hot.iter().map(|_| ColumnCell::new(bounded(capacity))).collect();
        match index {
            Some(index) => {
                self.others[index as usize - HOT] = column;
                index
            }
            None => {
                self.others.push(column);
                (HOT + self.others.len() - 1) as u32
            }
        }
    }

    /// Frees the memory of an unused column. Hot columns cannot be freed.
    pub fn free_column(&mut self, index: u32) {
        self.others[index as usize - HOT] = Vec::new();
    }

    /// Adds a row. `capacity` returns the default capacity of a column.
    pub fn add_row(&mut self, capacity: impl Fn(u32) -> Option<i64>) -> NodeId {
        let mut hot = HotColumns::default();
        for (index, cell) in hot.capacity.iter_mut().enumerate().take(self.hot_columns) {
            *cell = bounded(capacity(index as u32).unwrap_or(0));
        }
        self.hot.push(hot);
        for (index, column) in (HOT..).zip(&mut self.others) {
            if let Some(capacity) = capacity(index as u32) {
                column.push(ColumnCell::new(bounded(capacity)));
            }
        }
        NodeId((self.hot.len() - 1) as u32)
    }

    fn cell(&self, column: u32, node: NodeId) -> (i64, &AtomicI64) {
        let row = node.index();
        let column = column as usize;
        if column < HOT {
            let hot = &self.hot[row];
            return (hot.capacity.get(column).copied().unwrap_or(0), &hot.used[column]);
        }
        let cell = &self.others[column - HOT][row];
        (cell.capacity, &cell.used)
    }

    /// Returns the capacity of a node.
    pub fn capacity(&self, column: u32, node: NodeId) -> i64 {
        self.cell(column, node).0
    }

    /// Returns the amount in use on a node.
    pub fn used(&self, column: u32, node: NodeId) -> i64 {
        self.cell(column, node).1.load(Ordering::Relaxed)
    }

    /// Whether an amount fits now.
    pub fn has_room(&self, node: NodeId, take: &ColumnAmount) -> bool {
        // The used amount can exceed the capacity if the node shrank or other schedulers bound pods. The subtraction
        // cannot overflow because both values are bounded (`MAX_AMOUNT`).
        let (capacity, used) = self.cell(take.column, node);
        take.amount <= capacity - used.load(Ordering::Relaxed)
    }

    /// Sets a capacity. Returns the comparison with the old value.
    pub fn set_capacity(&mut self, column: u32, node: NodeId, capacity: i64) -> std::cmp::Ordering {
        let row = node.index();
        let column = column as usize;
        let cell = match column.checked_sub(HOT) {
            None => &mut self.hot[row].capacity[column],
            Some(column) => &mut self.others[column][row].capacity,
        };
        let before = std::mem::replace(cell, bounded(capacity));
        bounded(capacity).cmp(&before)
    }

    /// Whether all amounts fit now.
    pub fn fits(&self, node: NodeId, amounts: &[ColumnAmount]) -> bool {
        amounts.iter().all(|take| self.has_room(node, take))
    }

    /// Claims all amounts, or none.
    pub fn claim(&self, node: NodeId, amounts: &[ColumnAmount]) -> bool {
        for (at, take) in amounts.iter().enumerate() {
            let (capacity, cell) = self.cell(take.column, node);
            if !self::try_add(capacity, cell, take.amount) {
                self.release(node, &amounts[..at]);
                return false;
            }
        }
        true
    }

    /// Releases a claim.
    pub fn release(&self, node: NodeId, amounts: &[ColumnAmount]) {
        for take in amounts {
            self.cell(take.column, node).1.fetch_sub(take.amount, Ordering::Relaxed);
        }
    }

    /// Adds amounts without a capacity check, for pods that are already bound.
    pub fn force_claim(&self, node: NodeId, amounts: &[ColumnAmount]) {
        for take in amounts {
            self.cell(take.column, node).1.fetch_add(take.amount, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    fn ledger(capacities: &[i64]) -> (ResourceLedger, NodeId) {
        let mut ledger = ResourceLedger::default();
        for _ in capacities {
            ledger.add_column(None, 0);
        }
        let node = ledger.add_row(|column| Some(capacities[column as usize]));
        (ledger, node)
    }

    #[test]
    fn a_claim_is_all_or_nothing() {
        let (ledger, node) = ledger(&[10, 5]);
        let amounts = [ColumnAmount { column: 0, amount: 4 }, ColumnAmount { column: 1, amount: 3 }];
        assert!(ledger.claim(node, &amounts));
        assert!(!ledger.claim(node, &amounts), "the second column has 2 left");
        assert_eq!((ledger.used(0, node), ledger.used(1, node)), (4, 3));
        ledger.release(node, &amounts);
        assert!(ledger.claim(node, &amounts));
    }

    #[test]
    fn bound_pods_may_exceed_what_a_claim_never_does() {
        let (ledger, node) = ledger(&[10]);
        ledger.force_claim(node, &[ColumnAmount { column: 0, amount: 12 }]);
        assert!(!ledger.claim(node, &[ColumnAmount { column: 0, amount: 1 }]));
        assert!(ledger.claim(node, &[]));
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use loom::sync::Arc;
    use loom::thread;

    use super::*;

    fn shared(capacities: &'static [i64]) -> Arc<ResourceLedger> {
        let mut ledger = ResourceLedger::default();
        for _ in capacities {
            ledger.add_column(None, 0);
        }
        ledger.add_row(|column| Some(capacities[column as usize]));
        Arc::new(ledger)
    }

    fn amounts(amounts: &[i64]) -> Vec<ColumnAmount> {
        amounts.iter().enumerate().map(|(at, amount)| ColumnAmount { column: at as u32, amount: *amount }).collect()
    }

    #[test]
    fn no_interleaving_overcommits_or_loses_a_claim() {
        const CAPACITY: [i64; 2] = [5, 4];
        const WANTED: [[i64; 2]; 3] = [[2, 3], [3, 1], [3, 2]];
        // Checking all interleavings of three threads takes minutes. With at most three preemptions it takes seconds.
        let mut model = loom::model::Builder::new();
        model.preemption_bound = Some(3);
        model.check(|| {
            let ledger = shared(&CAPACITY);
            let claim = |ledger: Arc<ResourceLedger>, wanted: [i64; 2]| {
                ledger.claim(NodeId(0), &amounts(&wanted)).then_some(wanted)
            };
            let threads: Vec<_> = WANTED[..2]
                .iter()
                .map(|wanted| {
                    let ledger = ledger.clone();
                    let wanted = *wanted;
                    thread::spawn(move || claim(ledger, wanted))
                })
                .collect();
            let mut won = vec![claim(ledger.clone(), WANTED[2])];
            won.extend(threads.into_iter().map(|thread| thread.join().unwrap()));
            let won: Vec<_> = won.into_iter().flatten().collect();
            assert!(!won.is_empty(), "claims in one order cannot all refuse each other");
            for column in 0..2 {
                let held: i64 = won.iter().map(|wanted| wanted[column]).sum();
                assert!(held <= CAPACITY[column]);
                assert_eq!(ledger.used(column as u32, NodeId(0)), held, "what failed was given back");
            }
        });
    }

    #[test]
    fn a_release_is_seen_whole_once_it_is_done() {
        loom::model(|| {
            let ledger = shared(&[2, 2]);
            assert!(ledger.claim(NodeId(0), &amounts(&[2, 2])));
            let other = {
                let ledger = ledger.clone();
                thread::spawn(move || ledger.claim(NodeId(0), &amounts(&[1, 2])))
            };
            ledger.release(NodeId(0), &amounts(&[2, 2]));
            let won = other.join().unwrap();
            let expected = if won { [1, 2] } else { [0, 0] };
            assert_eq!([ledger.used(0, NodeId(0)), ledger.used(1, NodeId(0))], expected);
        });
    }
}
