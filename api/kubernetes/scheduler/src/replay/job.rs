//! Jobs: the pods that arrive, start and end together.

use std::sync::Arc;

use kelson_objects::core::Pod;
use kelson_sched::{PackingSettings, Resources};
use serde_json::{Value, json};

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
    pub membership: Membership,
    /// Only in a shadow.
    pub observed: Option<Observed>,
}

/// What the pod grouper of a profile with queues does with a pod.
#[derive(Debug)]
pub(super) enum Membership {
    Unchanged,
    /// The pod gets the names of its group and subgroup.
    Derived {
        annotation: (&'static str, String),
        label: Option<(&'static str, String)>,
    },
    /// The pod waits with this message.
    Refused(Arc<str>),
}

/// What has really happened to a pod. Times are milliseconds since the start of the shadow.
#[derive(Debug, Default)]
pub(super) struct Observed {
    pub bound: Option<(u64, Arc<str>)>,
    /// When it has completed or was deleted.
    pub ended: Option<u64>,
    pub was_preempted: bool,
    /// It is static, or belongs to a DaemonSet.
    pub is_daemon: bool,
    /// Its node is not Kelson's choice: it ran at the start, came with a node, or is a daemon.
    pub is_given: bool,
    /// Such a pod with its node, and its claims with their devices.
    pub placed: Option<(Pod, Vec<Value>)>,
    /// Running time before the start.
    pub ran_before: u64,
}

impl ClusterPod {
    /// Returns a version of the pod as the pod grouper leaves it.
    pub fn grouped(&self, mut object: Pod) -> Pod {
        match &self.membership {
            Membership::Unchanged => {}
            Membership::Derived { annotation: (key, group), label } => {
                object.metadata_mut().annotations_mut().insert(*key, group.as_str());
                label.iter().for_each(|(key, name)| object.metadata_mut().labels_mut().insert(*key, name.as_str()));
            }
            Membership::Refused(_) if !object.spec().node_name().is_empty() => {}
            Membership::Refused(_) => object.spec_mut().scheduling_gates_mut().push(json!({"name": "grouper"})),
        }
        object
    }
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

    pub fn cluster_pod(&self) -> Option<&ClusterPod> {
        match &self.source {
            PodSource::Trace(_) => None,
            PodSource::Cluster(pod) => Some(pod),
        }
    }

    pub fn observed(&self) -> Option<&Observed> {
        self.cluster_pod()?.observed.as_ref()
    }

    pub fn is_given(&self) -> bool {
        self.observed().is_some_and(|observed| observed.is_given)
    }

    pub fn is_daemon(&self) -> bool {
        self.observed().is_some_and(|observed| observed.is_daemon)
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
