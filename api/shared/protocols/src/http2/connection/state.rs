//! What the driver and the streams of a connection share: streams, flow-control windows and output. No I/O.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

use super::error::ConnectionError;
use super::settings::{Role, Settings};
use super::socket::COPY_SIZE;
use super::stream::{Phase, Stream};
use crate::http2::frame::{self, HEAD, flag, kind, setting};
use crate::http2::{DEFAULT_FRAME, DEFAULT_WINDOW, Head, MAX_WINDOW, PREFACE, Reason, hpack};

/// Bytes of output from which data waits in its stream.
const MAX_DATA_OUTPUT: usize = 128 << 10;
/// With its head, a full DATA frame fills one TLS record, so that the peer need not join it from two.
const MAX_DATA_FRAME: usize = DEFAULT_FRAME - HEAD;
/// Room that the output has at least, in bytes: the head of a message and a small body.
const MIN_OUTPUT: usize = 1 << 10;
/// After so many writes within [`BURST_PERIOD`], further output waits until the thread has run its other tasks, which
/// may add to it. At lower rates that would only wake another thread.
const BURST_WRITES: u32 = 3;
const BURST_PERIOD: Duration = Duration::from_millis(1);

thread_local! {
    static COMBINES_WRITES: Cell<bool> = const { Cell::new(false) };
}

/// Makes all output of this thread's tasks wait until the thread has run its other tasks, so that the requests,
/// responses and events of one wake-up leave with one write for each connection.
///
/// For the only thread of a runtime, which has no other thread to wake. A runtime without worker threads must stay in
/// one `block_on`, whose end drops the waiting wake-ups.
pub fn combine_writes() {
    COMBINES_WRITES.set(true);
}

/// The state under its lock.
pub(super) struct Shared(Mutex<State>);

impl Shared {
    pub fn new(role: Role, settings: Settings) -> Shared {
        Shared(Mutex::new(State::new(role, settings)))
    }

    /// Runs `change`, moves what can be sent into the output, and wakes the tasks that have work.
    pub fn with<R>(&self, change: impl FnOnce(&mut State) -> R) -> R {
        let mut state = self.0.lock();
        let result = change(&mut state);
        state.open_waiting();
        state.write_data();
        if std::mem::take(&mut state.extends_hold) && state.output.len() < MAX_DATA_OUTPUT {
            state.held = state.output.len();
        }
        let has_work = state.output.len() > state.held || state.is_finished();
        let is_deferred = has_work && state.driver.is_some() && state.may_wait();
        let driver = match is_deferred {
            // The waker stays, so that a thread with a long task cannot hold up the output of others after the burst.
            true if std::mem::replace(&mut state.is_driver_deferred, true) => None,
            true => state.driver.clone(),
            false => state.driver.take_if(|_| has_work),
        };
        let wakers = std::mem::take(&mut state.wakers);
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
        match driver {
            Some(driver) if is_deferred => defer(&driver),
            Some(driver) => driver.wake(),
            None => {}
        }
        result
    }
}

/// Wakes a task after the other tasks of this thread have run.
pub(super) fn defer(waker: &Waker) {
    // The first poll passes the waker to the scheduler.
    let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(waker));
}

pub(super) struct State {
    pub role: Role,
    pub settings: Settings,
    pub streams: FxHashMap<u32, Stream>,
    /// Number of streams in [`Phase::Open`].
    pub open: u32,
    /// The end of a server's last open stream, or the start of the connection.
    pub idle_since: tokio::time::Instant,
    /// Highest stream that the client has opened.
    pub newest: u32,
    /// Highest stream whose HEADERS frame the driver has taken.
    newest_sent: u32,
    /// Number for a client's next request.
    pub next_stream: u32,
    /// Header blocks of the streams in [`Phase::Waiting`].
    pub waiting: BTreeMap<u32, Bytes>,
    /// Streams with data to send. They take turns, one frame each.
    senders: VecDeque<u32>,
    pub output: Vec<u8>,
    /// Bytes at the start of the output that do not wake the driver. They leave with any other output.
    pub held: usize,
    /// Whether the output of the current change is held too.
    pub extends_hold: bool,
    /// Whether a request will end the hold.
    pub has_hold_owner: bool,
    /// Bytes that the peer accepts.
    pub send_window: i64,
    /// Bytes that the peer may send.
    pub receive_window: u32,
    /// Received bytes that were read or discarded, and not yet returned to the peer.
    consumed: u32,
    pub peer_stream_window: u32,
    pub peer_max_streams: u32,
    /// Whether the next header block must confirm a new size of the peer's table (RFC 7541, section 4.2).
    pub confirms_table_size: bool,
    /// Whether no further streams are opened.
    pub is_closing: bool,
    /// Highest stream that a server has named in a GOAWAY frame.
    pub last_processed: u32,
    /// The error in the server's GOAWAY frame.
    pub goaway: Option<ConnectionError>,
    /// Frames of the peer that cost work without leading to a response. Each response takes one back.
    pub strikes: u32,
    /// The driver, while it waits for output.
    pub driver: Option<Waker>,
    pub is_driver_deferred: bool,
    /// Tasks to wake when the lock is released.
    pub wakers: Vec<Waker>,
    /// Start of the current [`BURST_PERIOD`], and the writes in it.
    burst: (Instant, u32),
}

impl State {
    fn new(role: Role, settings: Settings) -> State {
        let mut output = if role == Role::Client { PREFACE.to_vec() } else { Vec::new() };
        let of_role = match role {
            Role::Client => (setting::ENABLE_PUSH, 0),
            Role::Server => (setting::MAX_CONCURRENT_STREAMS, settings.max_streams),
        };
        let window = (setting::INITIAL_WINDOW_SIZE, settings.stream_window);
        frame::settings(&[of_role, window, (setting::MAX_HEADER_LIST_SIZE, settings.max_header_list)], &mut output);
        if let more @ 1.. = settings.connection_window.saturating_sub(DEFAULT_WINDOW) {
            frame::short(kind::WINDOW_UPDATE, 0, 0, more.to_be_bytes(), &mut output);
        }
        State {
            role,
            settings,
            streams: FxHashMap::default(),
            open: 0,
            idle_since: tokio::time::Instant::now(),
            newest: 0,
            newest_sent: 0,
            next_stream: 1,
            waiting: BTreeMap::new(),
            senders: VecDeque::new(),
            output,
            held: 0,
            extends_hold: false,
            has_hold_owner: false,
            send_window: DEFAULT_WINDOW.into(),
            receive_window: settings.connection_window,
            consumed: 0,
            peer_stream_window: DEFAULT_WINDOW,
            peer_max_streams: settings.max_streams,
            confirms_table_size: false,
            is_closing: false,
            last_processed: MAX_WINDOW,
            goaway: None,
            strikes: 0,
            driver: None,
            is_driver_deferred: false,
            wakers: Vec::new(),
            burst: (Instant::now(), 0),
        }
    }

    pub fn is_idle(&self) -> bool {
        self.open == 0 && self.waiting.is_empty()
    }

    /// Whether the connection ends when its output is sent.
    pub fn is_finished(&self) -> bool {
        self.is_closing && self.is_idle()
    }

    /// Whether the output waits for more.
    fn may_wait(&self) -> bool {
        let is_in_burst = || self.burst.1 >= BURST_WRITES && self.burst.0.elapsed() < BURST_PERIOD;
        self.output.len() < MAX_DATA_OUTPUT && (COMBINES_WRITES.get() || is_in_burst())
    }

    /// Takes the frames for one write.
    pub fn take_output(&mut self) -> Vec<u8> {
        if !self.output.is_empty() {
            let now = Instant::now();
            let (start, writes) = self.burst;
            self.burst = if now - start < BURST_PERIOD { (start, writes + 1) } else { (now, 1) };
            self.newest_sent = self.newest;
        }
        self.held = 0;
        std::mem::take(&mut self.output)
    }

    /// Makes a stream count against the limit, with the current windows.
    pub fn activate(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.phase = Phase::Open;
        stream.send.window = self.peer_stream_window.into();
        stream.receive.window = self.settings.stream_window;
        self.open += 1;
        self.newest = id;
    }

    pub fn open_stream(&mut self, id: u32) -> Option<&mut Stream> {
        self.streams.get_mut(&id).filter(|stream| stream.phase == Phase::Open)
    }

    fn open_waiting(&mut self) {
        while self.open < self.peer_max_streams
            && let Some((id, block)) = self.waiting.pop_first()
        {
            self.activate(id);
            let ends = self.open_stream(id).is_some_and(|stream| stream.send.is_last && stream.send.data.is_empty());
            self.send_headers(id, &block, ends);
            self.enqueue(id);
        }
    }

    /// Sends a header block on an open stream that has no waiting data before it.
    pub fn send_headers(&mut self, id: u32, block: &[u8], ends: bool) {
        if let Some(stream) = self.open_stream(id) {
            stream.large_headers = 0;
            self.write_headers(id, block, ends);
            if ends {
                self.end_sending(id);
            }
        }
    }

    pub fn write_headers(&mut self, id: u32, block: &[u8], ends: bool) {
        let mut confirmed = Vec::new();
        let mut rest = block;
        if std::mem::take(&mut self.confirms_table_size) {
            hpack::no_table(&mut confirmed);
            confirmed.extend_from_slice(block);
            rest = &confirmed;
        }
        let mut kind = kind::HEADERS;
        let mut flags = if ends { flag::END_STREAM } else { 0 };
        while let Some((piece, behind)) = rest.split_at_checked(DEFAULT_FRAME).filter(|(_, more)| !more.is_empty()) {
            write_frame(Head { length: piece.len(), kind, flags, stream: id }, piece, &mut self.output);
            (kind, flags, rest) = (kind::CONTINUATION, 0, behind);
        }
        let flags = flags | flag::END_HEADERS;
        write_frame(Head { length: rest.len(), kind, flags, stream: id }, rest, &mut self.output);
    }

    /// Sends data on an open stream that has no waiting data.
    pub fn send_data(&mut self, id: u32, data: Bytes, ends: bool) {
        let Some(stream) = self.open_stream(id) else { return };
        if !data.is_empty() {
            (stream.send.data, stream.send.is_last) = (data, ends);
            self.enqueue(id);
        } else if ends {
            frame::short(kind::DATA, flag::END_STREAM, id, [], &mut self.output);
            self.end_sending(id);
        }
    }

    /// Gives a stream its turn if it has data and a window.
    pub fn enqueue(&mut self, id: u32) {
        let Some(Stream { send, .. }) = self.open_stream(id) else { return };
        if !send.is_queued && !send.data.is_empty() && send.window > 0 {
            send.is_queued = true;
            self.senders.push_back(id);
        }
    }

    /// Moves waiting data into the output, as far as the windows allow.
    pub fn write_data(&mut self) {
        while self.output.len() < MAX_DATA_OUTPUT
            && self.send_window > 0
            && let Some(id) = self.senders.pop_front()
        {
            let Some(Stream { send, .. }) = self.streams.get_mut(&id) else { continue };
            send.is_queued = false;
            let Ok(window @ 1..) = usize::try_from(send.window.min(self.send_window)) else { continue };
            let length = send.data.len().min(window).min(MAX_DATA_FRAME);
            if length == MAX_DATA_FRAME {
                // The further frames of this data fit without a copy of the output.
                let rest = send.data.len().min(window).min(MAX_DATA_OUTPUT - self.output.len());
                self.output.reserve(rest + HEAD * rest.div_ceil(MAX_DATA_FRAME));
            }
            let is_rest = length == send.data.len();
            let flags = if is_rest && send.is_last { flag::END_STREAM } else { 0 };
            write_frame(Head { length, kind: kind::DATA, flags, stream: id }, &send.data[..length], &mut self.output);
            send.window -= length as i64;
            self.send_window -= length as i64;
            if !is_rest {
                send.data.advance(length);
                self.enqueue(id);
                continue;
            }
            send.data = Bytes::new();
            if std::mem::take(&mut send.is_writer_blocked) {
                self.wakers.extend(send.writer.take());
            }
            if send.is_last {
                self.end_sending(id);
            }
        }
    }

    fn end_sending(&mut self, id: u32) {
        self.strikes = self.strikes.saturating_sub(1);
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.send.has_ended = true;
        }
        self.settle(id);
    }

    /// Closes a stream that is complete or of no more use, and removes it when its reader and writer are gone.
    pub fn settle(&mut self, id: u32) {
        let Some(Stream { phase, send, receive, .. }) = self.streams.get(&id) else { return };
        let is_abandoned = !send.has_writer && !receive.has_reader;
        let has_whole_response = self.role == Role::Server && (send.is_last || send.has_ended);
        match phase {
            Phase::Open if send.has_ended && receive.has_ended => self.close(id),
            _ if !is_abandoned => return,
            // The rest of the response is still sent.
            Phase::Open if has_whole_response && !send.has_ended => return,
            Phase::Open => {
                self.write_reset(id, if has_whole_response { Reason::NoError } else { Reason::Cancel });
                self.close(id);
            }
            Phase::Waiting | Phase::Closed => self.close(id),
        }
        if is_abandoned {
            self.streams.remove(&id);
        }
    }

    fn close(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        match std::mem::replace(&mut stream.phase, Phase::Closed) {
            Phase::Waiting => drop(self.waiting.remove(&id)),
            Phase::Open => {
                self.open -= 1;
                if self.open == 0 && self.role == Role::Server {
                    self.idle_since = tokio::time::Instant::now();
                }
            }
            Phase::Closed => {}
        }
        stream.send.data = Bytes::new();
        if std::mem::take(&mut stream.send.is_queued) {
            self.senders.retain(|queued| *queued != id);
        }
    }

    /// Ends a stream with an error. What has arrived before can still be read.
    pub fn fail_stream(&mut self, id: u32, error: ConnectionError) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| stream.phase != Phase::Closed) else { return };
        stream.failure = Some(error);
        self.wakers.extend(stream.receive.reader.take().into_iter().chain(stream.send.writer.take()));
        self.close(id);
        self.settle(id);
    }

    /// Ends an open stream with an error on both sides.
    pub fn reset(&mut self, id: u32, reason: Reason) {
        if self.open_stream(id).is_some() {
            self.write_reset(id, reason);
            self.fail_stream(id, ConnectionError::Protocol(reason));
        }
    }

    /// Ends the connection and all its streams.
    pub fn fail(&mut self, error: &ConnectionError) {
        if self.role == Role::Client {
            self.refuse_after(self.newest_sent, error);
        }
        self.is_closing = true;
        self.output = Vec::new();
        for id in self.streams.keys().copied().collect::<Vec<_>>() {
            self.fail_stream(id, error.clone());
        }
    }

    /// Ends the requests that the server does not process: those after `last`, and those that were not sent.
    pub fn refuse_after(&mut self, last: u32, cause: &ConnectionError) {
        self.is_closing = true;
        let last = last.min(self.newest);
        for id in self.streams.keys().copied().filter(|id| *id > last).collect::<Vec<_>>() {
            self.fail_stream(id, cause.clone().not_processed());
        }
    }

    /// Returns received bytes to the connection's window, once they are as many as the peer has left.
    pub fn release(&mut self, bytes: usize) {
        self.consumed += bytes as u32;
        if self.consumed > 0 && self.consumed >= self.receive_window {
            frame::short(kind::WINDOW_UPDATE, 0, 0, self.consumed.to_be_bytes(), &mut self.output);
            self.receive_window += std::mem::take(&mut self.consumed);
        }
    }

    pub fn strike(&mut self, count: u32) {
        self.strikes = self.strikes.saturating_add(count);
    }

    pub fn write_reset(&mut self, id: u32, reason: Reason) {
        if !matches!(reason, Reason::NoError | Reason::Cancel | Reason::Internal) {
            self.strike(1);
        }
        frame::short(kind::RST_STREAM, 0, id, (reason as u32).to_be_bytes(), &mut self.output);
    }

    /// `last`: highest stream of the peer that is processed.
    pub fn write_goaway(&mut self, last: u32, reason: Reason) {
        self.last_processed = last;
        let payload = (u64::from(last) << 32 | reason as u64).to_be_bytes();
        frame::short(kind::GOAWAY, 0, 0, payload, &mut self.output);
    }
}

fn write_frame(head: Head, payload: &[u8], output: &mut Vec<u8>) {
    let least = if output.is_empty() { MIN_OUTPUT } else { 0 };
    output.reserve(least.max(HEAD + payload.len()));
    output.extend_from_slice(&head.bytes());
    payload.chunks(COPY_SIZE).for_each(|piece| output.extend_from_slice(piece));
}
