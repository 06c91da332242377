//! `metrics.k8s.io`: the usage of nodes and pods, for `kubectl top` and HorizontalPodAutoscalers.
//!
//! The figures are those of the kubelets' `/stats/summary`. They are fetched when a client asks, and kept for some
//! seconds.

mod samples;

use std::sync::Arc;
use std::time::Duration;

use http::Response;
use kelson_tree::{Value, json};
use kelson_wire::clock::Instant;
use kelson_wire::kube::{Body, timestamp};

use super::{AggregatedApi, ApiBackend};
use crate::cache::Entry;
use crate::cluster::ClusterState;
use crate::registry::Served;
use crate::request::info::RequestInfo;
use crate::request::selector::Selector;
use crate::status::{ApiResult, StatusError, json as respond};
use samples::{Samples, Usage};

/// Group and version.
pub(super) const API: (&str, &str) = ("metrics.k8s.io", "v1beta1");
/// Time for which fetched figures are used.
const FRESH: Duration = Duration::from_secs(10);

/// The latest figures.
#[derive(Default)]
pub(super) struct ResourceMetrics(tokio::sync::Mutex<Option<(Instant, Arc<Samples>)>>);

impl ResourceMetrics {
    /// Fetches the figures if they are old. Concurrent requests wait for the same ones.
    async fn current(&self, cluster: &ClusterState) -> Arc<Samples> {
        let mut latest = self.0.lock().await;
        if let Some((_, samples)) = latest.as_ref().filter(|(at, _)| at.elapsed() < FRESH) {
            return samples.clone();
        }
        let samples = Arc::new(samples::fetch(cluster).await);
        *latest = Some((Instant::now(), samples.clone()));
        samples
    }
}

/// The `resources` of the APIResourceList.
fn resources() -> Value {
    let resource = |name: &str, namespaced: bool, kind: &str| json!({"name": name, "singularName": "", "namespaced": namespaced, "kind": kind, "verbs": ["get", "list"]});
    json!([resource("nodes", false, "NodeMetrics"), resource("pods", true, "PodMetrics")])
}

/// The API in the list of aggregated ones.
pub(super) fn api() -> AggregatedApi {
    AggregatedApi {
        name: format!("{}.{}", API.1, API.0),
        group: API.0.into(),
        version: API.1.into(),
        priorities: (100, 100),
        backend: ApiBackend::ResourceMetrics,
        is_available: true,
        resources: super::resources::of_list(&resources(), API.0, API.1).map(Arc::from),
        document: None,
    }
}

fn usage(usage: Usage) -> Value {
    json!({"cpu": format!("{}n", usage.cpu_nanos), "memory": format!("{}Ki", usage.memory_bytes >> 10)})
}

/// What a path asks for.
struct Wanted<'a> {
    kind: &'static str,
    served: &'a Arc<Served>,
    namespace: &'a str,
    /// Empty for a list.
    name: &'a str,
}

/// Answers a request for `/apis/metrics.k8s.io/v1beta1/…`.
pub(super) async fn answer(
    cluster: &ClusterState,
    metrics: &ResourceMetrics,
    info: &RequestInfo<'_>,
) -> ApiResult<Response<Body>> {
    if !matches!(info.verb, "get" | "head" | "list") {
        return Err(StatusError::method_not_allowed());
    }
    let Some(path) = info.resource else {
        return Ok(respond(json!({
            "kind": "APIResourceList", "apiVersion": "v1", "groupVersion": format!("{}/{}", API.0, API.1),
            "resources": resources(),
        })));
    };
    let (kind, served) = match (path.resource, path.subresource) {
        ("nodes", "") if !path.is_in_namespace => ("NodeMetrics", &cluster.core.nodes),
        ("pods", "") if path.is_in_namespace || path.name.is_empty() => ("PodMetrics", &cluster.core.pods),
        _ => return Err(StatusError::no_such_path()),
    };
    let wanted = Wanted { kind, served, namespace: path.namespace, name: path.name };
    let samples = metrics.current(cluster).await;
    if !wanted.name.is_empty() {
        let entry = served.storage.entry(wanted.namespace, wanted.name);
        let mut item = entry.and_then(|entry| item(&wanted, &samples, &entry)).ok_or_else(|| not_found(&wanted))?;
        item["kind"] = kind.into();
        item["apiVersion"] = format!("{}/{}", API.0, API.1).into();
        return Ok(respond(item));
    }
    let selector = Selector::of(wanted.served, &info.query)?;
    let mut items = Vec::new();
    for entry in &served.storage.entries(wanted.namespace) {
        if selector.matches(wanted.served, entry)? {
            items.extend(item(&wanted, &samples, entry));
        }
    }
    Ok(respond(json!({
        "kind": format!("{}List", wanted.kind), "apiVersion": format!("{}/{}", API.0, API.1), "metadata": {},
        "items": items,
    })))
}

fn not_found(wanted: &Wanted<'_>) -> StatusError {
    let plural = &wanted.served.resource.plural;
    let name = match wanted.namespace {
        "" => wanted.name.to_string(),
        namespace => format!("{namespace}/{}", wanted.name),
    };
    let message = format!("{plural}.{} {name:?} not found", API.0);
    StatusError::new(http::StatusCode::NOT_FOUND, "NotFound", message)
}

/// The metrics of one object, as an item of a list. `None` if its kubelet reports none.
fn item(wanted: &Wanted<'_>, samples: &Samples, entry: &Entry) -> Option<Value> {
    let labels: Value = serde_json::from_slice(&entry.labels()).unwrap_or_default();
    let mut metadata = json!({"name": entry.name(), "creationTimestamp": timestamp::format(samples.at)});
    if labels.is_object() {
        metadata["labels"] = labels;
    }
    let mut item = json!({"timestamp": timestamp::format(samples.at), "window": "10s"});
    if wanted.kind == "NodeMetrics" {
        item["usage"] = usage(*samples.nodes.get(entry.name())?);
    } else {
        metadata["namespace"] = entry.namespace().into();
        let containers = samples.pods.get(&(entry.namespace().to_string(), entry.name().to_string()))?;
        let containers = containers.iter().map(|(name, sample)| json!({"name": name, "usage": usage(*sample)}));
        item["containers"] = containers.collect();
    }
    item["metadata"] = metadata;
    Some(item)
}
