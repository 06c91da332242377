//! Connects to servers over TCP and TLS, directly or through a proxy.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::TokioIo;
use kelson_common::tls::explain;
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tower::{BoxError, Service};

use crate::http2::connection::Socket;
use crate::proxy::{self, ByteStream, Proxy};

/// Maximum duration of a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum duration until a proxy has opened a tunnel.
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(30);

/// Resolves names and connects over TCP within `timeout`.
pub(crate) fn tcp_connector(timeout: Duration) -> HttpConnector {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(timeout));
    tcp
}

/// Connects over TCP and TLS, and reports the negotiated HTTP version to hyper.
#[derive(Clone)]
pub(crate) struct TlsConnector {
    tcp: HttpConnector,
    tls: tokio_rustls::TlsConnector,
    /// Name that the server's certificate must have; `None` uses the host of the URL.
    server_name: Option<ServerName<'static>>,
    proxy: Option<Proxy>,
    /// An unused connection, which is the result of the next call.
    spare: Arc<Mutex<Option<Box<TlsStream>>>>,
}

impl TlsConnector {
    /// `tcp_timeout`: maximum duration until the TCP connection is established.
    pub(crate) fn new(tls: rustls::ClientConfig, tcp_timeout: Duration) -> TlsConnector {
        let tcp = tcp_connector(tcp_timeout);
        TlsConnector { tcp, tls: Arc::new(tls).into(), server_name: None, proxy: None, spare: Arc::default() }
    }

    /// Takes back an unused connection, for the next call of this connector or one of its clones.
    pub(crate) fn put_back(&self, stream: TlsStream) {
        *self.spare.lock() = Some(Box::new(stream));
    }

    /// Verifies the server's certificate for this name instead of the host of the URL.
    pub(crate) fn with_server_name(self, name: ServerName<'static>) -> TlsConnector {
        TlsConnector { server_name: Some(name), ..self }
    }

    /// Reaches servers through this proxy.
    pub(crate) fn with_proxy(self, proxy: Option<Proxy>) -> TlsConnector {
        TlsConnector { proxy, ..self }
    }

    /// Makes a connection to the proxy a tunnel to `server`.
    async fn tunnel(&self, proxy: &Proxy, tcp: TcpStream, server: &http::Uri) -> Result<Box<dyn ByteStream>, BoxError> {
        let mut bytes: Box<dyn ByteStream> = Box::new(tcp);
        if proxy.has_tls() {
            // As in client-go, the proxy is verified with the authorities and the name that are set for the server.
            let mut tls = rustls::ClientConfig::clone(self.tls.config());
            tls.alpn_protocols = vec![b"http/1.1".to_vec()];
            let secured = self.handshake(&Arc::new(tls).into(), proxy.address(), bytes).await?;
            bytes = Box::new(proxy::unbuffered(secured));
        }

        let port = server.port_u16().unwrap_or(443);
        let opening = proxy.open_tunnel(&mut bytes, server.host().unwrap_or_default(), port);
        tokio::time::timeout(TUNNEL_TIMEOUT, opening).await.map_err(|_| "the tunnel is not opened in time")??;
        Ok(bytes)
    }

    async fn handshake(
        &self,
        tls: &tokio_rustls::TlsConnector,
        peer: &http::Uri,
        bytes: Box<dyn ByteStream>,
    ) -> Result<tokio_rustls::client::TlsStream<Box<dyn ByteStream>>, BoxError> {
        let host = peer.host().unwrap_or_default().trim_matches(['[', ']']).to_string();
        let name = self.server_name.clone().map_or_else(|| ServerName::try_from(host), Ok)?;
        let handshake = tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.connect(name, bytes));
        let stream = handshake.await.map_err(|_| "the TLS handshake takes too long")?;
        Ok(stream.map_err(|error| explain(&error))?)
    }
}

impl Service<http::Uri> for TlsConnector {
    type Response = TlsStream;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<TlsStream, BoxError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.tcp.poll_ready(context).map_err(BoxError::from)
    }

    fn call(&mut self, uri: http::Uri) -> Self::Future {
        if let Some(spare) = self.spare.lock().take() {
            return Box::pin(std::future::ready(Ok(*spare)));
        }
        let connecting = self.tcp.call(self.proxy.as_ref().map_or(&uri, Proxy::address).clone());
        let connector = self.clone();
        Box::pin(async move {
            let tcp = async { Ok::<_, BoxError>(connecting.await?.into_inner()) };
            let bytes: Box<dyn ByteStream> = match &connector.proxy {
                None => Box::new(tcp.await?),
                Some(proxy) => {
                    let tunnel = async { connector.tunnel(proxy, tcp.await?, &uri).await };
                    tunnel.await.map_err(|source| ProxyError { proxy: proxy.to_string(), source })?
                }
            };
            Ok(TlsStream(TokioIo::new(connector.handshake(&connector.tls, &uri, bytes).await?)))
        })
    }
}

/// A failure on the way to a tunnel.
#[derive(Debug, thiserror::Error)]
#[error("proxy {proxy}")]
struct ProxyError {
    proxy: String,
    source: BoxError,
}

/// One TLS connection.
pub(crate) struct TlsStream(TokioIo<tokio_rustls::client::TlsStream<Box<dyn ByteStream>>>);

impl TlsStream {
    pub(crate) fn is_http2(&self) -> bool {
        self.0.inner().get_ref().1.alpn_protocol() == Some(b"h2")
    }

    pub(crate) fn into_socket(self) -> Socket {
        let (bytes, tls) = self.0.into_inner().into_inner();
        Socket::secure(bytes, tls.into())
    }
}

impl Connection for TlsStream {
    fn connected(&self) -> Connected {
        let connected = Connected::new();
        if self.is_http2() { connected.negotiated_h2() } else { connected }
    }
}

impl Read for TlsStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_read(cx, buffer)
    }
}

impl Write for TlsStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().0).poll_write(cx, buffer)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_shutdown(cx)
    }
}
