//! A group version that another server, or the resource metrics of this one, serves.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_tree::Value;

use super::resources::DiscoveredResource;
use crate::object::{list_at, text_at};
use crate::openapi::Content;
use crate::outbound::{Address, Destination, Outbound, Server, Trust};
use crate::pki::Identity;

/// What serves a group version that is not in the catalog.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ApiBackend {
    /// Another API server.
    Server(Server),
    /// `metrics.k8s.io` of this server.
    ResourceMetrics,
    /// A pod that is only simulated. `why` has cause and remedy.
    Simulated { why: String, is_skipped: bool },
}

/// A group version that is not in the catalog.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AggregatedApi {
    /// Name of its APIService.
    pub name: String,
    pub group: String,
    pub version: String,
    /// Priorities of group and version in discovery.
    pub priorities: (i64, i64),
    pub backend: ApiBackend,
    pub is_available: bool,
    /// Its resources for aggregated discovery. `None` while they are not known.
    pub resources: Option<Arc<[DiscoveredResource]>>,
    /// What its server's OpenAPI document says about it.
    pub document: Option<Arc<RemoteDocument>>,
}

impl AggregatedApi {
    /// Whether requests go to another server.
    pub fn is_remote(&self) -> bool {
        self.backend != ApiBackend::ResourceMetrics
    }

    /// Whether discovery leaves it out, so that clients and the deletion of namespaces do not wait for it.
    pub(super) fn is_skipped(&self) -> bool {
        matches!(self.backend, ApiBackend::Simulated { is_skipped: true, .. })
    }

    /// This API with the backend that its requests have at present.
    pub(super) async fn routed(self, outbound: &Outbound) -> AggregatedApi {
        let ApiBackend::Server(server) = &self.backend else { return self };
        let backend = match outbound.destination(server).await {
            Destination::Usual => return self,
            Destination::Process(server) => ApiBackend::Server(server),
            Destination::Skipped(why) => ApiBackend::Simulated { why, is_skipped: true },
            Destination::Refused(why) => ApiBackend::Simulated { why, is_skipped: false },
        };
        AggregatedApi { backend, ..self }
    }

    /// Whether a local process serves it.
    pub(super) fn is_played(&self) -> bool {
        matches!(self.backend, ApiBackend::Server(Server { address: Address::Endpoint { .. }, .. }))
    }

    /// The API of an APIService that names a Service. `None` for local ones.
    pub(super) fn of(service: &Value, identity: Option<&Arc<Identity>>) -> Option<AggregatedApi> {
        let text = |pointer: &str| text_at(service, pointer).to_string();
        let number = |pointer: &str| service.pointer(pointer).and_then(Value::as_i64).unwrap_or(0);
        service.pointer("/spec/service").filter(|reference| reference.is_object())?;
        let bundle = STANDARD.decode(text("/spec/caBundle")).unwrap_or_default();
        let trust = match service.pointer("/spec/insecureSkipTLSVerify") {
            Some(Value::Bool(true)) => Trust::Any,
            _ if bundle.is_empty() => Trust::System,
            _ => Trust::Bundle(bundle.into()),
        };
        let port = u16::try_from(number("/spec/service/port")).ok().filter(|port| *port > 0).unwrap_or(443);
        let address =
            Address::Service { namespace: text("/spec/service/namespace"), name: text("/spec/service/name"), port };
        Some(AggregatedApi {
            name: text("/metadata/name"),
            group: text("/spec/group"),
            version: text("/spec/version"),
            priorities: (number("/spec/groupPriorityMinimum"), number("/spec/versionPriority")),
            // One connection for each upgraded request, and no stream limits for many watches.
            backend: ApiBackend::Server(Server { address, trust, identity: identity.cloned(), http2: false }),
            is_available: is_available(service),
            resources: None,
            document: None,
        })
    }
}

/// Whether the condition `Available` is true.
pub(super) fn is_available(service: &Value) -> bool {
    let conditions = list_at(service, "/status/conditions");
    conditions.iter().any(|condition| condition["type"] == "Available" && condition["status"] == "True")
}

/// What another server's document of version 2 says about one API.
#[derive(Debug)]
pub(crate) struct RemoteDocument {
    /// The server's ETag, empty if it has none.
    pub(super) etag: String,
    /// Changes with the document.
    pub tag: String,
    pub content: Arc<Content>,
}

impl PartialEq for RemoteDocument {
    fn eq(&self, other: &RemoteDocument) -> bool {
        self.tag == other.tag
    }
}
