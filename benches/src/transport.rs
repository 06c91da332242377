//! A minimal driver of an HTTP/2 client. All calls of a connection write to one buffer, which one system call sends.
//! One task reads for all calls.

use std::collections::VecDeque;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use kelson_wire::http2::frame::{HEAD, Head, flag, kind};
use kelson_wire::http2::hpack::{self, Indexing};
use kelson_wire::http2::session::{Event, FieldSink, Session, Settings, StreamState};
use kelson_wire::http2::{DEFAULT_FRAME, Reason};
use parking_lot::Mutex;
use percent_encoding::percent_decode;
use rustc_hash::FxHashMap;
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::net::TcpStream;

use crate::error::Error;

/// The windows are large, so that a benchmark of 100 MB lists does not measure the round trips of window updates. This
/// driver has no timers.
const SETTINGS: Settings = Settings {
    stream_window: 64 << 20,
    connection_window: 1 << 30,
    max_streams: u32::MAX,
    max_header_list: 1 << 20,
    ping_interval: Duration::MAX,
    ping_timeout: Duration::MAX,
    idle_timeout: None,
};
/// Size of the read buffer.
const READ: usize = 256 << 10;
/// HPACK index of the newest entry in the dynamic table.
const NEWEST: usize = 62;

/// A connection. Clones share it.
#[derive(Clone)]
pub(crate) struct Transport(Arc<Mutex<State>>);

struct State {
    out: Vec<u8>,
    sent: usize,
    /// Waker of the task that reads and writes.
    driver: Option<Waker>,
    streams: FxHashMap<u32, Stream>,
    session: Session,
    /// Calls that wait for a free stream.
    waiting_for_stream: VecDeque<Waker>,
    /// The server's HPACK dynamic table, oldest entry first.
    table: Vec<(Bytes, Bytes)>,
    /// Why the connection has ended.
    failure: Option<String>,
}

#[derive(Default)]
struct Stream {
    protocol: StreamState,
    to_send: VecDeque<Bytes>,
    /// Whether the stream is half-closed after the queued bytes.
    finished: bool,
    received: VecDeque<Bytes>,
    end: Option<End>,
    waker: Option<Waker>,
}

impl AsMut<StreamState> for Stream {
    fn as_mut(&mut self) -> &mut StreamState {
        &mut self.protocol
    }
}

/// The gRPC status in a header block.
#[derive(Default)]
struct StatusFields {
    code: Option<u32>,
    message: Option<String>,
}

impl FieldSink for StatusFields {
    fn clear(&mut self) {
        *self = StatusFields::default();
    }

    fn push(&mut self, name: &[u8], value: &[u8]) -> bool {
        match name {
            b"grpc-status" => self.code = std::str::from_utf8(value).ok().and_then(|code| code.parse().ok()),
            b"grpc-message" => self.message = Some(percent_decode(value).decode_utf8_lossy().into_owned()),
            _ => {}
        }
        true
    }
}

/// How the server has ended a stream.
#[derive(Clone, Debug)]
pub(crate) enum End {
    /// gRPC status code and message.
    Status(u32, String),
    Reset(u32),
}

/// Request headers of a method, encoded once.
pub(crate) type Fields = Arc<[(Bytes, Bytes)]>;

impl Transport {
    /// Starts HTTP/2 on a socket. A task of the current runtime drives the connection.
    pub(crate) fn start(socket: TcpStream) -> Transport {
        let mut out = Vec::new();
        let transport = Transport(Arc::new(Mutex::new(State {
            session: Session::client(SETTINGS, DEFAULT_FRAME, &mut out),
            out,
            sent: 0,
            driver: None,
            streams: FxHashMap::default(),
            waiting_for_stream: VecDeque::new(),
            table: Vec::new(),
            failure: None,
        })));
        let driver = Driver { state: Arc::downgrade(&transport.0), socket, input: BytesMut::new() };
        tokio::spawn(driver);
        transport
    }

    /// Opens a stream with its first message, already framed. `finished` half-closes it at once.
    pub(crate) fn poll_open(
        &self,
        task: &mut Context<'_>,
        fields: &[(Bytes, Bytes)],
        framed: &mut Bytes,
        finished: bool,
    ) -> Poll<Result<Handle, Error>> {
        let state = &mut *self.0.lock();
        state.check()?;
        let Some((id, protocol)) = state.session.open_stream() else {
            state.waiting_for_stream.push_back(task.waker().clone());
            return Poll::Pending;
        };
        state.put_headers(id, fields);
        state.streams.insert(id, Stream { protocol, finished, ..Stream::default() });
        state.send(id, std::mem::take(framed));
        Poll::Ready(Ok(Handle { transport: self.clone(), id }))
    }
}

/// A stream. Dropping it before the server has ended it resets it.
pub(crate) struct Handle {
    transport: Transport,
    id: u32,
}

impl Handle {
    /// Sends another message.
    pub(crate) fn send(&self, framed: Bytes) -> Result<(), Error> {
        let state = &mut *self.transport.0.lock();
        state.check()?;
        state.send(self.id, framed);
        Ok(())
    }

    /// Half-closes the stream.
    pub(crate) fn finish(&self) {
        let state = &mut *self.transport.0.lock();
        let Some(stream) = state.streams.get_mut(&self.id).filter(|stream| !stream.finished) else { return };
        stream.finished = true;
        if stream.to_send.is_empty() {
            state.send(self.id, Bytes::new());
        }
    }

    /// The next part of the response body, or the end of the stream.
    pub(crate) fn poll_piece(&self, task: &mut Context<'_>) -> Poll<Result<Result<Bytes, End>, Error>> {
        let state = &mut *self.transport.0.lock();
        let Some(stream) = state.streams.get_mut(&self.id) else {
            return Poll::Ready(Ok(Err(End::Reset(Reason::Cancel as u32))));
        };
        if let Some(piece) = stream.received.pop_front() {
            let queued = state.out.len();
            stream.protocol.release(self.id, piece.len(), &mut state.out);
            if state.out.len() > queued {
                state.wake();
            }
            return Poll::Ready(Ok(Ok(piece)));
        }
        if let Some(end) = &stream.end {
            return Poll::Ready(Ok(Err(end.clone())));
        }
        stream.waker = Some(task.waker().clone());
        state.check()?;
        Poll::Pending
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        let state = &mut *self.transport.0.lock();
        let Some(mut stream) = state.streams.remove(&self.id) else { return };
        state.session.close(self.id, &mut stream.protocol);
        if stream.end.is_none() && state.failure.is_none() {
            state.session.write_reset(self.id, Reason::Cancel, &mut state.out);
            state.wake();
        }
        if let Some(next) = state.waiting_for_stream.pop_front() {
            next.wake();
        }
    }
}

impl State {
    /// Wakes the task that writes.
    fn wake(&mut self) {
        if let Some(driver) = self.driver.take() {
            driver.wake();
        }
    }

    /// Fails if the connection has ended.
    fn check(&self) -> Result<(), Error> {
        self.failure.clone().map_or(Ok(()), |why| Err(Error::Http(why)))
    }

    /// Encodes the headers of a request. Headers that are in the dynamic table take one byte.
    fn put_headers(&mut self, id: u32, fields: &[(Bytes, Bytes)]) {
        let at = self.out.len();
        self.out.extend_from_slice(&[0; HEAD]);
        for (name, value) in fields {
            match self.table.iter().position(|known| known.0 == *name && known.1 == *value) {
                Some(place) => hpack::indexed(NEWEST + self.table.len() - 1 - place, &mut self.out),
                None => {
                    hpack::literal(Indexing::Keep, name, value, &mut self.out);
                    self.table.push((name.clone(), value.clone()));
                }
            }
        }
        let length = self.out.len() - at - HEAD;
        let head = Head { length, kind: kind::HEADERS, flags: flag::END_HEADERS, stream: id };
        self.out[at..at + HEAD].copy_from_slice(&head.bytes());
        self.wake();
    }

    fn send(&mut self, id: u32, framed: Bytes) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.to_send.push_back(framed);
            self.pump(id);
        }
    }

    /// Writes as much of a stream as the send windows allow.
    fn pump(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        while let Some(mut message) = stream.to_send.pop_front() {
            let length = message.len().min(self.session.max_data(&stream.protocol));
            if length == 0 && !message.is_empty() {
                stream.to_send.push_front(message);
                self.session.enqueue(id, &mut stream.protocol);
                break;
            }
            if length < message.len() {
                stream.to_send.push_front(message.split_off(length));
            }
            let ends = stream.finished && stream.to_send.is_empty();
            let head = self.session.begin_data(id, &mut stream.protocol, length, ends);
            self.out.extend_from_slice(&head.bytes());
            self.out.extend_from_slice(&message);
        }
        self.wake();
    }

    fn lose(&mut self, why: String) {
        self.failure = Some(why);
        self.streams.values_mut().filter_map(|stream| stream.waker.take()).for_each(Waker::wake);
        self.waiting_for_stream.drain(..).for_each(Waker::wake);
    }

    /// Takes the complete frames from `input`. An error says why the connection ends.
    fn receive(&mut self, input: &mut BytesMut) -> Result<(), String> {
        loop {
            let mut status = StatusFields::default();
            let received = self.session.receive(input, &mut self.streams, &mut status, &mut self.out);
            let received = received.map_err(|reason| format!("the server sent an invalid frame ({reason:?})"))?;
            let Some((size, event)) = received else { break };

            let frame = input.split_to(size);
            match event {
                Event::Data { id, content } => {
                    self.session.release(content.len(), &mut self.out);
                    let mut data = frame.freeze();
                    data.truncate(content.end);
                    data.advance(content.start);
                    self.deliver(id, Some(data), status);
                }
                Event::Response { id } | Event::Trailers { id } => self.deliver(id, None, status),
                Event::Reset { id, code } => self.reset(id, code),
                Event::StreamError { id, reason } => self.reset(id, reason as u32),
                Event::GoAway { .. } => return Err("the server says goodbye".into()),
                _ => {}
            }
        }

        while let Some((id, _)) = self.session.next_sender(&mut self.streams) {
            self.pump(id);
        }
        Ok(())
    }

    /// Passes data or a header block to its stream. `status` counts if the response ends here.
    fn deliver(&mut self, id: u32, data: Option<Bytes>, status: StatusFields) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.received.extend(data);
        if stream.protocol.has_received_all() {
            let message = match status.code {
                Some(0) => String::new(),
                _ => status.message.unwrap_or_else(|| "no gRPC status in the answer".into()),
            };
            stream.end.get_or_insert(End::Status(status.code.unwrap_or(2), message));
        }
        let has_news = stream.end.is_some() || !stream.received.is_empty();
        if let Some(waker) = stream.waker.take_if(|_| has_news) {
            waker.wake();
        }
    }

    /// The stream counts against the server's limit until its handle is dropped, which wakes the next call.
    fn reset(&mut self, id: u32, code: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.end.get_or_insert(End::Reset(code));
        if let Some(waker) = stream.waker.take() {
            waker.wake();
        }
    }
}

/// Reads and writes for all calls. Ends with the connection, or when all handles are dropped.
struct Driver {
    state: std::sync::Weak<Mutex<State>>,
    socket: TcpStream,
    input: BytesMut,
}

impl Driver {
    /// Returns why the connection has ended.
    fn drive(&mut self, state: &mut State, task: &mut Context<'_>) -> Poll<String> {
        self.input.reserve(READ);
        match pin!(self.socket.read_buf(&mut self.input)).poll(task) {
            Poll::Ready(Ok(0)) => return Poll::Ready("the server has closed the connection".into()),
            Poll::Ready(Err(error)) => return Poll::Ready(error.to_string()),
            Poll::Pending => {}
            // More data may follow. The streams are polled first, which frees the buffer.
            Poll::Ready(Ok(_)) => task.waker().wake_by_ref(),
        }
        if let Err(why) = state.receive(&mut self.input) {
            return Poll::Ready(why);
        }
        // Every later write wakes this task.
        state.driver = Some(task.waker().clone());
        while state.sent < state.out.len() {
            match ready!(Pin::new(&mut self.socket).poll_write(task, &state.out[state.sent..])) {
                Ok(0) => return Poll::Ready("nothing can be sent".into()),
                Ok(written) => state.sent += written,
                Err(error) => return Poll::Ready(error.to_string()),
            }
        }
        state.sent = 0;
        state.out.clear();
        Poll::Pending
    }
}

impl Future for Driver {
    type Output = ();

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<()> {
        let this = self.get_mut();
        let Some(state) = this.state.upgrade() else { return Poll::Ready(()) };
        let state = &mut *state.lock();
        let why = ready!(this.drive(state, task));
        state.lose(why);
        Poll::Ready(())
    }
}

impl Drop for State {
    fn drop(&mut self) {
        // The driver notices that all handles are gone.
        self.wake();
    }
}
