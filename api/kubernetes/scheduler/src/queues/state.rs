//! What the model keeps for the plugin `Queues`. The objects of the API bound each collection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelson_sched::queues::{Amounts, GPU, MAX_DEPTH, Queue, QueueSpec, Queues, UNLIMITED};
use kelson_sched::{PodId, Resources};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::devices::DeviceObjects;
use crate::devices::extended::CLASS_PREFIX;
use crate::gpu_sharing::nodes::mig_size;
use crate::queues::gpus::{GpuSizes, WHOLE};
use crate::queues::names::UNASSIGNED;
use crate::queues::settings::QueueSettings;
use crate::queues::status::QueueStatus;
use crate::queues::view::JobTerms;

/// The name of a node pool. `None` stands for the nodes and queues without one.
pub type Pool = Option<Arc<str>>;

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
    /// Namespaces in which a disruption budget selects other pods than before.
    pub edited_namespaces: FxHashSet<Arc<str>>,
    /// Pods whose latest change the core has not seen.
    pub changed: BTreeSet<PodId>,
    pub have_all_changed: bool,
    /// Pods with claims that they do not own.
    pub claim_sharers: FxHashSet<PodId>,
    /// The nodes that the API shows, or is about to show, for nominated pods.
    pub shown_nominations: BTreeMap<PodId, Arc<str>>,
    pub partial_gangs: BTreeSet<PodId>,
    /// A pod outside of queues has looked for victims since a pod of a queue was last bound, which can expose others.
    pub has_outside_preemptor: bool,

    /// Pools and allocatable amounts of the nodes that take pods.
    pub nodes: FxHashMap<Arc<str>, (Pool, Amounts)>,
    /// Their sums with the devices, without what `outsiders` take.
    capacities: BTreeMap<Pool, Amounts>,
    /// The nodes or their devices have changed since they were summed up.
    pub is_capacity_stale: bool,
    pub gpu_sizes: GpuSizes,
    /// Nodes and requests of the placed pods outside of queues.
    outsiders: FxHashMap<PodId, (Arc<str>, Amounts)>,

    /// The namespaces of the queues that are limited to some.
    pub namespaces: FxHashMap<Arc<str>, Vec<Arc<str>>>,
    /// The namespaces in which no pod counts as an add-on.
    pub enforced_namespaces: FxHashSet<Arc<str>>,
    /// Pods to check against quotas, with what they had been granted.
    pub grown: Vec<(PodId, Amounts)>,
    /// Likewise for limits. A pod stays until it is within them or gone.
    pub resized: BTreeMap<PodId, Amounts>,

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

    /// Gives the core the queue [`UNASSIGNED`], which comes after all others.
    pub fn add_unassigned(&mut self) {
        let mut spec = QueueSpec::default();
        spec.limit = Amounts([UNLIMITED; 3]);
        spec.priority = i32::MIN;
        spec.created = u64::MAX;
        self.core.set_queue(&UNASSIGNED.into(), Some(spec));
    }

    /// Returns a Queue and its ancestors, as far as they exist.
    pub fn path<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Queue> + use<'a> {
        let find = move |name: &str| self.core.queue(name).filter(|_| self.statuses.contains_key(name));
        std::iter::successors(find(name), move |queue| find(queue.spec.parent.as_deref()?)).take(MAX_DEPTH)
    }

    pub fn takes_jobs(&self, name: &str) -> bool {
        let exists = name == UNASSIGNED || self.statuses.contains_key(name);
        exists && self.core.queue(name).is_some_and(|queue| queue.defect.is_none())
    }

    /// Whether a queue and all its ancestors take pods of a namespace.
    pub fn allows(&self, queue: &str, namespace: &Arc<str>) -> bool {
        let allows = |queue: &Queue| self.namespaces.get(&queue.name).is_none_or(|list| list.contains(namespace));
        self.namespaces.is_empty() || self.path(queue).all(allows)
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
        // NVIDIA's device plugin can add this ending to the replicas of time slicing and MPS.
        let device = name.strip_suffix(".shared").unwrap_or(name);
        if self.gpu_resources.iter().any(|listed| listed == name || listed == device) {
            return 1;
        }
        let class = name.strip_prefix(CLASS_PREFIX).or_else(|| Some(&**devices.class_of_resource(name)?));
        mig_size(name).map_or(class.is_some_and(|class| self.gpu_sizes.has_class(class)).into(), i128::from)
    }

    pub fn set_outsider(&mut self, id: PodId, placed: Option<(Arc<str>, Amounts)>) {
        if let Some((node, request)) = self.outsiders.remove(&id) {
            self.add_capacity(&node, request);
        }
        if let Some((node, request)) = placed {
            self.add_capacity(&node, Amounts::default() - request);
            self.outsiders.insert(id, (node, request));
        }
    }

    /// Changes what the pool of a node has for queues, if that node takes pods.
    fn add_capacity(&mut self, node: &str, amounts: Amounts) {
        if let Some((pool, _)) = self.nodes.get(node) {
            *self.capacities.entry(pool.clone()).or_default() += amounts;
        }
    }

    /// Sums up what the nodes and their devices provide, if they have changed.
    pub fn update_capacities(&mut self, devices: &DeviceObjects) {
        if !std::mem::take(&mut self.is_capacity_stale) {
            return;
        }
        let has_gpu_nodes = self.nodes.values().any(|(_, node)| node.0[GPU] > 0);
        let (sizes, by_node) = GpuSizes::of(devices, has_gpu_nodes);
        self.have_all_changed |= sizes != self.gpu_sizes;
        self.gpu_sizes = sizes;
        self.is_status_stale = true;

        let gpus = |node: &str| by_node.get(node).copied().unwrap_or(0);
        self.capacities.values_mut().for_each(|capacity| *capacity = Amounts::default());
        self.capacities.insert(None, Amounts([gpus(""), 0, 0]));
        for (name, (pool, node)) in &self.nodes {
            // A node can offer the same GPUs in both ways.
            let further = Amounts([(gpus(name) - node.0[GPU]).max(0), 0, 0]);
            *self.capacities.entry(pool.clone()).or_default() += *node + further;
        }
        for (node, request) in self.outsiders.values() {
            if let Some((pool, _)) = self.nodes.get(node) {
                *self.capacities.entry(pool.clone()).or_default() -= *request;
            }
        }
    }

    /// Passes the capacities to the core, and forgets the pools that have none.
    pub fn publish_capacities(&mut self) {
        self.capacities.retain(|pool, capacity| {
            self.core.set_pool_capacity(pool.as_ref(), *capacity);
            *capacity != Amounts::default()
        });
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
