//! Keeps the cost of a backlog linear. Equal jobs of a trace wait as a cohort of the scheduling queue, and only as many
//! of them are tried as the cluster could have room for.

use std::collections::BTreeMap;

use kelson_sched::PodId;
use kelson_wire::kube::Keyed;
use rustc_hash::FxHashMap;

use crate::model::Model;
use crate::replay::job::{Amounts, Job, PodSource};
use crate::replay::trace::TracePod;

/// What the jobs of a cohort have in common.
struct Shape {
    priority: i64,
    /// Of all pods of one job.
    requests: Amounts,
}

#[derive(Default)]
pub(super) struct Backlog {
    capacity: Amounts,
    /// By the index of the job. Pods of a cluster have none.
    shape_of_job: Vec<Option<u32>>,
    shapes: Vec<Shape>,
    /// Requests of the bound pods of the trace, by priority.
    allocated: BTreeMap<i64, Amounts>,
}

impl Backlog {
    pub fn new(jobs: &[&Job], capacity: Amounts) -> Backlog {
        let mut shapes = Vec::new();
        let mut keys = FxHashMap::default();
        let shape_of = |job: &&Job| {
            let PodSource::Trace(pod) = &job.source else { return None };
            // Only the plugin Queues reads these fields, and it keeps its jobs outside of the scheduling queue.
            let placed_alike = TracePod { queue: String::new(), time_limit: None, ..TracePod::clone(pod) };
            let key = keys.entry((placed_alike, job.pods)).or_insert_with(|| {
                let mut requests = Amounts::default();
                requests.add(job.requests, job.pods as i128);
                shapes.push(Shape { priority: pod.priority, requests });
                shapes.len() as u32 - 1
            });
            Some(*key)
        };
        let shape_of_job = jobs.iter().map(shape_of).collect();
        Backlog { capacity, shape_of_job, shapes, allocated: BTreeMap::new() }
    }

    /// Adds (`by` = 1) or removes (-1) a bound pod.
    pub fn count_pod(&mut self, job: &Job, by: i128) {
        if let PodSource::Trace(pod) = &job.source {
            self.allocated.entry(pod.priority).or_default().add(job.requests, by);
        }
    }

    /// Returns how many jobs of a shape would fit if all nodes were one, and all that they can preempt were gone.
    pub fn room(&self, shape: u32) -> usize {
        let Shape { priority, requests } = self.shapes[shape as usize];
        let mut free = self.capacity;
        self.allocated.range(priority..).for_each(|(_, allocated)| free.add(*allocated, -1));
        let pairs = [(free.gpu, requests.gpu), (free.cpu, requests.cpu), (free.memory, requests.memory)];
        let counts = pairs.into_iter().filter_map(|(free, requested)| free.max(0).checked_div(requested));
        counts.min().and_then(|count| usize::try_from(count).ok()).unwrap_or(usize::MAX)
    }

    /// Lets an entry of the scheduling queue join its cohort after an attempt, unless it has preempted.
    pub fn after_attempt(&self, model: &mut Model, entry: PodId, job_of_pod: &dyn Fn(&str) -> Option<usize>) {
        let group = model.pod_groups.get(entry);
        let pods: Vec<PodId> = group.map_or_else(|| vec![entry], |group| group.waiting.iter().copied().collect());
        if pods.iter().any(|id| model.cluster.nominated(*id).is_some()) {
            return;
        }
        let job = pods.first().and_then(|id| job_of_pod(&model.pods.get(id)?.view.meta().uid));
        if let Some(shape) = job.and_then(|at| *self.shape_of_job.get(at)?) {
            model.queue.join_cohort(entry, shape);
        }
    }
}
