//! Serves one connection. Its first bytes select the protocol: HTTP/1, HTTP/2, or raft messages of another member.

use std::sync::Arc;

use bytes::BytesMut;
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;

use super::peer_socket::PeerSocket;
use super::preface::{self, Protocol};
use crate::connection_context::ConnectionContext;
use crate::http1::Http1Connection;
use crate::http2::connection::{Connection, ConnectionEnd};
use crate::listener::Serves;

/// A socket of any listener.
pub(super) type AnySocket = Either<TcpStream, Either<PeerSocket, UnixStream>>;

/// A socket with or without TLS. With one type for all of them, the protocols are compiled once.
pub(super) type ClientStream = Either<AnySocket, TlsStream<AnySocket>>;

/// Serves a connection until it ends, or `abort` is cancelled.
pub(super) async fn serve(mut stream: ClientStream, shared: Arc<ConnectionContext>, abort: &CancellationToken) {
    let context = shared.router.context();
    let mut begun = BytesMut::new();
    let protocol = tokio::select! {
        protocol = preface::read(&mut stream, &mut begun) => protocol,
        () = context.shutdown.cancelled() => return,
    };
    match protocol {
        Ok(Some(Protocol::Peer)) if shared.serves == Serves::Peers => {
            context.node.accept(Box::new(preface::ReplayStream::new(begun.freeze(), stream)));
        }
        Ok(Some(protocol)) => tokio::select! {
            () = serve_http(protocol, stream, begun, &shared) => {}
            () = abort.cancelled() => {}
        },
        Ok(None) => {}
        Err(error) => tracing::debug!("a connection ended: {error}"),
    }
}

async fn serve_http(protocol: Protocol, stream: ClientStream, begun: BytesMut, shared: &Arc<ConnectionContext>) {
    // A member that connects to the wrong port gets an HTTP/1 error.
    if protocol != Protocol::Http2 {
        let stream = preface::ReplayStream::new(begun.freeze(), stream);
        return Http1Connection::new(shared.clone()).serve(stream, &shared.router.context().shutdown).await;
    }
    match Connection::new(shared.clone(), stream, begun).await {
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
