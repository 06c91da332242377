//! Jobs: the pods that arrive, start and end together.

use std::sync::Arc;

use kelson_objects::core::Pod;
use kelson_sched::{PackingSettings, Resources};
use serde_json::Value;

use crate::replay::trace::{TraceJob, TracePod, WHOLE};

/// Thousandths of GPUs, thousandths of CPUs, and bytes. Sums cannot overflow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Amounts {
    pub gpu: i128,
    pub cpu: i128,
    pub memory: i128,
}

impl Amounts {
    pub fn of(resources: &Resources) -> Amounts {
        let settings = PackingSettings::default();
        let gpus = resources.extended.iter().filter(|(name, _)| settings.is_gpu_resource(name));
        let gpu = gpus.map(|(_, count)| i128::from(*count) * i128::from(WHOLE)).sum();
        Amounts { gpu, cpu: resources.milli_cpu.into(), memory: resources.memory.into() }
    }

    pub fn add(&mut self, other: Amounts, times: i128) {
        self.gpu += other.gpu * times;
        self.cpu += other.cpu * times;
        self.memory += other.memory * times;
    }
}

#[derive(Debug)]
pub(super) enum PodSource {
    Trace(Arc<TracePod>),
    Cluster(Box<ClusterPod>),
}

/// A pod of a cluster with its claims, as before it was scheduled.
#[derive(Debug)]
pub(super) struct ClusterPod {
    pub object: Pod,
    pub claims: Vec<Value>,
    /// The queue that its PodGroup, its Job or its own labels name. Empty if none does.
    pub queue: String,
}

/// Times are in milliseconds.
#[derive(Debug)]
pub(super) struct Job {
    pub arrival: u64,
    /// `None` if it does not end.
    pub duration: Option<u64>,
    /// More than one are a gang.
    pub pods: usize,
    /// Requests of each pod.
    pub requests: Amounts,
    pub source: PodSource,
}

impl Job {
    /// Thousandths of GPUs of all pods.
    pub fn gpu(&self) -> i128 {
        self.requests.gpu * self.pods as i128
    }

    /// Empty if it has none.
    pub fn queue(&self) -> &str {
        match &self.source {
            PodSource::Trace(pod) => &pod.queue,
            PodSource::Cluster(pod) => &pod.queue,
        }
    }
}

impl From<TraceJob> for Job {
    fn from(job: TraceJob) -> Job {
        let TraceJob { arrival, duration, pods, pod, .. } = job;
        let requests =
            Amounts { gpu: (pod.gpus * pod.share).into(), cpu: pod.milli_cpu.into(), memory: pod.memory.into() };
        Job { arrival, duration, pods, requests, source: PodSource::Trace(pod) }
    }
}
