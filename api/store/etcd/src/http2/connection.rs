//! One HTTP/2 connection. A single task reads frames, executes calls and writes responses. Only data from other threads
//! needs locks.

use std::collections::VecDeque;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kelson_engine::Outcome;
use kelson_raft::{Driver, Error, Inbox};
use kelson_wire::http2::frame::{self, flag, kind, setting};
use kelson_wire::http2::{DEFAULT_FRAME, DEFAULT_WINDOW, Decoder, MAX_WINDOW, PREFACE, Reason};
use rustc_hash::FxHashMap;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};
use tokio_util::sync::WaitForCancellationFutureOwned;

use super::keepalive::{self, Due, KeepAlive};
use super::limits::{CONNECTION_WINDOW, MAX_FRAME, STREAM_WINDOW};
use super::output::{Output, yield_to_runtime};
use super::request_headers::{FieldBlock, HeaderFields, MAX_HEADERS};
use super::response_headers::ResponseHeaders;
use super::stream::{BacklogProgress, StallDetectors, Stream};
use super::task::{Task, TaskOutput};
use crate::connection_context::ConnectionContext;
use crate::cpu_scheduling::is_exclusive_thread;
use crate::grpc::backlog::BacklogShare;
use crate::grpc::http2_body::ReceiveCredit;

/// Maximum number of rounds before other tasks of the runtime run.
const MAX_ROUNDS: usize = 16;
/// Maximum number of completed tasks per round.
const MAX_TASKS_PER_ROUND: usize = 512;
/// Maximum number of reads per round. Each reads up to the size of the buffer.
const MAX_READS_PER_ROUND: usize = 4;
/// Minimum size of the read buffer, in bytes. The buffer grows while the client fills it.
const MIN_READ_BUFFER: usize = 16 << 10;
/// Maximum size of the read buffer, in bytes.
const MAX_READ_BUFFER: usize = 256 << 10;
/// Unsent bytes at which the connection stops reading: a client that does not read gets no further responses.
const MAX_UNSENT: usize = 1 << 20;
/// Unsent bytes at which response bodies are no longer read.
pub(super) const MAX_UNSENT_BODY: usize = 512 << 10;
/// Maximum time to wait for the client after the connection was ended.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of bytes that are discarded after the connection was ended.
const MAX_BYTES_WHILE_CLOSING: usize = 16 << 20;
/// Payload of the PING that follows a GOAWAY frame. Its acknowledgement shows that the client received the GOAWAY.
pub(super) const SHUTDOWN_PING: [u8; 8] = *b"goodbye!";

/// An HTTP/2 connection. The future completes when the connection ends.
pub(crate) struct Connection<S> {
    pub(super) shared: Arc<ConnectionContext>,
    socket: S,
    input: BytesMut,
    /// Size of the next read, in bytes.
    read: usize,
    pub(super) output: Output,
    pub(super) response_headers: ResponseHeaders,
    pub(super) decoder: Decoder,
    pub(super) fields: HeaderFields,
    /// Field block that continues in the next frame.
    pub(super) block: Option<FieldBlock>,
    pub(super) streams: FxHashMap<u32, Stream>,
    /// Highest stream number that the client has opened.
    pub(super) newest: u32,
    /// Value of `newest` when the current turn began.
    pub(super) newest_before_turn: u32,
    pub(super) closed_streams: ClosedStreams,
    pub(super) tasks: FuturesUnordered<Task>,
    /// Results of this connection's writes, by stream number.
    pub(super) inbox: Arc<Inbox>,
    arrived: Vec<(u64, Result<Outcome, Error>)>,
    /// Right to carry out the writes of the current round on this thread.
    pub(super) driver: Option<Driver>,
    pub(super) credit: Arc<ReceiveCredit>,
    /// Streams that wait for the connection's flow-control window.
    pub(super) blocked_on_window: VecDeque<u32>,
    /// Streams whose response body waits until output was sent.
    pub(super) blocked_on_output: Vec<u32>,
    /// Calls that wait until the client has read earlier responses.
    pub(super) blocked_on_limit: VecDeque<u32>,
    /// Flow-control window for data from the client, in bytes.
    pub(super) recv_window: i64,
    /// Bytes that were processed and not yet returned to the client with a WINDOW_UPDATE frame.
    pub(super) recv_unacked: usize,
    /// Flow-control window for data to the client, in bytes.
    pub(super) send_window: i64,
    pub(super) peer_settings: PeerSettings,
    /// Responses that hold send permits.
    pub(super) stall_detectors: StallDetectors,
    /// Bytes of KV responses that wait for the client's flow-control windows.
    pub(super) pending_response_bytes: usize,
    /// The same for responses that are sent as a body.
    pub(super) pending_body_bytes: usize,
    /// Number of DATA frames that were taken from these responses.
    pub(super) data_frames: u64,
    pub(super) backlog: BacklogShare,
    /// `None` if there was no backlog at the last check.
    pub(super) backlog_progress: Option<BacklogProgress>,
    /// Bytes of incomplete request messages.
    pub(super) partial_request_bytes: usize,
    pub(super) floods: FloodCounters,
    /// Time of the next deadline or stall check.
    pub(super) due: Option<Instant>,
    clock: Pin<Box<Sleep>>,
    keep_alive: Option<KeepAlive>,
    /// Completes when the server shuts down; `None` afterwards.
    stop: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
    /// Whether the client has acknowledged the shutdown. New streams are refused.
    pub(super) last: bool,
    ending: Option<Closing>,
}

/// Settings of the client.
pub(super) struct PeerSettings {
    pub(super) initial_window: u32,
    pub(super) max_frame_size: usize,
    /// Whether the client has sent its SETTINGS frame.
    pub(super) is_received: bool,
}

/// Counters against floods of useless frames.
#[derive(Default)]
pub(super) struct FloodCounters {
    /// Streams that were opened and reset in the current turn.
    pub(super) pending_resets: usize,
    /// Streams that the server reset because of protocol errors.
    pub(super) stream_errors: usize,
    /// Consecutive empty DATA frames.
    pub(super) empty_data_frames: usize,
}

/// Recently closed streams, and whether the server reset them. Frames of those may still arrive.
#[derive(Default)]
pub(super) struct ClosedStreams(VecDeque<(u32, bool)>);

impl ClosedStreams {
    const MOST: usize = 1024;

    pub(super) fn push(&mut self, stream: u32, reset: bool) {
        if self.0.len() == Self::MOST {
            self.0.pop_front();
        }
        self.0.push_back((stream, reset));
    }

    /// Whether the server reset the stream; `None` if it was closed long ago.
    pub(super) fn find(&self, stream: u32) -> Option<bool> {
        self.0.iter().rev().find(|(closed, _)| *closed == stream).map(|(_, reset)| *reset)
    }
}

/// A connection that closes after its output is sent.
struct Closing {
    why: Option<ConnectionEnd>,
    until: Pin<Box<Sleep>>,
    left: usize,
    shut: bool,
}

/// Reason for the end of a connection.
#[derive(Debug)]
pub(crate) enum ConnectionEnd {
    /// Closed in order, or by the client.
    Closed,
    /// The client violated the protocol.
    ProtocolError(Reason),
    Io(io::Error),
    /// The client did not answer a ping.
    PingTimeout,
    /// The client read nothing while the backlogs of all connections exceeded their limit.
    Stalled,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// `begun`: data that was already read, starting with the connection preface.
    pub(crate) fn new(shared: Arc<ConnectionContext>, socket: S, mut begun: BytesMut) -> Self {
        begun.advance(PREFACE.len().min(begun.len()));
        let context = shared.router.context();
        let stop = Some(Box::pin(context.shutdown.clone().cancelled_owned()));
        let backlog = BacklogShare::new(context.backlogs.clone());
        let options = &context.options;
        let keep_alive = options.keep_alive.map(|interval| KeepAlive::new(interval, options.keep_alive_timeout));
        let mut output = Output::default();
        let settings = [
            (setting::MAX_CONCURRENT_STREAMS, options.max_streams_per_connection),
            (setting::INITIAL_WINDOW_SIZE, STREAM_WINDOW),
            (setting::MAX_FRAME_SIZE, MAX_FRAME as u32),
            (setting::MAX_HEADER_LIST_SIZE, MAX_HEADERS as u32),
        ];
        frame::settings(&settings, output.frames());
        let more = CONNECTION_WINDOW - DEFAULT_WINDOW;
        frame::short(kind::WINDOW_UPDATE, 0, 0, more.to_be_bytes(), output.frames());
        Self {
            shared,
            socket,
            input: begun,
            read: MIN_READ_BUFFER,
            output,
            response_headers: ResponseHeaders::default(),
            decoder: Decoder::default(),
            fields: HeaderFields::default(),
            block: None,
            streams: FxHashMap::default(),
            newest: 0,
            newest_before_turn: 0,
            closed_streams: ClosedStreams::default(),
            tasks: FuturesUnordered::new(),
            inbox: Arc::default(),
            arrived: Vec::new(),
            driver: None,
            credit: Arc::default(),
            blocked_on_window: VecDeque::new(),
            blocked_on_output: Vec::new(),
            blocked_on_limit: VecDeque::new(),
            recv_window: i64::from(CONNECTION_WINDOW),
            recv_unacked: 0,
            send_window: i64::from(DEFAULT_WINDOW),
            peer_settings: PeerSettings {
                initial_window: DEFAULT_WINDOW,
                max_frame_size: DEFAULT_FRAME,
                is_received: false,
            },
            stall_detectors: StallDetectors::default(),
            pending_response_bytes: 0,
            pending_body_bytes: 0,
            data_frames: 0,
            backlog,
            backlog_progress: None,
            partial_request_bytes: 0,
            floods: FloodCounters::default(),
            due: None,
            clock: Box::pin(tokio::time::sleep(Duration::ZERO)),
            keep_alive,
            stop,
            last: false,
            ending: None,
        }
    }

    /// Starts a graceful shutdown. Streams that the client opens before it receives the GOAWAY are still served.
    fn send_goaway(&mut self) {
        self.write_goaway(MAX_WINDOW, Reason::NoError);
        frame::short(kind::PING, 0, 0, SHUTDOWN_PING, self.output.frames());
    }

    pub(super) fn write_goaway(&mut self, last: u32, reason: Reason) {
        let mut payload = [0; 8];
        payload[..4].copy_from_slice(&last.to_be_bytes());
        payload[4..].copy_from_slice(&(reason as u32).to_be_bytes());
        frame::short(kind::GOAWAY, 0, 0, payload, self.output.frames());
    }

    /// Closes the connection after its output is sent.
    fn begin_closing(&mut self, why: ConnectionEnd) {
        if let ConnectionEnd::ProtocolError(reason) = why {
            let streams: Vec<u32> = self.streams.keys().copied().collect();
            streams.into_iter().for_each(|stream| self.remove_stream(stream, true));
            self.write_goaway(self.newest, reason);
        }
        let until = Box::pin(tokio::time::sleep(CLOSE_TIMEOUT));
        self.ending = Some(Closing { why: Some(why), until, left: MAX_BYTES_WHILE_CLOSING, shut: false });
    }

    /// Data that was received and not processed.
    pub(super) fn input(&self) -> &[u8] {
        &self.input
    }

    /// Removes `bytes` bytes of the input, if so many were received.
    pub(super) fn take_input(&mut self, bytes: usize) -> Option<BytesMut> {
        (self.input.len() >= bytes).then(|| self.input.split_to(bytes))
    }

    /// Handles the results of writes; returns whether there were any.
    fn take_commit_results(&mut self, task: &mut Context<'_>) -> bool {
        let mut arrived = std::mem::take(&mut self.arrived);
        let some = self.inbox.poll_take(task, &mut arrived).is_ready();
        for (stream, outcome) in arrived.drain(..) {
            self.on_commit_result(stream as u32, outcome);
        }
        self.arrived = arrived;
        some
    }

    /// Handles completed tasks; returns whether there were any.
    fn poll_tasks(&mut self, task: &mut Context<'_>) -> bool {
        for waits in 0..MAX_TASKS_PER_ROUND {
            match self.tasks.poll_next_unpin(task) {
                Poll::Ready(Some((stream, Some(done)))) => {
                    let is_response = matches!(done, TaskOutput::Response(_));
                    self.on_task_output(stream, done);
                    // The next task may be a read that has to wait now.
                    if is_response {
                        self.update_backlog();
                    }
                }
                Poll::Ready(Some((_, None))) => {}
                Poll::Ready(None) | Poll::Pending => return waits > 0,
            }
        }
        true
    }

    /// Sends WINDOW_UPDATE frames for data that was read.
    fn update_windows(&mut self) {
        self.recv_unacked += self.credit.take_bytes();
        if self.recv_unacked >= CONNECTION_WINDOW as usize / 4 {
            let taken = std::mem::take(&mut self.recv_unacked);
            self.recv_window += taken as i64;
            frame::short(kind::WINDOW_UPDATE, 0, 0, (taken as u32).to_be_bytes(), self.output.frames());
        }
        for stream in self.credit.take_streams() {
            self.replenish_window(stream);
        }
    }

    /// Reads from the socket, unless the client does not read its responses.
    fn read_socket(&mut self, task: &mut Context<'_>) -> Poll<Result<(), ConnectionEnd>> {
        let mut received = false;
        for _ in 0..MAX_READS_PER_ROUND {
            if self.output.waiting() >= MAX_UNSENT {
                break;
            }
            // Data that arrived with the preface comes first.
            self.read_frames().map_err(ConnectionEnd::ProtocolError)?;
            self.input.reserve(self.read);
            match pin!(self.socket.read_buf(&mut self.input)).poll(task) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Err(ConnectionEnd::Closed)),
                Poll::Ready(Ok(read)) => {
                    received = true;
                    self.read = if read >= self.read { (2 * self.read).min(MAX_READ_BUFFER) } else { self.read };
                    self.read_frames().map_err(ConnectionEnd::ProtocolError)?;
                    // No other thread empties the node's queue meanwhile.
                    if self.driver.is_some() {
                        break;
                    }
                }
                Poll::Ready(Err(error)) => return Poll::Ready(Err(ConnectionEnd::Io(error))),
                Poll::Pending => {
                    if self.input.is_empty() {
                        // Idle connections keep no buffer if there may be many.
                        if !is_exclusive_thread() {
                            self.input = BytesMut::new();
                        }
                        self.read = (self.read / 2).max(MIN_READ_BUFFER);
                    }
                    break;
                }
            }
        }
        if received {
            if let Some(keep_alive) = &mut self.keep_alive {
                keep_alive.record_activity();
            }
            return Poll::Ready(Ok(()));
        }
        Poll::Pending
    }

    /// Runs one round; ready if there may be more work.
    fn poll_round(&mut self, task: &mut Context<'_>) -> Poll<Result<(), ConnectionEnd>> {
        let mut more = self.take_commit_results(task);
        more |= self.poll_tasks(task);
        self.update_windows();
        more |= self.start_blocked_calls();
        let received = self.read_socket(task);
        // The driver is dropped after the response was sent: it then finishes the remaining work of the writes.
        let driver = self.driver.take();
        if let Some(driver) = &driver {
            driver.run(&self.inbox);
            // Watches of this connection have the events of the writes already. One system call sends all of it.
            more |= self.take_commit_results(task);
            more |= self.poll_tasks(task);
        }
        more |= match received {
            Poll::Ready(received) => received.map(|()| true)?,
            Poll::Pending => false,
        };
        let full = self.output.waiting() >= MAX_UNSENT;
        if let Poll::Ready(sent) = self.output.send(&mut self.socket, task) {
            sent.map_err(ConnectionEnd::Io)?;
            more |= full || !self.blocked_on_output.is_empty();
            for stream in std::mem::take(&mut self.blocked_on_output) {
                self.read_body(stream);
            }
            if self.last && self.streams.is_empty() {
                return Poll::Ready(Err(ConnectionEnd::Closed));
            }
        }
        self.update_backlog();
        more |= !self.blocked_on_limit.is_empty() && !self.shared.read_gate.is_closed();
        if more { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    /// Ends expired calls and sends pings.
    fn poll_timers(&mut self, task: &mut Context<'_>) -> Poll<Result<(), ConnectionEnd>> {
        let mut due = false;
        while let Some(at) = self.due {
            if self.clock.deadline() != at {
                self.clock.as_mut().reset(at);
            }
            if self.clock.as_mut().poll(task).is_pending() {
                break;
            }
            let now = Instant::now();
            self.expire_calls(now);
            if self.is_backlog_stalled(now) {
                return Poll::Ready(Err(ConnectionEnd::Stalled));
            }
            due = true;
        }
        match self.keep_alive.as_mut().map(|keep_alive| keep_alive.poll(task)) {
            Some(Poll::Ready(Due::Lost)) => return Poll::Ready(Err(ConnectionEnd::PingTimeout)),
            Some(Poll::Ready(Due::Ping)) => {
                frame::short(kind::PING, 0, 0, keepalive::PING, self.output.frames());
                due = true;
            }
            _ => {}
        }
        if due { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    /// Sends the remaining output, closes the write side, and discards further input. Closing the socket with unread
    /// input would lose the last frames.
    fn poll_closing(&mut self, task: &mut Context<'_>) -> Poll<ConnectionEnd> {
        let Some(ending) = &mut self.ending else { return Poll::Pending };
        let end = |ending: &mut Closing| Poll::Ready(ending.why.take().unwrap_or(ConnectionEnd::Closed));
        if ending.until.as_mut().poll(task).is_ready() {
            return end(ending);
        }
        let mut passed = [0; 8 << 10];
        loop {
            if !ending.shut && self.output.send(&mut self.socket, task).is_ready() {
                // The connection ends in either case.
                ending.shut = Pin::new(&mut self.socket).poll_shutdown(task).is_ready();
            }
            let mut buffer = ReadBuf::new(&mut passed);
            match ready!(Pin::new(&mut self.socket).poll_read(task, &mut buffer)) {
                Ok(()) if !buffer.filled().is_empty() => match ending.left.checked_sub(buffer.filled().len()) {
                    Some(left) => ending.left = left,
                    None => return end(ending),
                },
                _ => return end(ending),
            }
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Future for Connection<S> {
    type Output = ConnectionEnd;

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<ConnectionEnd> {
        let this = self.get_mut();
        this.output.begin_turn();
        if this.ending.is_some() {
            return this.poll_closing(task);
        }
        if this.stop.as_mut().is_some_and(|stop| stop.as_mut().poll(task).is_ready()) {
            this.stop = None;
            this.send_goaway();
        }
        this.credit.register(task.waker());
        this.newest_before_turn = this.newest;
        this.floods.pending_resets = 0;
        for _ in 0..MAX_ROUNDS {
            let worked = this.poll_round(task);
            let clocks = if worked.is_pending() { this.poll_timers(task) } else { Poll::Pending };
            match (worked, clocks) {
                (Poll::Pending, Poll::Pending) => return Poll::Pending,
                (Poll::Ready(Err(end @ (ConnectionEnd::Io(_) | ConnectionEnd::PingTimeout))), _)
                | (_, Poll::Ready(Err(end))) => {
                    return Poll::Ready(end);
                }
                (Poll::Ready(Err(end)), _) => {
                    this.begin_closing(end);
                    return this.poll_closing(task);
                }
                _ => {}
            }
        }
        // Other tasks run first.
        yield_to_runtime(task);
        Poll::Pending
    }
}

impl<S> Drop for Connection<S> {
    fn drop(&mut self) {
        self.inbox.close();
        // Services that still read a request body get an error.
        self.streams.drain().for_each(|(_, stream)| stream.abort_work());
    }
}

/// Writes a RST_STREAM frame.
pub(super) fn reset(stream: u32, reason: Reason, out: &mut Vec<u8>) {
    frame::short(kind::RST_STREAM, 0, stream, (reason as u32).to_be_bytes(), out);
}

/// Flag of an acknowledged PING or SETTINGS frame.
pub(super) const ACK: u8 = flag::ACK;
