//! Where the cluster is, and which of its members is asked.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::Uri;
use http::uri::Scheme;
use kelson_common::tls::{TlsError, Verifier, client_config, load_certificate};
use rustls::pki_types::ServerName;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tower::{BoxError, ServiceExt};

use super::grpc::GrpcChannel;
use crate::http2::connection::client::ClientPool;
use crate::http2::connection::{ConnectionError, Settings, Socket};
use crate::store::StoreError;
use crate::tls_connector::{TlsConnector, tcp_connector};

const SETTINGS: Settings = Settings {
    // Lists of many megabytes must not wait for window updates.
    stream_window: 8 << 20,
    connection_window: 32 << 20,
    max_streams: 100,
    max_header_list: 256 << 10,
    // A peer that vanished without a word ends its watches.
    ping_interval: Duration::from_secs(10),
    ping_timeout: Duration::from_secs(5),
    idle_timeout: None,
};

/// How to reach an etcd cluster.
#[derive(Clone, Debug)]
pub struct RemoteOptions {
    /// `http://host:port` or `https://host:port`, one or more; tried in turn.
    pub endpoints: Vec<String>,
    /// Needed for `https://`.
    pub tls: Option<ClientTls>,
    /// Bound on the making of a connection.
    pub connect_timeout: Duration,
    /// Bound on each request and each page of a list.
    pub request_timeout: Duration,
}

impl RemoteOptions {
    /// Options with the usual timeouts (2 s to connect, 10 s a request) and without TLS.
    pub fn new(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            tls: None,
            connect_timeout: Duration::from_secs(2),
            request_timeout: Duration::from_secs(10),
        }
    }
}

/// Trust and identity for `https://` endpoints, all in PEM.
#[derive(Clone, Debug, Default)]
pub struct ClientTls {
    /// Certificates of the authorities that the server's certificate may come from.
    pub ca: Vec<u8>,
    /// Our certificate chain and its private key, where the server asks for one.
    pub identity: Option<(Vec<u8>, Vec<u8>)>,
    /// Name that the server's certificate must carry, where it is not the endpoint's host.
    pub server_name: Option<String>,
}

/// One lazily connected channel for each endpoint, and which of them is in use.
pub(super) struct Endpoints {
    channels: Vec<GrpcChannel>,
    current: AtomicUsize,
}

impl Endpoints {
    pub(super) fn new(options: RemoteOptions) -> Result<Self, StoreError> {
        if options.endpoints.is_empty() {
            return Err(StoreError::Rejected("no etcd endpoints are given".into()));
        }
        let channels = options.endpoints.iter().map(|url| grpc_channel(url, &options)).collect::<Result<_, _>>()?;
        Ok(Self { channels, current: AtomicUsize::new(0) })
    }

    pub(super) fn len(&self) -> usize {
        self.channels.len()
    }

    /// The channel in use, and a token for [`Self::move_on`].
    pub(super) fn current(&self) -> (usize, &GrpcChannel) {
        let at = self.current.load(Ordering::Relaxed);
        (at, &self.channels[at % self.channels.len()])
    }

    /// Switches to the next endpoint, unless another request did so since `at` was read.
    pub(super) fn move_on(&self, at: usize) {
        let _ = self.current.compare_exchange(at, at.wrapping_add(1), Ordering::Relaxed, Ordering::Relaxed);
    }
}

/// How an endpoint is reached.
enum Address {
    Tcp(Uri),
    Tls(Uri, TlsConnector),
    /// The path of a Unix socket.
    Unix(String),
}

fn refusal(url: &str, why: &dyn std::fmt::Display) -> StoreError {
    StoreError::Rejected(format!("etcd endpoint {url:?}: {why}"))
}

fn address(url: &str, options: &RemoteOptions) -> Result<Address, StoreError> {
    let uri = || url.parse::<Uri>().map_err(|error| refusal(url, &error));
    match (url.split_once("://"), &options.tls) {
        (Some(("unix", path)), _) => Ok(Address::Unix(path.to_owned())),
        (Some(("http", _)), _) => Ok(Address::Tcp(uri()?)),
        (Some(("https", _)), Some(tls)) => {
            Ok(Address::Tls(uri()?, tls.connector(options.connect_timeout).map_err(|error| refusal(url, &error))?))
        }
        (Some(("https", _)), None) => Err(refusal(url, &"https:// needs the certificate of an authority to trust")),
        _ => Err(refusal(url, &"it must begin with http://, https:// or unix://")),
    }
}

impl Address {
    async fn connect(&self, timeout: Duration) -> Result<Socket, BoxError> {
        Ok(match self {
            Address::Tcp(uri) => Socket::plain(tcp_connector(timeout).oneshot(uri.clone()).await?.into_inner()),
            Address::Tls(uri, connector) => connector.clone().oneshot(uri.clone()).await?.into_socket(),
            Address::Unix(path) => Socket::plain(tokio::time::timeout(timeout, UnixStream::connect(path)).await??),
        })
    }
}

fn grpc_channel(url: &str, options: &RemoteOptions) -> Result<GrpcChannel, StoreError> {
    let address = Arc::new(address(url, options)?);
    let timeout = options.connect_timeout;
    let (scheme, authority) = match &*address {
        Address::Tcp(uri) => (Scheme::HTTP, uri.authority().cloned()),
        Address::Tls(uri, _) => (Scheme::HTTPS, uri.authority().cloned()),
        Address::Unix(_) => (Scheme::HTTP, None),
    };
    // One connection, as with gRPC: the store sends a response and its watch event together.
    let pool = ClientPool::new(SETTINGS, 1, move || {
        let address = address.clone();
        Box::pin(async move { address.connect(timeout).await.map_err(|error| ConnectionError::connect(&*error)) })
    });
    Ok(GrpcChannel::new(pool, &scheme, authority.as_ref().map_or("localhost", |authority| authority.as_str())))
}

/// A channel for tonic's clients, which have all of etcd's methods.
pub(super) fn channel(url: &str, options: &RemoteOptions) -> Result<Channel, StoreError> {
    let address = address(url, options)?;
    // tonic refuses https URLs if it does not create the TLS connection itself.
    let plain = url.strip_prefix("https").map_or_else(|| url.to_owned(), |rest| format!("http{rest}"));
    let endpoint = Endpoint::from_shared(plain)
        .map_err(|error| refusal(url, &error))?
        .tcp_nodelay(true)
        .initial_stream_window_size(SETTINGS.stream_window)
        .initial_connection_window_size(SETTINGS.connection_window)
        .http2_keep_alive_interval(SETTINGS.ping_interval)
        .keep_alive_timeout(SETTINGS.ping_timeout);
    let Address::Tls(uri, connector) = address else {
        return Ok(endpoint.connect_timeout(options.connect_timeout).connect_lazy());
    };
    let endpoint = endpoint.origin(uri.clone());
    Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| connector.clone().oneshot(uri.clone()))))
}

impl ClientTls {
    /// Servers are verified as by etcd's own clients.
    fn connector(&self, tcp_timeout: Duration) -> Result<TlsConnector, TlsError> {
        let verifier = Verifier::new("CA certificate", &self.ca)?;
        let identity = self.identity.as_ref();
        let identity = identity
            .map(|(chain, key)| load_certificate("client certificate", chain, "client key", key))
            .transpose()?;
        let mut config = client_config(verifier, identity)?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        let connector = TlsConnector::new(config, tcp_timeout);
        let Some(name) = &self.server_name else { return Ok(connector) };
        let name = ServerName::try_from(name.clone()).map_err(|error| TlsError::new("server name", &error))?;
        Ok(connector.with_server_name(name))
    }
}

/// An error with its causes: tonic's own text alone says only "transport error".
pub(super) fn describe(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = match error.downcast_ref::<Status>() {
        // Its own text has the code in front, which says nothing more to people.
        Some(status) => status.message().to_owned(),
        None => error.to_string(),
    };
    let mut cause = error.source();
    while let Some(inner) = cause {
        text = format!("{text}: {inner}");
        cause = inner.source();
    }
    text
}

/// Whether another endpoint may fare better.
pub(super) fn is_unavailable(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded | Code::Unknown | Code::Internal
    )
}
