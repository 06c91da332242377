//! Serves one connection. Its first bytes select the protocol: HTTP/1, HTTP/2, or raft messages of another member.

use std::sync::Arc;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;

use super::preface::{self, Protocol};
use crate::connection_context::ConnectionContext;
use crate::context::Context;
use crate::grpc::backlog::ReadGate;
use crate::grpc::send_queue::SendQueue;
use crate::http1::Http1Connection;
use crate::http2::connection::{Connection, ConnectionEnd};
use crate::idle::Activity;
use crate::listener::Serves;
use crate::router::Router;
use crate::tls::PeerCertificates;

/// How a client is connected.
pub(crate) enum TlsClient {
    Plaintext,
    /// With TLS, and with the client's certificates if it presented any.
    Encrypted(Option<PeerCertificates>),
}

/// Serves connections.
pub(crate) struct ConnectionServer {
    context: Arc<Context>,
    /// Cancelled to abort connections that outlast the shutdown.
    pub(crate) abort: CancellationToken,
}

impl ConnectionServer {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self { context, abort: CancellationToken::new() }
    }

    /// Serves a connection until it ends. `queue`: send queue of its socket.
    pub(crate) async fn serve<S>(
        &self,
        mut stream: S,
        queue: SendQueue,
        router: Arc<Router>,
        serves: Serves,
        client: TlsClient,
        activity: Arc<Activity>,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (is_encrypted, peer) = match client {
            TlsClient::Plaintext => (false, None),
            TlsClient::Encrypted(peer) => (true, peer),
        };
        let mut begun = BytesMut::new();
        let protocol = tokio::select! {
            protocol = preface::read(&mut stream, &mut begun) => protocol,
            () = self.context.shutdown.cancelled() => return,
        };
        match protocol {
            Ok(Some(Protocol::Peer)) if serves == Serves::Peers => {
                self.context.node.accept(Box::new(preface::ReplayStream::new(begun.freeze(), stream)));
            }
            Ok(Some(protocol)) => {
                let read_gate = ReadGate::default();
                let shared =
                    Arc::new(ConnectionContext { router, serves, is_encrypted, peer, queue, activity, read_gate });
                tokio::select! {
                    () = async {
                        match protocol {
                            // A member that connects to the wrong port gets an HTTP/1 error.
                            Protocol::Http1 | Protocol::Peer => {
                                let stream = preface::ReplayStream::new(begun.freeze(), stream);
                                Http1Connection::new(shared).serve(stream, &self.context.shutdown).await;
                            }
                            Protocol::Http2 => serve_http2(stream, begun, shared).await,
                        }
                    } => {}
                    () = self.abort.cancelled() => {}
                }
            }
            Ok(None) => {}
            Err(error) => tracing::debug!("a connection ended: {error}"),
        }
    }
}

async fn serve_http2<S>(stream: S, begun: BytesMut, shared: Arc<ConnectionContext>)
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    match Connection::new(shared, stream, begun).await {
        ConnectionEnd::Closed => {}
        // Clients that disconnect without a GOAWAY are common, so these are debug messages.
        ConnectionEnd::ProtocolError(reason) => {
            tracing::debug!("a connection ended: its client broke the protocol ({reason:?})")
        }
        ConnectionEnd::Io(error) => tracing::debug!("a connection ended: {error}"),
        ConnectionEnd::PingTimeout => tracing::debug!("a connection ended: its client did not answer"),
        ConnectionEnd::Stalled => {
            tracing::warn!("closing a connection: its client reads nothing, and unsent responses are at their limit")
        }
    }
}
