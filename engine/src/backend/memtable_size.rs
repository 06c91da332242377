//! Size of RocksDB's memtables for records.
//!
//! Full memtables are most of the memory of a small store, and a flush frees them only for the next one. So a small
//! store has small memtables. A large store has large ones, because each becomes a file, and all files should stay
//! open. Both may use the same memory in total while flushes are behind.
//!
//! A very small store that is written slowly, as that of a small cluster, has even smaller ones: its flushes are rare.

use std::time::{Duration, Instant};

/// Most bytes in all memtables. Writes wait beyond that.
const TOTAL_BYTES: usize = 48 << 20;
/// Size in bytes from which on a store is large.
const LARGE_STORE_BYTES: u64 = 256 << 20;
/// Size in bytes below which a store can have tiny memtables.
const TINY_STORE_BYTES: u64 = 32 << 20;
/// Written bytes between two looks at the size of the store, and the same while it is tiny.
const CHECK_INTERVAL_BYTES: usize = 16 << 20;
const TINY_CHECK_INTERVAL_BYTES: usize = 1 << 20;
/// Writes are slow if the last of these short intervals took this long.
const SLOW_INTERVAL: Duration = Duration::from_secs(1);
/// Tiny memtables end after [`FAST_INTERVALS`] consecutive intervals that took less than this.
const FAST_INTERVAL: Duration = Duration::from_millis(100);
const FAST_INTERVALS: u32 = 4;

/// Size of one memtable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemtableSize {
    pub bytes: usize,
}

impl MemtableSize {
    pub const TINY: MemtableSize = MemtableSize { bytes: 1 << 20 };
    pub const SMALL: MemtableSize = MemtableSize { bytes: 4 << 20 };
    pub const LARGE: MemtableSize = MemtableSize { bytes: 16 << 20 };

    /// Most memtables. One receives writes while the others are written to disk.
    pub fn count(self) -> i32 {
        (TOTAL_BYTES / self.bytes) as i32
    }
}

/// Chooses the size of the memtables while a store is written.
pub(super) struct MemtableSizing {
    current: MemtableSize,
    /// Bytes until the next look at the store.
    until_check: usize,
    /// Time of the last look.
    checked: Option<Instant>,
    /// Number of consecutive fast intervals.
    fast_intervals: u32,
    /// Tiny memtables do not return after their end, because each change of the size syncs a file.
    may_be_tiny: bool,
}

impl Default for MemtableSizing {
    fn default() -> Self {
        let current = MemtableSize::SMALL;
        MemtableSizing { current, until_check: 0, checked: None, fast_intervals: 0, may_be_tiny: true }
    }
}

impl MemtableSizing {
    /// Counts written bytes. Returns the new size if it changes. `store_bytes` measures the store.
    pub fn record(&mut self, written: usize, now: Instant, store_bytes: impl FnOnce() -> u64) -> Option<MemtableSize> {
        self.until_check = self.until_check.saturating_sub(written);
        if self.until_check > 0 {
            return None;
        }
        let took = self.checked.replace(now).map_or(Duration::ZERO, |before| now.saturating_duration_since(before));
        self.fast_intervals = if took < FAST_INTERVAL { self.fast_intervals.saturating_add(1) } else { 0 };
        let store_bytes = store_bytes();
        let is_tiny = self.current == MemtableSize::TINY;
        self.may_be_tiny &= store_bytes < TINY_STORE_BYTES && !(is_tiny && self.fast_intervals >= FAST_INTERVALS);
        self.until_check = if self.may_be_tiny { TINY_CHECK_INTERVAL_BYTES } else { CHECK_INTERVAL_BYTES };
        let wanted = match store_bytes {
            LARGE_STORE_BYTES.. => MemtableSize::LARGE,
            _ if self.may_be_tiny && (is_tiny || took >= SLOW_INTERVAL) => MemtableSize::TINY,
            _ => MemtableSize::SMALL,
        };
        (std::mem::replace(&mut self.current, wanted) != wanted).then_some(wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_follows_the_store_which_is_measured_at_the_start_and_then_rarely() {
        let mut sizing = MemtableSizing::default();
        let now = Instant::now();
        assert_eq!(sizing.record(1, now, || LARGE_STORE_BYTES), Some(MemtableSize::LARGE));
        assert_eq!(sizing.record(CHECK_INTERVAL_BYTES - 1, now, || unreachable!("it is too early")), None);
        assert_eq!(sizing.record(1, now, || LARGE_STORE_BYTES), None);
        assert_eq!(sizing.record(CHECK_INTERVAL_BYTES, now, || LARGE_STORE_BYTES - 1), Some(MemtableSize::SMALL));
    }

    /// The size in MiB after each look, given the milliseconds since the last one and the MiB of the store.
    fn sizes<const N: usize>(looks: [(u64, u64); N]) -> [usize; N] {
        let mut sizing = MemtableSizing::default();
        let mut now = Instant::now();
        looks.map(|(millis, store)| {
            now += Duration::from_millis(millis);
            sizing.record(CHECK_INTERVAL_BYTES, now, || store << 20);
            sizing.current.bytes >> 20
        })
    }

    #[test]
    fn a_slow_and_tiny_store_has_tiny_memtables_until_it_grows_or_is_written_fast() {
        assert_eq!(sizes([(0, 0), (500, 1), (1000, 2), (500, 31), (5000, 32), (5000, 1)]), [4, 4, 1, 1, 4, 4]);
        let slow = (2000, 1);
        let fast = (10, 1);
        let looks = [fast, slow, fast, fast, fast, slow, fast, fast, fast, fast, slow];
        assert_eq!(sizes(looks), [4, 1, 1, 1, 1, 1, 1, 1, 1, 4, 4]);
    }
}
