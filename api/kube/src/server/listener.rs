//! The gateway on a socket: TLS, HTTP/1.1 and HTTP/2.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::{Request, Response, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use kelson_schema::features::Feature;
use kelson_wire::http2::connection::{ResponseFuture, ServerConnection, Settings, Socket};
use kelson_wire::kube::{Body, BoxError};
use kelson_wire::panics;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::body::RequestBody;
use super::client::Client;
use super::extension::Extension;
use super::{exchange, recovery, reserve};
use crate::Error;
use crate::Gateway;
use crate::audit::AuditTrail;
use crate::auth::ConnectionIdentity;
use crate::controlplane::master_lease;
use crate::pki::ServerTls;

/// Connections at a time, enough for 100,000 nodes; more wait in the listener's backlog.
const MAX_CONNECTIONS: usize = 150_000;
/// How long a client may take for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client may take for the headers of a request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
const HTTP2: Settings = Settings {
    // A body of the largest usual size needs no window update.
    stream_window: 1 << 20,
    connection_window: 4 << 20,
    max_streams: 1_000,
    max_header_list: 16 << 10,
    ping_interval: Duration::from_secs(30),
    ping_timeout: Duration::from_secs(20),
    idle_timeout: None,
};
/// How long the removal of the gateway's endpoint may take at shutdown.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after a failed accept (no file descriptors left), so that the loop does not spin.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

impl Gateway {
    /// Serves the API on `listener` until `shutdown`, and for
    /// [`Config::shutdown_delay`](crate::Config::shutdown_delay) after it. Open requests then get
    /// [`Config::shutdown_grace`](crate::Config::shutdown_grace) to finish; watches end at once.
    ///
    /// # Errors
    /// None that one connection could cause; those are logged.
    pub async fn serve(self, listener: TcpListener, tls: ServerTls, shutdown: CancellationToken) -> Result<(), Error> {
        self.serve_with(listener, tls, None, shutdown).await
    }

    /// [`Gateway::serve`] with further paths.
    ///
    /// # Errors
    /// As there.
    #[inline(never)]
    pub fn serve_with(
        self,
        listener: TcpListener,
        tls: ServerTls,
        extension: Option<Arc<dyn Extension>>,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<(), Error>> {
        Box::pin(self.accept_and_leave(listener, tls, extension, shutdown))
    }

    async fn accept_and_leave(
        self,
        listener: TcpListener,
        tls: ServerTls,
        extension: Option<Arc<dyn Extension>>,
        shutdown: CancellationToken,
    ) -> Result<(), Error> {
        let closing = CancellationToken::new();
        let end = async {
            shutdown.cancelled().await;
            let delay = async {
                tokio::time::sleep(self.0.cluster.config.shutdown_delay).await;
                closing.cancel();
            };
            tokio::join!(self.leave(), delay);
        };
        tokio::join!(self.accept(listener, tls, extension, &closing), end);
        if let Some(audit) = &self.0.audit
            && tokio::time::timeout(self.0.cluster.config.shutdown_grace, audit.close()).await.is_err()
        {
            tracing::warn!("the audit webhook is slow: the last events are lost");
        }
        Ok(())
    }

    /// Removes the endpoint of this server and makes `/readyz` fail, so that clients turn to the other API servers.
    async fn leave(&self) {
        match tokio::time::timeout(LEAVE_TIMEOUT, master_lease::leave(&self.0)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the endpoint of this API server goes when its lease ends"),
            Err(_) => tracing::warn!("the store is slow: the endpoint of this API server goes when its lease ends"),
        }
    }

    /// Serves connections until `shutdown`, and waits for their end.
    async fn accept(
        &self,
        listener: TcpListener,
        tls: ServerTls,
        extension: Option<Arc<dyn Extension>>,
        shutdown: &CancellationToken,
    ) {
        let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        let connections = TaskTracker::new();
        // Cut without grace, once that is over.
        let cut = CancellationToken::new();
        loop {
            let place = tokio::select! {
                place = places.clone().acquire_owned() => place,
                () = shutdown.cancelled() => break,
            };
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = shutdown.cancelled() => break,
            };
            let stream = match accepted {
                Ok((stream, _)) => stream,
                Err(error) => {
                    tracing::warn!(%error, "a connection could not be accepted");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            };
            // Each poll of a token takes its lock, so connections do not share one.
            let (shutdown, cut) = (shutdown.child_token(), cut.child_token());
            let connection = Connection { gateway: self.clone(), extension: extension.clone(), shutdown };
            let tls = tls.clone();
            connections.spawn(async move {
                let _place = place;
                tokio::select! {
                    biased;
                    () = cut.cancelled() => {}
                    () = connection.run(stream, tls) => {}
                }
            });
        }
        // New clients are refused at once, and do not wait in the backlog until the others have ended.
        drop(listener);
        connections.close();
        if tokio::time::timeout(self.0.cluster.config.shutdown_grace, connections.wait()).await.is_err() {
            cut.cancel();
            connections.wait().await;
        }
    }

    /// Answers a request whose body is still on its way.
    async fn receive(
        &self,
        connection: &ConnectionIdentity,
        extension: Option<&dyn Extension>,
        closing: &CancellationToken,
        request: Request<Body>,
    ) -> Response<Body> {
        let (mut parts, body) = request.into_parts();
        if let Some(peer) = connection.peer {
            parts.extensions.insert(peer);
        }
        let user = self.0.access.authenticator.authenticate(&self.0.cluster, connection, &mut parts).await;
        if let Some(extension) = extension.filter(|extension| parts.uri.path().starts_with(extension.prefix())) {
            return extension.answer(user.ok(), Request::from_parts(parts, body)).await;
        }
        let body = RequestBody::from(body);
        let user = match user {
            Ok(user) => user,
            Err(refused) => {
                if let Some(audit) = &self.0.audit {
                    AuditTrail::unauthenticated(audit, &self.0.cluster.catalog.load(), &parts);
                }
                return refused.response();
            }
        };
        parts.extensions.insert(closing.clone());
        let response = exchange::answer(&self.0, &user, parts, body, false).await;
        super::revocation::limit_stream(&self.0, &user, response)
    }
}

/// What the requests of a connection share.
struct Connection {
    gateway: Gateway,
    extension: Option<Arc<dyn Extension>>,
    shutdown: CancellationToken,
}

impl Connection {
    /// The large futures are boxed, because the task of each open connection has the size of this one.
    async fn run(self, stream: TcpStream, tls: ServerTls) {
        let shutdown = self.shutdown.clone();
        let Some(mut connection) = Box::pin(self.open(stream, tls)).await else { return };
        let served = match shutdown.run_until_cancelled(&mut *connection).await {
            Some(served) => served,
            None => {
                connection.shut_down();
                connection.await
            }
        };
        if let Err(error) = served {
            tracing::debug!(%error, "a connection ended early");
        }
    }

    /// Returns the connection of a client that has chosen HTTP/2 in its handshake. Others are served to their end.
    async fn open(self, stream: TcpStream, tls: ServerTls) -> Option<Box<ServerConnection>> {
        // Small answers must not wait for more.
        let _ = stream.set_nodelay(true);
        let handshake = Box::pin(TlsAcceptor::from(tls.config.clone()).accept(stream));
        let handshake = reserve::place(handshake, || Err(std::io::ErrorKind::Interrupted.into()));
        let stream = match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => {
                tracing::debug!(%error, "TLS handshake failed");
                return None;
            }
            Err(_) => {
                tracing::debug!("TLS handshake timed out");
                return None;
            }
        };
        let (socket, session) = stream.get_ref();
        let chain = session.peer_certificates().unwrap_or_default().to_vec();
        let reads_uid = self.gateway.0.cluster.config.features.enabled(Feature::AllowParsingUserUIDFromCertAuth);
        let client = Client::new(chain, socket.peer_addr().ok(), tls, reads_uid);
        let (shutdown, connection) = (self.shutdown.clone(), Arc::new(self));
        let service = move |request| connection.clone().respond(&client, request);
        if session.alpn_protocol() != Some(b"h2") {
            Box::pin(serve_with_hyper(stream, service, shutdown)).await;
            return None;
        }
        let (socket, session) = stream.into_inner();
        Some(Box::new(ServerConnection::new(Socket::secure(socket, session.into()), HTTP2, service)))
    }

    fn respond(self: Arc<Self>, client: &Client, request: Request<Body>) -> ResponseFuture {
        let identity = client.identity(&self.gateway.0.access.authenticator, &self.gateway.0.cluster.registry);
        // Allocating first lets the compiler build the future in its place, without a copy of its whole size.
        let answer = Box::write(Box::new_uninit(), async move {
            let answer = pin!(self.gateway.receive(&identity, self.extension.as_deref(), &self.shutdown, request));
            let answered = panics::catch_future(recovery::COMPONENT, answer).await;
            let mut response = answered.unwrap_or_else(|_| recovery::failure().response());
            if let Some(directives) = &self.gateway.0.cluster.config.strict_transport_security {
                response.headers_mut().insert(header::STRICT_TRANSPORT_SECURITY, directives.clone());
            }
            response
        });
        reserve::place(Box::into_pin(answer), || recovery::failure().response())
    }
}

/// Serves HTTP/1.1 with its upgrades, and HTTP/2 for a client that has not announced it.
async fn serve_with_hyper(
    stream: TlsStream<TcpStream>,
    service: impl Fn(Request<Body>) -> ResponseFuture + Send + 'static,
    shutdown: CancellationToken,
) {
    let service = service_fn(move |request: Request<Incoming>| {
        let answer = service(request.map(|body| body.map_err(BoxError::from).boxed_unsync()));
        async move { Ok::<_, std::convert::Infallible>(answer.await) }
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(HTTP2.max_streams)
        .initial_stream_window_size(HTTP2.stream_window)
        .initial_connection_window_size(HTTP2.connection_window)
        .keep_alive_interval(Some(HTTP2.ping_interval));
    let mut connection = pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream), service));
    let served = tokio::select! {
        served = connection.as_mut() => served,
        () = shutdown.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = served {
        tracing::debug!(%error, "a connection ended early");
    }
}
