//! Prometheus metrics of queues. Those with the prefix `kai_` have the names, labels and units of KAI Scheduler.

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_common::prometheus::{Kind, TextWriter, number};
use kelson_sched::queues::{Amounts, CPU, GPU, MEMORY, Queue, UNLIMITED};
use parking_lot::Mutex;

use crate::binding::EvictionCause;

/// Most queues with series. Further ones are only counted.
const MAX_QUEUES: usize = 2000;
/// Most characters of a display name in a label.
const MAX_DISPLAY_NAME: usize = 253;
/// Amounts of the core in one GPU or one CPU.
const THOUSANDTHS: f64 = 1e3;
const GIGABYTE: f64 = 1e9;

/// An amount that each queue has for each resource.
#[derive(Clone, Copy, Debug)]
enum Figure {
    Quota,
    Limit,
    Allocated,
    Waiting,
    FairShare,
}

/// Name, figure, resource, amounts of the core in one unit, and description.
#[rustfmt::skip]
const GAUGES: [(&str, Figure, usize, f64, &str); 13] = [
    ("kai_queue_deserved_gpus", Figure::Quota, GPU, THOUSANDTHS, "Quota of GPUs; -1 is unlimited."),
    ("kai_queue_quota_cpu_cores", Figure::Quota, CPU, THOUSANDTHS, "Quota of CPU; -1 is unlimited."),
    ("kai_queue_quota_memory_bytes", Figure::Quota, MEMORY, 1.0, "Quota of memory; -1 is unlimited."),
    ("kai_queue_allocated_gpus", Figure::Allocated, GPU, THOUSANDTHS, "GPUs of the running pods."),
    ("kai_queue_allocated_cpu_cores", Figure::Allocated, CPU, THOUSANDTHS, "CPU of the running pods."),
    ("kai_queue_allocated_memory_bytes", Figure::Allocated, MEMORY, 1.0, "Memory of the running pods."),
    ("kai_queue_fair_share_gpu", Figure::FairShare, GPU, THOUSANDTHS, "Fair share of GPUs."),
    ("kai_queue_fair_share_cpu_cores", Figure::FairShare, CPU, THOUSANDTHS, "Fair share of CPU."),
    ("kai_queue_fair_share_memory_gb", Figure::FairShare, MEMORY, GIGABYTE, "Fair share of memory."),
    ("kelson_queue_limit_gpus", Figure::Limit, GPU, THOUSANDTHS, "Limit of GPUs; -1 is unlimited."),
    ("kelson_queue_waiting_gpus", Figure::Waiting, GPU, THOUSANDTHS, "GPUs of the pods that wait."),
    ("kelson_queue_waiting_cpu_cores", Figure::Waiting, CPU, THOUSANDTHS, "CPU of the pods that wait."),
    ("kelson_queue_waiting_memory_bytes", Figure::Waiting, MEMORY, 1.0, "Memory of the pods that wait."),
];

/// Evicted pods by the label of their cause.
type Evictions = BTreeMap<&'static str, u64>;

/// Each cause begins at 0, because `increase` of Prometheus misses the first value of a new series.
fn no_evictions() -> Evictions {
    EvictionCause::LABELS.iter().map(|cause| (*cause, 0)).collect()
}

#[derive(Debug)]
struct QueueSeries {
    display_name: String,
    /// By [`Figure`]. `None` until the shares have been computed.
    figures: Option<[Amounts; 5]>,
    evictions: Evictions,
}

#[derive(Debug, Default)]
struct AllSeries {
    queues: BTreeMap<Arc<str>, QueueSeries>,
    /// Of pods without a queue that has series. `None` without the plugin, and before the scheduler leads.
    other_evictions: Option<Evictions>,
    omitted_queues: usize,
}

/// Has series only for Queues that exist, so the labels of pods cannot add any.
#[derive(Debug, Default)]
pub struct QueueMetrics(Mutex<AllSeries>);

impl QueueMetrics {
    /// Begins the series of a scheduler that starts to lead.
    pub fn begin(&self) {
        *self.0.lock() = AllSeries { other_evictions: Some(no_evictions()), ..AllSeries::default() };
    }

    /// Adds or renames a Queue. `None` removes it.
    pub fn set_queue(&self, name: &Arc<str>, display_name: Option<&str>) {
        let queues = &mut self.0.lock().queues;
        let Some(display_name) = display_name else {
            queues.remove(name);
            return;
        };

        let display_name = display_name.chars().take(MAX_DISPLAY_NAME).collect();
        if let Some(series) = queues.get_mut(name) {
            series.display_name = display_name;
        } else if queues.len() < MAX_QUEUES {
            queues.insert(name.clone(), QueueSeries { display_name, figures: None, evictions: no_evictions() });
        }
    }

    /// Takes the figures of all Queues that exist.
    pub fn update<'a>(&self, queues: impl Iterator<Item = &'a Queue>) {
        let mut all = self.0.lock();
        all.omitted_queues = 0;
        for queue in queues {
            let waiting = queue.usage.waiting + queue.usage.nominated;
            let figures = [queue.spec.quota, queue.spec.limit, queue.usage.running, waiting, queue.share];
            match all.queues.get_mut(&queue.name) {
                Some(series) => series.figures = Some(figures),
                None => all.omitted_queues += 1,
            }
        }
    }

    /// Counts a pod that was deleted.
    pub fn evicted(&self, queue: Option<&str>, cause: EvictionCause) {
        let AllSeries { queues, other_evictions, .. } = &mut *self.0.lock();
        let of_queue = queue.and_then(|name| queues.get_mut(name)).map(|series| &mut series.evictions);
        if let Some(evictions) = of_queue.or(other_evictions.as_mut()) {
            *evictions.entry(cause.label()).or_default() += 1;
        }
    }

    pub fn write(&self, page: &mut TextWriter) {
        let all = self.0.lock();
        let Some(other_evictions) = &all.other_evictions else { return };

        all.write_gauge(page, "kai_queue_info", "1 for each Queue.", |_| Some(1.0));
        for (name, figure, resource, unit, help) in GAUGES {
            all.write_gauge(page, name, help, |series| {
                let amount = series.figures?[figure as usize].0[resource];
                Some(if amount >= UNLIMITED { -1.0 } else { amount as f64 / unit })
            });
        }

        let name = "kelson_queue_evicted_pods_total";
        page.describe(name, Kind::Counter, "Pods that the scheduler has evicted, by their queue and the cause.");
        let of_queues = all.queues.iter().map(|(queue, series)| (&**queue, &series.evictions));
        for (queue, evictions) in of_queues.chain([("", other_evictions)]) {
            for (cause, pods) in evictions {
                page.sample(name, &[("cause", cause), ("queue_name", &queue)], pods);
            }
        }
        page.gauge("kelson_queues_omitted", "Queues beyond the limit, which have no series.", all.omitted_queues);
    }
}

impl AllSeries {
    fn write_gauge(&self, page: &mut TextWriter, name: &str, help: &str, value: impl Fn(&QueueSeries) -> Option<f64>) {
        page.describe(name, Kind::Gauge, help);
        for (queue, series) in &self.queues {
            let Some(value) = value(series) else { continue };
            let display_name = &series.display_name;
            page.sample(
                name,
                &[("queue_display_name", display_name), ("queue_metadata_name", queue), ("queue_name", queue)],
                number(value),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(metrics: &QueueMetrics) -> String {
        let mut text = String::new();
        metrics.write(&mut TextWriter::new(&mut text));
        text
    }

    #[test]
    fn only_existing_queues_up_to_the_limit_have_series() {
        let metrics = QueueMetrics::default();
        metrics.evicted(None, EvictionCause::Pod);
        assert_eq!(text(&metrics), "");

        metrics.begin();
        let mut queues = Vec::new();
        for index in 0..MAX_QUEUES + 2 {
            let mut queue = Queue::default();
            queue.name = format!("team-{index}").into();
            metrics.set_queue(&queue.name, Some(&"\"".repeat(index % 2 * 1000)));
            queues.push(queue);
        }
        metrics.update(queues.iter());
        metrics.evicted(Some("named-by-a-pod"), EvictionCause::Reclaim);
        metrics.set_queue(&"team-0".into(), None);

        let text = text(&metrics);
        assert_eq!(text.matches("\nkai_queue_info{").count(), MAX_QUEUES - 1);
        assert!(text.contains("\nkelson_queues_omitted 2\n"));
        assert!(text.contains("\nkelson_queue_evicted_pods_total{cause=\"reclaim\",queue_name=\"\"} 1\n"));
        assert!(!text.contains("\"team-0\"") && !text.contains("named-by-a-pod"));
        assert!(text.lines().all(|line| line.len() < 2 * MAX_DISPLAY_NAME + 200));
    }
}
