//! Node lifecycle: missing heartbeats, taints, taint-based eviction and pod garbage collection.

mod health;
mod node_ttl;
mod pod_gc;
mod taint_eviction;
mod zones;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use kelson_wire::clock::Instant;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{ApiError, Gvr, PatchKind};
use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHashSet};
use serde::de::IgnoredAny;
use serde_json::json;

use crate::context::{ControllerContext, join};
use crate::control;
use crate::controller::{Controller, queued, spawn_supervised, start};
use crate::error::Error;
use crate::events::Events;
use crate::metrics;
use crate::periodic::Ticker;
use crate::startup::{Startup, reads};
use crate::view::{Lease, Node, Seconds, now_seconds, rfc3339};
use health::{Eviction, Heartbeat};
use node_ttl::NodeTtl;
use pod_gc::PodGarbageCollector;
use taint_eviction::TaintEviction;
use zones::EvictionQueue;

/// Namespace of the leases that kubelets renew.
const LEASE_NAMESPACE: &str = "kube-node-lease";
/// Number of workers that write node conditions and taints.
const WORKERS: usize = 8;
/// Number of pods of an unhealthy node that are updated at a time.
const IN_FLIGHT: usize = 32;

/// Creates the selected controllers of the node lifecycle.
pub(crate) fn add_controllers(startup: &mut Startup<'_>) {
    let shared = startup.shared.clone();
    if let Some(context) = startup.context("node-lifecycle-controller") {
        let nodes = Nodes::new(&context);
        let workers = startup.workers("node-lifecycle-controller", WORKERS);
        startup.add_tasks(reads!(shared: pods nodes leases), move |tasks, shutdown| {
            start(nodes.clone(), workers, tasks, shutdown);
            spawn_supervised("node monitor", tasks, shutdown, move || nodes.clone().monitor());
        });
    }
    if let Some(context) = startup.context("pod-garbage-collector-controller") {
        let collector = PodGarbageCollector::new(&context);
        startup.add_tasks(reads!(shared: pods nodes), move |tasks, shutdown| {
            spawn_supervised("pod garbage collector", tasks, shutdown, move || collector.clone().run());
        });
    }
    let is_separate = shared.features.separate_taint_eviction;
    let evicting = if is_separate { "taint-eviction-controller" } else { "node-lifecycle-controller" };
    startup.add(evicting, reads!(shared: pods nodes), TaintEviction::new);
    startup.add("ttl-controller", reads!(shared: nodes), NodeTtl::new);
}

/// State of the nodes that is not in the caches.
#[derive(Default)]
struct NodeStates {
    heartbeats: FxHashMap<Arc<str>, Heartbeat>,
    /// Nodes whose pods can be evicted.
    allowed: FxHashSet<Arc<str>>,
    eviction_queue: EvictionQueue,
}

/// Controller for node conditions and taints. Its keys are node names.
struct Nodes {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
    events: Events,
    known: Mutex<NodeStates>,
    started: Instant,
    ticker: Ticker,
}

impl Nodes {
    fn new(context: &Arc<ControllerContext>) -> Arc<Nodes> {
        let config = &context.config;
        let grace = config.node_monitor_grace_period.max(config.node_startup_grace_period);
        let this = Arc::new(Nodes {
            context: context.clone(),
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&context.client, "node-controller"),
            known: Mutex::default(),
            started: Instant::now(),
            ticker: Ticker::new("node monitor", config.node_monitor_period, grace),
        });
        this.on_change(&context.nodes, |this, delta| {
            let node = delta.latest();
            let name = &node.metadata.name;
            if delta.new.is_none() {
                this.ticker.expect_work();
                let mut known = this.known.lock();
                known.heartbeats.remove(name);
                known.allowed.remove(name);
                known.eviction_queue.leave(&node.zone, name);
                return;
            }
            // Most updates are heartbeats, which do not affect taints.
            let unchanged = delta.old.as_ref().is_some_and(|old| {
                let statuses = |node: &Node| -> Vec<(String, String)> {
                    node.conditions.iter().map(|c| (c.kind.clone(), c.status.clone())).collect()
                };
                old.spec.unschedulable == node.spec.unschedulable
                    && old.spec.taints == node.spec.taints
                    && statuses(old) == statuses(node)
                    && health::outdated_labels(node).is_empty()
            });
            if !unchanged {
                this.ticker.expect_work();
                this.queue.add(name.clone());
            }
        });
        this
    }

    /// Checks all heartbeats periodically.
    async fn monitor(self: Arc<Self>) {
        loop {
            self.ticker.tick().await;
            for name in self.assess(now_seconds()) {
                self.queue.add(name);
            }
        }
    }

    /// Checks all heartbeats once. Returns the nodes with changes to write.
    fn assess(&self, now: Seconds) -> Vec<Arc<str>> {
        let nodes = self.context.nodes.all();
        let mut known = self.known.lock();
        let known = &mut *known;
        let mut work = Vec::new();
        let mut counts: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        let mut lost = Vec::new();
        for node in &nodes {
            let name = &node.metadata.name;
            let heartbeat = known.heartbeats.entry(name.clone()).or_default();
            heartbeat.observe(node, self.renewed(name), now);
            if heartbeat.is_lost(node, &self.context.config, now) && !health::unknown_conditions(node, now).is_empty() {
                work.push(name.clone());
            }
            let is_ready = health::readiness(node) == "True";
            if is_ready {
                known.allowed.remove(name);
                known.eviction_queue.leave(&node.zone, name);
            } else {
                lost.push(node);
            }
            let count = counts.entry(&*node.zone).or_default();
            if node.counts_for_zone {
                *if is_ready { &mut count.0 } else { &mut count.1 } += 1;
            }
        }
        counts.keys().for_each(|zone| metrics::nodes_evicted(zone, 0));
        let counts = counts.into_iter().map(|(zone, count)| (zone.to_string(), count)).collect();
        let was_suspended = known.eviction_queue.suspended;
        let elapsed = self.started.elapsed().as_secs_f64();
        known.eviction_queue.assess(&counts, &self.context.config, elapsed);
        if known.eviction_queue.suspended != was_suspended {
            // When all zones become unhealthy, evictions stop. When they recover, each node gets time to report.
            known.allowed.clear();
            if was_suspended {
                known.heartbeats.values_mut().for_each(|heartbeat| heartbeat.heard = now);
            }
            work.extend(lost.iter().map(|node| node.metadata.name.clone()));
        }
        let waits = |node: &Node| !known.allowed.contains(&node.metadata.name) && !health::is_evicted(node);
        for node in lost.iter().filter(|node| waits(node)) {
            known.eviction_queue.wait(&node.zone, &node.metadata.name);
        }
        for name in known.eviction_queue.take(elapsed) {
            // The taints of a node that has recovered in the meantime follow its condition.
            known.allowed.insert(name.clone());
            work.push(name);
        }
        if known.eviction_queue.is_moving() {
            self.ticker.expect_work();
        }
        work
    }

    fn renewed(&self, node: &str) -> u64 {
        self.context.leases.get(&join(LEASE_NAMESPACE, node)).map_or(0, |lease: Arc<Lease>| lease.renewed)
    }

    fn is_lost(&self, node: &Node, now: Seconds) -> bool {
        // The cached node is checked again, so that a new report is not overwritten.
        let renewed = self.renewed(&node.metadata.name);
        let mut known = self.known.lock();
        let heartbeat = known.heartbeats.entry(node.metadata.name.clone()).or_default();
        heartbeat.observe(node, renewed, now);
        heartbeat.is_lost(node, &self.context.config, now)
    }

    /// Whether the API has a renewal of a node's lease that the cache lacks. The node is then alive.
    async fn is_cache_late(&self, node: &Node, now: Seconds) -> Result<bool, Error> {
        if !self.context.features.reads_live_leases {
            return Ok(false);
        }
        let name = &node.metadata.name;
        let live = self.context.api(&Gvr::LEASES).get_live::<Lease>(LEASE_NAMESPACE, name).await?;
        if let Some(heartbeat) = self.known.lock().heartbeats.get_mut(name) {
            heartbeat.observe(node, live.map_or(0, |lease| lease.renewed), now);
        }
        Ok(!self.is_lost(node, now))
    }

    fn eviction(&self, name: &str) -> Eviction {
        let known = self.known.lock();
        match (known.eviction_queue.suspended, known.allowed.contains(name)) {
            (true, _) => Eviction::Suspended,
            (_, true) => Eviction::Allowed,
            _ => Eviction::Waiting,
        }
    }

    /// Sets the pods of an unhealthy node to not ready.
    async fn mark_pods(&self, node: &Node, now: Seconds) -> Result<(), Error> {
        let pods = self.context.pods_by_node.get(&node.metadata.name.to_string());
        let ready = pods.iter().filter(|pod| pod.ready);
        let mark = |pod: &Arc<crate::view::Pod>| {
            let pod = pod.clone();
            async move {
                let patch = json!({"metadata": {"uid": pod.metadata.uid}, "status": {"conditions": [
                    {"type": "Ready", "status": "False", "lastTransitionTime": rfc3339(now)},
                ]}});
                self.context.api(&Gvr::PODS).patch_conditions(&pod.metadata, &patch).await?;
                self.events.warning(&Gvr::PODS, &pod.metadata, "NodeNotReady", "Node is not ready");
                Ok::<(), ApiError>(())
            }
        };
        let calls: Vec<_> = ready.map(mark).collect();
        let mut outcomes = stream::iter(calls).buffer_unordered(IN_FLIGHT);
        while let Some(outcome) = outcomes.next().await {
            control::ignore_gone(outcome)?;
        }
        Ok(())
    }
}

queued!(Nodes, "node lifecycle");

impl Controller for Nodes {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(node) = self.context.nodes.get(key) else { return Ok(None) };
        let now = now_seconds();
        if self.is_lost(&node, now) {
            let conditions = health::unknown_conditions(&node, now);
            if !conditions.is_empty() && !self.is_cache_late(&node, now).await? {
                if health::readiness(&node) == "True" {
                    let message = format!("Node {key} status is now: NodeNotReady");
                    self.events.normal(&Gvr::NODES, &node.metadata, "NodeNotReady", &message);
                }
                let meta = &node.metadata;
                let patch = json!({"metadata": control::guard(meta), "status": {"conditions": conditions}});
                let kind = PatchKind::Strategic;
                self.context.client.patch::<IgnoredAny>(&Gvr::NODES, "", key, "status", kind, &patch).await?;
                // The event of this write causes the next run.
                return Ok(None);
            }
        }
        let labels = health::outdated_labels(&node);
        if !labels.is_empty() {
            let patch = json!({"metadata": {"uid": node.metadata.uid, "labels": labels}});
            self.context.api(&Gvr::NODES).patch(&node.metadata, &patch).await?;
        }
        if let Some(taints) = health::taints(&node, self.eviction(key), now) {
            let meta = &node.metadata;
            let starts_eviction = !health::is_evicted(&node) && taints.iter().any(health::evicts);
            let taints = Some(taints).filter(|taints| !taints.is_empty());
            let patch = json!({"metadata": control::guard(meta), "spec": {"taints": taints}});
            self.context.api(&Gvr::NODES).patch(meta, &patch).await?;
            metrics::nodes_evicted(&node.zone, u64::from(starts_eviction));
        }
        if crate::view::condition(&node.conditions, "Ready").is_some_and(|ready| ready.status == "Unknown") {
            self.mark_pods(&node, now).await?;
        }
        Ok(None)
    }
}
