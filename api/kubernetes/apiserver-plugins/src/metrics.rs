//! Metrics whose label values are known only at run time.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::SystemTime;

use kelson_common::prometheus::{Kind, TextWriter, number};
use parking_lot::Mutex;
use ring::digest;
use rustc_hash::FxHashMap;

/// Series of one metric at most. Further ones are not recorded.
const MAX_SERIES: usize = 10_000;

type Labels = &'static [&'static str];

/// Bounds in seconds for requests to the API server and to the store.
pub const REQUEST_BUCKETS: &[f64] = &[
    0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 1.25, 1.5, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0, 15.0, 20.0, 30.0,
    45.0, 60.0,
];

/// The description of a metric.
#[derive(Debug)]
pub struct Metric {
    name: &'static str,
    kind: Kind,
    /// In the order of the exposition, which is alphabetical in Kubernetes.
    labels: Labels,
    buckets: &'static [f64],
    help: &'static str,
}

impl Metric {
    pub const fn counter(name: &'static str, labels: Labels, help: &'static str) -> Metric {
        Metric { name, kind: Kind::Counter, labels, buckets: &[], help }
    }

    pub const fn gauge(name: &'static str, labels: Labels, help: &'static str) -> Metric {
        Metric { name, kind: Kind::Gauge, labels, buckets: &[], help }
    }

    pub const fn histogram(name: &'static str, labels: Labels, buckets: &'static [f64], help: &'static str) -> Metric {
        Metric { name, kind: Kind::Histogram, labels, buckets, help }
    }
}

/// Buckets that are a part of their histogram. Most observations fall into them, and touch no other memory.
const LOW_BUCKETS: usize = 4;

/// Observations by bucket. The bounds are passed to each call.
#[derive(Clone, Debug, Default)]
pub struct Histogram {
    low: [u64; LOW_BUCKETS],
    /// Empty until one of them has an observation.
    high: Vec<u64>,
    count: u64,
    sum: f64,
}

impl Histogram {
    pub fn observe(&mut self, bounds: &[f64], value: f64) {
        self.observe_many(bounds, value, 1);
    }

    /// Adds `weight` equal observations.
    pub fn observe_many(&mut self, bounds: &[f64], value: f64, weight: u64) {
        match bounds.iter().position(|bound| value <= *bound) {
            Some(bucket) if bucket < LOW_BUCKETS => self.low[bucket] += weight,
            Some(bucket) => {
                self.high.resize(bounds.len() - LOW_BUCKETS, 0);
                self.high[bucket - LOW_BUCKETS] += weight;
            }
            None => {}
        }
        self.count += weight;
        self.sum += value * weight as f64;
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Writes the samples of a metric that was described last.
    pub fn write(&self, out: &mut TextWriter<'_>, name: &str, labels: &[(&str, &dyn Display)], bounds: &[f64]) {
        let counts = self.low.iter().chain(&self.high).copied().chain(std::iter::repeat(0));
        out.histogram(name, labels, bounds.iter().copied().zip(counts), self.count, self.sum);
    }
}

/// The values of all metrics of one server.
#[derive(Default)]
pub struct Registry {
    /// Names this server in the label `apiserver_id_hash`.
    server_hash: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    families: FxHashMap<&'static str, Family>,
    /// Buffer for the key of a lookup.
    key: String,
}

struct Family {
    metric: &'static Metric,
    /// By label values, each followed by a zero byte. A counter or gauge has its value in `sum`.
    series: FxHashMap<String, Histogram>,
}

impl Registry {
    pub fn new(server_id: &str) -> Registry {
        Registry { server_hash: hash_label(server_id.as_bytes()), state: Mutex::default() }
    }

    pub fn server_hash(&self) -> &str {
        &self.server_hash
    }

    pub fn increment(&self, metric: &'static Metric, labels: &[&str]) {
        self.add(metric, labels, 1.0);
    }

    pub fn add(&self, metric: &'static Metric, labels: &[&str], amount: f64) {
        self.change(metric, labels, &mut |series| series.sum += amount);
    }

    pub fn set(&self, metric: &'static Metric, labels: &[&str], value: f64) {
        self.change(metric, labels, &mut |series| series.sum = value);
    }

    /// Sets a gauge to the present time, in seconds since 1970.
    pub fn set_now(&self, metric: &'static Metric, labels: &[&str]) {
        self.set(metric, labels, unix_seconds());
    }

    pub fn observe(&self, metric: &'static Metric, labels: &[&str], value: f64) {
        self.change(metric, labels, &mut |series| series.observe(metric.buckets, value));
    }

    /// Sets a histogram that is kept elsewhere.
    pub fn replace(&self, metric: &'static Metric, labels: &[&str], histogram: &Histogram) {
        self.change(metric, labels, &mut |series| series.clone_from(histogram));
    }

    /// Sets each series of a counter to the number of observations in a histogram with the same labels.
    pub fn copy_counts(&self, histogram: &'static Metric, counter: &'static Metric) {
        let families = &mut self.state.lock().families;
        let series = families.get(histogram.name).into_iter().flat_map(|family| &family.series);
        let series =
            series.map(|(key, one)| (key.clone(), Histogram { sum: one.count as f64, ..Histogram::default() }));
        let family = Family { metric: counter, series: series.collect() };
        families.insert(counter.name, family);
    }

    /// Removes the series that have this value in any label.
    pub fn remove(&self, metric: &'static Metric, value: &str) {
        if let Some(family) = self.state.lock().families.get_mut(metric.name) {
            family.series.retain(|key, _| key.split_terminator('\0').all(|label| label != value));
        }
    }

    fn change(&self, metric: &'static Metric, labels: &[&str], change: &mut dyn FnMut(&mut Histogram)) {
        debug_assert_eq!(labels.len(), metric.labels.len(), "{}", metric.name);
        let State { families, key } = &mut *self.state.lock();
        key.clear();
        for label in labels {
            key.push_str(label);
            key.push('\0');
        }
        let family = families.entry(metric.name).or_insert_with(|| Family { metric, series: FxHashMap::default() });
        if let Some(series) = family.series.get_mut(key.as_str()) {
            change(series);
        } else if family.series.len() < MAX_SERIES {
            change(family.series.entry(key.clone()).or_default());
        }
    }

    /// Writes all series, sorted by name and labels.
    pub fn write(&self, out: &mut TextWriter<'_>) {
        // A copy, so that requests do not wait for the formatting.
        let copy = |family: &Family| (family.metric.name, (family.metric, family.series.clone()));
        let families: BTreeMap<_, _> = self.state.lock().families.values().map(copy).collect();
        for (metric, series) in families.into_values().filter(|(_, series)| !series.is_empty()) {
            out.describe(metric.name, metric.kind, metric.help);
            for (key, series) in series.into_iter().collect::<BTreeMap<_, _>>() {
                let values: Vec<&str> = key.split_terminator('\0').collect();
                let pairs = metric.labels.iter().zip(&values).map(|(name, value)| (*name, value as &dyn Display));
                let labels: Vec<_> = pairs.collect();
                match metric.kind {
                    Kind::Histogram => series.write(out, metric.name, &labels, metric.buckets),
                    _ => out.sample(metric.name, &labels, number(series.sum)),
                }
            }
        }
    }

    /// All series as text.
    pub fn text(&self) -> String {
        let mut text = String::new();
        self.write(&mut TextWriter::new(&mut text));
        text
    }
}

/// The form in which labels name a value without showing it.
pub fn hash_label(value: &[u8]) -> String {
    format!("sha256:{}", hex::encode(digest::digest(&digest::SHA256, value)))
}

/// Seconds since 1970.
pub fn unix_seconds() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_observation_counts_from_its_bucket_on() {
        static TIMES: Metric = Metric::histogram("t", &[], &[1.0, 2.0, 3.0, 4.0, 5.0, 6.0], "Times.");
        let registry = Registry::default();
        [0.5, 4.0, 4.5, 6.0, 7.0].into_iter().for_each(|value| registry.observe(&TIMES, &[], value));
        let text = registry.text();
        let buckets = text.lines().filter(|line| line.starts_with("t_bucket"));
        assert_eq!(
            Vec::from_iter(buckets.filter_map(|line| line.rsplit(' ').next())),
            ["1", "1", "1", "2", "3", "4", "5"]
        );
    }

    #[test]
    fn series_are_sorted_and_can_be_removed() {
        static CALLS: Metric = Metric::counter("calls_total", &["a", "b"], "Calls.");
        let registry = Registry::default();
        for labels in [["y", ""], ["x", "1"], ["y", ""], ["z", "1"]] {
            registry.increment(&CALLS, &labels);
        }
        registry.remove(&CALLS, "z");
        assert!(registry.text().ends_with("counter\ncalls_total{a=\"x\",b=\"1\"} 1\ncalls_total{a=\"y\",b=\"\"} 2\n"));
    }
}
