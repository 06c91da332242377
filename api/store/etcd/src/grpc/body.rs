//! Request and response bodies. They count messages and bytes, and record the status of the call.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, Bytes};
use http::HeaderMap;
use http_body::{Body as _, Frame, SizeHint};
use hyper::body::Incoming;
use tokio::time::{Instant, Sleep};
use tonic::Status;
use tonic::body::Body;

use super::{deadline, http2_body};
use crate::metrics::CallMetrics;

/// Body of a request, by its origin.
pub(crate) enum RequestBody {
    /// An HTTP/1 connection.
    Http1(Incoming),
    /// A stream of an HTTP/2 connection.
    Http2(http2_body::Http2Body),
    /// The server itself, for a client that does not speak gRPC.
    Internal(Body),
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        match self.get_mut() {
            RequestBody::Http1(body) => Pin::new(body).poll_frame(task).map_err(BoxError::from),
            RequestBody::Http2(body) => Pin::new(body).poll_frame(task).map_err(BoxError::from),
            RequestBody::Internal(body) => Pin::new(body).poll_frame(task).map_err(BoxError::from),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            RequestBody::Http1(body) => body.is_end_stream(),
            RequestBody::Http2(body) => body.is_end_stream(),
            RequestBody::Internal(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            RequestBody::Http1(body) => body.size_hint(),
            RequestBody::Http2(body) => body.size_hint(),
            RequestBody::Internal(body) => body.size_hint(),
        }
    }
}

/// A request body that counts its messages.
pub(crate) struct CountedRequest {
    source: RequestBody,
    call: Arc<CallMetrics>,
    counter: MessageCounter,
}

impl CountedRequest {
    pub(crate) fn new(source: RequestBody, call: Arc<CallMetrics>) -> Self {
        Self { source, call, counter: MessageCounter::default() }
    }
}

impl http_body::Body for CountedRequest {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        let frame = ready!(Pin::new(&mut this.source).poll_frame(task));
        if let Some(data) = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
            let (messages, bytes) = this.counter.count(data);
            this.call.received(messages, bytes);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.source.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.source.size_hint()
    }
}

/// A response body that counts its messages. Its end is the end of the call.
pub(crate) struct CountedResponse {
    /// `None` after the deadline.
    body: Option<Body>,
    call: Arc<CallMetrics>,
    counter: MessageCounter,
    deadline: Option<Pin<Box<Sleep>>>,
}

impl CountedResponse {
    /// If the body is not sent before the deadline, it ends with the status DeadlineExceeded. A message that has begun
    /// is completed first, because Go's client reports a cut one as an internal error, whatever status follows.
    pub(crate) fn new(body: Body, call: Arc<CallMetrics>, deadline: Option<Instant>) -> Self {
        // A body that has already ended needs no timer.
        let deadline = deadline.filter(|_| !body.is_end_stream()).map(|at| Box::pin(tokio::time::sleep_until(at)));
        Self { body: Some(body), call, counter: MessageCounter::default(), deadline }
    }

    /// Ends a body that missed the deadline.
    fn exceed(&mut self) -> Result<Frame<Bytes>, Status> {
        self.body = None;
        let mut trailers = HeaderMap::new();
        deadline::exceeded().add_header(&mut trailers)?;
        self.call.record_status(&trailers);
        Ok(Frame::trailers(trailers))
    }
}

impl http_body::Body for CountedResponse {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let Some(body) = &mut this.body else { return Poll::Ready(None) };
        let polled = Pin::new(body).poll_frame(task);
        if polled.is_pending()
            && this.counter.is_between_messages()
            && let Some(deadline) = &mut this.deadline
        {
            ready!(deadline.as_mut().poll(task));
            return Poll::Ready(Some(this.exceed()));
        }
        let frame = ready!(polled);
        if let Some(Ok(frame)) = &frame {
            if let Some(data) = frame.data_ref() {
                let (messages, bytes) = this.counter.count(data);
                this.call.sent(messages, bytes);
            } else if let Some(trailers) = frame.trailers_ref() {
                this.call.record_status(trailers);
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(|body| body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map(|body| body.size_hint()).unwrap_or_default()
    }
}

/// Length of the prefix of each gRPC message: one byte of flags, four bytes of length.
pub(crate) const PREFIX_LEN: usize = 5;

/// Writes the prefix of an uncompressed message of `length` bytes, which is bounded far below 4 GiB.
pub(crate) fn put_prefix(out: &mut impl BufMut, length: usize) {
    out.put_u8(0);
    out.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
}

/// Counts the messages in a stream of data.
#[derive(Default)]
struct MessageCounter {
    prefix: [u8; PREFIX_LEN],
    /// Received bytes of an incomplete prefix.
    have: usize,
    /// Missing bytes of the current message.
    left: usize,
}

impl MessageCounter {
    fn is_between_messages(&self) -> bool {
        self.have == 0 && self.left == 0
    }

    /// Returns the number of messages that begin in `data`, and the number of message bytes in it.
    fn count(&mut self, mut data: &[u8]) -> (u64, u64) {
        let mut messages = 0;
        let mut bytes = 0;
        while !data.is_empty() {
            if self.left > 0 {
                let part = self.left.min(data.len());
                self.left -= part;
                bytes += part as u64;
                data = &data[part..];
                continue;
            }
            let part = (PREFIX_LEN - self.have).min(data.len());
            self.prefix[self.have..self.have + part].copy_from_slice(&data[..part]);
            self.have += part;
            data = &data[part..];
            if self.have == PREFIX_LEN {
                let [_, length @ ..] = self.prefix;
                self.have = 0;
                self.left = u32::from_be_bytes(length) as usize;
                messages += 1;
            }
        }
        (messages, bytes)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, StreamExt};
    use http_body_util::{BodyExt, StreamBody};
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;
    use crate::metrics::Metrics;

    #[tokio::test]
    async fn the_deadline_ends_a_response_only_between_messages() {
        let (pieces, source) = tokio::sync::mpsc::unbounded_channel();
        let frames = UnboundedReceiverStream::new(source).map(|piece| Ok::<_, Status>(Frame::data(piece)));
        let call = Arc::new(Metrics::new(std::time::Duration::MAX, false).call(0));
        let deadline = Instant::now();
        let mut response = CountedResponse::new(Body::new(StreamBody::new(frames)), call, Some(deadline));
        tokio::time::sleep_until(deadline).await;

        for piece in [&[0, 0][..], &[0, 0, 2, 7]] {
            pieces.send(Bytes::from_static(piece)).unwrap();
            assert!(response.frame().await.unwrap().unwrap().is_data());
            assert!(response.frame().now_or_never().is_none(), "the message is cut after {piece:?}");
        }
        pieces.send(Bytes::from_static(&[7])).unwrap();
        assert!(response.frame().await.unwrap().unwrap().is_data());
        let trailers = response.frame().await.unwrap().unwrap().into_trailers().unwrap();
        assert_eq!(Status::from_header_map(&trailers).unwrap().code(), tonic::Code::DeadlineExceeded);
    }

    #[test]
    fn messages_are_counted_wherever_pieces_are_cut() {
        let stream = [&[0, 0, 0, 0, 3, 1, 2, 3][..], &[0, 0, 0, 0, 0], &[0, 0, 0, 1, 0], &[7; 256]].concat();
        for size in 1..stream.len() {
            let mut counter = MessageCounter::default();
            let counted = stream.chunks(size).map(|piece| counter.count(piece));
            let sum = counted.fold((0, 0), |sum, (messages, bytes)| (sum.0 + messages, sum.1 + bytes));
            assert_eq!(sum, (3, 259), "in pieces of {size}");
        }
    }
}
