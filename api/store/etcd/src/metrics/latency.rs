//! Latency histograms per gRPC method, for `--metrics extensive`.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use kelson_common::prometheus::{Labels, TextWriter};

use super::histogram::seconds;
use super::{METHODS, PerMethod};

/// Upper bounds in microseconds. etcd uses these defaults of Prometheus' Go library.
const BOUNDS_US: [u64; 11] =
    [5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000, 10_000_000];

/// Number of copies of the counters. Threads are distributed over them, so that they rarely share a cache line.
const SHARDS: usize = 8;

/// Histograms of all methods.
#[derive(Default)]
pub(crate) struct Latencies(Box<[Shard; SHARDS]>);

#[derive(Default)]
#[repr(align(128))]
struct Shard(PerMethod<MethodHistogram>);

#[derive(Default)]
struct MethodHistogram {
    /// Calls per bucket. The last one counts calls above all bounds.
    buckets: [AtomicU64; BOUNDS_US.len() + 1],
    total_us: AtomicU64,
}

thread_local! {
    /// Copy that this thread writes to.
    static SHARD: usize = {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        NEXT.fetch_add(1, Relaxed) % SHARDS
    };
}

impl Latencies {
    /// Records a call. `index`: index of the method in [`METHODS`].
    pub(crate) fn record(&self, index: usize, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let method = &self.0[SHARD.with(|set| *set)].0.0[index];
        method.buckets[BOUNDS_US.partition_point(|bound| *bound < us)].fetch_add(1, Relaxed);
        method.total_us.fetch_add(us, Relaxed);
    }

    /// Writes the samples of all methods. As in etcd, methods without calls are included.
    pub(crate) fn render(&self, page: &mut TextWriter, name: &str) {
        for (index, (service, method, kind, _)) in METHODS.iter().enumerate() {
            let labels: Labels = &[("grpc_method", method), ("grpc_service", service), ("grpc_type", kind)];
            let shards = || self.0.iter().map(|shard| &shard.0.0[index]);
            let count = |bucket: usize| shards().map(|method| method.buckets[bucket].load(Relaxed)).sum::<u64>();
            let buckets = BOUNDS_US.iter().enumerate().map(|(bucket, us)| (seconds(*us), count(bucket)));
            let total = (0..=BOUNDS_US.len()).map(count).sum();
            let total_us = shards().map(|method| method.total_us.load(Relaxed)).sum();
            page.histogram(name, labels, buckets, total, seconds(total_us));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_of_all_threads_are_added_up() {
        let latencies = Latencies::default();
        std::thread::scope(|scope| {
            for ms in [1, 5, 6, 20_000] {
                let latencies = &latencies;
                scope.spawn(move || latencies.record(2, Duration::from_millis(ms)));
            }
        });
        let mut page = String::new();
        latencies.render(&mut TextWriter::new(&mut page), "x");
        let put = "grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"";
        for (sample, value) in [
            (format!("x_bucket{{{put},le=\"0.005\"}}"), "2"),
            (format!("x_bucket{{{put},le=\"0.01\"}}"), "3"),
            (format!("x_bucket{{{put},le=\"10\"}}"), "3"),
            (format!("x_bucket{{{put},le=\"+Inf\"}}"), "4"),
            (format!("x_sum{{{put}}}"), "20.012"),
            (format!("x_count{{{put}}}"), "4"),
        ] {
            assert!(page.lines().any(|line| line == format!("{sample} {value}")), "{sample} {value}:\n{page}");
        }
        assert_eq!(page.lines().filter(|line| line.starts_with("x_count")).count(), METHODS.len());
    }
}
