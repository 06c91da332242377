//! What the gate for evictions knows. Each eviction passes `Model::evict`, and these invariants hold:
//!
//! 1. No pod is evicted for others before dry runs have shown that these can be bound. For a job of a queue they also
//!    show that all its victims can be deleted, and its nominations are written first.
//! 2. No pod is evicted for a pod whose binding fails, until a dry run succeeds and its pause is over. The pause grows
//!    each time that evictions were in vain.
//! 3. An eviction that nothing forces, such as a move or that of a stale gang, neither fails a Job nor breaks a
//!    disruption budget, and does not take the head of a Ray cluster.
//! 4. A Job does not fail for giving back what it has borrowed, unless its own failure policy says so.
//! 5. A queue evicts no pod on the strength of other evictions that their dry runs can still call off, if these free
//!    its nodes or a part of its own or a parent's share. The shares themselves follow the demand without such victims.

pub mod check;
pub mod held;
pub mod owners;
pub mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelson_sched::PodId;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::gate::held::HeldEvictions;
use crate::gate::owners::JobProgress;
use crate::gate::writes::PodWrite;

/// Ends of the messages of pods that may not evict. A scheduler that starts recognizes the second.
const REFUSED: &str = "not eligible while the API server refuses the binding.";
pub const PAUSED: &str = "not eligible for a while, because the binding has failed after earlier evictions.";

/// The failed bindings of a pod.
#[derive(Debug, Default)]
pub struct BindingFailures {
    /// The reason for the last one.
    pub message: Arc<str>,
    /// The node and the time of a refusal that no dry run has disproved yet.
    pub refusal: Option<(Arc<str>, u64)>,
    /// Number of failures for which other pods had been evicted.
    pub wasted: u32,
    pub paused_until: Option<u64>,
}

impl BindingFailures {
    /// Returns why no pod is evicted for this one.
    pub fn obstacle(&self) -> Option<&'static str> {
        self.paused_until.map(|_| PAUSED).or(self.refusal.as_ref().map(|_| REFUSED))
    }
}

/// The failed evictions of a pod.
#[derive(Debug, Default)]
pub struct EvictionFailures {
    pub count: u32,
    /// Queues choose other victims until this time.
    pub spared_until: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    Recheck,
    EndOfPause,
    EndOfSparing,
}

#[derive(Debug)]
pub struct JobRecord {
    pub progress: JobProgress,
    /// What `progress.failed` will be at least, once the Job controller has counted this process's evictions.
    pub least_failed: i64,
    /// The queue entry of a gang whose minimum depends on the Job.
    pub gang: Option<PodId>,
}

/// The pods and Jobs of the API bound each collection.
#[derive(Debug, Default)]
pub struct Gate {
    /// The caller carries out checks. Otherwise every binding and deletion is taken to be possible.
    pub is_checking: bool,
    pub held: HeldEvictions,
    /// Refused pods whose next dry run is due.
    pub rechecks: BTreeSet<PodId>,
    /// Unbound pods for which others have been evicted.
    pub claimants: FxHashSet<PodId>,
    pub failed_bindings: FxHashMap<PodId, BindingFailures>,
    pub failed_evictions: FxHashMap<PodId, EvictionFailures>,
    /// The time at which the grace period of a terminating pod was last shortened.
    pub hurried: FxHashMap<PodId, u64>,
    pub unsent: BTreeMap<PodId, PodWrite>,
    pub timers: BTreeSet<(u64, Timer, PodId)>,
    /// By uid.
    pub jobs: FxHashMap<Arc<str>, JobRecord>,
}

impl Gate {
    /// Returns why no pod is evicted for this one.
    pub fn obstacle(&self, id: PodId) -> Option<&'static str> {
        self.failed_bindings.get(&id)?.obstacle()
    }

    /// Appends to a message why the binding of a pod has failed, if that keeps it from evicting.
    pub fn with_failure(&self, id: PodId, message: String) -> String {
        match self.failed_bindings.get(&id).filter(|one| one.obstacle().is_some() && !one.message.is_empty()) {
            Some(failures) => format!("{message} {}", failures.message),
            None => message,
        }
    }

    pub fn spares(&self, id: PodId) -> bool {
        self.failed_evictions.get(&id).is_some_and(|failures| failures.spared_until.is_some())
    }

    /// Lets a pod evict no others before this time.
    pub fn pause(&mut self, id: PodId, until: u64) {
        if let Some(earlier) = self.failed_bindings.entry(id).or_default().paused_until.replace(until) {
            self.timers.remove(&(earlier, Timer::EndOfPause, id));
        }
        self.timers.insert((until, Timer::EndOfPause, id));
    }

    /// Drops what is known about a pod that is bound or gone.
    pub fn forget_claimant(&mut self, id: PodId) {
        self.claimants.remove(&id);
        if let Some(until) = self.failed_bindings.remove(&id).and_then(|failures| failures.paused_until) {
            self.timers.remove(&(until, Timer::EndOfPause, id));
        }
    }

    /// Drops what is known about a pod that is gone.
    pub fn forget(&mut self, id: PodId) {
        self.forget_claimant(id);
        self.failed_evictions.remove(&id);
        self.hurried.remove(&id);
        self.unsent.remove(&id);
    }

    pub fn next_timer(&self) -> Option<u64> {
        self.timers.first().map(|(time, ..)| *time)
    }
}
