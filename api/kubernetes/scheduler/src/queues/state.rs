//! What the model keeps for the plugin `Queues`. The objects of the API bound each collection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelson_sched::queues::{Amounts, GPU, Queues};
use kelson_sched::{PodId, Resources};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::devices::DeviceObjects;
use crate::devices::extended::CLASS_PREFIX;
use crate::gpu_sharing::nodes::mig_size;
use crate::queues::gpus::{GpuSizes, WHOLE, is_gpu};
use crate::queues::settings::QueueSettings;
use crate::queues::status::QueueStatus;
use crate::queues::view::JobTerms;

#[derive(Debug, Default)]
pub struct QueueState {
    /// If false, all other fields stay empty.
    pub is_enabled: bool,
    pub core: Queues,
    /// Milliseconds since 1970 at the model's time 0, or 0 in a simulation. The core has the clock of the API.
    pub epoch: u64,
    /// The core has something to do.
    pub is_due: bool,
    gpu_resources: Vec<String>,
    pub priority_classes: FxHashMap<Arc<str>, i32>,
    /// By the uid of the Job.
    pub jobs: FxHashMap<Arc<str>, JobTerms>,
    pub edited_jobs: FxHashSet<Arc<str>>,
    /// Pods whose latest change the core has not seen.
    pub changed: BTreeSet<PodId>,
    pub have_all_changed: bool,
    /// Pods with claims that they do not own.
    pub claim_sharers: FxHashSet<PodId>,
    /// Victims whose eviction has failed, and the time from which they can be chosen again.
    pub failed_evictions: BTreeMap<PodId, u64>,
    pub partial_gangs: BTreeSet<PodId>,

    /// Allocatable amounts of the nodes that take pods.
    pub nodes: FxHashMap<Arc<str>, Amounts>,
    /// Their sum with the devices. `None` after a change.
    pub capacity: Option<Amounts>,
    pub gpu_sizes: GpuSizes,
    /// Nodes and requests of the placed pods outside of queues, and the sum for those on `nodes`.
    outsiders: FxHashMap<PodId, (Arc<str>, Amounts)>,
    pub outside: Amounts,

    /// The status that each existing queue was last given.
    pub statuses: BTreeMap<Arc<str>, QueueStatus>,
    pub is_status_stale: bool,
    pub next_status: u64,
}

impl QueueState {
    pub fn new(settings: &QueueSettings) -> QueueState {
        QueueState {
            is_enabled: true,
            core: Queues::with_rules(settings.rules),
            gpu_resources: settings.gpu_resources.clone(),
            ..QueueState::default()
        }
    }

    /// Notes a change of a pod.
    pub fn touch(&mut self, id: PodId) {
        if self.is_enabled {
            self.changed.insert(id);
        }
    }

    pub fn amounts(&self, resources: &Resources, devices: &DeviceObjects) -> Amounts {
        let gpus = resources.extended.iter().map(|(name, count)| self.gpus_in(name, devices) * i128::from(*count));
        Amounts([WHOLE * gpus.sum::<i128>(), resources.milli_cpu.into(), resources.memory.into()])
    }

    /// Returns the GPUs that one unit of an extended resource counts as.
    fn gpus_in(&self, name: &str, devices: &DeviceObjects) -> i128 {
        if self.gpu_resources.iter().any(|listed| listed == name) {
            return 1;
        }
        let class = name.strip_prefix(CLASS_PREFIX).or_else(|| Some(&**devices.class_of_resource(name)?));
        mig_size(name).map_or(class.is_some_and(is_gpu).into(), i128::from)
    }

    pub fn set_outsider(&mut self, id: PodId, placed: Option<(Arc<str>, Amounts)>) {
        let counted = |(node, request): &(Arc<str>, Amounts)| self.nodes.contains_key(node).then_some(*request);
        self.outside -= self.outsiders.remove(&id).as_ref().and_then(counted).unwrap_or_default();
        self.outside += placed.as_ref().and_then(counted).unwrap_or_default();
        self.outsiders.extend(placed.map(|placed| (id, placed)));
    }

    /// Returns what the nodes and their devices provide.
    pub fn update_capacity(&mut self, devices: &DeviceObjects) -> Amounts {
        *self.capacity.get_or_insert_with(|| {
            let (sizes, by_node) = GpuSizes::of(devices.slices.values().map(|view| &view.slice));
            self.have_all_changed |= sizes != self.gpu_sizes;
            self.gpu_sizes = sizes;
            let counted = self.outsiders.values().filter(|(node, _)| self.nodes.contains_key(node));
            self.outside = counted.fold(Amounts::default(), |sum, (_, request)| sum + *request);
            self.is_status_stale = true;
            let gpus = |node: &str| by_node.get(node).copied().unwrap_or(0);
            let mut sum = Amounts([gpus(""), 0, 0]);
            for (name, node) in &self.nodes {
                // A node can offer the same GPUs in both ways.
                sum += *node + Amounts([(gpus(name) - node.0[GPU]).max(0), 0, 0]);
            }
            sum
        })
    }

    /// Returns the model's time at which the core has something to do, unless it has already.
    pub fn next_wake(&self) -> Option<u64> {
        self.core.next_wake().filter(|_| !self.is_due).map(|at| at.saturating_sub(self.epoch))
    }

    /// Returns the time at which statuses are to be written.
    pub fn status_due(&self) -> Option<u64> {
        self.is_status_stale.then_some(self.next_status)
    }

    /// Notes queues whose status has to be written again.
    pub fn status_failed(&mut self, names: Vec<Arc<str>>) {
        for name in names {
            self.statuses.entry(name).and_modify(|status| *status = QueueStatus::default());
            self.is_status_stale = true;
        }
    }
}
