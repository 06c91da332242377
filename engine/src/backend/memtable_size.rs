//! Size of RocksDB's memtables for records.
//!
//! Full memtables are most of the memory of a small store, and a flush frees them only for the next one. So a small
//! store has small memtables. A large store has large ones, because each becomes a file, and all files should stay
//! open. Both may use the same memory in total while flushes are behind.

/// Most bytes in all memtables. Writes wait beyond that.
const TOTAL_BYTES: usize = 48 << 20;
/// Size in bytes from which on a store is large.
const LARGE_STORE_BYTES: u64 = 256 << 20;
/// Written bytes between two looks at the size of the store.
const CHECK_INTERVAL_BYTES: usize = 16 << 20;

/// Size of one memtable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemtableSize {
    pub bytes: usize,
}

impl MemtableSize {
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
}

impl Default for MemtableSizing {
    fn default() -> Self {
        MemtableSizing { current: MemtableSize::SMALL, until_check: 0 }
    }
}

impl MemtableSizing {
    /// Counts written bytes. Returns the new size if it changes. `store_bytes` measures the store.
    pub fn record(&mut self, written: usize, store_bytes: impl FnOnce() -> u64) -> Option<MemtableSize> {
        self.until_check = self.until_check.saturating_sub(written);
        if self.until_check > 0 {
            return None;
        }
        self.until_check = CHECK_INTERVAL_BYTES;
        let wanted = if store_bytes() < LARGE_STORE_BYTES { MemtableSize::SMALL } else { MemtableSize::LARGE };
        (std::mem::replace(&mut self.current, wanted) != wanted).then_some(wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_follows_the_store_which_is_measured_at_the_start_and_then_rarely() {
        let mut sizing = MemtableSizing::default();
        assert_eq!(sizing.record(1, || LARGE_STORE_BYTES), Some(MemtableSize::LARGE));
        assert_eq!(sizing.record(CHECK_INTERVAL_BYTES - 1, || unreachable!("it is too early")), None);
        assert_eq!(sizing.record(1, || LARGE_STORE_BYTES), None);
        assert_eq!(sizing.record(CHECK_INTERVAL_BYTES, || LARGE_STORE_BYTES - 1), Some(MemtableSize::SMALL));
    }
}
