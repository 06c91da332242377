//! A client for single calls: to KMS plugins, token signers, Konnectivity and collectors of traces.

use std::convert::Infallible;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use http::{Request, Uri};
use http_body::Frame;
use http_body_util::StreamBody;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::message::ResponseMessages;

/// Bytes of a received message at most, as in Go's library.
const MAX_MESSAGE: usize = 4 << 20;
/// Go's names of the status codes.
#[rustfmt::skip]
pub const CODES: [&str; 17] = [
    "OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists", "PermissionDenied",
    "ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange", "Unimplemented", "Internal", "Unavailable",
    "DataLoss", "Unauthenticated",
];

/// A failed call.
#[derive(Clone, Debug, thiserror::Error)]
#[error("rpc error: code = {code} desc = {message}")]
#[non_exhaustive]
pub struct RpcError {
    /// Go's name of the status code.
    pub code: &'static str,
    message: String,
}

impl RpcError {
    fn of(status: Status) -> RpcError {
        RpcError { code: CODES[status.code() as usize], message: status.message().into() }
    }
}

/// Connects to a Unix socket. A name that begins with `@` is in the abstract namespace.
///
/// # Errors
/// The name is invalid, or no server listens there.
pub async fn connect(socket: &str) -> std::io::Result<UnixStream> {
    let address = match socket.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixStream::connect_addr(&address.into()).await
}

/// A call with a connection of its own, which ends with it.
#[non_exhaustive]
pub struct Call {
    messages: ResponseMessages<Incoming>,
    _connection: AbortOnDropHandle<()>,
}

impl Call {
    /// Begins a call that sends these results of [`frame`](super::frame).
    #[inline(never)]
    pub fn start<'a>(
        socket: &'a str,
        method: &'a str,
        requests: BoxStream<'static, Bytes>,
    ) -> BoxFuture<'a, Result<Call, RpcError>> {
        Box::pin(async move { Call::open(socket, method, requests).await.map_err(RpcError::of) })
    }

    async fn open(socket: &str, method: &str, requests: BoxStream<'static, Bytes>) -> Result<Call, Status> {
        let stream = connect(socket).await;
        let stream = stream.map_err(|error| Status::unavailable(format!("dial unix {socket}: {error}")))?;
        Call::over(stream, "localhost", method, requests).await
    }

    async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        authority: &str,
        method: &str,
        requests: BoxStream<'static, Bytes>,
    ) -> Result<Call, Status> {
        let unavailable = |error: hyper::Error| Status::unavailable(error.to_string());
        let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
        let (mut sender, connection) = handshake.await.map_err(unavailable)?;
        // The call reports the failures of its connection.
        let connection = AbortOnDropHandle::new(tokio::spawn(async move { drop(connection.await) }));

        let frames: BoxStream<'static, Result<Frame<Bytes>, Infallible>> = requests.map(Frame::data).map(Ok).boxed();
        let invalid = |error: http::Error| Status::internal(error.to_string());
        let uri = Uri::builder().scheme("http").authority(authority).path_and_query(method).build().map_err(invalid)?;
        let request = Request::post(uri)
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(StreamBody::new(frames))
            .map_err(invalid)?;
        let response = sender.send_request(request).await.map_err(unavailable)?;
        Ok(Call { messages: ResponseMessages::new(response, MAX_MESSAGE)?, _connection: connection })
    }

    /// The next message; `None` at the end of the call.
    ///
    /// # Errors
    /// The server reports a failure, the connection breaks, or the message is malformed.
    pub async fn next<M: Message + Default>(&mut self) -> Result<Option<M>, RpcError> {
        self.messages.next().await.map_err(RpcError::of)
    }

    async fn response<M: Message + Default>(mut self) -> Result<M, RpcError> {
        self.next().await?.ok_or_else(|| RpcError::of(Status::internal("the server sent no response")))
    }
}

/// A call with one message in each direction. `request` is a result of [`frame`](super::frame).
///
/// # Errors
/// As [`Call::next`], or no message arrives in time.
pub async fn unary<M: Message + Default>(
    socket: &str,
    method: &str,
    request: Bytes,
    timeout: Duration,
) -> Result<M, RpcError> {
    let call = async { Call::start(socket, method, stream::iter([request]).boxed()).await?.response().await };
    let late = |_| Err(RpcError::of(Status::deadline_exceeded("context deadline exceeded")));
    tokio::time::timeout(timeout, call).await.unwrap_or_else(late)
}

/// [`unary`] on a new connection to the server `authority`, without a time limit.
///
/// # Errors
/// As [`Call::next`].
pub async fn unary_over<M: Message + Default>(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    authority: &str,
    method: &str,
    request: Bytes,
) -> Result<M, RpcError> {
    Call::over(stream, authority, method, stream::iter([request]).boxed()).await.map_err(RpcError::of)?.response().await
}
