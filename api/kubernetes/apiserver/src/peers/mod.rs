//! The proxy between the API servers of one cluster (KEP-4020).
//!
//! During an upgrade they serve different built-in resources. Without the proxy a client would get 404 for objects that
//! exist, and the garbage collector would delete their dependents.

mod discovery;
mod endpoints;
mod tracker;

use std::net::SocketAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;
use http::{HeaderName, HeaderValue};
use kelson_generic::egress::Network;
use kelson_generic::metrics::Metric;
use kelson_kinds::features::Feature;

use crate::aggregator::{self, ForwardedRequest};
use crate::cluster::{ClusterState, identity};
use crate::outbound::{Address, Server, Trust};
use crate::registry::Catalog;
use crate::request::path::ResourcePath;
use crate::request::route::Route;
use crate::status::{Answer, StatusError};
use crate::{Config, Error, GatewayOptions};
pub(crate) use discovery::merge;
pub(crate) use endpoints::{announce, withdraw};
pub(crate) use tracker::PeerTracker;

/// Marks a request that a peer has passed on, so that it is not passed on again.
const PROXIED: HeaderName = HeaderName::from_static("x-kubernetes-peer-proxied");
/// The name that the certificate of every API server has.
const SERVER_NAME: &str = "kubernetes.default.svc";

static REROUTED: Metric = Metric::counter(
    "apiserver_rerouted_request_total",
    &["code", "group", "resource", "version"],
    "Requests that were passed on to another API server, because this one does not serve their resource.",
);

/// Another API server.
#[derive(Clone, PartialEq)]
pub(crate) struct Peer {
    /// `None` for a short time after it has left.
    address: Option<SocketAddr>,
    /// Its built-in groups, including the core group.
    groups: Arc<Vec<discovery::PeerGroup>>,
}

/// What this server knows about the others, and they about it.
pub(crate) struct Peers {
    /// Name and address under which this server announces itself, if it does.
    own: Option<(String, SocketAddr)>,
    /// `None` if no requests are passed on.
    ca: Option<Bytes>,
    /// Replaced only if it changes.
    known: ArcSwap<Vec<Peer>>,
}

impl Peers {
    /// # Errors
    /// If there is a CA of peers, but it is unusable or the proxy has no client certificate.
    pub fn new(config: &Config, options: &GatewayOptions) -> Result<Peers, Error> {
        if let Some(ca) = &options.peer_ca {
            crate::pki::tls::verifier(ca).map_err(|error| Error::Configuration(format!("--peer-ca-file: {error}")))?;
            if config.proxy_client.is_none() {
                let needed = "--proxy-client-cert-file and --proxy-client-key-file";
                return Err(Error::Configuration(format!("--peer-ca-file needs {needed}")));
            }
        }
        let is_enabled = config.features.enabled(Feature::UnknownVersionInteroperabilityProxy);
        let is_wanted = config.identity_host.is_some() || options.peer_ca.is_some() || options.peer_address.is_some();
        let own = (identity::server_id(config), options.peer_address.unwrap_or(config.advertise));
        Ok(Peers {
            own: (is_enabled && is_wanted).then_some(own),
            ca: options.peer_ca.clone().filter(|_| is_enabled).map(Bytes::from),
            known: ArcSwap::default(),
        })
    }

    pub fn known(&self) -> Arc<Vec<Peer>> {
        self.known.load_full()
    }

    fn server(&self, cluster: &ClusterState, address: SocketAddr) -> Option<Server> {
        let host = address.ip().to_string();
        let network = Some(Network::ControlPlane);
        Some(Server {
            address: Address::Url { host, port: address.port(), server_name: SERVER_NAME.into(), network },
            trust: Trust::Bundle(self.ca.clone()?),
            identity: cluster.credentials.proxy_client().map(Arc::new),
            // Upgraded requests need HTTP/1.1.
            http2: false,
        })
    }

    /// A random peer that has the resource. One that has left is the last choice.
    fn choose(&self, path: &ResourcePath<'_>) -> Option<Peer> {
        let known = self.known.load();
        let able = known.iter().filter(|peer| discovery::has_resource(&peer.groups, path));
        able.max_by_key(|peer| (peer.address.is_some(), rand::random::<u32>())).cloned()
    }

    /// Passes a request on if only peers serve its resource. Otherwise returns `None`.
    pub async fn forward(
        &self,
        cluster: &ClusterState,
        catalog: &Catalog,
        request: ForwardedRequest<'_>,
    ) -> Option<Answer> {
        let info = request.info;
        // The peer must find the resource in the path that was authorized.
        let path = info.resource.filter(|_| matches!(info.route, Route::Unknown) && info.is_clean())?;
        let is_served = catalog.find(path.group, path.version, path.resource).is_some_and(|own| !own.is_disabled);
        if is_served || request.parts.headers.get(PROXIED).is_some_and(|value| value == "true") {
            return None;
        }
        let Some(address) = self.choose(&path)?.address else {
            let message = "Error getting ip and port info of the remote server while proxying";
            return Some(Err(StatusError::unavailable(message.into())));
        };
        let server = self.server(cluster, address)?;
        let marker = Some((PROXIED, HeaderValue::from_static("true")));
        let answer = aggregator::forward_to(cluster, &server, request, marker).await;
        let code = answer.as_ref().map_or_else(StatusError::code, http::Response::status);
        cluster.registry.increment(&REROUTED, &[code.as_str(), path.group, path.resource, path.version]);
        Some(answer)
    }
}
