//! Request bodies of HTTP/2 streams, for services that read them at their own pace.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use http::HeaderMap;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;

/// Waiting pieces below this size are merged, in bytes: each piece has a fixed overhead.
const SMALL: usize = 1 << 10;

/// The client reset the stream or disconnected.
#[derive(Debug, thiserror::Error)]
#[error("the client has given up the request")]
pub(crate) struct StreamReset;

/// Bytes that services have read from request bodies. The connection returns them to the client with WINDOW_UPDATE
/// frames.
#[derive(Debug, Default)]
pub(crate) struct ReceiveCredit {
    /// Bytes of the connection's flow-control window.
    bytes: AtomicUsize,
    /// Streams whose window needs an update.
    streams: Mutex<Vec<u32>>,
    waker: AtomicWaker,
}

impl ReceiveCredit {
    /// Wakes `waker` when an update is due.
    pub(crate) fn register(&self, waker: &Waker) {
        self.waker.register(waker);
    }

    /// Bytes read since the last call.
    pub(crate) fn take_bytes(&self) -> usize {
        // The value is nearly always 0, and a load is cheaper than an exchange.
        if self.bytes.load(Relaxed) == 0 { 0 } else { self.bytes.swap(0, Relaxed) }
    }

    pub(crate) fn take_streams(&self) -> Vec<u32> {
        std::mem::take(&mut *self.streams.lock())
    }
}

/// Passes the data of a stream from the connection to the [`Http2Body`].
#[derive(Debug)]
pub(crate) struct BodySender {
    stream: u32,
    /// Bytes after which the stream's window is updated. The connection's window is updated after four times as many.
    update_threshold: usize,
    credit: Arc<ReceiveCredit>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    pieces: VecDeque<Bytes>,
    /// Bytes that were read and not yet returned to the client.
    consumed: usize,
    trailers: Option<HeaderMap>,
    end: Option<Result<(), ()>>,
    /// The body was dropped, so further data is discarded.
    is_dropped: bool,
    waker: Option<Waker>,
}

impl BodySender {
    pub(crate) fn new(stream: u32, update_threshold: usize, credit: Arc<ReceiveCredit>) -> Arc<Self> {
        Arc::new(Self { stream, update_threshold, credit, state: Mutex::default() })
    }

    /// Bytes of the stream's window to return to the client.
    pub(crate) fn take_consumed(&self) -> usize {
        std::mem::take(&mut self.state.lock().consumed)
    }

    /// Adds data to the body.
    pub(crate) fn push(&self, piece: Bytes) {
        let mut state = self.state.lock();
        if state.is_dropped {
            drop(state);
            self.credit.bytes.fetch_add(piece.len(), Relaxed);
            return;
        }
        match state.pieces.back_mut() {
            Some(last) if last.len() + piece.len() <= SMALL => *last = [&last[..], &piece].concat().into(),
            _ => state.pieces.push_back(piece),
        }
        wake(state);
    }

    /// Ends the body: completely, or because the client cancelled the request.
    pub(crate) fn end(&self, trailers: Option<HeaderMap>, how: Result<(), ()>) {
        let mut state = self.state.lock();
        state.trailers = trailers;
        state.end = Some(how);
        wake(state);
    }

    /// Counts bytes that were read, and wakes the connection when an update is due.
    fn credit(&self, state: &mut State, bytes: usize) {
        let before = state.consumed;
        state.consumed += bytes;
        let mut worth = self.credit.bytes.fetch_add(bytes, Relaxed) + bytes >= 4 * self.update_threshold;
        if before < self.update_threshold && state.consumed >= self.update_threshold {
            self.credit.streams.lock().push(self.stream);
            worth = true;
        }
        if worth {
            self.credit.waker.wake();
        }
    }
}

fn wake(mut state: parking_lot::MutexGuard<'_, State>) {
    let waker = state.waker.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// Body of a request. Reading it reopens the flow-control windows by the same number of bytes.
#[derive(Debug)]
pub(crate) struct Http2Body(Arc<BodySender>);

impl Http2Body {
    pub(crate) fn new(sender: Arc<BodySender>) -> Self {
        Self(sender)
    }
}

impl Drop for Http2Body {
    fn drop(&mut self) {
        let state = &mut *self.0.state.lock();
        state.is_dropped = true;
        let left = state.pieces.drain(..).map(|piece| piece.len()).sum();
        self.0.credit(state, left);
    }
}

impl http_body::Body for Http2Body {
    type Data = Bytes;
    type Error = StreamReset;

    fn poll_frame(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, StreamReset>>> {
        let state = &mut *self.0.state.lock();
        // A cancelled request must not be processed, even if data is left.
        if state.end == Some(Err(())) {
            return Poll::Ready(Some(Err(StreamReset)));
        }
        if let Some(piece) = state.pieces.pop_front() {
            self.0.credit(state, piece.len());
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        if state.end.is_some() {
            return Poll::Ready(state.trailers.take().map(|trailers| Ok(Frame::trailers(trailers))));
        }
        state.waker = Some(task.waker().clone());
        Poll::Pending
    }

    fn is_end_stream(&self) -> bool {
        let state = self.0.state.lock();
        state.end == Some(Ok(())) && state.pieces.is_empty() && state.trailers.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        if self.is_end_stream() { SizeHint::with_exact(0) } else { SizeHint::default() }
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn window_updates_are_sent_after_the_threshold() {
        let credit = Arc::new(ReceiveCredit::default());
        let sender = BodySender::new(7, 100, credit.clone());
        let mut body = Http2Body::new(sender.clone());
        for size in [2000, 60, 50] {
            sender.push(vec![b'x'; size].into());
        }
        assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap().len(), 2000);
        assert_eq!((credit.take_streams(), sender.take_consumed(), credit.take_bytes()), (vec![7], 2000, 2000));
        // Small pieces are merged.
        assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap().len(), 110);
        sender.push(vec![b'y'; 30].into());
        drop(body);
        sender.push(vec![b'z'; 5].into());
        assert_eq!((credit.take_streams(), credit.take_bytes()), (vec![7], 145));
    }

    #[tokio::test]
    async fn a_body_ends_as_its_stream_does() {
        let sender = BodySender::new(1, 100, Arc::default());
        let mut body = Http2Body::new(sender.clone());
        sender.push(Bytes::from_static(b"data"));
        sender.end(Some(HeaderMap::new()), Ok(()));
        assert!(!http_body::Body::is_end_stream(&body));
        assert!(body.frame().await.unwrap().unwrap().is_data());
        assert!(body.frame().await.unwrap().unwrap().is_trailers());
        assert!(body.frame().await.is_none() && http_body::Body::is_end_stream(&body));
        let sender = BodySender::new(1, 100, Arc::default());
        let mut body = Http2Body::new(sender.clone());
        sender.push(Bytes::from_static(b"data"));
        sender.end(None, Err(()));
        assert!(body.frame().await.unwrap().is_err());
    }
}
