//! What the driver and the streams of a connection share: session, streams and output. No I/O.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

use super::error::ConnectionError;
use super::stream::Stream;
use crate::http2::frame::{self, HEAD, flag, kind};
use crate::http2::session::{Phase, Role, Session, Settings};
use crate::http2::{DEFAULT_FRAME, Reason};

/// Bytes of output from which data waits in its stream.
const MAX_DATA_OUTPUT: usize = 128 << 10;
/// With its head, a full DATA frame fills one TLS record, so that the peer need not join it from two.
const MAX_DATA_FRAME: usize = DEFAULT_FRAME - HEAD;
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
    pub session: Session,
    pub streams: FxHashMap<u32, Stream>,
    /// The end of a server's last open stream, or the start of the connection.
    pub idle_since: tokio::time::Instant,
    /// Highest stream whose HEADERS frame the driver has taken.
    newest_sent: u32,
    /// Number for a client's next request.
    pub next_stream: u32,
    /// Header blocks of the streams in [`Phase::Waiting`].
    pub waiting: BTreeMap<u32, Bytes>,
    pub output: Vec<u8>,
    /// Bytes at the start of the output that do not wake the driver. They leave with any other output.
    pub held: usize,
    /// Whether the output of the current change is held too.
    pub extends_hold: bool,
    /// Whether a request will end the hold.
    pub has_hold_owner: bool,
    /// The error in the server's GOAWAY frame.
    pub goaway: Option<ConnectionError>,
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
        let mut output = Vec::new();
        State {
            // A larger frame would have to be joined from several TLS records.
            session: Session::new(role, settings, DEFAULT_FRAME, &mut output),
            streams: FxHashMap::default(),
            idle_since: tokio::time::Instant::now(),
            newest_sent: 0,
            next_stream: 1,
            waiting: BTreeMap::new(),
            output,
            held: 0,
            extends_hold: false,
            has_hold_owner: false,
            goaway: None,
            driver: None,
            is_driver_deferred: false,
            wakers: Vec::new(),
            burst: (Instant::now(), 0),
        }
    }

    pub fn is_idle(&self) -> bool {
        self.session.open == 0 && self.waiting.is_empty()
    }

    /// Whether the connection ends when its output is sent.
    pub fn is_finished(&self) -> bool {
        self.session.is_closing && self.is_idle()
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
            self.newest_sent = self.session.newest;
        }
        self.held = 0;
        std::mem::take(&mut self.output)
    }

    pub fn open_stream(&mut self, id: u32) -> Option<&mut Stream> {
        self.streams.get_mut(&id).filter(|stream| stream.is_open())
    }

    fn open_waiting(&mut self) {
        while self.session.open < self.session.peer_max_streams
            && let Some((id, block)) = self.waiting.pop_first()
        {
            let Some(Stream { protocol, send, .. }) = self.streams.get_mut(&id) else { continue };
            self.session.activate(id, protocol);
            if !send.data.is_empty() {
                self.session.enqueue(id, protocol);
            }
            let ends = send.is_last && send.data.is_empty();
            self.send_headers(id, &block, ends);
        }
    }

    /// Sends a header block on an open stream that has no waiting data before it.
    pub fn send_headers(&mut self, id: u32, block: &[u8], ends: bool) {
        if let Some(stream) = self.open_stream(id) {
            stream.large_headers = 0;
            self.session.write_headers(id, block, ends, &mut self.output);
            if ends {
                self.end_sending(id);
            }
        }
    }

    /// Sends data on an open stream that has no waiting data.
    pub fn send_data(&mut self, id: u32, data: Bytes, ends: bool) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| stream.is_open()) else { return };
        if !data.is_empty() {
            stream.send.data = data;
            stream.send.is_last = ends;
            self.session.enqueue(id, &mut stream.protocol);
        } else if ends {
            frame::short(kind::DATA, flag::END_STREAM, id, [], &mut self.output);
            self.end_sending(id);
        }
    }

    /// Moves waiting data into the output, as far as the windows allow. Streams take turns, one frame each.
    pub fn write_data(&mut self) {
        while self.output.len() < MAX_DATA_OUTPUT
            && let Some((id, Stream { protocol, send, .. })) = self.session.next_sender(&mut self.streams)
        {
            let window = self.session.sendable(protocol);
            if window == 0 {
                self.session.enqueue(id, protocol);
                continue;
            }
            let length = send.data.len().min(window).min(MAX_DATA_FRAME);
            if length == MAX_DATA_FRAME {
                // The further frames of this data fit without a copy of the output.
                let rest = send.data.len().min(window).min(MAX_DATA_OUTPUT - self.output.len());
                self.output.reserve(rest + HEAD * rest.div_ceil(MAX_DATA_FRAME));
            }
            let is_rest = length == send.data.len();
            let head = self.session.begin_data(id, protocol, length, is_rest && send.is_last);
            frame::write(head, &send.data[..length], &mut self.output);
            if !is_rest {
                send.data.advance(length);
                self.session.enqueue(id, protocol);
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
        self.session.forgive(1);
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.send.has_ended = true;
        }
        self.settle(id);
    }

    /// Closes a stream that is complete or of no more use, and removes it when its reader and writer are gone.
    pub fn settle(&mut self, id: u32) {
        let Some(Stream { protocol, send, receive, .. }) = self.streams.get(&id) else { return };
        let is_abandoned = !send.has_writer && !receive.has_reader;
        let has_whole_response = self.session.role == Role::Server && (send.is_last || send.has_ended);
        match protocol.phase {
            Phase::Open if send.has_ended && protocol.has_received_all() => self.close(id),
            _ if !is_abandoned => return,
            // The rest of the response is still sent.
            Phase::Open if has_whole_response && !send.has_ended => return,
            Phase::Open => {
                let reason = if has_whole_response { Reason::NoError } else { Reason::Cancel };
                self.session.write_reset(id, reason, &mut self.output);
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
        match stream.protocol.phase {
            Phase::Waiting => drop(self.waiting.remove(&id)),
            Phase::Open if self.session.open == 1 && self.session.role == Role::Server => {
                self.idle_since = tokio::time::Instant::now();
            }
            Phase::Open | Phase::Closed => {}
        }
        self.session.close(id, &mut stream.protocol);
        stream.send.data = Bytes::new();
    }

    /// Ends a stream with an error. What has arrived before can still be read.
    pub fn fail_stream(&mut self, id: u32, error: ConnectionError) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| stream.protocol.phase != Phase::Closed) else {
            return;
        };
        stream.failure = Some(error);
        self.wakers.extend(stream.receive.reader.take().into_iter().chain(stream.send.writer.take()));
        self.close(id);
        self.settle(id);
    }

    /// Ends an open stream with an error on both sides.
    pub fn reset(&mut self, id: u32, reason: Reason) {
        if self.open_stream(id).is_some() {
            self.session.write_reset(id, reason, &mut self.output);
            self.fail_stream(id, ConnectionError::Protocol(reason));
        }
    }

    /// Ends the connection and all its streams.
    pub fn fail(&mut self, error: &ConnectionError) {
        if self.session.role == Role::Client {
            self.refuse_after(self.newest_sent, error);
        }
        self.session.is_closing = true;
        self.output = Vec::new();
        for id in self.streams.keys().copied().collect::<Vec<_>>() {
            self.fail_stream(id, error.clone());
        }
    }

    /// Ends the requests that the server does not process: those after `last`, and those that were not sent.
    pub fn refuse_after(&mut self, last: u32, cause: &ConnectionError) {
        self.session.is_closing = true;
        let last = last.min(self.session.newest);
        for id in self.streams.keys().copied().filter(|id| *id > last).collect::<Vec<_>>() {
            self.fail_stream(id, cause.clone().not_processed());
        }
    }
}
