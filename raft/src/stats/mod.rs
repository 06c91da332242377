//! Counters for `/metrics`.

pub(crate) mod monitor;
mod traffic;

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;
pub(crate) use traffic::{CountedDial, CountedStream, Traffic};

/// Upper bounds of the histogram buckets in microseconds, as in etcd: 1 ms, doubling up to 8 s.
pub const SYNC_BUCKETS_US: [u64; 14] = SyncHistogram::BOUNDS_US;

/// Histogram of the durations of synced writes.
pub(crate) type SyncHistogram = Histogram<1000, 14>;

impl SyncHistogram {
    pub(crate) fn snapshot(&self) -> SyncStats {
        SyncStats {
            buckets: std::array::from_fn(|i| self.buckets[i].load(Relaxed)),
            count: self.count.load(Relaxed),
            total_us: self.total_us.load(Relaxed),
        }
    }
}

/// Histogram of the durations of synced writes since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncStats {
    /// Number of writes per bucket of [`SYNC_BUCKETS_US`], not cumulative. Slower ones count only in `count`.
    pub buckets: [u64; SYNC_BUCKETS_US.len()],
    pub count: u64,
    /// Sum of all durations in microseconds.
    pub total_us: u64,
}

/// Histogram of the round trips between members. Bounds as in etcd: 0.1 ms, doubling up to 3.3 s.
pub(crate) type RoundTripHistogram = Histogram<100, 16>;

const fn doubling<const N: usize>(first: u64) -> [u64; N] {
    let mut bounds = [first; N];
    let mut i = 1;
    while i < N {
        bounds[i] = bounds[i - 1] * 2;
        i += 1;
    }
    bounds
}

/// A histogram of durations with `N` buckets, whose upper bounds double from `FIRST_US` microseconds.
#[derive(Debug)]
pub(crate) struct Histogram<const FIRST_US: u64, const N: usize> {
    buckets: [AtomicU64; N],
    count: AtomicU64,
    total_us: AtomicU64,
}

impl<const FIRST_US: u64, const N: usize> Default for Histogram<FIRST_US, N> {
    fn default() -> Self {
        Histogram { buckets: [const { AtomicU64::new(0) }; N], count: AtomicU64::new(0), total_us: AtomicU64::new(0) }
    }
}

impl<const FIRST_US: u64, const N: usize> Histogram<FIRST_US, N> {
    const BOUNDS_US: [u64; N] = doubling(FIRST_US);

    pub(crate) fn record(&self, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        if let Some(bucket) = self.buckets.get(Self::BOUNDS_US.partition_point(|bound| *bound < us)) {
            bucket.fetch_add(1, Relaxed);
        }
        self.count.fetch_add(1, Relaxed);
        self.total_us.fetch_add(us, Relaxed);
    }
}

impl RoundTripHistogram {
    pub(crate) fn snapshot(&self) -> DurationStats {
        let buckets = Self::BOUNDS_US.into_iter().zip(self.buckets.iter().map(|count| count.load(Relaxed)));
        DurationStats {
            buckets: buckets.collect(),
            count: self.count.load(Relaxed),
            total_us: self.total_us.load(Relaxed),
        }
    }
}

/// Histogram of durations since the start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DurationStats {
    /// Upper bound of each bucket in microseconds, and the number of durations in it, not cumulative. Longer ones count
    /// only in `count`.
    pub buckets: Vec<(u64, u64)>,
    pub count: u64,
    /// Sum of all durations in microseconds.
    pub total_us: u64,
}

/// Traffic with one other member since the start of this one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerStats {
    /// ID of the other member.
    pub id: u64,
    /// Whether the member has answered the last probe, and could be connected to since.
    pub active: bool,
    /// How often the member has become unreachable.
    pub disconnects: u64,
    pub sent_bytes: u64,
    pub received_bytes: u64,
    /// Number of failed attempts to reach the member.
    pub send_failures: u64,
    /// Number of streams from the member that ended with an error.
    pub receive_failures: u64,
    /// Round-trip times of the probes.
    pub round_trips: DurationStats,
    /// Number of snapshots that are being received from the member.
    pub states_coming: u64,
    /// Number of snapshots from the member that were not received completely.
    pub states_failed: u64,
}

/// Counters of a node since its start, in addition to its [`Status`](crate::Status).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// All other members with traffic.
    pub peers: Vec<PeerStats>,
    /// Heartbeats that this member, as the leader, sent more than two heartbeat intervals after the last one.
    pub late_heartbeats: u64,
    /// Number of leaders seen, including this member. A re-elected leader counts again.
    pub leaders: u64,
    /// Writes of the state's backend.
    pub commits: SyncStats,
    /// Log entries that took longer than 100 ms to apply.
    pub slow_applies: u64,
}

/// Counters of the state machine.
#[derive(Debug, Default)]
pub(crate) struct ApplyStats {
    /// Writes of the backend.
    pub(crate) commits: SyncHistogram,
    pub(crate) slow: AtomicU64,
}

impl ApplyStats {
    /// Records the duration of an entry and of its write to the backend.
    pub(crate) fn record(&self, took: Duration, commit: Duration) {
        self.commits.record(commit);
        if took > SLOW_APPLY {
            self.slow.fetch_add(1, Relaxed);
        }
    }
}

/// Duration after which the application of an entry counts as slow, as in etcd.
const SLOW_APPLY: Duration = Duration::from_millis(100);

/// Number of snapshots that other members have accepted from this one, by member ID. Bounded by the number of members.
#[derive(Debug, Default)]
pub(crate) struct StatesSent(Mutex<BTreeMap<u64, u64>>);

impl StatesSent {
    pub(crate) fn record(&self, target: u64) {
        *self.0.lock().entry(target).or_default() += 1;
    }

    pub(crate) fn snapshot(&self) -> Vec<(u64, u64)> {
        self.0.lock().iter().map(|(target, count)| (*target, *count)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_falls_into_the_bucket_it_does_not_exceed() {
        let syncs = SyncHistogram::default();
        [1000, 1001, 8_192_000, 8_192_001].into_iter().for_each(|us| syncs.record(Duration::from_micros(us)));
        let stats = syncs.snapshot();
        assert_eq!((stats.buckets[0], stats.buckets[1], stats.buckets[13], stats.count), (1, 1, 1, 4));

        let trips = RoundTripHistogram::default();
        [100, 101, 3_276_800, 3_276_801].into_iter().for_each(|us| trips.record(Duration::from_micros(us)));
        let stats = trips.snapshot();
        assert_eq!((stats.buckets[0], stats.buckets[1], stats.buckets[15]), ((100, 1), (200, 1), (3_276_800, 1)));
        assert_eq!((stats.count, stats.total_us), (4, 6_553_802));
    }
}
