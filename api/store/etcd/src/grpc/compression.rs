//! gzip compression of gRPC messages in both directions, and of plain HTTP pages.
//!
//! Responses are compressed if the request was, as in etcd. Compressing 1 MiB takes milliseconds, so it runs on threads
//! for blocking work and does not delay other connections.

use std::io::{Read, Write};

use bytes::{BufMut, Bytes, BytesMut};
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use futures_util::stream;
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use tonic::Status;
use tonic::body::Body;

use super::body::{PREFIX_LEN, RequestBody};

const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const ACCEPTED: HeaderName = HeaderName::from_static("grpc-accept-encoding");
const GZIP: HeaderValue = HeaderValue::from_static("gzip");

/// Maximum size of a message that is compressed, in bytes. Larger messages are sent while they are read and are never
/// in memory as a whole.
const MOST: usize = 1 << 20;

/// Whether the request messages are compressed. Removes the header.
///
/// # Errors
/// The response to a request with another compression.
pub(crate) fn take(headers: &mut HeaderMap) -> Result<bool, Box<Response<Body>>> {
    let Some(encoding) = headers.remove(ENCODING) else { return Ok(false) };
    match encoding.as_bytes() {
        b"gzip" => Ok(true),
        b"" | b"identity" => Ok(false),
        other => {
            let text =
                format!("grpc: Decompressor is not installed for grpc-encoding {:?}", String::from_utf8_lossy(other));
            let mut refused = Status::unimplemented(text).into_http();
            refused.headers_mut().insert(ACCEPTED, GZIP);
            Err(Box::new(refused))
        }
    }
}

/// Decompresses the messages of a request. `most`: maximum size of a message, in bytes.
pub(crate) fn decompress(source: RequestBody, most: usize) -> RequestBody {
    let messages = CompressedRequest { body: source, held: BytesMut::new() };
    let messages = stream::try_unfold(messages, move |mut messages| async move {
        let next = messages.next(most).await?;
        Ok::<_, Status>(next.map(|message| (Frame::data(message), messages)))
    });
    RequestBody::Internal(Body::new(StreamBody::new(Box::pin(messages))))
}

/// A compressed request body.
struct CompressedRequest {
    body: RequestBody,
    held: BytesMut,
}

impl CompressedRequest {
    /// Returns the next message with its prefix. An incomplete message at the end is returned unchanged.
    async fn next(&mut self, most: usize) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some([flag, length @ ..]) = self.held.first_chunk::<PREFIX_LEN>() {
                let compressed = *flag == 1;
                let length = u32::from_be_bytes(*length) as usize;
                if length > most {
                    let text = format!("grpc: received message larger than max ({length} vs. {most})");
                    return Err(Status::resource_exhausted(text));
                }
                if self.held.len() >= PREFIX_LEN + length {
                    let message = self.held.split_to(PREFIX_LEN + length).freeze();
                    return if compressed { inflate(message.slice(PREFIX_LEN..), most).await } else { Ok(message) }
                        .map(Some);
                }
            }
            match self.body.frame().await {
                None if self.held.is_empty() => return Ok(None),
                None => return Ok(Some(self.held.split().freeze())),
                Some(Ok(frame)) => frame.into_data().iter().for_each(|data| self.held.extend_from_slice(data)),
                Some(Err(error)) => return Err(Status::from_error(error)),
            }
        }
    }
}

async fn inflate(data: Bytes, most: usize) -> Result<Bytes, Status> {
    let inflated = blocking(move || {
        let mut message = vec![0; PREFIX_LEN];
        MultiGzDecoder::new(&data[..]).take(most as u64 + 1).read_to_end(&mut message).map(|_| message)
    });
    let mut message = inflated
        .await?
        .map_err(|error| Status::internal(format!("grpc: failed to read decompressed data: {error}")))?;
    let length = message.len() - PREFIX_LEN;
    if length > most {
        let text = format!("grpc: received message after decompression larger than max {most}");
        return Err(Status::resource_exhausted(text));
    }
    message[1..PREFIX_LEN].copy_from_slice(&(length as u32).to_be_bytes());
    Ok(message.into())
}

/// Compresses the messages of a response.
pub(crate) fn compress(mut response: Response<Body>) -> Response<Body> {
    if response.headers().contains_key("grpc-status") {
        return response;
    }
    response.headers_mut().insert(ENCODING, GZIP);
    response.map(|body| {
        let messages = CompressedResponse { body, held: BytesMut::new(), passing: 0 };
        let frames = stream::try_unfold(messages, |mut messages| async move {
            let next = messages.next().await.transpose()?;
            Ok::<_, Status>(next.map(|frame| (frame, messages)))
        });
        Body::new(StreamBody::new(Box::pin(frames)))
    })
}

/// A response body whose messages are compressed while they are sent.
struct CompressedResponse {
    body: Body,
    held: BytesMut,
    /// Missing bytes of a message that is sent uncompressed.
    passing: usize,
}

impl CompressedResponse {
    async fn next(&mut self) -> Option<Result<Frame<Bytes>, Status>> {
        loop {
            if self.passing > 0 && !self.held.is_empty() {
                let part = self.held.split_to(self.passing.min(self.held.len()));
                self.passing -= part.len();
                return Some(Ok(Frame::data(part.freeze())));
            }
            if self.passing == 0
                && let Some([_, length @ ..]) = self.held.first_chunk::<PREFIX_LEN>()
            {
                let length = u32::from_be_bytes(*length) as usize;
                if length == 0 || length > MOST {
                    self.passing = PREFIX_LEN + length;
                    continue;
                }
                if self.held.len() >= PREFIX_LEN + length {
                    let message = self.held.split_to(PREFIX_LEN + length).freeze();
                    return Some(deflate(message).await.map(Frame::data));
                }
            }
            match self.body.frame().await? {
                Ok(frame) => match frame.into_data() {
                    // Uncompressed data is not copied.
                    Ok(data) if self.passing > 0 && self.passing >= data.len() => {
                        self.passing -= data.len();
                        return Some(Ok(Frame::data(data)));
                    }
                    Ok(data) => self.held.extend_from_slice(&data),
                    Err(frame) => return Some(Ok(frame)),
                },
                Err(status) => return Some(Err(status)),
            }
        }
    }
}

/// Compresses a message with its prefix, if that makes it smaller.
async fn deflate(message: Bytes) -> Result<Bytes, Status> {
    let whole = message.clone();
    let deflated = blocking(move || gzip(&whole[PREFIX_LEN..])).await?;
    if PREFIX_LEN + deflated.len() >= message.len() {
        return Ok(message);
    }
    let mut framed = BytesMut::with_capacity(PREFIX_LEN + deflated.len());
    framed.put_u8(1);
    framed.put_u32(deflated.len() as u32);
    framed.extend_from_slice(&deflated);
    Ok(framed.freeze())
}

pub(crate) fn gzip(data: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::with_capacity(data.len() / 4), Compression::fast());
    // Writing to memory cannot fail.
    let _ = encoder.write_all(data);
    encoder.finish().unwrap_or_default().into()
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    let done = tokio::task::spawn_blocking(|| crate::panics::catch(work)).await;
    done.map_err(|_| Status::internal("the server stops"))?
}
