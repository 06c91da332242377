//! Serves one connection within time limits.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::AsyncBufReadExt;
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

use super::timed_stream::{ClientStream, CurrentLimit, TimedStream};
use crate::http2::PREFACE;
use crate::http2::connection::{ResponseFuture, ServerConnection, Settings, Socket};
use crate::kube::{Body, BoxError};
use crate::send_limit::SendLimit;

/// The limit of logs and other streams that a person may pause: the kubelet's time limit for writes.
pub const STREAM_STALL: SendLimit = SendLimit::Stall(Duration::from_secs(4 * 3600));

/// Largest head of a request in bytes, as in kube-apiserver and the kubelet.
const MAX_HEAD: u32 = 1 << 20;
/// Most headers of a request in HTTP/1.1. Proxies send one for each group of a user. The parser reserves 64 bytes for
/// each while it runs, and touches only those that it needs.
const MAX_HEADERS: usize = 10_000;
/// Longest time for the preface and the settings of HTTP/2, as in Go.
const PREFACE_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of the preface with which no usual request of HTTP/1.1 begins.
const PREFACE_METHOD: usize = 4;

type Service = Box<dyn Fn(Request<Body>) -> ResponseFuture + Send>;

/// The limits of a server's connections. The defaults are those of kube-apiserver.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ConnectionLimits {
    /// Longest time until the head of a request is complete, from the handshake or from the previous response.
    /// HTTP/2 has it for its preface only.
    pub header_timeout: Duration,
    /// Longest time of an HTTP/2 connection without a request.
    pub idle_timeout: Duration,
    /// Longest stall of a response that has no [`SendLimit`]. An upgraded connection has no limit unless it names one.
    pub send_timeout: Duration,
    /// Requests at a time on one HTTP/2 connection.
    pub max_streams: u32,
}

impl Default for ConnectionLimits {
    fn default() -> ConnectionLimits {
        ConnectionLimits {
            header_timeout: Duration::from_secs(32),
            idle_timeout: Duration::from_secs(90),
            send_timeout: Duration::from_secs(60),
            max_streams: 100,
        }
    }
}

impl ConnectionLimits {
    /// Serves HTTP/1.1 with its upgrades. After `shutdown` the connection ends with its current request.
    pub fn serve_http1(
        self,
        stream: impl ClientStream,
        service: impl Fn(Request<Body>) -> ResponseFuture + Send + 'static,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        self.http1(Box::new(stream), Box::new(service), shutdown)
    }

    /// Serves HTTP/2 to a client that has chosen it in the handshake or begins with its preface, and otherwise
    /// HTTP/1.1. After `shutdown` the connection ends with its current requests.
    pub fn serve_tls(
        self,
        stream: TlsStream<TcpStream>,
        service: impl Fn(Request<Body>) -> ResponseFuture + Send + 'static,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        match stream.get_ref().1.alpn_protocol().map(|protocol| protocol == b"h2") {
            Some(true) => self.http2(stream, Box::new(service), shutdown),
            Some(false) => self.serve_http1(stream, service, shutdown),
            None => self.unannounced(stream, Box::new(service), shutdown),
        }
    }

    /// Chooses the protocol by the first bytes.
    #[inline(never)]
    fn unannounced(
        self,
        mut stream: TlsStream<TcpStream>,
        service: Service,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let first_bytes = tokio::time::timeout(self.header_timeout, stream.fill_buf());
            let Some(Ok(Ok(first_bytes))) = shutdown.run_until_cancelled(first_bytes).await else { return };

            if first_bytes.starts_with(&PREFACE[..PREFACE_METHOD]) {
                self.http2(stream, service, shutdown).await;
            } else {
                self.http1(Box::new(stream), service, shutdown).await;
            }
        })
    }

    #[inline(never)]
    fn http1(
        self,
        stream: Box<dyn ClientStream>,
        service: Service,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        let current = Arc::new(CurrentLimit::new(SendLimit::Stall(self.send_timeout)));
        let stream = TimedStream::new(stream, current.clone());

        let service = service_fn(move |request: Request<Incoming>| {
            let answer = service(request.map(|body| body.map_err(BoxError::from).boxed_unsync()));
            let current = current.clone();
            async move {
                let response = answer.await;
                let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
                let own = response.extensions().get::<SendLimit>().copied();
                current.set(own.or(is_upgrade.then_some(SendLimit::Unlimited)));
                Ok::<_, Infallible>(response)
            }
        });

        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(self.header_timeout).max_buf_size(MAX_HEAD as usize);
        builder.max_headers(MAX_HEADERS);
        // Frames are then not copied, so what they hold lasts until they are sent.
        builder.writev(true);
        let mut connection = Box::pin(builder.serve_connection(TokioIo::new(stream), service).with_upgrades());
        let mut closing = Some(Box::pin(shutdown.cancelled_owned()));

        // The compiler cannot prove that an async block with this connection is `Send`.
        Box::pin(poll_fn(move |context| {
            if closing.take_if(|closing| closing.as_mut().poll(context).is_ready()).is_some() {
                connection.as_mut().graceful_shutdown();
            }
            if let Err(error) = ready!(connection.as_mut().poll(context)) {
                tracing::debug!(%error, "a connection ended early");
            }
            Poll::Ready(())
        }))
    }

    #[inline(never)]
    fn http2(
        self,
        stream: TlsStream<TcpStream>,
        service: Service,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        let (socket, session) = stream.into_inner();
        let mut connection = self.http2_connection(Socket::secure(socket, session.into()), service);

        Box::pin(async move {
            let served = match shutdown.run_until_cancelled(&mut connection).await {
                Some(served) => served,
                None => {
                    connection.shut_down();
                    (&mut connection).await
                }
            };
            if let Err(error) = served {
                tracing::debug!(%error, "a connection ended early");
            }
        })
    }

    pub(super) fn http2_connection(self, socket: Socket, service: Service) -> ServerConnection {
        let settings = Settings {
            // A body of the largest usual size needs no window update.
            stream_window: 1 << 20,
            connection_window: 4 << 20,
            max_streams: self.max_streams,
            max_header_list: MAX_HEAD,
            ping_interval: Duration::from_secs(30),
            ping_timeout: Duration::from_secs(20),
            idle_timeout: Some(self.idle_timeout),
        };

        let connection = ServerConnection::new(socket, settings, service);
        connection.with_limits(PREFACE_TIMEOUT.min(self.header_timeout), SendLimit::Stall(self.send_timeout))
    }
}
