//! Counters of the services, with the metric names of etcd.

pub(crate) mod histogram;
mod latency;
pub(crate) mod prometheus;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use http::HeaderMap;
use kelson_wire::grpc::CODES;
use latency::Latencies;
use tonic::Code;

use crate::methods::METHODS;
use histogram::Histogram;

/// Maximum number of warnings about slow calls per second.
const MAX_WARNINGS_PER_SECOND: u64 = 100;

/// Counters of one server. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Metrics {
    counters: Arc<Counters>,
    /// Duration after which a call is logged as slow; zero disables the warning.
    slow: Duration,
}

/// Counters of one method.
#[derive(Default)]
pub(crate) struct MethodMetrics {
    pub(crate) started: AtomicU64,
    pub(crate) received: AtomicU64,
    pub(crate) sent: AtomicU64,
    pub(crate) handled: [AtomicU64; CODES.len()],
}

/// One value for each of [`METHODS`].
struct PerMethod<T>([T; METHODS.len()]);

impl<T: Default> Default for PerMethod<T> {
    fn default() -> Self {
        PerMethod(std::array::from_fn(|_| T::default()))
    }
}

#[derive(Default)]
pub(crate) struct Counters {
    calls: PerMethod<MethodMetrics>,
    /// Only with [`ServerOptions::extensive_metrics`](crate::ServerOptions::extensive_metrics).
    pub(crate) latencies: Option<Latencies>,
    pub(crate) connections: AtomicU64,
    pub(crate) watch_streams: AtomicU64,
    pub(crate) watchers: AtomicU64,
    pub(crate) slow_watchers: AtomicU64,
    /// Limits the warnings about slow calls.
    slow: WarningLimiter,
    pub(crate) events: AtomicU64,
    pub(crate) health_successes: AtomicU64,
    pub(crate) health_failures: AtomicU64,
    /// For each [`crate::endpoints::health::Check`]: number of successes, number of failures, and whether the last run
    /// succeeded.
    pub(crate) checks: [(AtomicU64, AtomicU64, AtomicBool); 5],
    /// Number of requests for metrics, including the current one.
    pub(crate) scrapes: AtomicU64,
    pub(crate) received_bytes: AtomicU64,
    pub(crate) sent_bytes: AtomicU64,
    pub(crate) ranges: AtomicU64,
    pub(crate) puts: AtomicU64,
    pub(crate) put_bytes: AtomicU64,
    pub(crate) deletes: AtomicU64,
    pub(crate) txns: AtomicU64,
    pub(crate) failed_proposals: AtomicU64,
    pub(crate) leases_granted: AtomicU64,
    pub(crate) leases_revoked: AtomicU64,
    pub(crate) leases_renewed: AtomicU64,
    pub(crate) defrags: AtomicU64,
    pub(crate) histograms: Histograms,
}

pub(crate) struct Histograms {
    pub(crate) lease_ttls: Histogram,
    pub(crate) defrag_seconds: Histogram,
    pub(crate) hash_seconds: Histogram,
    pub(crate) hash_kv_seconds: Histogram,
    pub(crate) snapshot_seconds: Histogram,
}

impl Default for Histograms {
    fn default() -> Self {
        Self {
            lease_ttls: Histogram::new(&histogram::LEASE_TTL),
            defrag_seconds: Histogram::new(&histogram::DEFRAG),
            hash_seconds: Histogram::new(&histogram::HASH),
            hash_kv_seconds: Histogram::new(&histogram::HASH),
            snapshot_seconds: Histogram::new(&histogram::SNAPSHOT),
        }
    }
}

impl Metrics {
    /// `slow`: duration after which a unary call is logged; zero disables the warning. `extensive`: adds a latency
    /// histogram per method.
    pub(crate) fn new(slow: Duration, extensive: bool) -> Self {
        let latencies = extensive.then(Latencies::default);
        Self { slow, counters: Arc::new(Counters { latencies, ..Counters::default() }) }
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Starts to count a call. `index`: index of the method in [`METHODS`]. Dropping the result ends the call.
    pub(crate) fn call(&self, index: usize) -> CallMetrics {
        // Locks, elections and streams wait by design.
        let (service, _, kind, _) = METHODS[index];
        let timed = !self.slow.is_zero() && kind == "unary" && service.starts_with("etcdserverpb.");
        let call = CallMetrics {
            counters: self.counters.clone(),
            index,
            code: AtomicU8::new(Code::Cancelled as u8),
            began: Instant::now(),
            limit: timed.then_some(self.slow),
        };
        call.calls().started.fetch_add(1, Relaxed);
        call
    }
}

/// A running call. Without a recorded status it counts as cancelled by the client.
pub(crate) struct CallMetrics {
    counters: Arc<Counters>,
    index: usize,
    code: AtomicU8,
    began: Instant,
    /// Duration after which the call is logged as slow.
    limit: Option<Duration>,
}

impl CallMetrics {
    fn calls(&self) -> &MethodMetrics {
        &self.counters.calls.0[self.index]
    }

    /// Counts received messages.
    pub(crate) fn received(&self, messages: u64, bytes: u64) {
        self.calls().received.fetch_add(messages, Relaxed);
        self.counters.received_bytes.fetch_add(bytes, Relaxed);
    }

    /// Counts sent messages.
    pub(crate) fn sent(&self, messages: u64, bytes: u64) {
        self.calls().sent.fetch_add(messages, Relaxed);
        self.counters.sent_bytes.fetch_add(bytes, Relaxed);
    }

    /// Records the code of the call.
    pub(crate) fn set_code(&self, code: Code) {
        self.code.store(code as u8, Relaxed);
    }

    /// Records the code in the headers or trailers, if any.
    pub(crate) fn record_status(&self, headers: &HeaderMap) {
        let code = headers.get("grpc-status").and_then(|value| value.to_str().ok()?.parse::<u8>().ok());
        if let Some(code) = code.filter(|code| usize::from(*code) < CODES.len()) {
            self.code.store(code, Relaxed);
        }
    }

    /// Logs a slow call with etcd's text.
    fn warn_if_slow(&self, took: Duration) {
        let Some(limit) = self.limit else { return };
        if took > limit && self.counters.slow.admits() {
            let (service, method, ..) = METHODS[self.index];
            tracing::warn!(
                "time spent" = ?took,
                "expected-duration" = ?limit,
                "response type" = format!("/{service}/{method}"),
                "code" = CODES[usize::from(self.code.load(Relaxed))],
                "request stats"
            );
        }
    }
}

/// Admits a limited number of warnings per second.
pub(crate) struct WarningLimiter {
    began: Instant,
    second: AtomicU64,
    admitted: AtomicU64,
}

impl Default for WarningLimiter {
    fn default() -> Self {
        WarningLimiter { began: Instant::now(), second: AtomicU64::new(0), admitted: AtomicU64::new(0) }
    }
}

impl WarningLimiter {
    /// Whether one more warning is admitted. Around the end of a second, concurrent calls may count for either second.
    fn admits(&self) -> bool {
        let now = self.began.elapsed().as_secs();
        if self.second.swap(now, Relaxed) != now {
            self.admitted.store(0, Relaxed);
        }
        self.admitted.fetch_add(1, Relaxed) < MAX_WARNINGS_PER_SECOND
    }
}

impl Drop for CallMetrics {
    fn drop(&mut self) {
        let took = self.began.elapsed();
        self.warn_if_slow(took);
        if let Some(latencies) = &self.counters.latencies {
            latencies.record(self.index, took);
        }
        let code = self.code.load(Relaxed);
        self.calls().handled[usize::from(code)].fetch_add(1, Relaxed);
        if METHODS[self.index].1 == "Snapshot" && code == Code::Ok as u8 {
            self.counters.histograms.snapshot_seconds.observe_duration(took);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::methods::method_index;

    #[test]
    fn calls_are_counted_by_their_codes() {
        let metrics = Metrics::default();
        let put = method_index("/etcdserverpb.KV/Put").unwrap();
        assert_eq!(METHODS[put], ("etcdserverpb.KV", "Put", "unary", &["/v3/kv/put"][..]));
        let status =
            |code: &'static str| HeaderMap::from_iter([("grpc-status".parse().unwrap(), code.parse().unwrap())]);
        for code in ["0", "5", "99", "x"] {
            metrics.call(put).record_status(&status(code));
        }
        drop(metrics.call(put));
        let counted: Vec<u64> =
            metrics.counters().calls.0[put].handled.iter().map(|count| count.load(Relaxed)).collect();
        assert_eq!(metrics.counters().calls.0[put].started.load(Relaxed), 5);
        assert_eq!((counted[0], counted[5], CODES[5]), (1, 1, "NotFound"));
        assert_eq!((counted[1], CODES[1]), (3, "Canceled"), "an end that was not told");
    }

    #[test]
    fn warnings_of_slow_calls_are_bounded() {
        let sampler = WarningLimiter::default();
        let admitted = (0..10 * MAX_WARNINGS_PER_SECOND).filter(|_| sampler.admits()).count() as u64;
        // If the machine pauses for a second, twice as many are admitted.
        assert!((MAX_WARNINGS_PER_SECOND..3 * MAX_WARNINGS_PER_SECOND).contains(&admitted), "{admitted}");
        assert!(Metrics::default().call(0).limit.is_none());
        let timed = Metrics::new(Duration::from_millis(300), false);
        assert!(timed.call(0).limit.is_some());
        let is_timed =
            |name: &str| timed.call(METHODS.iter().position(|(_, method, ..)| *method == name).unwrap()).limit;
        assert!(is_timed("Watch").is_none() && is_timed("Lock").is_none());
    }
}
