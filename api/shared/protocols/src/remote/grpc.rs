//! The gRPC calls of the store seam, on one HTTP/2 connection to an endpoint.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::uri::Scheme;
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::Instant;
use tonic::{Code, Status};

use super::gather::Gather;
use crate::http2::connection::client::{ClientPool, Outgoing, RequestSender};
use crate::http2::connection::fields::Block;
use crate::http2::connection::{ConnectionError, Incoming};

/// Bytes before each message: whether it is compressed, and its length.
const PREFIX: usize = 5;
/// Largest answer taken. etcd sends up to 2 GiB; pages keep us far below, except for single huge values.
const MAX_ANSWER: usize = i32::MAX as usize;

/// A method, as its position in [`PATHS`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    Range,
    Txn,
    Compact,
    LeaseGrant,
    Status,
    Watch,
}

const PATHS: [(Method, &str); 6] = [
    (Method::Range, "/etcdserverpb.KV/Range"),
    (Method::Txn, "/etcdserverpb.KV/Txn"),
    (Method::Compact, "/etcdserverpb.KV/Compact"),
    (Method::LeaseGrant, "/etcdserverpb.Lease/LeaseGrant"),
    (Method::Status, "/etcdserverpb.Maintenance/Status"),
    (Method::Watch, "/etcdserverpb.Watch/Watch"),
];

/// Why a call failed.
pub(super) struct CallError {
    pub status: Status,
    /// False if the request certainly reached no server.
    pub may_have_effect: bool,
}

impl From<Status> for CallError {
    fn from(status: Status) -> CallError {
        CallError { status, may_have_effect: true }
    }
}

impl From<ConnectionError> for CallError {
    fn from(error: ConnectionError) -> CallError {
        CallError { status: Status::unavailable(error.to_string()), may_have_effect: error.may_have_effect() }
    }
}

/// A message with its prefix.
pub(super) fn encode(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    // A vector grows, so there is always room.
    let _ = message.encode(&mut bytes);
    bytes.into()
}

/// The client of one endpoint.
pub(super) struct GrpcChannel {
    pool: ClientPool,
    /// The header block of each method.
    heads: [Bytes; PATHS.len()],
    gather: Mutex<Gather>,
}

impl GrpcChannel {
    pub fn new(pool: ClientPool, scheme: &Scheme, authority: &str) -> GrpcChannel {
        let heads = PATHS.map(|(method, path)| {
            let mut block = Block::request(&http::Method::POST, scheme, authority, path);
            block.add("content-type", "application/grpc");
            block.add("te", "trailers");
            if method == Method::Watch {
                // As kube-apiserver does: a member that has lost the others ends the watch, which would be silent else.
                block.add("hasleader", "true");
            }
            Bytes::from(block.0)
        });
        GrpcChannel { pool, heads, gather: Mutex::new(Gather::new(Instant::now())) }
    }

    /// Starts a call with an [`encode`]d message. The request of a watch stays open.
    pub async fn open(&self, method: Method, message: Bytes) -> Result<Answers, CallError> {
        let head = self.heads[method as usize].clone();
        let held_until = if method == Method::Txn { self.gather.lock().add(Instant::now()) } else { None };
        let request = Outgoing { head, body: message, stays_open: method == Method::Watch, is_head: false, held_until };
        let response = self.pool.send(&request).await?;
        let has_ended = has_succeeded(response.headers())?;
        if !has_ended && response.status() != StatusCode::OK {
            return Err(http_failure(response.status()).into());
        }
        Ok(Answers { body: response.into_body(), buffer: BytesMut::new(), has_ended })
    }

    /// Makes a call with one answer.
    pub async fn unary<T: Message + Default>(&self, method: Method, message: Bytes) -> Result<T, CallError> {
        let mut answers = self.open(method, message).await?;
        match (answers.next_bytes().await?, answers.next_bytes().await?) {
            (Some(answer), None) => Ok(decode(answer)?),
            _ => Err(Status::internal("the response does not have exactly one message").into()),
        }
    }
}

/// The messages of a response. Dropping them cancels the call.
pub(super) struct Answers {
    body: Incoming,
    buffer: BytesMut,
    /// Whether the status OK has arrived.
    has_ended: bool,
}

impl Answers {
    pub fn sender(&self) -> RequestSender {
        RequestSender::of(&self.body)
    }

    /// The next message; `None` after the status OK.
    pub async fn next<T: Message + Default>(&mut self) -> Result<Option<T>, Status> {
        self.next_bytes().await?.map(decode).transpose()
    }

    async fn next_bytes(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(message) = take_message(&mut self.buffer)? {
                return Ok(Some(message));
            }
            if self.has_ended {
                return if self.buffer.is_empty() { Ok(None) } else { Err(Status::internal("a message is truncated")) };
            }
            let frame = self.body.frame().await.ok_or_else(|| Status::internal("the response has no gRPC status"))?;
            match frame.map_err(|error| Status::unavailable(error.to_string()))?.into_data() {
                Ok(data) if self.buffer.is_empty() => self.buffer = data.into(),
                Ok(data) => self.buffer.extend_from_slice(&data),
                Err(frame) => self.has_ended = frame.trailers_ref().map_or(Ok(false), has_succeeded)?,
            }
        }
    }
}

/// Removes the first message if it is complete.
fn take_message(buffer: &mut BytesMut) -> Result<Option<Bytes>, Status> {
    let Some(&[is_compressed, a, b, c, d]) = buffer.first_chunk::<PREFIX>() else { return Ok(None) };
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    if is_compressed != 0 {
        return Err(Status::internal("a message is compressed, which was not asked for"));
    }
    if length > MAX_ANSWER {
        return Err(Status::out_of_range(format!("a message of {length} bytes is too large")));
    }
    if buffer.len() < PREFIX + length {
        return Ok(None);
    }
    buffer.advance(PREFIX);
    // An empty rest would keep the memory of the message.
    Ok(Some(if buffer.len() == length { std::mem::take(buffer) } else { buffer.split_to(length) }.freeze()))
}

fn decode<T: Message + Default>(message: Bytes) -> Result<T, Status> {
    T::decode(message).map_err(|error| Status::internal(error.to_string()))
}

/// Whether headers or trailers have the status OK; false if they have no status.
fn has_succeeded(headers: &HeaderMap) -> Result<bool, Status> {
    match headers.get("grpc-status") {
        None => Ok(false),
        Some(code) if code == "0" => Ok(true),
        Some(_) => Err(Status::from_header_map(headers).unwrap_or_else(|| Status::unknown("an unknown gRPC status"))),
    }
}

/// The status for a response of a proxy or another server, as in gRPC's `http-grpc-status-mapping.md`.
fn http_failure(status: StatusCode) -> Status {
    let code = match status.as_u16() {
        400 => Code::Internal,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::Unimplemented,
        429 | 502..=504 => Code::Unavailable,
        _ => Code::Unknown,
    };
    Status::new(code, format!("the endpoint answers with HTTP status {status}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_method_has_its_position() {
        assert!(PATHS.iter().enumerate().all(|(position, (method, _))| *method as usize == position));
    }

    #[test]
    fn messages_are_taken_from_pieces_of_any_size() {
        let texts = ["first".to_owned(), String::new(), "x".repeat(300)];
        let bytes = texts.each_ref().map(encode).concat();
        for size in [1, 4, 7, bytes.len()] {
            let mut buffer = BytesMut::new();
            let mut taken = Vec::<String>::new();
            for piece in bytes.chunks(size) {
                buffer.extend_from_slice(piece);
                while let Some(message) = take_message(&mut buffer).unwrap() {
                    taken.push(decode(message).unwrap());
                }
            }
            assert_eq!((&taken[..], buffer.len()), (&texts[..], 0));
        }
        assert!(take_message(&mut BytesMut::from(&[1_u8, 0, 0, 0, 0][..])).is_err());
        assert!(take_message(&mut BytesMut::from(&[0_u8, 0x80, 0, 0, 0][..])).is_err());
    }
}
