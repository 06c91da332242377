//! The rate at which a member that is far behind gets the state or the log.
//!
//! The transfer shares disks, cores and links with the writes of clients, and their latency shows a shortage of any of
//! these. So the rate grows until writes take longer than they do at [`MIN_RATE`], and is then halved.
//!
//! Invariants: the rate never exceeds the configured limit. Within that it is at least [`MIN_RATE`], so a transfer ends
//! under any load. A latency that the transfer does not cause does not keep it slow.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// First and lowest rate in bytes per second.
const MIN_RATE: f64 = (16 << 20) as f64;
/// Time between two changes of the rate.
const PERIOD: Duration = Duration::from_millis(100);
/// Factor by which the rate grows in a period.
const GROWTH: f64 = 1.5;
/// Writes may take half as long again as at the lowest rate, plus this. On a busy machine the means of
/// periods differ by that much at any rate.
const TOLERANCE: Duration = Duration::from_millis(15);
/// Longest delay that is compensated by sending faster. It covers late timers.
const CREDIT: Duration = Duration::from_millis(20);

/// Time from proposing to applying, summed over the entries of this leader.
#[derive(Default)]
pub(crate) struct WriteLatency(Mutex<Totals>);

#[derive(Clone, Copy, Default)]
struct Totals {
    time: Duration,
    entries: u32,
}

impl WriteLatency {
    pub(crate) fn record(&self, took: Duration) {
        let mut totals = self.0.lock();
        totals.time += took;
        totals.entries = totals.entries.wrapping_add(1);
    }
}

/// Paces one transfer.
pub(super) struct Pacer {
    latency: Arc<WriteLatency>,
    /// Configured and present rate in bytes per second.
    limit: f64,
    rate: f64,
    /// Mean latency when the rate was last at its minimum. It approaches lower means of later periods.
    baseline: Duration,
    /// Start of the period, the totals at that time, and the bytes sent since.
    began: Instant,
    totals: Totals,
    bytes: usize,
    due: Instant,
}

impl Pacer {
    pub(super) fn new(latency: Arc<WriteLatency>, limit: u64, now: Instant) -> Self {
        let totals = *latency.0.lock();
        let limit = limit.max(1) as f64;
        Pacer { latency, limit, rate: MIN_RATE, baseline: Duration::ZERO, began: now, totals, bytes: 0, due: now }
    }

    /// Waits until more may be sent. Cancel safe.
    pub(super) async fn ready(&self) {
        if self.due > Instant::now() {
            tokio::time::sleep_until(self.due).await;
        }
    }

    /// Records sent bytes.
    pub(super) fn record(&mut self, bytes: usize, now: Instant) {
        if now >= self.began + PERIOD {
            self.adapt(now);
        }
        self.bytes += bytes;

        let earliest = now.checked_sub(CREDIT).unwrap_or(now);
        self.due = self.due.max(earliest) + Duration::from_secs_f64(bytes as f64 / self.rate.min(self.limit));
    }

    fn adapt(&mut self, now: Instant) {
        let totals = *self.latency.0.lock();
        let mean = (totals.time - self.totals.time).checked_div(totals.entries.wrapping_sub(self.totals.entries));
        match mean {
            Some(mean) if self.rate <= MIN_RATE => self.baseline = mean,
            Some(mean) => self.baseline -= self.baseline.saturating_sub(mean) / 4,
            None => {}
        }

        let reached = self.bytes as f64 / (now - self.began).as_secs_f64();
        let delays_clients = mean.is_some_and(|mean| mean > self.baseline * 3 / 2 + TOLERANCE);
        let rate = if delays_clients { self.rate.min(reached) / 2.0 } else { self.rate.max(reached * GROWTH) };
        self.rate = rate.max(MIN_RATE);

        self.began = now;
        self.totals = totals;
        self.bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MIB: usize = 1 << 20;
    const SECONDS: u32 = 20;

    /// Sends through a device with `capacity` MiB/s and an unbounded queue. `write` gets the time since the start and
    /// the delay of that queue, and returns the latency of a client. Returns the MiB/s and the longest delay.
    fn transfer(capacity: u32, limit: u64, write: impl Fn(Duration, Duration) -> Option<Duration>) -> (u32, Duration) {
        let start = Instant::now();
        let latency = Arc::new(WriteLatency::default());
        let mut pacer = Pacer::new(latency.clone(), limit, start);
        let mut free = start;
        let mut longest = Duration::ZERO;
        let mut sent = 0;
        for millis in 0..SECONDS * 1000 {
            let now = start + Duration::from_millis(millis.into());
            if pacer.due <= now {
                pacer.record(MIB, now);
                free = free.max(now) + Duration::from_secs(1) / capacity;
                sent += 1;
            }
            longest = longest.max(free - now);
            write(now - start, free - now).into_iter().for_each(|took| latency.record(took));
        }
        (sent / SECONDS, longest)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        #[test]
        fn a_transfer_uses_a_shared_device_and_keeps_its_queue_short(capacity in 100..600_u32, millis in 0..20_u64) {
            let (rate, delay) = transfer(capacity, u64::MAX, |_, queue| Some(Duration::from_millis(millis) + queue));
            prop_assert!(rate >= capacity / 2 && delay < 2 * PERIOD, "{rate} MiB/s, {delay:?}");
        }

        #[test]
        fn the_configured_limit_holds(limit in 1..500_u32) {
            let (rate, _) = transfer(1000, u64::from(limit) << 20, |_, _| None);
            prop_assert!((limit * 9 / 10..=limit).contains(&rate), "{rate}");
        }
    }

    #[test]
    fn writes_that_become_slow_for_another_reason_do_not_keep_the_rate_low() {
        let write = |time: Duration, _| Some(Duration::from_millis(if time.as_secs() < 2 { 1 } else { 80 }));
        assert!(transfer(1000, u64::MAX, write).0 > 800);
    }

    #[test]
    fn the_noise_of_a_busy_machine_does_not_keep_the_rate_low() {
        let means = [17, 23, 14, 21, 8, 24, 11, 19];
        let write = |time: Duration, _| Some(Duration::from_millis(means[time.as_millis() as usize / 100 % 8]));
        assert!(transfer(1000, u64::MAX, write).0 > 800);
    }

    #[test]
    fn a_transfer_continues_under_any_latency() {
        assert!(transfer(1, u64::MAX, |_, queue| Some(queue * queue.as_secs() as u32)).0 >= 16);
    }

    #[test]
    fn time_without_a_stream_is_not_made_up_for() {
        let start = Instant::now();
        let mut pacer = Pacer::new(Arc::default(), MIB as u64, start);
        let later = start + Duration::from_secs(30);
        pacer.record(MIB, later);
        assert_eq!(pacer.due - later, Duration::from_secs(1) - CREDIT);
    }
}
