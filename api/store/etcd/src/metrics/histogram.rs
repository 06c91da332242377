//! Histograms with the buckets of etcd.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use kelson_common::prometheus::{Labels, TextWriter};

/// Buckets that start at `first` and double.
const fn doubling<const N: usize>(first: f64) -> [f64; N] {
    let mut bounds = [first; N];
    let mut i = 1;
    while i < N {
        bounds[i] = bounds[i - 1] * 2.0;
        i += 1;
    }
    bounds
}

/// Lease TTLs, in seconds.
pub(crate) static LEASE_TTL: [f64; 24] = doubling(1.0);
/// Durations of defragmentations, in seconds.
pub(crate) static DEFRAG: [f64; 13] = doubling(0.1);
/// Durations of hash calculations, in seconds.
pub(crate) static HASH: [f64; 15] = doubling(0.01);
/// Durations of range reads, in seconds.
pub(crate) static RANGE: [f64; 20] = doubling(0.0001);
/// Durations of snapshots, in seconds.
pub(crate) static SNAPSHOT: [f64; 17] = doubling(0.01);

/// A histogram.
pub(crate) struct Histogram {
    bounds: &'static [f64],
    /// Observations per bucket. The last one counts values above all bounds.
    counts: Box<[AtomicU64]>,
    /// Sum of all values, as the bits of an `f64`.
    sum: AtomicU64,
}

impl Histogram {
    pub(crate) fn new(bounds: &'static [f64]) -> Self {
        Self { bounds, counts: (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect(), sum: AtomicU64::new(0) }
    }

    pub(crate) fn observe(&self, size: f64) {
        let bucket = self.bounds.partition_point(|bound| *bound < size);
        self.counts[bucket].fetch_add(1, Relaxed);
        let _ = self.sum.fetch_update(Relaxed, Relaxed, |sum| Some((f64::from_bits(sum) + size).to_bits()));
    }

    pub(crate) fn observe_duration(&self, time: Duration) {
        self.observe(time.as_secs_f64());
    }

    /// Number of observations.
    pub(crate) fn count(&self) -> u64 {
        self.counts.iter().map(|count| count.load(Relaxed)).sum()
    }

    /// Writes the samples.
    pub(crate) fn render(&self, page: &mut TextWriter, name: &str, labels: Labels) {
        let counts: Vec<u64> = self.counts.iter().map(|count| count.load(Relaxed)).collect();
        let buckets = self.bounds.iter().copied().zip(counts.iter().copied());
        page.histogram(name, labels, buckets, counts.iter().sum(), f64::from_bits(self.sum.load(Relaxed)));
    }
}

/// Converts microseconds.
pub(super) fn seconds(us: u64) -> f64 {
    us as f64 / 1e6
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_fall_into_the_bucket_that_they_do_not_exceed() {
        static BOUNDS: [f64; 3] = doubling(0.5);
        let histogram = Histogram::new(&BOUNDS);
        for size in [0.1, 0.5, 0.6, 2.0, 9.0] {
            histogram.observe(size);
        }
        let mut text = String::new();
        histogram.render(&mut TextWriter::new(&mut text), "x", &[]);
        let expected = "x_bucket{le=\"0.5\"} 2\nx_bucket{le=\"1\"} 3\nx_bucket{le=\"2\"} 4\nx_bucket{le=\"+Inf\"} 5\n\
                        x_sum 12.2\nx_count 5\n";
        assert_eq!((text.as_str(), histogram.count()), (expected, 5));
    }
}
