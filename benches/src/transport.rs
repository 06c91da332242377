//! A minimal HTTP/2 client. All calls of a connection write to one buffer, which one system call sends. One task reads
//! for all calls.

use std::collections::VecDeque;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, Bytes, BytesMut};
use kelson_wire::http2::frame::{self, HEAD, Head, flag, kind, setting};
use kelson_wire::http2::hpack::{self, Indexing};
use kelson_wire::http2::{DEFAULT_FRAME, DEFAULT_WINDOW, Decoder, PREFACE, Reason};
use parking_lot::Mutex;
use percent_encoding::percent_decode;
use rustc_hash::FxHashMap;
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::net::TcpStream;

use crate::error::Error;

/// Flow-control windows for streams and connections, in bytes. They are large, so that a benchmark of 100 MB lists does
/// not measure the round trips of window updates.
const STREAM_WINDOW: u32 = 64 << 20;
const CONNECTION_WINDOW: u32 = 1 << 30;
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
    next: u32,
    /// Send window of the connection in bytes.
    send_window: i64,
    /// Send window of a new stream in bytes (`SETTINGS_INITIAL_WINDOW_SIZE`).
    initial_window: u32,
    /// Largest payload of a frame in bytes (`SETTINGS_MAX_FRAME_SIZE`).
    max_frame_size: usize,
    /// Most open streams (`SETTINGS_MAX_CONCURRENT_STREAMS`).
    max_streams: usize,
    /// Calls that wait for a free stream.
    waiting_for_stream: VecDeque<Waker>,
    /// Streams that wait for the connection's send window.
    blocked_streams: VecDeque<u32>,
    /// Bytes received since the last window update.
    unacknowledged: u32,
    decoder: Decoder,
    /// The server's HPACK dynamic table, oldest entry first.
    table: Vec<(Bytes, Bytes)>,
    failure: Option<Lost>,
}

/// Why a connection has ended.
#[derive(Clone, Debug)]
struct Lost(String);

#[derive(Default)]
struct Stream {
    /// Send window in bytes.
    send_window: i64,
    to_send: VecDeque<Bytes>,
    /// Whether the stream is half-closed after the queued bytes.
    finished: bool,
    /// Whether the stream is in [`State::blocked_streams`].
    is_blocked: bool,
    received: VecDeque<Bytes>,
    /// Bytes read since the last window update of the stream.
    unacknowledged: u32,
    end: Option<End>,
    waker: Option<Waker>,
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
        let mut out = PREFACE.to_vec();
        let settings = [(setting::ENABLE_PUSH, 0), (setting::INITIAL_WINDOW_SIZE, STREAM_WINDOW)];
        frame::settings(&settings, &mut out);
        let more = CONNECTION_WINDOW - DEFAULT_WINDOW;
        frame::short(kind::WINDOW_UPDATE, 0, 0, more.to_be_bytes(), &mut out);
        let transport = Transport(Arc::new(Mutex::new(State {
            out,
            sent: 0,
            driver: None,
            streams: FxHashMap::default(),
            next: 1,
            send_window: i64::from(DEFAULT_WINDOW),
            initial_window: DEFAULT_WINDOW,
            max_frame_size: DEFAULT_FRAME,
            max_streams: usize::MAX,
            waiting_for_stream: VecDeque::new(),
            blocked_streams: VecDeque::new(),
            unacknowledged: 0,
            decoder: Decoder::default(),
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
        if let Some(lost) = &state.failure {
            return Poll::Ready(Err(lost.error()));
        }
        if state.streams.len() >= state.max_streams {
            state.waiting_for_stream.push_back(task.waker().clone());
            return Poll::Pending;
        }
        let id = state.next;
        state.next += 2;
        state.put_headers(id, fields);
        let stream = Stream { send_window: i64::from(state.initial_window), finished, ..Stream::default() };
        state.streams.insert(id, stream);
        state.send(id, std::mem::take(framed));
        Poll::Ready(Ok(Handle { transport: self.clone(), id }))
    }
}

impl Lost {
    fn error(&self) -> Error {
        Error::Http(self.0.clone())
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
        match &state.failure {
            Some(lost) => Err(lost.error()),
            None => {
                state.send(self.id, framed);
                Ok(())
            }
        }
    }

    /// Half-closes the stream.
    pub(crate) fn finish(&self) {
        let state = &mut *self.transport.0.lock();
        let Some(stream) = state.streams.get_mut(&self.id).filter(|stream| !stream.finished) else { return };
        stream.finished = true;
        if stream.to_send.is_empty() {
            state.put(Head { length: 0, kind: kind::DATA, flags: flag::END_STREAM, stream: self.id });
        }
    }

    /// The next part of the response body, or the end of the stream.
    pub(crate) fn poll_piece(&self, task: &mut Context<'_>) -> Poll<Result<Result<Bytes, End>, Error>> {
        let state = &mut *self.transport.0.lock();
        let Some(stream) = state.streams.get_mut(&self.id) else {
            return Poll::Ready(Ok(Err(End::Reset(Reason::Cancel as u32))));
        };
        if let Some(piece) = stream.received.pop_front() {
            stream.unacknowledged += piece.len() as u32;
            // A stream that has ended needs no window.
            if stream.unacknowledged >= STREAM_WINDOW / 2 && stream.end.is_none() {
                let taken = std::mem::take(&mut stream.unacknowledged);
                state.put_short(kind::WINDOW_UPDATE, self.id, taken.to_be_bytes());
            }
            return Poll::Ready(Ok(Ok(piece)));
        }
        if let Some(end) = &stream.end {
            return Poll::Ready(Ok(Err(end.clone())));
        }
        if let Some(lost) = &state.failure {
            return Poll::Ready(Err(lost.error()));
        }
        stream.waker = Some(task.waker().clone());
        Poll::Pending
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        let state = &mut *self.transport.0.lock();
        let Some(stream) = state.streams.remove(&self.id) else { return };
        if stream.end.is_none() && state.failure.is_none() {
            state.put_short(kind::RST_STREAM, self.id, (Reason::Cancel as u32).to_be_bytes());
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

    fn put(&mut self, head: Head) {
        self.out.extend_from_slice(&head.bytes());
        self.wake();
    }

    fn put_short<const N: usize>(&mut self, kind: u8, stream: u32, payload: [u8; N]) {
        frame::short(kind, 0, stream, payload, &mut self.out);
        self.wake();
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
        while let Some(front) = stream.to_send.front_mut() {
            let length =
                (front.len() as i64).min(stream.send_window).min(self.send_window).min(self.max_frame_size as i64);
            if length <= 0 && !front.is_empty() {
                if stream.send_window > 0 && !stream.is_blocked {
                    stream.is_blocked = true;
                    self.blocked_streams.push_back(id);
                }
                break;
            }
            let length = length as usize;
            let ended = stream.finished && stream.to_send.len() == 1 && length == stream.to_send[0].len();
            let flags = if ended { flag::END_STREAM } else { 0 };
            self.out.extend_from_slice(&Head { length, kind: kind::DATA, flags, stream: id }.bytes());
            let front = &mut stream.to_send[0];
            self.out.extend_from_slice(&front.split_to(length));
            if front.is_empty() {
                stream.to_send.pop_front();
            }
            stream.send_window -= length as i64;
            self.send_window -= length as i64;
        }
        self.wake();
    }

    fn ended(&mut self, id: u32, end: End) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.end.get_or_insert(end);
            if let Some(waker) = stream.waker.take() {
                waker.wake();
            }
        }
    }

    fn lose(&mut self, why: impl ToString) {
        self.failure = Some(Lost(why.to_string()));
        self.streams.values_mut().filter_map(|stream| stream.waker.take()).for_each(Waker::wake);
        self.waiting_for_stream.drain(..).for_each(Waker::wake);
    }

    fn receive(&mut self, head: Head, mut payload: BytesMut) -> Result<(), Lost> {
        let wrong = |what: &str| Lost(format!("the server sent {what}"));
        if head.has(flag::PADDED) && matches!(head.kind, kind::DATA | kind::HEADERS) {
            let padding = frame::padding(&payload).map_err(|_| wrong("a frame with wrong padding"))?;
            payload.advance(1);
            payload.truncate(payload.len() - padding);
        }
        match head.kind {
            kind::DATA => {
                self.unacknowledged += head.length as u32;
                if self.unacknowledged >= CONNECTION_WINDOW / 2 {
                    let taken = std::mem::take(&mut self.unacknowledged);
                    self.put_short(kind::WINDOW_UPDATE, 0, taken.to_be_bytes());
                }
                if let Some(stream) = self.streams.get_mut(&head.stream) {
                    stream.received.push_back(payload.freeze());
                    if let Some(waker) = stream.waker.take_if(|_| !head.has(flag::END_STREAM)) {
                        waker.wake();
                    }
                }
                if head.has(flag::END_STREAM) {
                    self.ended(head.stream, End::Status(2, "no gRPC status in the answer".into()));
                }
            }
            kind::HEADERS => {
                if !head.has(flag::END_HEADERS) || head.has(flag::PRIORITY) {
                    return Err(wrong("headers as no server of gRPC does"));
                }
                let mut code = None;
                let mut text = None;
                let field = |name: &[u8], value: &[u8]| match name {
                    b"grpc-status" => code = std::str::from_utf8(value).ok().and_then(|code| code.parse().ok()),
                    b"grpc-message" => text = Some(percent_decode(value).decode_utf8_lossy().into_owned()),
                    _ => {}
                };
                self.decoder.decode(&payload, field).map_err(|error| Lost(error.to_string()))?;
                if head.has(flag::END_STREAM) {
                    let none = || "no gRPC status in the answer".to_owned();
                    let text = if code == Some(0) { String::new() } else { text.unwrap_or_else(none) };
                    self.ended(head.stream, End::Status(code.unwrap_or(2), text));
                }
            }
            kind::RST_STREAM => {
                let reason = payload.first_chunk().copied().map_or(0, u32::from_be_bytes);
                self.ended(head.stream, End::Reset(reason));
            }
            kind::SETTINGS if !head.has(flag::ACK) => self.settings(&payload),
            kind::PING if !head.has(flag::ACK) => {
                let payload: [u8; 8] = payload[..].try_into().map_err(|_| wrong("a ping of a wrong size"))?;
                frame::short(kind::PING, flag::ACK, 0, payload, &mut self.out);
                self.wake();
            }
            kind::GOAWAY => return Err(Lost("the server says goodbye".into())),
            kind::WINDOW_UPDATE => {
                let more = i64::from(payload.first_chunk().copied().map_or(0, u32::from_be_bytes));
                if let Some(stream) = self.streams.get_mut(&head.stream) {
                    stream.send_window += more;
                    self.pump(head.stream);
                } else if head.stream == 0 {
                    self.send_window += more;
                    while self.send_window > 0
                        && let Some(next) = self.blocked_streams.pop_front()
                    {
                        if let Some(stream) = self.streams.get_mut(&next) {
                            stream.is_blocked = false;
                            self.pump(next);
                        }
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn settings(&mut self, payload: &[u8]) {
        let (settings, _) = payload.as_chunks::<6>();
        for [a, b, value @ ..] in settings {
            let value = u32::from_be_bytes(*value);
            match u16::from_be_bytes([*a, *b]) {
                setting::INITIAL_WINDOW_SIZE => {
                    let difference = i64::from(value) - i64::from(self.initial_window);
                    self.initial_window = value;
                    self.streams.values_mut().for_each(|stream| stream.send_window += difference);
                    let ids: Vec<u32> = self.streams.keys().copied().collect();
                    ids.into_iter().for_each(|id| self.pump(id));
                }
                setting::MAX_FRAME_SIZE => self.max_frame_size = value as usize,
                setting::MAX_CONCURRENT_STREAMS => self.max_streams = value as usize,
                _ => {}
            }
        }
        frame::short(kind::SETTINGS, flag::ACK, 0, [], &mut self.out);
        self.wake();
    }
}

/// Reads and writes for all calls. Ends with the connection, or when all handles are dropped.
struct Driver {
    state: std::sync::Weak<Mutex<State>>,
    socket: TcpStream,
    input: BytesMut,
}

impl Driver {
    fn drive(&mut self, state: &mut State, task: &mut Context<'_>) -> Poll<Lost> {
        self.input.reserve(READ);
        match pin!(self.socket.read_buf(&mut self.input)).poll(task) {
            Poll::Ready(Ok(0)) => return Poll::Ready(Lost("the server has closed the connection".into())),
            Poll::Ready(Err(error)) => return Poll::Ready(Lost(error.to_string())),
            Poll::Pending => {}
            // More data may follow. The streams are polled first, which frees the buffer.
            Poll::Ready(Ok(_)) => task.waker().wake_by_ref(),
        }
        while let Some(head) = Head::read(&self.input).filter(|head| self.input.len() >= HEAD + head.length) {
            let mut payload = self.input.split_to(HEAD + head.length);
            payload.advance(HEAD);
            if let Err(lost) = state.receive(head, payload) {
                return Poll::Ready(lost);
            }
        }
        // Every later write wakes this task.
        state.driver = Some(task.waker().clone());
        while state.sent < state.out.len() {
            match ready!(Pin::new(&mut self.socket).poll_write(task, &state.out[state.sent..])) {
                Ok(0) => return Poll::Ready(Lost("nothing can be sent".into())),
                Ok(written) => state.sent += written,
                Err(error) => return Poll::Ready(Lost(error.to_string())),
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
        let lost = ready!(this.drive(state, task));
        state.lose(lost.0);
        Poll::Ready(())
    }
}

impl Drop for State {
    fn drop(&mut self) {
        // The driver notices that all handles are gone.
        self.wake();
    }
}
