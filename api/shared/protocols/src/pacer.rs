//! Decides when a busy source of work switches from single items to batches.
//!
//! A lone item wakes each process on its way and finds cold caches there, so it costs several times as much as an item
//! of a batch. All sources use the same ticks, so that their batches share wake-ups, writes and syncs.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

/// Items that pass at once after a quiet time, at any rate. Interactive commands stay below it.
pub const BURST: usize = 200;

/// Time between two batches of a busy watch. Longer periods are multiples of it.
pub const TICK: Duration = Duration::from_millis(50);

/// A whole second of the system's clock, so that the processes of a machine have the same ticks.
static ORIGIN: LazyLock<Instant> = LazyLock::new(|| {
    let now = Instant::now();
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    now.checked_sub(Duration::from_nanos(since_1970.subsec_nanos().into())).unwrap_or(now)
});

/// The time since the last multiple of `period`. Periods that divide a second are the same in all processes.
pub fn since_multiple(period: Duration, now: Instant) -> Duration {
    let passed = now.saturating_duration_since(*ORIGIN).as_nanos().checked_rem(period.as_nanos());
    Duration::from_nanos(passed.and_then(|passed| u64::try_from(passed).ok()).unwrap_or(0))
}

/// The first multiple of `period` after `now`.
pub fn next_multiple(period: Duration, now: Instant) -> Instant {
    now + (period - since_multiple(period, now))
}

/// A token bucket whose debt marks a source as busy. One second without items pays any debt.
#[derive(Debug)]
pub struct Pacer {
    per_second: f32,
    credit: f32,
    counted: Instant,
}

impl Pacer {
    /// For a source that is quiet up to `per_second` items in the long run.
    pub fn new(per_second: u16, now: Instant) -> Pacer {
        Pacer { per_second: per_second.into(), credit: BURST as f32, counted: now }
    }

    /// Counts items that have passed.
    pub fn count(&mut self, items: usize, now: Instant) {
        (self.credit, self.counted) = ((self.credit_at(now) - items as f32).max(-self.per_second), now);
    }

    /// The time for the next batch: the next multiple of `period`. `None` if the source is quiet.
    pub fn next_tick(&self, period: Duration, now: Instant) -> Option<Instant> {
        self.is_busy(now).then(|| next_multiple(period, now))
    }

    /// Whether more items have passed than the rate and the burst allow.
    pub fn is_busy(&self, now: Instant) -> bool {
        self.credit_at(now) < 0.0
    }

    fn credit_at(&self, now: Instant) -> f32 {
        let earned = now.saturating_duration_since(self.counted).as_secs_f32() * self.per_second;
        (self.credit + earned).min(BURST as f32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_millis(25);
    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn bursts_and_low_rates_pass_at_once() {
        let mut now = Instant::now();
        let mut pacer = Pacer::new(5, now);
        pacer.count(BURST, now);
        for _ in 0..1_000 {
            assert_eq!(pacer.next_tick(PERIOD, now), None);
            now += SECOND;
            pacer.count(5, now);
        }
    }

    #[test]
    fn busy_sources_share_their_ticks_until_a_quiet_second() {
        let start = *ORIGIN + 7 * PERIOD;
        let [mut one, mut other] = [5, 2].map(|rate| Pacer::new(rate, start));
        one.count(BURST + 1, start);
        other.count(1_000_000, start);
        assert_eq!(one.next_tick(PERIOD, start), Some(start + PERIOD));
        assert_eq!(other.next_tick(PERIOD, start + PERIOD / 3), Some(start + PERIOD));
        assert_eq!(other.next_tick(PERIOD, start + SECOND), None);
    }
}
