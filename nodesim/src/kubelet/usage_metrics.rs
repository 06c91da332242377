//! The metrics of a kubelet: counts of pods at `/metrics`, and usage at `/metrics/cadvisor` and `/metrics/resource`.
//! All nodes share the port, so each series has the label `node`.

use std::collections::BTreeMap;
use std::fmt::Display;

use kelson_common::prometheus::{Kind, TextWriter};
use kelson_wire::kube::ObjectKey;

use super::stats::MAX_LISTED;
use crate::driver::metrics;
use crate::driver::shared::SimulatorState;

const CPU: &str = "container_cpu_usage_seconds_total";
const MEMORY: &str = "container_memory_working_set_bytes";

/// The metrics of the simulator, and what runs on each node.
pub(super) fn kubelet(shared: &SimulatorState, wanted: Option<&str>) -> String {
    let mut text = metrics::render(shared);
    let core = shared.core.lock();
    let nodes = core.agents.nodes().filter(|node| wanted.is_none_or(|wanted| *node.name == *wanted));
    let mut running: BTreeMap<&str, [usize; 2]> = nodes.map(|node| (&*node.name, [0, 0])).collect();
    for (pod, node) in core.agents.pods().filter(|(pod, _)| !pod.is_finished()) {
        if let Some([pods, containers]) = running.get_mut(&*node.name) {
            *pods += 1;
            *containers += pod.containers.iter().filter(|container| container.running_since().is_some()).count();
        }
    }
    let mut writer = TextWriter::new(&mut text);
    writer.describe("kubelet_running_pods", Kind::Gauge, "Pods that have not finished.");
    for (node, [pods, _]) in &running {
        writer.sample("kubelet_running_pods", &[("node", node)], pods);
    }
    writer.describe("kubelet_running_containers", Kind::Gauge, "Containers that run.");
    for (node, [_, containers]) in &running {
        writer.sample("kubelet_running_containers", &[("container_state", &"running"), ("node", node)], containers);
    }
    text
}

/// The usage of running containers. Their CPU time is the present usage over the time since their start.
pub(super) fn containers(shared: &SimulatorState, wanted: Option<&str>) -> String {
    let mut cpu_text = String::new();
    let mut memory_text = String::new();
    let mut cpu = TextWriter::new(&mut cpu_text);
    let mut memory = TextWriter::new(&mut memory_text);
    cpu.describe(CPU, Kind::Counter, "CPU time of a container in seconds.");
    memory.describe(MEMORY, Kind::Gauge, "Memory of a container in bytes.");
    let core = shared.core.lock();
    let now = shared.clock.now();
    let pods = core.agents.pods().filter(|(_, node)| wanted.is_none_or(|wanted| *node.name == *wanted));
    for (pod, node) in pods.take(MAX_LISTED) {
        let ObjectKey { namespace, name } = pod.object_key();
        for (index, plan) in pod.plan.containers.iter().enumerate() {
            let Some(since) = pod.containers[index].running_since() else { continue };
            let labels: [(&str, &dyn Display); 5] = [
                ("container", &plan.name),
                ("image", &plan.image),
                ("namespace", &namespace),
                ("node", &node.name),
                ("pod", &name),
            ];
            cpu.sample(CPU, &labels, plan.usage.cpu_millis as f64 * now.saturating_sub(since) as f64 / 1e6);
            memory.sample(MEMORY, &labels, pod.usage(index).memory_bytes);
        }
    }
    cpu_text + &memory_text
}
