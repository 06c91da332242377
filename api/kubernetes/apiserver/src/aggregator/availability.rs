//! Checks whether the Services behind APIServices answer.

use std::sync::Arc;
use std::time::Duration;

use http::Request;
use http::request::Builder;
use kelson_tree::Value;
use kelson_wire::kube::full;
use kelson_wire::url::format_url;

use super::api::RemoteDocument;
use super::resources::{self, DiscoveredResource};
use super::{AggregatedApi, Aggregator, ApiBackend, openapi};
use crate::cluster::ClusterState;
use crate::object::list_at;
use crate::outbound::{Address, Server};

/// Maximum duration of a discovery request.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// The media types of aggregated discovery.
const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,\
                          application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList";

/// Result of a check.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Check {
    pub is_available: bool,
    /// Reason and message of the condition.
    pub reason: &'static str,
    pub message: String,
    /// `None` if discovery has failed.
    pub resources: Option<Arc<[DiscoveredResource]>>,
    pub document: Option<Arc<RemoteDocument>>,
}

fn refuse(reason: &'static str, message: String) -> Check {
    Check { is_available: false, reason, message, resources: None, document: None }
}

/// Checks the Service, its endpoints, and the discovery document of the API.
pub(super) async fn check(cluster: &ClusterState, aggregator: &Aggregator, api: &AggregatedApi) -> Check {
    let server = match &api.backend {
        ApiBackend::Server(server) => server,
        ApiBackend::ResourceMetrics => return refuse("ServiceNotFound", "there is no service".into()),
        ApiBackend::Simulated { why, is_skipped } => {
            return Check { is_available: *is_skipped, ..refuse("Simulated", format!("the API is not served: {why}")) };
        }
    };
    if let Address::Service { namespace, name, port } = &server.address
        && let Err(refused) = check_service(cluster, namespace, name, *port)
    {
        return refused;
    }
    match discover(cluster, api, server).await {
        Ok(listed) => {
            let resources = resources_of(cluster, api, server, &listed).await.map(Arc::from);
            let apis = aggregator.apis();
            let known = apis.iter().find(|known| known.name == api.name && known.backend == api.backend);
            let document = known.and_then(|known| known.document.clone());
            let document = openapi::fetch(cluster, api, server, document).await;
            Check { is_available: true, reason: "Passed", message: "all checks passed".into(), resources, document }
        }
        // The server answers, and may have aggregated discovery although it refuses the older document.
        Err(Failure::Status(message)) => {
            let resources = resources_of(cluster, api, server, &Value::Null).await.map(Arc::from);
            Check { resources, ..refuse("FailedDiscoveryCheck", message) }
        }
        Err(Failure::NoResponse(message)) => refuse("FailedDiscoveryCheck", message),
    }
}

fn check_service(cluster: &ClusterState, namespace: &str, name: &str, port: u16) -> Result<(), Check> {
    let place = format!("service/{name} in {namespace:?}");
    let service = cluster.core.services.storage.object(namespace, name);
    let service = service.ok_or_else(|| refuse("ServiceNotFound", format!("{place} is not present")))?;
    if service.pointer("/spec/type").and_then(Value::as_str).unwrap_or("ClusterIP") != "ClusterIP" {
        return Ok(());
    }
    let Some(found) = list_at(&service, "/spec/ports").iter().find(|entry| entry["port"] == port) else {
        return Err(refuse("ServicePortError", format!("{place} is not listening on port {port}")));
    };
    let port_name = found["name"].as_str().unwrap_or("");
    cluster.outbound.services.resolve(namespace, name, port).map(drop).map_err(|_| {
        let message = format!("endpointslices for {place} have no addresses with port name {port_name:?}");
        refuse("MissingEndpoints", message)
    })
}

/// Why a server has not sent its APIResourceList, with the message of the condition.
enum Failure {
    NoResponse(String),
    Status(String),
}

/// Requests the APIResourceList, which every API server has.
async fn discover(cluster: &ClusterState, api: &AggregatedApi, server: &Server) -> Result<Value, Failure> {
    let path = format_url!("/apis/{}/{}", api.group, api.version);
    let request = discovery_request(&path).body(full("")).map_err(|error| Failure::NoResponse(error.to_string()))?;
    let url = server.url(&path.parse().unwrap_or_default());
    let response = cluster.outbound.fetch(server, request, CHECK_TIMEOUT).await;
    let response =
        response.map_err(|error| Failure::NoResponse(format!("failing or missing response from {url}: {error}")))?;
    if !response.status().is_success() {
        let status = response.status().as_u16();
        let message = format!("failing or missing response from {url}: bad status from {url}: {status}");
        return Err(Failure::Status(message));
    }
    Ok(serde_json::from_slice(response.body()).unwrap_or_default())
}

fn discovery_request(path: &str) -> Builder {
    // This identity may read discovery everywhere.
    Request::get(path).header("x-remote-user", "system:kube-aggregator").header("x-remote-group", "system:masters")
}

/// The resources in the server's aggregated discovery. If it has none, those in its APIResourceList `listed`.
async fn resources_of(
    cluster: &ClusterState,
    api: &AggregatedApi,
    server: &Server,
    listed: &Value,
) -> Option<Vec<DiscoveredResource>> {
    let request = discovery_request("/apis").header("accept", AGGREGATED).body(full("")).ok()?;
    let response = cluster.outbound.fetch(server, request, CHECK_TIMEOUT).await.ok()?;
    let document: Value = serde_json::from_slice(response.body()).unwrap_or_default();
    if response.status().is_success() && document["kind"] == "APIGroupDiscoveryList" {
        return resources::of_aggregated(&document, &api.group, &api.version);
    }
    resources::of_list(listed.as_object()?.get("resources").unwrap_or(&Value::Null), &api.group, &api.version)
}
