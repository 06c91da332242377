//! The messages of a call, each after a prefix, and the status that ends a response.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::{HeaderMap, Response, StatusCode};
use http_body::Body;
use http_body_util::BodyExt;
use prost::Message;
use tonic::{Code, Status};

/// Bytes before each message: whether it is compressed, and its length.
const PREFIX: usize = 5;

/// A message with its prefix.
pub fn frame(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    // A vector grows, so there is always room.
    let _ = message.encode(&mut bytes);
    bytes.into()
}

/// The messages of a response. Dropping them cancels the call.
pub(crate) struct ResponseMessages<B> {
    pub(crate) body: B,
    buffer: BytesMut,
    /// Bytes of a message at most.
    limit: usize,
    /// Whether the status OK has arrived.
    has_ended: bool,
}

impl<B: Body<Data = Bytes, Error: std::fmt::Display> + Unpin> ResponseMessages<B> {
    /// Fails if the head of the response reports a failure.
    pub(crate) fn new(response: Response<B>, limit: usize) -> Result<ResponseMessages<B>, Status> {
        let has_ended = has_succeeded(response.headers())?;
        if !has_ended && response.status() != StatusCode::OK {
            return Err(http_failure(response.status()));
        }
        Ok(ResponseMessages { body: response.into_body(), buffer: BytesMut::new(), limit, has_ended })
    }

    /// The next message; `None` after the status OK.
    pub(crate) async fn next<T: Message + Default>(&mut self) -> Result<Option<T>, Status> {
        self.next_bytes().await?.map(decode).transpose()
    }

    pub(crate) async fn next_bytes(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(message) = take_message(&mut self.buffer, self.limit)? {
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
pub(super) fn take_message(buffer: &mut BytesMut, limit: usize) -> Result<Option<Bytes>, Status> {
    let Some(&[is_compressed, a, b, c, d]) = buffer.first_chunk::<PREFIX>() else { return Ok(None) };
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    if is_compressed != 0 {
        return Err(Status::internal("a message is compressed, which was not asked for"));
    }
    if length > limit {
        return Err(Status::out_of_range(format!("a message of {length} bytes is too large")));
    }
    if buffer.len() < PREFIX + length {
        return Ok(None);
    }
    buffer.advance(PREFIX);
    // An empty rest would keep the memory of the message.
    Ok(Some(if buffer.len() == length { std::mem::take(buffer) } else { buffer.split_to(length) }.freeze()))
}

pub(crate) fn decode<T: Message + Default>(message: Bytes) -> Result<T, Status> {
    T::decode(message).map_err(|error| Status::internal(error.to_string()))
}

/// Whether headers or trailers have the status OK; false if they have no status.
fn has_succeeded(headers: &HeaderMap) -> Result<bool, Status> {
    match headers.get("grpc-status") {
        None => Ok(false),
        Some(code) if code == "0" => Ok(true),
        Some(_) => {
            // tonic panics on details that are not base64, and no caller reads them.
            let mut headers = headers.clone();
            headers.remove("grpc-status-details-bin");
            Err(Status::from_header_map(&headers).unwrap_or_else(|| Status::unknown("an unknown gRPC status")))
        }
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
