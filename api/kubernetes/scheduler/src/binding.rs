//! Decisions of the scheduler that must be written to the API: bindings, status reports and evictions.

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_sched::PodId;
use tokio::time::Instant;

use crate::devices::view::ResourceClaimView;
use crate::extenders::questions::Question;
use crate::gpu_sharing::grant::GpuGrant;
use crate::view::PodView;

/// Scheduler name of pods without `spec.schedulerName`.
pub const DEFAULT_SCHEDULER: &str = "default-scheduler";
pub const UNSCHEDULABLE: &str = "Unschedulable";
/// Message for a pod that loses its node to a pod of higher priority before it is bound.
pub const PREEMPTED_IN_MEMORY: &str = "preempted by DefaultPreemption";

/// A pod to bind to a node.
#[derive(Clone, Debug)]
pub struct PodBinding {
    pub id: PodId,
    pub view: Arc<PodView>,
    pub node: Arc<str>,
    /// The shared GPUs of the pod, once they are reserved.
    pub gpus: Option<Arc<GpuGrant>>,
    /// Annotations with the terms on which its queue admits the pod.
    pub admission: Vec<(&'static str, String)>,
    /// Number of requests without a definite answer.
    pub unanswered: u32,
    /// Number of scheduling attempts, from 1.
    pub attempts: u32,
    /// Time at which the pod first became schedulable, in the model's milliseconds.
    pub since: u64,
    /// Index of the scheduler profile.
    pub profile: usize,
}

/// Binding cycle of a placed pod, as in kube-scheduler: volumes, devices, then the binding itself.
#[derive(Debug)]
pub struct BindingCycle {
    pub binding: PodBinding,
    /// Start of the batch that placed the pod.
    pub began: Instant,
    pub next: BindingStep,
}

/// Next step of a binding cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BindingStep {
    /// Bind the pod's volume claims.
    Volumes,
    /// Allocate and reserve the pod's resource claims.
    Devices,
    /// Bind the pod.
    Bind,
}

/// Result of scheduling a batch.
#[derive(Debug, Default)]
pub struct BatchResult {
    pub bindings: Vec<PodBinding>,
    /// Number of unschedulable pods by profile.
    pub unschedulable: BTreeMap<usize, usize>,
    /// The profile of each pod whose extender has failed.
    pub errors: Vec<usize>,
    pub questions: Vec<Question>,
    /// Claims to deallocate or delete, so that unschedulable pods may fit on another node.
    pub deallocations: Vec<Arc<ResourceClaimView>>,
}

impl BatchResult {
    /// Counts an unschedulable pod.
    pub fn count_unschedulable(&mut self, profile: Option<usize>) {
        *self.unschedulable.entry(profile.unwrap_or(0)).or_default() += 1;
    }
}

/// Result of a binding request.
#[derive(Debug)]
pub enum BindingResult {
    /// The pod is bound.
    Bound,
    /// The API server rejected the binding, with this message. The pod is not bound.
    Refused(String),
    /// Current state of a pod that has changed since it was scheduled.
    Changed(Box<PodView>),
    /// The pod does not exist any more.
    Gone,
    /// There was no definite answer, so the pod may be bound.
    Unknown(String),
}

/// Status report of a pod that cannot be scheduled.
#[derive(Debug)]
pub struct StatusReport {
    pub id: PodId,
    pub view: Arc<PodView>,
    /// `Unschedulable`, or `SchedulerError` if the API server rejected the binding.
    pub reason: &'static str,
    /// Empty if only the nomination changes.
    pub message: Arc<str>,
    /// Node on which other pods are preempted for this pod. An empty name removes the nomination.
    pub nominated: Option<Arc<str>>,
}

impl StatusReport {
    /// Whether the report is about a failed attempt.
    pub fn has_condition(&self) -> bool {
        !self.message.is_empty()
    }
}

/// What a pod is evicted for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionCause {
    Pod,
    Group,
    /// The other members of its gang find no nodes.
    PartialGang,
    /// The reservation of a GPU that it shares has ended.
    LostGpu,
    /// A resize has taken its queue beyond a limit.
    Resize,
    /// Its queue has borrowed from that of the preemptor.
    Reclaim,
    /// It ran in the reservation of the preemptor.
    Backfill,
    /// The preemptor has a higher priority in the same queue.
    QueuePriority,
    /// It fits on another node, and the preemptor only on its node.
    Consolidation,
}

impl EvictionCause {
    /// All results of [`EvictionCause::label`].
    pub const LABELS: &[&str] =
        &["backfill", "consolidation", "lost_gpu", "partial_gang", "preempt", "priority", "reclaim", "resize"];

    /// Returns the value of the label `cause` in metrics. A cause that KAI has too is named like its action.
    pub fn label(self) -> &'static str {
        match self {
            EvictionCause::Pod | EvictionCause::Group => "priority",
            EvictionCause::LostGpu => "lost_gpu",
            EvictionCause::Resize => "resize",
            EvictionCause::PartialGang => "partial_gang",
            EvictionCause::Reclaim => "reclaim",
            EvictionCause::Backfill => "backfill",
            EvictionCause::Consolidation => "consolidation",
            EvictionCause::QueuePriority => "preempt",
        }
    }
}

/// A pod to evict.
#[derive(Clone, Debug)]
pub struct Eviction {
    pub id: PodId,
    pub victim: Arc<PodView>,
    pub cause: EvictionCause,
    /// The Job of the victim must not count it as failed.
    pub is_uncounted: bool,
    /// The queue of the victim.
    pub queue: Option<Arc<str>>,
    /// The uid of the pod or PodGroup that preempts, or the name of a partial gang or of a group without an object.
    pub preemptor: Arc<str>,
    /// Scheduler name of the pod that preempts.
    pub scheduler: Arc<str>,
    /// The nominated node of a pod, or `cluster`.
    pub node: Arc<str>,
}

impl Eviction {
    /// Returns the message of the victim's condition `DisruptionTarget`.
    pub fn condition_message(&self) -> String {
        let why = match self.cause {
            EvictionCause::Pod => "preempting to accommodate a higher priority pod",
            EvictionCause::Group => "preempting to accommodate a higher priority podgroup",
            EvictionCause::Reclaim => "reclaiming resources that the queue has borrowed",
            EvictionCause::Backfill => "evicting backfill for the job that holds the reservation",
            EvictionCause::Consolidation => "moving the pod so that a waiting job fits",
            EvictionCause::QueuePriority => "preempting for a higher priority job of the queue",
            EvictionCause::LostGpu => "evicting a pod whose shared GPU has lost its reservation",
            EvictionCause::Resize => "evicting a pod that was resized beyond the limit of its queue",
            EvictionCause::PartialGang => "evicting a gang that has too few scheduled pods",
        };
        format!("{}: {why}", self.scheduler)
    }

    /// Returns the message of the event `Preempted`.
    pub fn event_message(&self) -> String {
        let Eviction { preemptor, node, .. } = self;
        match self.cause {
            EvictionCause::Pod => format!("Preempted by pod {preemptor} on node {node}"),
            EvictionCause::Group => format!("Preempted by podgroup {preemptor} on node {node}"),
            EvictionCause::Reclaim => format!("Reclaimed by pod {preemptor} of another queue"),
            EvictionCause::Backfill => format!("Evicted from the reservation of pod {preemptor}"),
            EvictionCause::Consolidation => format!("Moved to make room for pod {preemptor}"),
            EvictionCause::QueuePriority => format!("Preempted by pod {preemptor} of the same queue"),
            EvictionCause::LostGpu => "Evicted: the reservation pod of the shared GPU has ended".into(),
            EvictionCause::Resize => "Evicted: the pod was resized beyond the limit of its queue".into(),
            EvictionCause::PartialGang => {
                format!("Evicted: podgroup {preemptor} was below its minimum for too long")
            }
        }
    }
}
