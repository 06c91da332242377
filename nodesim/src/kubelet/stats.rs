//! `/pods` and `/stats/summary`: the pods of the nodes, and their usage.

use std::collections::HashMap;
use std::sync::Arc;

use kelson_objects::{Object, json_object};
use kelson_wire::kube::ObjectKey;
use serde_json::{Value, json};

use crate::driver::shared::SimulatorState;
use crate::node::format_time;

/// CPU in thousandths of a core and memory in bytes that a node uses without pods.
const SYSTEM_CPU: i64 = 50;
const SYSTEM_MEMORY: i64 = 256 << 20;
/// Maximum number of pods in `/pods` and `/stats/summary` without a node parameter.
pub(super) const MAX_LISTED: usize = 10_000;

/// The usage of a container or a node.
#[json_object]
struct Stats {
    name: String,
    node_name: String,
    start_time: String,
}

/// The statistics of one node, or the response with those of all.
#[json_object]
struct Summary {
    node: Value,
    pods: Value,
    nodes: Value,
    simulated: bool,
}

pub(super) fn pods(shared: &SimulatorState, node: Option<&str>) -> String {
    let core = shared.core.lock();
    let selected = core.agents.pods().filter(|(_, own)| node.is_none_or(|node| *own.name == *node));
    let mut items = Vec::new();
    for (pod, node) in selected.take(MAX_LISTED) {
        let ObjectKey { namespace, name } = pod.object_key();
        items.push(json!({
            "metadata": {"namespace": namespace, "name": name, "uid": &*pod.uid},
            "spec": {"nodeName": &*node.name},
            "status": {"phase": pod.phase.name(), "startTime": format_time(pod.started)},
        }));
    }
    json!({"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": items}).to_string()
}

/// Returns the statistics of a kubelet for each node. Those of a selected node are also in `node` and `pods`, where
/// clients of a real kubelet read them.
pub(super) fn summary(shared: &SimulatorState, node: Option<&str>) -> String {
    let core = shared.core.lock();
    let time = format_time(shared.clock.now());
    let figures = |(cpu, memory): (i64, i64)| {
        Stats::from(json!({
            "cpu": {"time": time, "usageNanoCores": cpu * 1_000_000},
            "memory": {"time": time, "usageBytes": memory, "workingSetBytes": memory, "rssBytes": memory},
        }))
    };

    let mut pods: HashMap<Arc<str>, Vec<Value>> = HashMap::new();
    let mut used: HashMap<Arc<str>, (i64, i64)> = HashMap::new();
    for (pod, own) in core.agents.pods().filter(|(_, own)| node.is_none_or(|node| *own.name == *node)) {
        let ObjectKey { namespace, name } = pod.object_key();
        let mut containers = Vec::new();
        for (index, plan) in pod.plan.containers.iter().enumerate() {
            let Some(since) = pod.containers[index].running_since() else { continue };
            let usage = pod.usage(index);
            let usage = (usage.cpu_millis, usage.memory_bytes);
            let total = used.entry(own.name.clone()).or_default();
            *total = (total.0 + usage.0, total.1 + usage.1);
            let mut container = figures(usage);
            container.set_name(&*plan.name);
            container.set_start_time(format_time(since));
            containers.push(container);
        }
        if !containers.is_empty() {
            let reference = json!({"namespace": namespace, "name": name, "uid": &*pod.uid});
            pods.entry(own.name.clone()).or_default().push(json!({"podRef": reference, "containers": containers}));
        }
    }

    let mut nodes = Vec::new();
    for node in core.agents.nodes().filter(|own| node.is_none_or(|node| *own.name == *node)).take(MAX_LISTED) {
        let (cpu, memory) = used.get(&node.name).copied().unwrap_or_default();
        let mut own = figures((cpu + SYSTEM_CPU, memory + SYSTEM_MEMORY));
        own.set_node_name(&*node.name);
        own.set_start_time(format_time(node.booted));
        nodes.push(json!({
            "nodeName": &*node.name,
            "startTime": format_time(node.booted),
            "requested": {"cpuMillis": node.used.cpu, "memoryBytes": node.used.memory, "pods": node.pods},
            "node": own,
            "pods": pods.remove(&node.name).unwrap_or_default(),
        }));
    }

    let mut summary = Summary::default();
    if let Some(selected) = nodes.first().filter(|_| node.is_some()).map(Summary::of) {
        summary.node_mut().clone_from(selected.node());
        summary.pods_mut().clone_from(selected.pods());
    }
    *summary.nodes_mut() = nodes.into();
    summary.set_simulated(true);
    summary.json().to_string()
}
