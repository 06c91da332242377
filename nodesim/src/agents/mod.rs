//! State machine of all agents. Inputs are API objects, answers and the time; outputs are API calls. It does no I/O and
//! reads no clock.

mod kwok;
mod network;
mod node_health;
mod nodes;
mod pods;
pub(crate) mod queue;
mod requests;
mod responses;
pub(crate) mod simulation;
mod slab;
mod sources;
mod vms;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use rustc_hash::FxHashMap;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::Millis;
use crate::agents::kwok::KwokNodes;
use crate::agents::queue::{Job, Queue, Slot};
use crate::agents::slab::Slab;
use crate::config::{Config, Timings};
use crate::digest::{between, mix};
use crate::node::health;
use crate::node::kwok::KwokLease;
use crate::node::lease::next_renewal;
use crate::node::{ClusterSettings, Images, Mode, Node, network};
use crate::plan::Plans;
use crate::pod::events::EventQueue;
use crate::pod::{Pod, StepContext};
use crate::simulation::SimulationSettings;
use crate::sources::Sources;
use crate::view;
use crate::vm::class::NodeClass;
use crate::vm::features::DeclaredFeatures;
use crate::vm::size::VmSize;

/// Initial and maximum delay after a failed call, in milliseconds.
const RETRY: (Millis, Millis) = (200, 7_000);

/// Request of an agent to the API server.
#[derive(Debug)]
pub(crate) enum Request {
    CreateNode(Value),
    NodeStatus { name: Arc<str>, patch: Value },
    CreateLease(Box<RawValue>),
    RenewLease { name: Arc<str>, lease: Box<RawValue> },
    ReadLease { name: Arc<str> },
    PodStatus { key: Arc<str>, patch: Box<RawValue> },
    DeletePod { key: Arc<str>, uid: Arc<str> },
    KwokLease(Box<KwokLease>),
    ListPods { node: Arc<str> },
}

/// API call to make. Its answer is passed to [`Agents::handle_response`].
#[derive(Debug)]
pub(crate) struct Call {
    pub job: Job,
    pub request: Request,
}

/// Reason of a failed call, reduced to what determines the reaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallError {
    NotFound,
    Conflict,
    Exists,
    /// The API server rejects the request permanently.
    Refused,
    /// There was no answer, or the request can be retried.
    Retry,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// Lease renewal. It repeats while the node exists.
    Lease(Slot),
    /// Report the status even if it has not changed.
    Heartbeat(Slot),
    LeaseRetry(Slot),
    NodeRetry(Slot),
    Pod(Slot),
    /// Check of memory and disk.
    Health(Slot),
    /// End of a reboot.
    Boot(Slot),
    /// First call for a Node for KWOK, or its retry. The slot is that of the claim, as in the next timer.
    KwokCall(Slot),
    /// Renewal of the lease of such a Node.
    KwokLease(Slot),
}

/// Counters for metrics.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counts {
    pub calls: u64,
    pub retries: u64,
    pub rejected_calls: u64,
    pub registered: usize,
    pub ready: usize,
    pub pods_running: usize,
    pub status_writes: u64,
    pub renewals: u64,
    /// Number of rejected pods by reason.
    pub rejections: std::collections::BTreeMap<String, u64>,
}

/// State that the steps of all pods share.
#[derive(Default)]
pub(crate) struct PodRuntime {
    pub timings: Timings,
    /// Durations on slow nodes.
    slow_timings: Timings,
    pub seed: u64,
    images: Images,
    pub events: EventQueue,
    pub sources: Sources,
    pub simulation: SimulationSettings,
}

impl PodRuntime {
    fn context<'a>(&'a mut self, now: Millis, node: &'a mut Node) -> StepContext<'a> {
        StepContext {
            now,
            timings: if node.health.is_slow() { &self.slow_timings } else { &self.timings },
            seed: self.seed,
            node,
            images: &mut self.images,
            events: &mut self.events,
            sources: &mut self.sources,
            simulation: &self.simulation,
        }
    }
}

/// All VMs with their agents and pods.
#[derive(Default)]
pub(crate) struct Agents {
    pub runtime: PodRuntime,
    pub settings: ClusterSettings,
    /// Class of nodes without one of their own, apart from the pool.
    default_class: NodeClass,
    features: DeclaredFeatures,
    /// Names and patterns of unsafe sysctls, for the pools that allow any.
    allowed_sysctls: FxHashMap<String, Vec<String>>,
    capacity: usize,
    pub(crate) nodes: Slab<Node>,
    pub(crate) names: FxHashMap<Arc<str>, Slot>,
    pub(crate) pods: Slab<Box<Pod>>,
    keys: FxHashMap<Arc<str>, Slot>,
    /// Updates for agents that are not reachable. `None` if the pod was deleted.
    pub(crate) deferred_updates: FxHashMap<Arc<str>, Option<Box<view::Pod>>>,
    kwok: KwokNodes,
    plans: Plans,
    pod_networks: network::PodNetworks,
    queue: Queue,
    timers: BinaryHeap<Reverse<(Millis, Timer)>>,
    /// The timers that repeat while a node exists: [`Timer::Lease`], [`Timer::KwokLease`] and [`Timer::Heartbeat`].
    heartbeats: BinaryHeap<Reverse<(Millis, Timer)>>,
    pub(crate) started: bool,
    pub counts: Counts,
}

impl Agents {
    /// Creates the VMs of a configuration. No node is registered before [`Agents::start`].
    pub fn new(config: &Config, sizes: &[&'static VmSize], port: u16, now: Millis) -> Agents {
        let mut agents = Agents {
            runtime: PodRuntime {
                timings: config.timings.clone(),
                slow_timings: health::slow(&config.timings),
                seed: config.seed,
                events: EventQueue::new(config.events_per_second, now),
                ..PodRuntime::default()
            },
            settings: ClusterSettings {
                region: config.region.as_str().into(),
                seed: config.seed,
                address: config.address.to_string().into(),
                port,
                pod_network: config.pod_network,
            },
            default_class: NodeClass { max_pods: config.max_pods, ..NodeClass::default() },
            capacity: config.nodes,
            kwok: KwokNodes::new(&config.name_prefix),
            ..Agents::default()
        };
        let class = agents.class_of(&config.pool);
        let zones: Vec<Arc<str>> = config.zones.iter().map(|zone| zone.as_str().into()).collect();
        for index in 0..config.nodes {
            let size = sizes[index % sizes.len()];
            let zone = index.checked_rem(zones.len()).map_or_else(Arc::default, |at| zones[at].clone());
            agents.add(&config.node_name(index), size, class.clone(), zone, now);
        }
        agents
    }

    /// The class of VMs that name nothing but their pool.
    pub(crate) fn class_of(&self, pool: &str) -> Arc<NodeClass> {
        Arc::new(NodeClass { pool: pool.into(), ..self.default_class.clone() })
    }

    fn add(&mut self, name: &str, size: &'static VmSize, class: Arc<NodeClass>, zone: Arc<str>, now: Millis) -> Slot {
        let slot = self.nodes.next();
        let mut node = Node::new(name, size, class, zone);
        (node.network, node.prefix) = network(slot.index, self.capacity.max(1 << 12), self.settings.pod_network);
        node.booted = now;
        node.features = self.features.of(&node.class);
        node.address = self.settings.address.clone();
        node.sources = self.runtime.sources.table.clone();
        self.names.insert(node.name.clone(), slot);
        self.nodes.insert(node)
    }

    /// Called when both watches are synced. Agents without a Node object register, and the others report their status.
    pub fn start(&mut self, now: Millis) {
        self.started = true;
        let slots: Vec<Slot> = self.nodes.iter().map(|(slot, _)| slot).collect();
        for slot in slots {
            self.start_agent(slot, now);
        }
    }

    pub(crate) fn start_agent(&mut self, slot: Slot, now: Millis) {
        let Some(node) = self.nodes.get_mut(slot) else { return };
        node.stale = true;
        // It is not known yet whether the lease exists, or its version.
        node.lease.absent = !node.exists;
        let renewal = next_renewal(slot.index, now, &self.runtime.timings);
        let heartbeat = self.runtime.timings.heartbeat;
        let first = between(mix(self.runtime.seed, &node.name), heartbeat / 4, heartbeat);
        self.heartbeats.push(Reverse((renewal, Timer::Lease(slot))));
        self.heartbeats.push(Reverse((now + first, Timer::Heartbeat(slot))));
        self.queue_node_update(slot);
        self.queue_lease_renewal(slot);
    }

    pub(crate) fn queue_node_update(&mut self, slot: Slot) {
        let Some(node) = self.nodes.get_mut(slot) else { return };
        // Only the Node of a VM is registered again.
        let is_gone = !node.exists && node.kwok.is_some();
        if !node.queued && !node.in_flight && node.mode == Mode::Up && !is_gone {
            node.queued = true;
            self.queue.push(Job::Node(slot));
        }
    }

    pub(crate) fn queue_lease_renewal(&mut self, slot: Slot) {
        let Some(node) = self.nodes.get_mut(slot).filter(|node| node.kwok.is_none()) else { return };
        if !node.lease.queued && !node.lease.in_flight && node.mode == Mode::Up && !node.uid.is_empty() {
            node.lease.queued = true;
            self.queue.push(Job::Lease(slot));
        }
    }

    /// Returns the time at which [`Agents::advance`] is due.
    pub fn next_deadline(&self) -> Option<Millis> {
        self.timers.peek().max(self.heartbeats.peek()).map(|Reverse((at, _))| *at)
    }

    /// Like [`Agents::next_deadline`], without heartbeats. Drops the timers before it that pods no longer need.
    pub fn next_change(&mut self) -> Option<Millis> {
        loop {
            let Reverse((at, timer)) = *self.timers.peek()?;
            match timer {
                Timer::Pod(slot) if self.pods.get(slot).is_none_or(|pod| pod.armed != at) => self.timers.pop(),
                _ => return Some(at),
            };
        }
    }

    /// Takes the earliest timer if it is due.
    fn pop_timer(&mut self, now: Millis) -> Option<(Millis, Timer)> {
        let heap = if self.timers.peek() > self.heartbeats.peek() { &mut self.timers } else { &mut self.heartbeats };
        heap.peek().filter(|Reverse((at, _))| *at <= now)?;
        heap.pop().map(|Reverse(timer)| timer)
    }

    /// Number of queued calls.
    pub fn backlog(&self) -> usize {
        self.queue.len()
    }

    /// Executes everything that is due.
    pub fn advance(&mut self, now: Millis) {
        while let Some((at, timer)) = self.pop_timer(now) {
            match timer {
                Timer::Lease(slot) => {
                    let Some(node) = self.nodes.get_mut(slot) else { continue };
                    // Pods that an earlier process has started find their volumes only in complete lists.
                    let has_inherited =
                        node.volumes.is_listed && !node.volumes.is_reported && !self.runtime.sources.is_listing();
                    node.volumes.is_reported |= has_inherited;
                    // A kubelet compares its Node as often as it renews its lease.
                    if has_inherited || node.repair.is_some() {
                        node.stale = true;
                        self.queue_node_update(slot);
                    }
                    self.queue_lease_renewal(slot);
                    self.heartbeats.push(Reverse((next_renewal(slot.index, now, &self.runtime.timings), timer)));
                }
                Timer::Heartbeat(slot) => {
                    let Some(node) = self.nodes.get_mut(slot) else { continue };
                    node.stale = true;
                    self.heartbeats.push(Reverse((now + self.runtime.timings.heartbeat, timer)));
                    self.queue_node_update(slot);
                }
                Timer::LeaseRetry(slot) => self.queue_lease_renewal(slot),
                Timer::NodeRetry(slot) => self.queue_node_update(slot),
                Timer::Health(slot) => self.check_health(slot, now),
                Timer::Boot(slot) => self.boot(slot, now),
                Timer::KwokCall(slot) => self.start_kwok_call(slot, now),
                Timer::KwokLease(slot) => self.renew_kwok_lease(slot, now),
                Timer::Pod(slot) => {
                    let Some(pod) = self.pods.get_mut(slot).filter(|pod| pod.armed == at) else { continue };
                    pod.armed = Millis::MAX;
                    self.sync_pod(slot, now);
                }
            }
        }
    }

    /// Returns all pods with their nodes.
    pub fn pods(&self) -> impl Iterator<Item = (&Pod, &Node)> {
        self.pods.iter().filter_map(|(_, pod)| Some((&**pod, self.nodes.get(pod.node)?)))
    }

    fn pods_on(&self, node: Slot) -> Vec<Slot> {
        self.pods.iter().filter(|(_, pod)| pod.node == node).map(|(slot, _)| slot).collect()
    }

    /// Returns all nodes.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().map(|(_, node)| node)
    }

    /// Returns a pod and its node.
    pub fn find(&self, namespace: &str, name: &str) -> Option<(&Pod, &Node)> {
        let pod = self.pods.get(*self.keys.get(format!("{namespace}/{name}").as_str())?)?;
        Some((pod, self.nodes.get(pod.node)?))
    }
}
