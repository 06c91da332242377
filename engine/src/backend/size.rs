//! The size of the store, cheap enough to check before every write.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

use super::{Backend, Batch};

/// Bytes written between two measurements. For a large store it is this fraction of its size, because the backend
/// counts its files one by one. Writes since the last measurement are added to its result.
const MEASURE_INTERVAL_BYTES: u64 = 256 << 10;
const MEASURE_FRACTION: u64 = 200;
/// Bytes of history that are compacted between two releases of its space. For a large store it is this fraction of its
/// size, so that rewriting its files costs a bounded share of all writes.
const RELEASE_INTERVAL_BYTES: u64 = 16 << 20;
const RELEASE_FRACTION: u64 = 4;
/// Bytes written between two entries of [`Written`], at first.
const ENTRY_INTERVAL_BYTES: u64 = 1 << 20;
/// Maximum number of these entries.
const ENTRIES: usize = 512;

/// Bytes written since the process started, for some of the revisions.
#[derive(Default)]
struct Written {
    /// Revisions with the bytes written up to them, both ascending.
    entries: VecDeque<(i64, u64)>,
    /// Bytes between two entries, or 0 before the first one.
    interval: u64,
}

impl Written {
    fn record(&mut self, revision: i64, bytes: u64) {
        self.interval = self.interval.max(ENTRY_INTERVAL_BYTES);
        if bytes < self.entries.back().map_or(0, |last| last.1) + self.interval {
            return;
        }
        if self.entries.len() == ENTRIES {
            let mut number = 0;
            self.entries.retain(|_| {
                number += 1;
                number % 2 == 0
            });
            self.interval *= 2;
        }
        self.entries.push_back((revision, bytes));
    }

    /// Bytes written up to a revision. Up to one interval less than that.
    fn up_to(&self, revision: i64) -> u64 {
        let after = self.entries.partition_point(|entry| entry.0 <= revision);
        after.checked_sub(1).map_or(0, |last| self.entries[last].1)
    }
}

/// The last measurement and the bytes written since. The counters are updated independently.
#[derive(Default)]
pub(crate) struct StoreSize {
    total: AtomicU64,
    in_use: AtomicU64,
    written_since: AtomicU64,
    /// Bytes written since the process started.
    written: AtomicU64,
    written_up_to: Mutex<Written>,
    /// Bytes written up to the revision of the last release of compacted history.
    released: AtomicU64,
}

impl StoreSize {
    pub fn measured(backend: &dyn Backend) -> StoreSize {
        let size = StoreSize::default();
        size.measure(backend);
        size
    }

    /// Measures the size of the backend.
    pub fn measure(&self, backend: &dyn Backend) {
        let total = backend.size_bytes();
        self.written_since.store(0, Relaxed);
        self.total.store(total, Relaxed);
        self.in_use.store(backend.in_use_bytes().min(total), Relaxed);
    }

    /// Counts a batch that is about to be written, and ends with a revision. Returns whether [`StoreSize::measure`] is
    /// due after the write.
    pub fn count_write(&self, batch: &Batch, revision: i64) -> bool {
        let bytes = batch.bytes() as u64;
        let written = self.written.fetch_add(bytes, Relaxed) + bytes;
        self.written_up_to.lock().record(revision, written);
        self.written_since.fetch_add(bytes, Relaxed) + bytes
            >= MEASURE_INTERVAL_BYTES.max(self.total.load(Relaxed) / MEASURE_FRACTION)
    }

    /// Marks the start of a release of the history up to a revision.
    pub fn release(&self, compacted: i64) {
        self.released.store(self.written_up_to.lock().up_to(compacted), Relaxed);
    }

    /// Whether enough history was compacted since the last release for the next one to be worth its cost.
    pub fn is_release_due(&self, compacted: i64) -> bool {
        let history = self.written_up_to.lock().up_to(compacted).saturating_sub(self.released.load(Relaxed));
        history >= RELEASE_INTERVAL_BYTES.max(self.total() / RELEASE_FRACTION)
    }

    pub fn total(&self) -> u64 {
        self.total.load(Relaxed) + self.written_since.load(Relaxed)
    }

    pub fn in_use(&self) -> u64 {
        self.in_use.load(Relaxed) + self.written_since.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_bytes_are_known_for_each_revision() {
        let mut written = Written::default();
        // 4 GiB in steps of 1 MiB, 10 revisions each.
        for step in 1..=4096 {
            written.record(step * 10, step as u64 * ENTRY_INTERVAL_BYTES);
            assert!(written.entries.len() <= ENTRIES);
        }
        assert_eq!(written.interval, 8 * ENTRY_INTERVAL_BYTES);
        for revision in [0, 9, 1_000, 20_005, 40_960, i64::MAX] {
            let exact = (revision / 10).min(4096) as u64 * ENTRY_INTERVAL_BYTES;
            let found = written.up_to(revision);
            assert!(found <= exact && exact - found < written.interval, "{revision}: {found} of {exact}");
        }
    }

    #[test]
    fn a_release_is_due_after_enough_compacted_history() {
        let size = StoreSize::default();
        let mut batch = Batch::default();
        batch.put(super::super::Space::Revisions, b"key", vec![0; 1 << 20].into());
        (1..=40).for_each(|revision| _ = size.count_write(&batch, revision));
        assert!(!size.is_release_due(15) && size.is_release_due(17));
        size.release(17);
        assert!(!size.is_release_due(17), "younger history is still in use");
        assert!(!size.is_release_due(32) && size.is_release_due(34));
    }
}
