//! The reading end of a stream.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use http_body::{Frame, SizeHint};

use super::error::ConnectionError;
use super::state::{Shared, State};
use super::stream::{Stream, register};
use crate::kube::BoxError;

type NextFrame = Option<Result<Frame<Bytes>, ConnectionError>>;

/// The body of a received request or response. Each frame has all data that has arrived. Dropping the body of a
/// response cancels its request.
pub struct Incoming {
    pub(super) shared: Arc<Shared>,
    pub(super) id: u32,
    /// Bytes of the announced length that have not been read.
    length: Option<u64>,
    has_ended: bool,
}

impl Incoming {
    pub(super) fn new(shared: Arc<Shared>, id: u32, length: Option<u64>) -> Incoming {
        Incoming { shared, id, length, has_ended: false }
    }

    /// Waits for the head of a response.
    pub(super) fn poll_head(&mut self, waker: &Waker) -> Poll<Result<(StatusCode, HeaderMap), ConnectionError>> {
        self.shared.with(|state| {
            let Some(stream) = state.streams.get_mut(&self.id) else {
                return Poll::Ready(Err(ConnectionError::Closed));
            };
            let Some(head) = stream.receive.head.take() else { return wait(stream, waker).map(Err) };
            self.length = stream.protocol.missing.map(|missing| missing + stream.receive.data.len() as u64);
            self.has_ended = is_read(stream);
            Poll::Ready(Ok(*head))
        })
    }

    pub(crate) fn poll_next(&mut self, waker: &Waker) -> Poll<NextFrame> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let next = ready!(self.shared.with(|state| {
            let next = read(state, self.id, waker);
            self.has_ended = state.streams.get(&self.id).is_none_or(is_read);
            next
        }));
        match (&next, &mut self.length) {
            (Some(Ok(frame)), Some(length)) => {
                *length = length.saturating_sub(frame.data_ref().map_or(0, Bytes::len) as u64);
            }
            (Some(Ok(_)), None) => {}
            (Some(Err(_)) | None, _) => self.has_ended = true,
        }
        Poll::Ready(next)
    }
}

fn is_read(stream: &Stream) -> bool {
    stream.protocol.has_received_all() && stream.receive.data.is_empty() && stream.receive.trailers.is_none()
}

/// Ready when the stream has failed.
fn wait(stream: &mut Stream, waker: &Waker) -> Poll<ConnectionError> {
    register(&mut stream.receive.reader, waker);
    stream.failure.clone().map_or(Poll::Pending, Poll::Ready)
}

fn read(state: &mut State, id: u32, waker: &Waker) -> Poll<NextFrame> {
    let Some(stream) = state.streams.get_mut(&id) else { return Poll::Ready(None) };
    let data = std::mem::take(&mut stream.receive.data);
    stream.protocol.release(id, data.len(), &mut state.output);
    if !data.is_empty() {
        state.session.release(data.len(), &mut state.output);
        Poll::Ready(Some(Ok(Frame::data(data.into()))))
    } else if stream.protocol.has_received_all() {
        Poll::Ready(stream.receive.trailers.take().map(|trailers| Ok(Frame::trailers(*trailers))))
    } else {
        wait(stream, waker).map(|error| Some(Err(error)))
    }
}

impl http_body::Body for Incoming {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        // A reader that always finds data must not keep its thread.
        let budget = ready!(tokio::task::coop::poll_proceed(context));
        let next = ready!(self.get_mut().poll_next(context.waker()));
        budget.made_progress();
        Poll::Ready(next.map(|frame| frame.map_err(BoxError::from)))
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended
    }

    fn size_hint(&self) -> SizeHint {
        self.length.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        self.shared.with(|state| {
            let Some(Stream { receive, .. }) = state.streams.get_mut(&self.id) else { return };
            (receive.has_reader, receive.reader) = (false, None);
            let unread = std::mem::take(&mut receive.data).len();
            state.session.release(unread, &mut state.output);
            state.settle(self.id);
        });
    }
}
