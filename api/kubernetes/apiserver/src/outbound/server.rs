//! What a connection needs to know about a server.

use std::sync::Arc;

use bytes::Bytes;
use kelson_generic::egress::Network;

use crate::pki::Identity;

/// Where a server is.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Address {
    /// A host name or IP address in the cluster (IPv6 without brackets), and a port.
    Host(String, u16),
    /// The same from a URL. `server_name` is for its certificate, unless it is empty. `network` selects the proxy.
    Url { host: String, port: u16, server_name: String, network: Option<Network> },
    /// A ready endpoint of a Service, chosen for each connection.
    Service { namespace: String, name: String, port: u16 },
    /// One pod of the Service with this host name and port.
    Endpoint { host: String, port: u16, pod: Box<Address> },
    /// A port of a pod, reached through its node's kubelet.
    Pod { kubelet: Box<Server>, namespace: String, name: String, port: u16 },
}

/// Which certificates are accepted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Trust {
    /// No TLS.
    Plain,
    /// Any certificate. Upstream uses this for pods and Services behind the `proxy` subresource.
    Any,
    /// Certificates of the operating system's CAs.
    System,
    /// Certificates of these CAs, and these certificates themselves; PEM.
    Bundle(Bytes),
    /// Certificates of this CA (PEM) with the node's common name or the server's name.
    Kubelet { authority: Bytes, node: String },
    /// Like `Kubelet`, if the common name is that of any node. Other servers of the cluster have the same CA.
    Node { authority: Bytes, node: String },
}

/// A server with the credentials for it. Equal values share their connections.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Server {
    pub address: Address,
    pub trust: Trust,
    /// Client certificate that is presented on request.
    pub identity: Option<Arc<Identity>>,
    /// Whether HTTP/2 is offered. Not for Services: one connection would bind all requests to one endpoint.
    pub http2: bool,
}

impl Server {
    /// Name that the certificate must have.
    pub fn name(&self) -> String {
        match &self.address {
            Address::Url { server_name, .. } if !server_name.is_empty() => server_name.clone(),
            Address::Host(host, _) | Address::Url { host, .. } | Address::Endpoint { host, .. } => host.clone(),
            Address::Service { namespace, name, .. } => format!("{name}.{namespace}.svc"),
            Address::Pod { namespace, name, .. } => format!("{name}.{namespace}.pod"),
        }
    }

    /// The `Host` header: always with the port for Services, otherwise only if it is not the scheme's own.
    pub fn authority(&self) -> String {
        let name = if let Address::Url { host, .. } = &self.address { host.clone() } else { self.name() };
        let name = if name.contains(':') { format!("[{name}]") } else { name };
        let usual = if self.trust == Trust::Plain { 80 } else { 443 };
        match self.address {
            Address::Host(_, port) | Address::Url { port, .. } if port == usual => name,
            Address::Host(_, port)
            | Address::Url { port, .. }
            | Address::Service { port, .. }
            | Address::Endpoint { port, .. }
            | Address::Pod { port, .. } => {
                format!("{name}:{port}")
            }
        }
    }

    /// The URL of a path with its query.
    pub fn url(&self, uri: &http::Uri) -> String {
        let scheme = if self.trust == Trust::Plain { "http" } else { "https" };
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        format!("{scheme}://{}{path}", self.authority())
    }
}
