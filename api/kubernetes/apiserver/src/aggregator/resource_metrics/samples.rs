//! Fetches the usage of nodes and pods from kubelets.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use futures_util::{StreamExt, stream};
use http::Request;
use kelson_tree::Value;
use kelson_wire::clock;
use kelson_wire::kube::full;

use crate::cluster::ClusterState;
use crate::outbound::{Server, kubelet_address};

/// Maximum number of kubelets that are asked at the same time.
const CONCURRENCY: usize = 32;
/// Maximum duration of a kubelet's response.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Usage of a node or container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    /// Billionths of a core.
    pub cpu_nanos: u64,
    /// Working set.
    pub memory_bytes: u64,
}

impl Usage {
    /// `None` if a figure is missing, as for a container that has just started.
    fn parse(value: &Value) -> Option<Usage> {
        let cpu_nanos = value.pointer("/cpu/usageNanoCores")?.as_u64()?;
        Some(Usage { cpu_nanos, memory_bytes: value.pointer("/memory/workingSetBytes")?.as_u64()? })
    }
}

/// Figures of all kubelets.
#[derive(Debug)]
pub(super) struct Samples {
    pub at: SystemTime,
    pub nodes: HashMap<String, Usage>,
    /// Containers with their usage, by namespace and name of the pod.
    pub pods: HashMap<(String, String), Vec<(String, Usage)>>,
}

impl Samples {
    fn new() -> Samples {
        Samples { at: clock::now(), nodes: HashMap::new(), pods: HashMap::new() }
    }

    /// Adds a kubelet's summary. A kubelet that simulates several nodes has their summaries in `nodes`.
    fn add(&mut self, summary: &Value) {
        for one in summary["nodes"].as_array().into_iter().flatten().chain([summary]) {
            let name = one.pointer("/node/nodeName").and_then(Value::as_str);
            if let (Some(name), Some(usage)) = (name, Usage::parse(&one["node"])) {
                self.nodes.insert(name.into(), usage);
            }
            for pod in one["pods"].as_array().into_iter().flatten() {
                let text = |field: &str| pod["podRef"][field].as_str().unwrap_or("").to_string();
                let containers = pod["containers"].as_array().into_iter().flatten();
                let containers: Option<Vec<_>> = containers
                    .map(|container| Some((container["name"].as_str()?.to_string(), Usage::parse(container)?)))
                    .collect();
                // Half of a pod's containers would look like a fall in its usage.
                if let Some(containers) = containers.filter(|containers| !containers.is_empty()) {
                    self.pods.insert((text("namespace"), text("name")), containers);
                }
            }
        }
    }
}

/// One kubelet for each address: simulated nodes share theirs.
fn kubelets(cluster: &ClusterState) -> Vec<Server> {
    let Some(client) = cluster.credentials.kubelet_client() else { return Vec::new() };
    let mut found = HashMap::new();
    for entry in cluster.core.nodes.storage.entries("") {
        let node: Value = entry.parse().unwrap_or_default();
        if let Some((host, port)) = kubelet_address(&node, &cluster.config.kubelet_address_types) {
            found.entry((host.clone(), port)).or_insert_with(|| client.server(entry.name(), host, port));
        }
    }
    found.into_values().collect()
}

/// Asks all kubelets. Those that do not answer are left out.
pub(super) async fn fetch(cluster: &ClusterState) -> Samples {
    cluster.wait_for_kubelets().await;
    let summaries = stream::iter(kubelets(cluster)).map(|kubelet| async move {
        let request = Request::get("/stats/summary?only_cpu_and_memory=true").body(full("")).ok()?;
        match cluster.outbound.fetch(&kubelet, request, TIMEOUT).await {
            Ok(response) if response.status().is_success() => kelson_tree::parse(response.body()).ok(),
            Ok(response) => {
                tracing::debug!(status = %response.status(), "a kubelet has no summary");
                None
            }
            Err(error) => {
                tracing::debug!(%error, "a kubelet does not answer");
                None
            }
        }
    });
    let mut samples = Samples::new();
    let mut summaries = std::pin::pin!(summaries.buffer_unordered(CONCURRENCY));
    while let Some(summary) = summaries.next().await {
        if let Some(summary) = summary {
            samples.add(&summary);
        }
    }
    samples
}

#[cfg(test)]
mod tests {
    use super::*;
    use kelson_tree::json;

    #[test]
    fn summaries_of_one_or_several_nodes_are_read() {
        let usage = |cpu: u64| json!({"usageNanoCores": cpu});
        let memory = json!({"workingSetBytes": 2048});
        let summary = |name: &str, cpu: u64| {
            let container = json!({"name": "c", "cpu": usage(cpu), "memory": memory});
            json!({
                "node": {"nodeName": name, "cpu": usage(cpu), "memory": memory},
                "pods": [{"podRef": {"namespace": "n", "name": name}, "containers": [container]},
                    {"podRef": {"namespace": "n", "name": "new"}, "containers": [{"name": "c"}]}],
            })
        };
        let mut samples = Samples::new();
        samples.add(&summary("a", 5));
        samples.add(&json!({"nodes": [summary("b", 6), summary("c", 7)]}));
        assert_eq!(samples.nodes["c"], Usage { cpu_nanos: 7, memory_bytes: 2048 });
        assert_eq!((samples.nodes.len(), samples.pods.len()), (3, 3));
    }
}
