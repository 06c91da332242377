//! Writer for Prometheus' text exposition format, version 0.0.4.

use std::fmt::{self, Display, Write};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Media type of the format.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Names and values of labels. Values are escaped when they are written.
pub type Labels<'a> = &'a [(&'a str, &'a dyn Display)];

/// Type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        }
    }
}

/// Appends metrics to a text.
#[derive(Debug)]
pub struct TextWriter<'a> {
    text: &'a mut String,
}

impl<'a> TextWriter<'a> {
    pub fn new(text: &'a mut String) -> Self {
        Self { text }
    }

    /// Writes the description of a metric. Its samples must follow before the next description.
    pub fn describe(&mut self, name: &str, kind: Kind, help: &str) {
        self.write(format_args!("# HELP {name} {help}\n# TYPE {name} {}\n", kind.name()));
    }

    /// Writes one sample of the metric described last.
    pub fn sample(&mut self, name: &str, labels: Labels, value: impl Display) {
        self.text.push_str(name);
        self.labels(labels, None);
        self.write(format_args!(" {value}\n"));
    }

    /// Writes a counter that has no labels.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.describe(name, Kind::Counter, help);
        self.sample(name, &[], value);
    }

    /// Writes a gauge that has no labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.describe(name, Kind::Gauge, help);
        self.sample(name, &[], value);
    }

    /// Writes the samples of a histogram. `buckets`: upper bounds in ascending order, each with the number of
    /// observations above the previous bound. `count` and `sum` include the observations above all bounds.
    pub fn histogram(
        &mut self,
        name: &str,
        labels: Labels,
        buckets: impl IntoIterator<Item = (f64, u64)>,
        count: u64,
        sum: f64,
    ) {
        let mut cumulative = 0;
        for (bound, observations) in buckets {
            cumulative += observations;
            self.bucket(name, labels, &number(bound), cumulative);
        }
        self.bucket(name, labels, "+Inf", count);
        for (suffix, value) in [("_sum", number(sum)), ("_count", count.to_string())] {
            self.write(format_args!("{name}{suffix}"));
            self.labels(labels, None);
            self.write(format_args!(" {value}\n"));
        }
    }

    fn bucket(&mut self, name: &str, labels: Labels, bound: &str, cumulative: u64) {
        self.write(format_args!("{name}_bucket"));
        self.labels(labels, Some(("le", &bound)));
        self.write(format_args!(" {cumulative}\n"));
    }

    fn labels(&mut self, labels: Labels, last: Option<(&str, &dyn Display)>) {
        let mut separator = '{';
        for (name, value) in labels.iter().copied().chain(last) {
            self.text.push(separator);
            self.write(format_args!("{name}=\""));
            // Writing to a string cannot fail.
            let _ = write!(Escaped(self.text), "{value}");
            self.text.push('"');
            separator = ',';
        }
        if separator == ',' {
            self.text.push('}');
        }
    }

    fn write(&mut self, text: fmt::Arguments) {
        // Writing to a string cannot fail.
        let _ = self.text.write_fmt(text);
    }
}

/// Buckets that start at `first` and double.
pub const fn doubling<const N: usize>(first: f64) -> [f64; N] {
    let mut bounds = [first; N];
    let mut i = 1;
    while i < N {
        bounds[i] = bounds[i - 1] * 2.0;
        i += 1;
    }
    bounds
}

/// A histogram that threads share without a lock.
#[derive(Debug)]
pub struct Histogram {
    bounds: &'static [f64],
    /// Observations per bucket. The last one counts values above all bounds.
    counts: Box<[AtomicU64]>,
    /// Sum of all values, as the bits of an `f64`.
    sum: AtomicU64,
}

impl Histogram {
    pub fn new(bounds: &'static [f64]) -> Self {
        Self { bounds, counts: (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect(), sum: AtomicU64::new(0) }
    }

    pub fn observe(&self, value: f64) {
        self.observe_many(value, 1);
    }

    /// Adds `times` equal observations.
    pub fn observe_many(&self, value: f64, times: u64) {
        let bucket = self.bounds.partition_point(|bound| *bound < value);
        self.counts[bucket].fetch_add(times, Relaxed);
        let added = value * times as f64;
        let _ = self.sum.try_update(Relaxed, Relaxed, |sum| Some((f64::from_bits(sum) + added).to_bits()));
    }

    pub fn observe_duration(&self, time: Duration) {
        self.observe(time.as_secs_f64());
    }

    /// Number of observations.
    pub fn count(&self) -> u64 {
        self.counts.iter().map(|count| count.load(Relaxed)).sum()
    }

    /// Writes the samples.
    pub fn render(&self, page: &mut TextWriter, name: &str, labels: Labels) {
        let counts: Vec<u64> = self.counts.iter().map(|count| count.load(Relaxed)).collect();
        let buckets = self.bounds.iter().copied().zip(counts.iter().copied());
        page.histogram(name, labels, buckets, counts.iter().sum(), f64::from_bits(self.sum.load(Relaxed)));
    }
}

/// A [`Histogram`] of durations that allocates nothing. Each call gets its `N` upper bounds, in seconds.
#[derive(Debug)]
pub struct DurationHistogram<const N: usize> {
    buckets: [AtomicU64; N],
    /// Observations above all bounds.
    above: AtomicU64,
    nanoseconds: AtomicU64,
}

impl<const N: usize> Default for DurationHistogram<N> {
    fn default() -> Self {
        let buckets = [const { AtomicU64::new(0) }; N];
        Self { buckets, above: AtomicU64::new(0), nanoseconds: AtomicU64::new(0) }
    }
}

impl<const N: usize> DurationHistogram<N> {
    pub fn observe(&self, bounds: &[f64; N], took: Duration) {
        let seconds = took.as_secs_f64();
        let bucket = bounds.iter().position(|bound| seconds <= *bound);
        bucket.map_or(&self.above, |bucket| &self.buckets[bucket]).fetch_add(1, Relaxed);
        self.nanoseconds.fetch_add(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX), Relaxed);
    }

    /// Writes the samples of the metric described last, or nothing before the first observation.
    pub fn write(&self, page: &mut TextWriter, name: &str, labels: Labels, bounds: &[f64; N]) {
        let counts = self.buckets.each_ref().map(|count| count.load(Relaxed));
        let count = counts.iter().sum::<u64>() + self.above.load(Relaxed);
        if count > 0 {
            let seconds = self.nanoseconds.load(Relaxed) as f64 / 1e9;
            page.histogram(name, labels, bounds.iter().copied().zip(counts), count, seconds);
        }
    }
}

/// Escapes what is written as the value of a label.
struct Escaped<'a>(&'a mut String);

impl Write for Escaped<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for character in text.chars() {
            match character {
                '\\' => self.0.push_str("\\\\"),
                '"' => self.0.push_str("\\\""),
                '\n' => self.0.push_str("\\n"),
                other => self.0.push(other),
            }
        }
        Ok(())
    }
}

/// Formats a number as Go's Prometheus library does. Integers from one million on have an exponent.
pub fn number(value: f64) -> String {
    let plain = value.to_string();
    if value.abs() < 1e21 && (value.abs() < 1e6 || value.fract() != 0.0) {
        return plain;
    }
    let scientific = format!("{value:e}");
    match scientific.split_once('e') {
        Some((digits, exponent)) => format!("{digits}e+{exponent:0>2}"),
        None => plain,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_follow_their_description() {
        let mut text = String::new();
        let mut writer = TextWriter::new(&mut text);
        writer.gauge("size", "Size in bytes.", 7);
        writer.describe("calls_total", Kind::Counter, "Calls.");
        writer.sample("calls_total", &[("id", &format_args!("{:x}", 255)), ("path", &"a\\b\"c\nd")], 0.5);
        let expected = "# HELP size Size in bytes.\n# TYPE size gauge\nsize 7\n\
                        # HELP calls_total Calls.\n# TYPE calls_total counter\n\
                        calls_total{id=\"ff\",path=\"a\\\\b\\\"c\\nd\"} 0.5\n";
        assert_eq!(text, expected);
    }

    #[test]
    fn histogram_buckets_are_cumulative() {
        let mut text = String::new();
        TextWriter::new(&mut text).histogram("x", &[], [(0.5, 2), (1.0, 1)], 5, 12.5);
        assert_eq!(
            text,
            "x_bucket{le=\"0.5\"} 2\nx_bucket{le=\"1\"} 3\nx_bucket{le=\"+Inf\"} 5\nx_sum 12.5\nx_count 5\n"
        );
        text.clear();
        TextWriter::new(&mut text).histogram("x", &[("a", &1)], [(0.5, 0)], 0, 0.0);
        assert_eq!(
            text,
            "x_bucket{a=\"1\",le=\"0.5\"} 0\nx_bucket{a=\"1\",le=\"+Inf\"} 0\nx_sum{a=\"1\"} 0\nx_count{a=\"1\"} 0\n"
        );
    }

    #[test]
    fn a_shared_histogram_appears_with_its_first_observation() {
        const BOUNDS: [f64; 2] = [0.5, 1.0];
        let histogram = DurationHistogram::default();
        let mut text = String::new();
        histogram.write(&mut TextWriter::new(&mut text), "x", &[], &BOUNDS);
        assert_eq!(text, "");

        for milliseconds in [500, 750, 2000] {
            histogram.observe(&BOUNDS, Duration::from_millis(milliseconds));
        }
        histogram.write(&mut TextWriter::new(&mut text), "x", &[], &BOUNDS);
        assert_eq!(
            text,
            "x_bucket{le=\"0.5\"} 1\nx_bucket{le=\"1\"} 2\nx_bucket{le=\"+Inf\"} 3\nx_sum 3.25\nx_count 3\n"
        );
    }

    #[test]
    fn numbers_are_formatted_as_in_go() {
        assert_eq!(number(8.388608e6), "8.388608e+06");
        assert_eq!(number(524288.0), "524288");
        assert_eq!(number(0.001), "0.001");
        assert_eq!(number(1.8446744073709552e19), "1.8446744073709552e+19");
    }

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
