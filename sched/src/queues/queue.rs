//! One queue: its settings, its usage, and how that compares with its rights.

use std::sync::Arc;

use crate::queues::amounts::{Amounts, GPU, MILLION, UNLIMITED};
use crate::queues::reversals::Reversals;

/// Settings of a queue. Times are in milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueSpec {
    pub parent: Option<Arc<str>>,
    pub quota: Amounts,
    pub limit: Amounts,
    /// Weights for what exceeds the quotas, among siblings of one priority.
    pub weight: Amounts,
    pub priority: i32,
    /// Time after its start in which a pod is not evicted for its own queue. `None` takes that of the parent.
    pub preempt_after: Option<u64>,
    /// Likewise for a sibling of this queue.
    pub reclaim_after: Option<u64>,
    /// The pool of nodes that the queue shares with others. `None` stands for the nodes of no pool.
    pub pool: Option<Arc<str>>,
    /// Time of creation. The older of two equal siblings comes first.
    pub created: u64,
}

/// Reason why a queue starts no jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Defect {
    Missing,
    MissingAncestor(Arc<str>),
    /// The ancestors form a cycle, or more than [`MAX_DEPTH`](crate::queues::MAX_DEPTH) levels.
    Cycle,
    HasChildren,
}

/// Requests of pods, by their stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    pub waiting: Amounts,
    /// Pods that start when their victims have left.
    pub nominated: Amounts,
    pub running: Amounts,
    pub terminating: Amounts,
    /// The part of `nominated` and `running` that cannot be evicted.
    pub non_preemptible: Amounts,
    /// The part of `running` that the current pass has placed.
    pub(super) starting: Amounts,
    /// The part of `running` that earlier passes have placed, and whose bindings can still fail.
    pub(super) binding: Amounts,
}

impl Usage {
    /// Returns what counts against the share.
    pub fn allocated(&self) -> Amounts {
        self.running + self.nominated
    }

    pub(super) fn add(&mut self, other: &Usage) {
        self.waiting += other.waiting;
        self.nominated += other.nominated;
        self.running += other.running;
        self.terminating += other.terminating;
        self.non_preemptible += other.non_preemptible;
        self.binding += other.binding;
    }
}

/// How much a queue uses, from the strongest right to the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tier {
    Guaranteed,
    FairShare,
    OverShare,
}

/// A queue that exists, or that a job names.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Queue {
    pub name: Arc<str>,
    pub spec: QueueSpec,
    pub defect: Option<Defect>,
    /// Usage of the queue and its descendants.
    pub usage: Usage,
    /// The part of the quota that is in demand. It does not depend on the nodes.
    pub guarantee: Amounts,
    /// The fair share, which includes the guarantee unless that is unlimited.
    pub share: Amounts,
    pub(super) parent: usize,
    pub(super) pool: usize,
    pub(super) jobs: usize,
    pub(super) reversals: Reversals,
    /// Time since which the queue has had pods that wait.
    pub(super) waiting_since: Option<u64>,
    /// The larger of quota and share, within the limit. The order of siblings measures their usage by it.
    pub(super) allowance: Amounts,
    /// For each resource, whether the quota of the parent covers the guarantees of this queue and its siblings.
    pub(super) is_covered: [bool; 3],
    pub(super) is_oversubscribed: bool,
    pub(super) exists: bool,
    /// The oldest are first.
    pub(super) children: Vec<usize>,
    pub(super) own_usage: Usage,
    pub(super) demand: Amounts,
}

impl Queue {
    /// Returns the resources by which a job is judged. CPU and memory of a job with GPUs count only if the queue has a
    /// quota of them.
    pub(super) fn judged(&self, request: Amounts) -> impl Iterator<Item = usize> {
        let has_quota = |resource: usize| (1..UNLIMITED).contains(&self.spec.quota.0[resource]);
        request.resources().filter(move |resource| *resource == GPU || request.0[GPU] == 0 || has_quota(*resource))
    }

    /// Returns the tier of a job if the queue has allocated `added` more.
    pub(super) fn tier(&self, request: Amounts, added: Amounts) -> Tier {
        let allocated = self.usage.allocated() + added;
        let tier = |resource: usize| match allocated.0[resource] {
            amount if amount <= self.guarantee.0[resource] => Tier::Guaranteed,
            amount if amount <= self.share.0[resource] => Tier::FairShare,
            _ => Tier::OverShare,
        };
        self.judged(request).map(tier).max().unwrap_or(Tier::OverShare)
    }

    /// Returns the used part of the share in millionths, if the queue has allocated `added` more.
    pub(super) fn saturation(&self, request: Amounts, added: Amounts) -> i128 {
        (self.usage.allocated() + added).part_of(self.share, request)
    }

    /// Like [`Queue::saturation`], for the allowance.
    pub(super) fn load(&self, request: Amounts, added: Amounts) -> i128 {
        (self.usage.allocated() + added).part_of(self.allowance, request)
    }

    pub(super) fn is_below_share(&self, request: Amounts) -> bool {
        let has_share = request.leading().resources().all(|resource| self.share.0[resource] > 0);
        has_share && self.saturation(request, Amounts::default()) < MILLION
    }

    /// Whether the queue has a guarantee, and the parent cannot provide it beside those of the siblings.
    pub fn is_oversubscribed(&self) -> bool {
        self.is_oversubscribed
    }
}
