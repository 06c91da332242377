//! The egress selector: proxies through which the API server reaches the cluster and the control plane.

mod http_connect;
mod konnectivity;
mod proxy_variables;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::config_file;
use http_connect::{ConnectProxy, TcpTransport};
pub use proxy_variables::ProxyVariables;

const VERSIONS: [&str; 3] =
    ["apiserver.k8s.io/v1beta1", "apiserver.k8s.io/v1alpha1", "apiserver.config.k8s.io/v1beta1"];

/// A kind of destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Network {
    /// Webhooks with a URL or a kubeconfig.
    ControlPlane,
    /// Kubelets, pods and Services.
    Cluster,
}

impl Network {
    pub fn name(self) -> &'static str {
        match self {
            Network::ControlPlane => "controlplane",
            Network::Cluster => "cluster",
        }
    }

    pub fn parse(name: &str) -> Option<Network> {
        [Network::ControlPlane, Network::Cluster].into_iter().find(|network| network.name() == name)
    }
}

tokio::task_local! {
    static ROUTING: Routing;
}

/// How an API server reaches other servers, in addition to its egress selector.
#[derive(Clone, Default)]
#[non_exhaustive]
pub enum Routing {
    #[default]
    Direct,
    /// Servers that have a URL are reached through these proxies.
    Proxied(Arc<ProxyVariables>),
    /// Every connection fails before a name is resolved.
    Isolated,
}

impl Routing {
    /// Runs `start`. An API server that it starts keeps this routing for its whole life.
    pub async fn scope<F: Future>(self, start: F) -> F::Output {
        ROUTING.scope(self, start).await
    }

    /// The routing of the enclosing [`Routing::scope`].
    pub fn current() -> Routing {
        ROUTING.try_with(Routing::clone).unwrap_or_default()
    }
}

/// Bytes in both directions.
pub trait Tunnel: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Tunnel for T {}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct EgressFile {
    egress_selections: Vec<Selection>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Selection {
    name: String,
    connection: Connection,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Connection {
    proxy_protocol: String,
    transport: Transport,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Transport {
    tcp: Option<TcpTransport>,
    uds: Option<UnixTransport>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct UnixTransport {
    uds_name: String,
}

/// A server that opens connections for the API server.
pub struct Proxy(Protocol);

enum Protocol {
    HttpConnect(ConnectProxy),
    /// With the socket of a Konnectivity server.
    Grpc(String),
}

impl Proxy {
    /// Opens a connection to `HOST:PORT`. The proxy resolves the name.
    ///
    /// # Errors
    /// If the proxy cannot be reached, or refuses.
    pub async fn dial(&self, address: &str) -> Result<Box<dyn Tunnel>, String> {
        match &self.0 {
            Protocol::HttpConnect(proxy) => proxy.dial(address).await,
            Protocol::Grpc(socket) => konnectivity::dial(socket, address).await,
        }
    }
}

/// The networks that an EgressSelectorConfiguration names, each with its proxy if it has one.
#[derive(Clone, Default)]
pub struct EgressSelector(Vec<(Network, Option<Arc<Proxy>>)>);

impl EgressSelector {
    /// # Errors
    /// The first mistake of the file, or a certificate that cannot be read.
    pub fn parse(text: &str) -> Result<EgressSelector, String> {
        let file: EgressFile = config_file::decode(text, "EgressSelectorConfiguration", &VERSIONS)?;
        let mut selector = EgressSelector::default();
        let mut seen = BTreeSet::new();
        for Selection { name, connection } in file.egress_selections {
            let name = name.to_lowercase();
            let proxy = connection.proxy().map_err(|why| format!("egress selection {name:?}: {why}"))?;
            match Network::parse(&name) {
                _ if !seen.insert(name.clone()) => {
                    return Err(format!("service.connection: Duplicate value: {name:?}"));
                }
                Some(network) => selector.0.push((network, proxy.map(|protocol| Arc::new(Proxy(protocol))))),
                None if name == "etcd" && proxy.is_none() => {}
                None if name == "etcd" => return Err("a proxy for etcd is not supported: use Direct".into()),
                None => {
                    let supported = r#"supported values: "cluster", "controlplane", "etcd""#;
                    return Err(format!("service.connection: Unsupported value: {name:?}: {supported}"));
                }
            }
        }
        Ok(selector)
    }

    pub fn networks(&self) -> Vec<Network> {
        self.0.iter().map(|(network, _)| *network).collect()
    }

    /// `None` if connections are direct.
    pub fn proxy(&self, network: Network) -> Option<&Proxy> {
        self.0.iter().find(|(named, _)| *named == network)?.1.as_deref()
    }
}

impl Connection {
    fn proxy(self) -> Result<Option<Protocol>, String> {
        let socket = self.transport.uds.map(|uds| uds.uds_name);
        Ok(Some(match (self.proxy_protocol.as_str(), self.transport.tcp, socket) {
            ("Direct", None, None) => return Ok(None),
            ("Direct", ..) => return Err("config must be absent for direct connect".into()),
            (_, Some(_), Some(_)) => return Err("TCP and UDS cannot both be set".into()),
            (_, _, Some(socket)) if socket.is_empty() => {
                return Err("udsName must be present for UDS connections".into());
            }
            ("HTTPConnect", Some(tcp), _) => Protocol::HttpConnect(ConnectProxy::over_tcp(&tcp)?),
            ("HTTPConnect", _, Some(socket)) => Protocol::HttpConnect(ConnectProxy::Unix(socket)),
            ("HTTPConnect", ..) => return Err("One of TCP or UDS must be set".into()),
            ("GRPC", _, Some(socket)) => Protocol::Grpc(socket),
            ("GRPC", ..) => return Err("UDS must be set with GRPC".into()),
            (other, ..) => {
                return Err(format!(
                    r#"Unsupported value: {other:?}: supported values: "Direct", "HTTPConnect", "GRPC""#
                ));
            }
        }))
    }
}

#[cfg(test)]
mod tests;
