//! Metrics of a simulator.

use kelson_common::prometheus::{Kind, TextWriter};

use super::shared::SimulatorState;

/// Returns metrics in the Prometheus text format.
pub(crate) fn render(shared: &SimulatorState) -> String {
    let core = shared.core.lock();
    let dropped_events = core.agents.runtime.events.dropped;
    let counts = &core.agents.counts;
    let mut out = String::new();
    let mut metrics = TextWriter::new(&mut out);
    metrics.gauge("nodesim_nodes", "VMs that exist.", core.agents.names.len());
    metrics.gauge("nodesim_nodes_registered", "VMs whose Node object exists.", counts.registered);
    metrics.gauge("nodesim_nodes_ready", "Nodes that the API shows as Ready.", counts.ready);
    metrics.gauge("nodesim_pods_running", "Pods that run.", counts.pods_running);
    metrics.counter("nodesim_api_calls_total", "API calls made.", counts.calls);
    metrics.counter("nodesim_api_retries_total", "API calls that are tried again.", counts.retries);
    metrics.counter("nodesim_api_refused_total", "API calls that the server refused for good.", counts.rejected_calls);
    metrics.counter("nodesim_lease_renewals_total", "Lease renewals sent.", counts.renewals);
    metrics.counter("nodesim_pod_status_writes_total", "Pod statuses written.", counts.status_writes);
    metrics.counter("nodesim_events_dropped_total", "Events that exceeded the rate.", dropped_events);
    metrics.describe("nodesim_pods_refused_total", Kind::Counter, "Pods that their node refused.");
    for (reason, count) in &counts.rejections {
        metrics.sample("nodesim_pods_refused_total", &[("reason", reason)], count);
    }
    metrics.gauge("nodesim_api_backlog", "Calls that wait.", core.agents.backlog());
    kelson_wire::kube::write_undecodable_objects(&mut out);
    kelson_wire::panics::write_metric(&mut out);
    out
}
