//! The metrics `workqueue_*` of client-go.

use std::collections::BTreeMap;

use kelson_common::prometheus::{Kind, TextWriter};

use super::work_queue::{Durations, QueueStatistics};

/// Writes the metrics of queues, which are given by their names.
pub fn write(writer: &mut TextWriter, queues: &BTreeMap<String, QueueStatistics>) {
    let mut number = |metric, kind, help, value: fn(&QueueStatistics) -> u64| {
        writer.describe(metric, kind, help);
        for (name, queue) in queues {
            writer.sample(metric, &[("name", name)], value(queue));
        }
    };
    number("workqueue_depth", Kind::Gauge, "Keys that wait.", |queue| queue.depth as u64);
    number("workqueue_adds_total", Kind::Counter, "Keys that were added.", |queue| queue.adds);
    number("workqueue_retries_total", Kind::Counter, "Runs that failed and are repeated.", |queue| queue.retries);
    let mut times = |metric, help, value: fn(&QueueStatistics) -> &Durations| {
        writer.describe(metric, Kind::Histogram, help);
        for (name, queue) in queues {
            let Durations { buckets, count, seconds } = *value(queue);
            writer.histogram(metric, &[("name", name)], Durations::BOUNDS.into_iter().zip(buckets), count, seconds);
        }
    };
    times("workqueue_queue_duration_seconds", "Time for which keys waited.", |queue| &queue.waits);
    times("workqueue_work_duration_seconds", "Duration of runs.", |queue| &queue.runs);
}
