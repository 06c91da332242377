//! The round-trip time of the network to one member, without the time that calls wait for a disk or a core.

use std::time::Duration;

use tokio::time::Instant;

/// A call counts for one to two of these periods. Each has several probes, and at a leader dozens of heartbeats.
const PERIOD: Duration = Duration::from_secs(3);

/// Minimum of the durations of recent calls.
#[derive(Default)]
pub(super) struct RoundTrip {
    /// Start and minimum of the current period, and of the one before.
    periods: [Option<(Instant, Duration)>; 2],
}

impl RoundTrip {
    pub(super) fn record(&mut self, took: Duration, now: Instant) {
        match &mut self.periods[0] {
            Some((began, shortest)) if now < *began + PERIOD => *shortest = took.min(*shortest),
            _ => self.periods = [Some((now, took)), self.periods[0]],
        }
    }

    /// `None` if the member has not answered recently.
    pub(super) fn get(&self, now: Instant) -> Option<Duration> {
        let recent = self.periods.iter().flatten().filter(|(began, _)| now < *began + 2 * PERIOD);
        recent.map(|(_, shortest)| *shortest).min()
    }
}

#[test]
fn slow_calls_count_only_when_all_recent_ones_were_slow() {
    let start = Instant::now();
    let mut round_trip = RoundTrip::default();
    let mut now = start;
    let seen = [9, 1, 50, 50, 60, 50, 70, 2].map(|millis| {
        now += Duration::from_secs(1);
        round_trip.record(Duration::from_millis(millis), now);
        round_trip.get(now).unwrap().as_millis()
    });
    assert_eq!(seen, [9, 1, 1, 1, 1, 1, 50, 2]);
    assert_eq!(round_trip.get(now + 2 * PERIOD), None);
}
