//! Connects to servers over TCP and TLS.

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

/// Maximum duration of a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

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
    /// An unused connection, which is the result of the next call.
    spare: Arc<Mutex<Option<Box<TlsStream>>>>,
}

impl TlsConnector {
    /// `tcp_timeout`: maximum duration until the TCP connection is established.
    pub(crate) fn new(tls: rustls::ClientConfig, tcp_timeout: Duration) -> TlsConnector {
        let tcp = tcp_connector(tcp_timeout);
        TlsConnector { tcp, tls: Arc::new(tls).into(), server_name: None, spare: Arc::default() }
    }

    /// Takes back an unused connection, for the next call of this connector or one of its clones.
    pub(crate) fn put_back(&self, stream: TlsStream) {
        *self.spare.lock() = Some(Box::new(stream));
    }

    /// Verifies the server's certificate for this name instead of the host of the URL.
    pub(crate) fn with_server_name(self, name: ServerName<'static>) -> TlsConnector {
        TlsConnector { server_name: Some(name), ..self }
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
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_string();
        let name = self.server_name.clone().map_or_else(|| ServerName::try_from(host), Ok);
        let connecting = self.tcp.call(uri);
        let tls = self.tls.clone();
        Box::pin(async move {
            let tcp = connecting.await?.into_inner();
            let handshake = tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.connect(name?, tcp));
            let stream = handshake.await.map_err(|_| "the TLS handshake takes too long")?;
            Ok(TlsStream(TokioIo::new(stream.map_err(|error| explain(&error))?)))
        })
    }
}

/// One TLS connection.
pub(crate) struct TlsStream(TokioIo<tokio_rustls::client::TlsStream<TcpStream>>);

impl TlsStream {
    pub(crate) fn is_http2(&self) -> bool {
        self.0.inner().get_ref().1.alpn_protocol() == Some(b"h2")
    }

    pub(crate) fn into_socket(self) -> Socket {
        let (tcp, tls) = self.0.into_inner().into_inner();
        Socket::secure(tcp, tls.into())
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
