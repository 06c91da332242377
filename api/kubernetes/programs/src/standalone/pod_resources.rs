//! `/metrics/resources` of kube-scheduler: the requests and limits of each pod.
//!
//! The scheduler keeps no limits, so a scrape lists the pods.

use kelson_common::prometheus::{self, Kind, Labels, TextWriter};
use kelson_objects::Object;
use kelson_objects::core::Pod;
use kelson_wire::kube::quota::{self, ResourceList};
use kelson_wire::kube::{ApiError, Client, Gvr, ListParams};
use serde_json::Value;

pub(super) const PATH: &str = "/metrics/resources";
const LIMIT: &str = "kube_pod_resource_limit";
const REQUEST: &str = "kube_pod_resource_request";
/// Pods that are in memory at a time.
const PAGE_SIZE: usize = 500;

pub(super) async fn page(client: &Client) -> Result<String, ApiError> {
    let (mut limits, mut requests) = (String::new(), String::new());
    TextWriter::new(&mut limits).describe(LIMIT, Kind::Gauge, "Limit of a pod for a resource.");
    TextWriter::new(&mut requests).describe(REQUEST, Kind::Gauge, "Request of a pod for a resource.");
    let mut params = ListParams { limit: PAGE_SIZE, ..ListParams::default() };
    // kube-scheduler does not see finished pods.
    params.field_selector = "status.phase!=Succeeded,status.phase!=Failed".into();
    loop {
        let list = client.list::<Value>(&Gvr::PODS, "", &params).await?;
        for pod in &list.items {
            write_samples(&mut limits, LIMIT, Pod::of(pod), &quota::pod_limits(pod));
            write_samples(&mut requests, REQUEST, Pod::of(pod), &quota::pod_requests(pod));
        }
        if list.metadata.continue_token.is_empty() {
            limits.push_str(&requests);
            return Ok(limits);
        }
        params.continue_token = list.metadata.continue_token;
    }
}

fn write_samples(text: &mut String, metric: &str, pod: &Pod, amounts: &ResourceList) {
    let (metadata, spec) = (pod.metadata(), pod.spec());
    let priority = spec.priority().map(|priority| priority.to_string()).unwrap_or_default();
    for (resource, amount) in amounts.iter().filter(|(_, amount)| !amount.is_zero()) {
        let labels: Labels = &[
            ("namespace", &metadata.namespace()),
            ("node", &spec.node_name()),
            ("pod", &metadata.name()),
            ("priority", &priority),
            ("resource", resource),
            ("scheduler", &spec.scheduler_name()),
            ("unit", &unit(resource)),
        ];
        TextWriter::new(text).sample(metric, labels, prometheus::number(amount.approximate()));
    }
}

fn unit(resource: &str) -> &'static str {
    match resource {
        "cpu" => "cores",
        "memory" | "storage" | "ephemeral-storage" => "bytes",
        _ if resource.starts_with("hugepages-") => "bytes",
        _ if resource.starts_with("attachable-volumes-") => "integer",
        _ => "",
    }
}
