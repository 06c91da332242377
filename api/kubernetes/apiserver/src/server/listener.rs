//! The gateway on a socket: TLS, HTTP/1.1 and HTTP/2.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::{Request, Response, header};
use kelson_kinds::features::Feature;
use kelson_wire::kube::Body;
use kelson_wire::panics;
use kelson_wire::serve::{Accepted, ConnectionLimits, Listener, ResponseFuture};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::body::RequestBody;
use super::client::Client;
use super::extension::{self, Extension};
use super::{exchange, recovery, reserve};
use crate::Error;
use crate::Gateway;
use crate::audit::{AUDIT_ID, AuditTrail, identify};
use crate::auth::ConnectionIdentity;
use crate::controlplane::master_lease;
use crate::pki::ServerTls;

/// Connections at a time, enough for 100,000 nodes; more wait in the listener's backlog.
const MAX_CONNECTIONS: usize = 150_000;
/// How long a client may take for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Requests at a time on one HTTP/2 connection.
const MAX_STREAMS: u32 = 1_000;
/// How long the removal of the gateway's endpoint may take at shutdown.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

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
        Box::pin(async move {
            self.0.metrics.tls.get_or_init(|| tls.clone());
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
            if let Some(tracer) = &self.0.tracer
                && tokio::time::timeout(self.0.cluster.config.shutdown_grace, tracer.flush()).await.is_err()
            {
                tracing::warn!("the collector of traces is slow: the last spans are lost");
            }
            Ok(())
        })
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
        let listener = Listener::new(listener, MAX_CONNECTIONS);
        let connections = TaskTracker::new();
        // Cut without grace, once that is over.
        let cut = CancellationToken::new();
        while let Some(Accepted { stream, place, .. }) = shutdown.run_until_cancelled(listener.accept()).await {
            // Each poll of a token takes its lock, so connections do not share one.
            let shutdown = shutdown.child_token();
            let cut = cut.child_token();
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
        let Some(serving) = Box::pin(self.open(stream, tls)).await else { return };
        serving.await;
    }

    /// Makes the handshake, and returns the future that serves the connection.
    async fn open(self, stream: TcpStream, tls: ServerTls) -> Option<BoxFuture<'static, ()>> {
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

        let mut limits = ConnectionLimits::default();
        limits.send_timeout = self.gateway.0.cluster.config.request_timeout;
        limits.max_streams = MAX_STREAMS;

        let shutdown = self.shutdown.clone();
        let connection = Arc::new(self);
        let service = move |request| connection.clone().respond(&client, request);
        Some(limits.serve_tls(stream, service, shutdown))
    }

    fn respond(self: Arc<Self>, client: &Client, request: Request<Body>) -> ResponseFuture {
        let identity = client.identity(&self.gateway.0.access.authenticator, &self.gateway.0.cluster.registry);
        // Allocating first lets the compiler build the future in its place, without a copy of its whole size.
        let answer = Box::write(Box::new_uninit(), async move {
            let answer = pin!(self.receive(&identity, request));
            let answered = panics::catch_future(recovery::COMPONENT, answer).await;
            let mut response = answered.unwrap_or_else(|_| recovery::failure().response());
            if let Some(directives) = &self.gateway.0.cluster.config.strict_transport_security {
                response.headers_mut().insert(header::STRICT_TRANSPORT_SECURITY, directives.clone());
            }
            response
        });
        reserve::place(Box::into_pin(answer), || recovery::failure().response())
    }

    /// Answers a request whose body is still on its way.
    async fn receive(&self, identity: &ConnectionIdentity, request: Request<Body>) -> Response<Body> {
        let state = &self.gateway.0;
        let extension = self.extension.as_deref();
        let (mut parts, body) = request.into_parts();
        if let Some(peer) = identity.peer {
            parts.extensions.insert(peer);
        }
        let user = state.access.authenticator.authenticate(&state.cluster, identity, &mut parts).await;
        if let Some(extension) = extension.filter(|extension| parts.uri.path().starts_with(extension.prefix())) {
            return Box::pin(extension::answer(state, extension, user.ok(), parts, body)).await;
        }
        let body = RequestBody::from(body);
        let user = match user {
            Ok(user) => user,
            Err(refused) => {
                let id = identify(&mut parts.headers);
                if let Some(audit) = &state.audit {
                    AuditTrail::unauthenticated(audit, &state.cluster.catalog.load(), &parts);
                }
                let mut response = refused.response();
                response.headers_mut().insert(AUDIT_ID, id);
                return response;
            }
        };
        parts.extensions.insert(self.shutdown.clone());
        let response = exchange::answer(state, &user, parts, body, false).await;
        super::revocation::limit_stream(state, &user, response)
    }
}
