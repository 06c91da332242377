//! Pace of RocksDB's writes to the disk.
//!
//! A sync of the raft log waits for everything that was written to the same disk before. A memtable that is written at
//! once delays the syncs of 50 ms by up to 15 ms each. So memtables and compactions are written at a few times the rate
//! at which memtables fill: fast enough to be done before the next one is full, and otherwise slowly.

use std::ffi::c_void;
use std::time::{Duration, Instant};

use librocksdb_sys::{
    rocksdb_options_set_ratelimiter, rocksdb_ratelimiter_create, rocksdb_ratelimiter_destroy, rocksdb_ratelimiter_t,
};
use parking_lot::Mutex;
use rocksdb::{AsRawPtr, Options};

/// Lowest rate in bytes per second.
const LOWEST: i64 = 32 << 20;
/// Rate at the start in bytes per second. The memtables of a new load are full before it is measured.
const FIRST: i64 = 512 << 20;
/// Written bytes per byte that enters a memtable. A flush needs one, and compactions about as much.
const FACTOR: i64 = 3;
/// The same from [`FAST`] on, where a flush that ends late would stop the clients.
const FAST_FACTOR: i64 = 6;
/// Rate of the memtables in bytes per second from which on throughput counts more than single syncs.
const FAST: i64 = 32 << 20;
/// No limit in practice, in bytes per second.
const UNLIMITED: i64 = 1 << 40;
/// The rate of the memtables is measured over this time, or this many bytes if they come sooner. It must notice a load
/// that begins before the memtables are full.
const WINDOW: (Duration, i64) = (Duration::from_millis(50), 4 << 20);
/// Refill period of RocksDB's limiter in microseconds.
const REFILL_MICROS: i64 = 10_000;
/// One in this many grants goes to a compaction before a flush. This is RocksDB's default.
const FAIRNESS: i32 = 10;

unsafe extern "C" {
    /// `rocksdb::GenericRateLimiter::SetBytesPerSecond(int64_t)`, which is missing in the C interface.
    #[link_name = "_ZN7rocksdb18GenericRateLimiter17SetBytesPerSecondEl"]
    fn set_bytes_per_second(limiter: *mut c_void, rate: i64);
}

/// RocksDB's rate limiter, which follows the rate of the memtables.
pub(super) struct WritePace {
    limiter: *mut rocksdb_ratelimiter_t,
    state: Mutex<State>,
}

// SAFETY: the limiter locks itself, and the pointer is not changed.
unsafe impl Send for WritePace {}
// SAFETY: as above.
unsafe impl Sync for WritePace {}

struct State {
    window: Window,
    /// Number of callers of [`WritePace::unlimited`] at work.
    unlimited: usize,
}

/// Measures the rate of the memtables.
struct Window {
    began: Instant,
    bytes: i64,
    /// Rate of the disk in bytes per second.
    rate: i64,
}

impl Window {
    fn new(now: Instant) -> Self {
        Window { began: now, bytes: 0, rate: FIRST }
    }

    /// Counts bytes that enter a memtable. Returns the new rate of the disk if it changes.
    fn record(&mut self, bytes: usize, now: Instant) -> Option<i64> {
        self.bytes = self.bytes.saturating_add(i64::try_from(bytes).unwrap_or(i64::MAX));
        let took = now.saturating_duration_since(self.began);
        if took < WINDOW.0 && self.bytes < WINDOW.1 {
            return None;
        }
        let micros = i64::try_from(took.as_micros()).unwrap_or(i64::MAX).max(1);
        let filling = self.bytes.saturating_mul(1_000_000) / micros;
        // A short pause of the clients must not slow down a flush of what they wrote before.
        let factor = if filling < FAST { FACTOR } else { FAST_FACTOR };
        let rate = filling.saturating_mul(factor).max(self.rate / 8 * 7).clamp(LOWEST, UNLIMITED);
        (self.began, self.bytes) = (now, 0);
        (rate != std::mem::replace(&mut self.rate, rate)).then_some(rate)
    }
}

impl WritePace {
    pub(super) fn new() -> Self {
        // SAFETY: the function takes numbers only. The result is destroyed in `drop`.
        let limiter = unsafe { rocksdb_ratelimiter_create(FIRST, REFILL_MICROS, FAIRNESS) };
        WritePace { limiter, state: Mutex::new(State { window: Window::new(Instant::now()), unlimited: 0 }) }
    }

    /// Lets a database write at this pace.
    pub(super) fn apply_to(&self, options: &mut Options) {
        // SAFETY: both objects exist. The options share the limiter.
        unsafe { rocksdb_options_set_ratelimiter(options.as_raw_ptr(), self.limiter) }
    }

    /// Records bytes that enter a memtable.
    pub(super) fn record(&self, bytes: usize) {
        let mut state = self.state.lock();
        if let Some(rate) = state.window.record(bytes, Instant::now())
            && state.unlimited == 0
        {
            self.set(rate);
        }
    }

    /// Whether the memtables fill so fast that the lowest rate is not enough.
    pub(super) fn is_busy(&self) -> bool {
        self.state.lock().window.rate > LOWEST
    }

    /// Runs an operation for which callers wait longer than for a sync, without a limit.
    pub(super) fn unlimited<T>(&self, operation: impl FnOnce() -> T) -> T {
        let change = |by: isize| {
            let mut state = self.state.lock();
            state.unlimited = state.unlimited.saturating_add_signed(by);
            self.set(if state.unlimited > 0 { UNLIMITED } else { state.window.rate });
        };
        change(1);
        let result = operation();
        change(-1);
        result
    }

    fn set(&self, rate: i64) {
        // SAFETY: `rocksdb_ratelimiter_t` is a `std::shared_ptr<RateLimiter>`, whose first word is the address of the
        // object. `rocksdb_ratelimiter_create` makes a `GenericRateLimiter`, which has no other base class. The
        // function locks the object.
        unsafe { set_bytes_per_second(*self.limiter.cast::<*mut c_void>(), rate) }
    }
}

impl Drop for WritePace {
    fn drop(&mut self) {
        // SAFETY: created by `new`, and not used any more. A database keeps its own share.
        unsafe { rocksdb_ratelimiter_destroy(self.limiter) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_is_faster_than_the_memtables_and_slows_down_after_them() {
        let began = Instant::now();
        let mut window = Window::new(began);
        let at = |millis| began + Duration::from_millis(millis);
        assert_eq!(window.record(1 << 20, at(10)), None, "the window is open");
        assert_eq!(window.record(3 << 20, at(40)), Some(600 << 20), "4 MiB in 40 ms");
        assert_eq!(window.record(1 << 10, at(100)), Some(525 << 20), "a pause");
        let slower: Vec<_> = (3..40).filter_map(|turn| window.record(1, at(turn * 50))).collect();
        assert!(slower.is_sorted_by(|a, b| a > b));
        assert_eq!(slower.last(), Some(&LOWEST));
    }

    #[test]
    fn rocksdb_has_the_rate() {
        let pace = WritePace::new();
        pace.set(LOWEST);
        // Flushes more than a second's worth at the lowest rate.
        let dir = tempfile::tempdir().unwrap();
        let mut options = Options::default();
        options.create_if_missing(true);
        options.set_write_buffer_size(256 << 20);
        options.set_compression_type(rocksdb::DBCompressionType::None);
        pace.apply_to(&mut options);
        let db = rocksdb::DB::open(&options, dir.path()).unwrap();
        let flush = |pace: &dyn Fn(&dyn Fn())| {
            (0..48u32).for_each(|key| db.put(key.to_be_bytes(), vec![key as u8; 1 << 20]).unwrap());
            let began = Instant::now();
            pace(&|| db.flush().unwrap());
            began.elapsed()
        };
        assert!(flush(&|flush| flush()) >= Duration::from_secs(1), "48 MiB at 32 MiB per second");
        pace.set(1 << 20);
        let unlimited = flush(&|flush| pace.unlimited(flush));
        assert!(unlimited < Duration::from_secs(24), "{unlimited:?}: at 1 MiB per second it takes 48 s");
    }
}
