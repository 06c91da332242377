//! Due times of requests, and histograms of latencies.

use std::time::Duration;

use hdrhistogram::Histogram;

use crate::error::Error;

/// Largest value of the histograms in microseconds: ten minutes. Longer latencies count as this.
pub const LONGEST: u64 = 600_000_000;

/// An empty histogram of microseconds with three significant digits.
///
/// # Errors
/// None with these bounds.
pub fn histogram() -> Result<Histogram<u64>, Error> {
    Ok(Histogram::new_with_bounds(1, LONGEST, 3)?)
}

/// Records the time from `due` to `answered`. Both count from the start of the run.
pub fn record(latencies: &mut Histogram<u64>, due: Duration, answered: Duration) {
    let micros = u64::try_from(answered.saturating_sub(due).as_micros()).unwrap_or(LONGEST);
    latencies.saturating_record(micros.max(1));
}

/// A fixed rate: request `n` is due `n / rate` seconds after the start, independent of earlier requests.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    per_second: f64,
    total: u64,
}

impl Schedule {
    /// A schedule of `total` requests at `per_second`. A rate that is not a positive number counts as 1.
    pub fn new(per_second: f64, total: u64) -> Schedule {
        let per_second = if per_second.is_finite() && per_second > 0.0 { per_second } else { 1.0 };
        Schedule { per_second, total }
    }

    /// When request `number` (from 0) is due, since the start.
    pub fn due(&self, number: u64) -> Duration {
        Duration::from_secs_f64(number as f64 / self.per_second)
    }

    /// Number of requests that are due at `elapsed` since the start.
    pub fn count(&self, elapsed: Duration) -> u64 {
        // The first request is due at once.
        ((elapsed.as_secs_f64() * self.per_second) as u64).saturating_add(1).min(self.total)
    }

    /// Total number of requests.
    pub fn total(&self) -> u64 {
        self.total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_due_at_a_fixed_rate() {
        let schedule = Schedule::new(1_000.0, 5_000);
        assert_eq!(schedule.due(0), Duration::ZERO);
        assert_eq!(schedule.due(2_500), Duration::from_millis(2_500));
        assert_eq!(schedule.count(Duration::ZERO), 1);
        assert_eq!(schedule.count(Duration::from_micros(1_500)), 2);
        assert_eq!(schedule.count(Duration::from_secs(60)), 5_000);
        for number in [0, 1, 7, 4_999] {
            let due = schedule.due(number);
            assert!(schedule.count(due + Duration::from_nanos(100)) > number, "{number} is due at its time");
            assert!(due.is_zero() || schedule.count(due - Duration::from_nanos(100)) <= number, "{number} not before");
        }
    }

    #[test]
    fn a_rate_that_is_none_is_slow_and_not_endless() {
        for rate in [0.0, -3.0, f64::NAN, f64::INFINITY] {
            assert_eq!(Schedule::new(rate, 3).due(2), Duration::from_secs(2));
        }
    }

    /// A server answers one request at a time in 1 ms and stalls for 500 ms once. At 500 requests/s and with one worker
    /// the stall delays 250 requests. A client that measures from when it sends sees only one slow request.
    #[test]
    fn a_stall_counts_for_every_request_that_it_held_up() {
        let schedule = Schedule::new(500.0, 5_000);
        let mut from_due = histogram().unwrap();
        let mut from_sending = histogram().unwrap();
        let mut now = Duration::ZERO;
        for number in 0..schedule.total() {
            let due = schedule.due(number);
            let sent = now.max(due);
            now = sent + Duration::from_millis(if number == 1_000 { 500 } else { 1 });
            record(&mut from_due, due, now);
            record(&mut from_sending, sent, now);
        }
        assert_eq!(from_due.len(), 5_000);
        assert!(from_sending.value_at_quantile(0.99) <= 1_001, "{}", from_sending.value_at_quantile(0.99));
        // The queue drains at 1,000 - 500 requests/s: 500 requests are delayed by 0 to 500 ms, evenly distributed.
        let late = from_due.len() - from_due.count_between(0, 100_000);
        assert!((380..=420).contains(&late), "{late} later than 100 ms");
        assert!((440_000..=500_500).contains(&from_due.value_at_quantile(0.99)));
    }
}
