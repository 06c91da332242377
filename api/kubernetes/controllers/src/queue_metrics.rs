//! The metrics `workqueue_*` of all controllers in the process.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use kelson_common::prometheus::{Kind, TextWriter};
use kelson_wire::kube::work_queue::{Durations, QueueStatistics};
use parking_lot::Mutex;

use crate::controller::AnyController;

static QUEUES: Mutex<Vec<Weak<dyn AnyController>>> = Mutex::new(Vec::new());

/// Shows a queue for as long as its owner exists.
pub(crate) fn register(owner: &Arc<dyn AnyController>) {
    let mut queues = QUEUES.lock();
    queues.retain(|owner| owner.strong_count() > 0);
    queues.push(Arc::downgrade(owner));
}

pub(crate) fn write(text: &mut String) {
    let owners = QUEUES.lock().clone();
    let mut queues: BTreeMap<String, QueueStatistics> = BTreeMap::new();
    for owner in owners.iter().filter_map(Weak::upgrade) {
        let name = owner.name().to_lowercase().replace([' ', '-'], "_");
        // Some controllers run several times, each for another resource.
        let mut free = (1..).map(|count| if count == 1 { name.clone() } else { format!("{name}_{count}") });
        let name = free.find(|name| !queues.contains_key(name)).unwrap_or_default();
        queues.insert(name, owner.work_queue().statistics());
    }
    let mut writer = TextWriter::new(text);
    let mut number = |metric, kind, help, value: fn(&QueueStatistics) -> u64| {
        writer.describe(metric, kind, help);
        for (name, queue) in &queues {
            writer.sample(metric, &[("name", name)], value(queue));
        }
    };
    number("workqueue_depth", Kind::Gauge, "Keys that wait.", |queue| queue.depth as u64);
    number("workqueue_adds_total", Kind::Counter, "Keys that were added.", |queue| queue.adds);
    number("workqueue_retries_total", Kind::Counter, "Runs that failed and are repeated.", |queue| queue.retries);
    let mut times = |metric, help, value: fn(&QueueStatistics) -> &Durations| {
        writer.describe(metric, Kind::Histogram, help);
        for (name, queue) in &queues {
            let Durations { buckets, count, seconds } = *value(queue);
            writer.histogram(metric, &[("name", name)], Durations::BOUNDS.into_iter().zip(buckets), count, seconds);
        }
    };
    times("workqueue_queue_duration_seconds", "Time for which keys waited.", |queue| &queue.waits);
    times("workqueue_work_duration_seconds", "Duration of runs.", |queue| &queue.runs);
}
