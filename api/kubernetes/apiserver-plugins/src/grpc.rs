//! A small gRPC client for servers on a Unix socket: KMS plugins and Konnectivity.

use std::convert::Infallible;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::{Stream, StreamExt, stream};
use http::{HeaderMap, Request};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::net::UnixStream;
use tokio_util::task::AbortOnDropHandle;

/// Bytes of a received message at most, as in Go's library.
const MAX_MESSAGE: usize = 4 << 20;
/// A flag for compression, and the length of the message.
const HEADER: usize = 5;
const UNKNOWN: usize = 2;
const DEADLINE_EXCEEDED: usize = 4;
const INTERNAL: usize = 13;
const UNAVAILABLE: usize = 14;
#[rustfmt::skip]
const CODES: [&str; 17] = [
    "OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists", "PermissionDenied",
    "ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange", "Unimplemented", "Internal", "Unavailable",
    "DataLoss", "Unauthenticated",
];

/// A failed call.
#[derive(Clone, Debug)]
pub(crate) struct RpcError {
    pub code: &'static str,
    message: String,
}

impl RpcError {
    fn new(code: usize, message: impl std::fmt::Display) -> RpcError {
        RpcError { code: CODES.get(code).unwrap_or(&CODES[UNKNOWN]), message: message.to_string() }
    }
}

impl std::fmt::Display for RpcError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "rpc error: code = {} desc = {}", self.code, self.message)
    }
}

/// Connects to a Unix socket. A name that begins with `@` is in the abstract namespace.
pub(crate) async fn connect(socket: &str) -> std::io::Result<UnixStream> {
    let address = match socket.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixStream::connect_addr(&address.into()).await
}

/// A message with its header.
pub(crate) fn frame(message: &impl Message) -> Bytes {
    let encoded = message.encode_to_vec();
    let mut framed = BytesMut::with_capacity(HEADER + encoded.len());
    framed.put_u8(0);
    framed.put_u32(encoded.len() as u32);
    framed.put_slice(&encoded);
    framed.freeze()
}

/// A call with a connection of its own, which ends with it.
pub(crate) struct Call {
    body: Incoming,
    buffer: BytesMut,
    _connection: AbortOnDropHandle<()>,
}

impl Call {
    /// Begins a call that sends these results of [`frame`].
    pub async fn start(
        socket: &str,
        method: &str,
        requests: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<Call, RpcError> {
        let stream = connect(socket).await;
        let stream = stream.map_err(|error| RpcError::new(UNAVAILABLE, format!("dial unix {socket}: {error}")))?;
        let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
        let (mut sender, connection) = handshake.await.map_err(|error| RpcError::new(UNAVAILABLE, error))?;
        // The call reports the failures of its connection.
        let connection = AbortOnDropHandle::new(tokio::spawn(async move { drop(connection.await) }));
        let body = StreamBody::new(requests.map(|message| Ok::<_, Infallible>(Frame::data(message)))).boxed_unsync();
        let request = Request::post(format!("http://localhost{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(body)
            .map_err(|error| RpcError::new(INTERNAL, error))?;
        let response = sender.send_request(request).await.map_err(|error| RpcError::new(UNAVAILABLE, error))?;
        check_status(response.headers())?;
        Ok(Call { body: response.into_body(), buffer: BytesMut::new(), _connection: connection })
    }

    /// The next message; `None` at the end of the call.
    pub async fn next<M: Message + Default>(&mut self) -> Result<Option<M>, RpcError> {
        loop {
            if let Some(mut header) = self.buffer.get(..HEADER) {
                let is_compressed = header.get_u8() != 0;
                let length = header.get_u32() as usize;
                if is_compressed || length > MAX_MESSAGE {
                    return Err(RpcError::new(INTERNAL, "the message is compressed or too large"));
                }
                if self.buffer.len() >= HEADER + length {
                    let message = self.buffer.split_to(HEADER + length).split_off(HEADER).freeze();
                    return M::decode(message).map(Some).map_err(|error| RpcError::new(INTERNAL, error));
                }
            }
            let Some(frame) = self.body.frame().await else { return Ok(None) };
            match frame.map_err(|error| RpcError::new(UNAVAILABLE, error))?.into_data() {
                Ok(data) => self.buffer.extend_from_slice(&data),
                Err(other) => other.trailers_ref().map_or(Ok(()), check_status)?,
            }
        }
    }
}

fn check_status(headers: &HeaderMap) -> Result<(), RpcError> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    match text("grpc-status").map(str::parse) {
        None | Some(Ok(0)) => Ok(()),
        Some(code) => Err(RpcError::new(code.unwrap_or(UNKNOWN), text("grpc-message").unwrap_or_default())),
    }
}

/// A call with one message in each direction.
pub(crate) async fn unary<M: Message + Default>(
    socket: &str,
    method: &str,
    request: Bytes,
    timeout: Duration,
) -> Result<M, RpcError> {
    let call = async {
        let mut call = Call::start(socket, method, stream::iter([request])).await?;
        call.next().await?.ok_or_else(|| RpcError::new(INTERNAL, "the server sent no response"))
    };
    let late = |_| Err(RpcError::new(DEADLINE_EXCEEDED, "context deadline exceeded"));
    tokio::time::timeout(timeout, call).await.unwrap_or_else(late)
}
