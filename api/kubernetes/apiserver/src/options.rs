//! Settings of a gateway beyond those of [`Config`](crate::Config).

use std::net::SocketAddr;
use std::sync::Arc;

use kelson_generic::config_file::ConfigFile;

use crate::interceptor::Interceptor;

/// The optional parts of a gateway. By default it has none of them.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct GatewayOptions {
    pub interceptor: Option<Arc<dyn Interceptor>>,
    /// A TracingConfiguration. It is never followed.
    pub tracing: Option<ConfigFile>,
    /// CA of the other API servers of the cluster, PEM. With it, a request for a resource that only they serve is
    /// passed on to one of them, with [`Config::proxy_client`](crate::Config::proxy_client).
    pub peer_ca: Option<String>,
    /// Where the other API servers reach this one, if not at [`Config::advertise`](crate::Config::advertise).
    pub peer_address: Option<SocketAddr>,
}
