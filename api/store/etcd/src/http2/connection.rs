//! One HTTP/2 connection. A single task reads frames, executes calls and writes responses. Only data from other threads
//! needs locks.

use std::collections::VecDeque;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kelson_engine::Outcome;
use kelson_raft::{Driver, Error, Inbox};
use kelson_wire::http2::Reason;
use kelson_wire::http2::frame::{self, kind};
use kelson_wire::http2::session::Session;
use rustc_hash::FxHashMap;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};
use tokio_util::sync::WaitForCancellationFutureOwned;

use super::keepalive::{self, Due, KeepAlive};
use super::limits;
use super::output::{Output, yield_to_runtime};
use super::request_headers::HeaderFields;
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

/// An HTTP/2 connection. The future completes when the connection ends.
pub(crate) struct Connection<S> {
    pub(super) shared: Arc<ConnectionContext>,
    socket: S,
    pub(super) session: Session,
    /// Data that was received and not processed.
    pub(super) input: BytesMut,
    /// Size of the next read, in bytes.
    read: usize,
    pub(super) output: Output,
    pub(super) response_headers: ResponseHeaders,
    pub(super) fields: HeaderFields,
    pub(super) streams: FxHashMap<u32, Stream>,
    /// Highest stream that the client had opened when the current turn began.
    pub(super) newest_before_turn: u32,
    pub(super) tasks: FuturesUnordered<Task>,
    /// Results of this connection's writes, by stream number.
    pub(super) inbox: Arc<Inbox>,
    arrived: Vec<(u64, Result<Outcome, Error>)>,
    /// Right to carry out the writes of the current round on this thread.
    pub(super) driver: Option<Driver>,
    pub(super) credit: Arc<ReceiveCredit>,
    /// Streams whose response body waits until output was sent.
    pub(super) blocked_on_output: Vec<u32>,
    /// Calls that wait until the client has read earlier responses.
    pub(super) blocked_on_limit: VecDeque<u32>,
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
    /// Time of the next deadline or stall check.
    pub(super) due: Option<Instant>,
    clock: Pin<Box<Sleep>>,
    keep_alive: Option<KeepAlive>,
    /// Completes when the server shuts down; `None` afterwards.
    stop: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
    ending: Option<Closing>,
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
    pub(crate) fn new(shared: Arc<ConnectionContext>, socket: S, begun: BytesMut) -> Self {
        let context = shared.router.context();
        let stop = Some(Box::pin(context.shutdown.clone().cancelled_owned()));
        let backlog = BacklogShare::new(context.backlogs.clone());
        let options = &context.options;
        let keep_alive = options.keep_alive.map(|interval| KeepAlive::new(interval, options.keep_alive_timeout));
        let mut output = Output::default();
        let session = limits::start_session(options.max_streams_per_connection, output.frames());
        Self {
            shared,
            socket,
            session,
            input: begun,
            read: MIN_READ_BUFFER,
            output,
            response_headers: ResponseHeaders::default(),
            fields: HeaderFields::default(),
            streams: FxHashMap::default(),
            newest_before_turn: 0,
            tasks: FuturesUnordered::new(),
            inbox: Arc::default(),
            arrived: Vec::new(),
            driver: None,
            credit: Arc::default(),
            blocked_on_output: Vec::new(),
            blocked_on_limit: VecDeque::new(),
            stall_detectors: StallDetectors::default(),
            pending_response_bytes: 0,
            pending_body_bytes: 0,
            data_frames: 0,
            backlog,
            backlog_progress: None,
            partial_request_bytes: 0,
            due: None,
            clock: Box::pin(tokio::time::sleep(Duration::ZERO)),
            keep_alive,
            stop,
            ending: None,
        }
    }

    /// Closes the connection after its output is sent.
    fn begin_closing(&mut self, why: ConnectionEnd) {
        if let ConnectionEnd::ProtocolError(reason) = why {
            let streams: Vec<u32> = self.streams.keys().copied().collect();
            streams.into_iter().for_each(|stream| self.remove_stream(stream));
            self.session.go_away(reason, self.output.frames());
        }
        let until = Box::pin(tokio::time::sleep(CLOSE_TIMEOUT));
        self.ending = Some(Closing { why: Some(why), until, left: MAX_BYTES_WHILE_CLOSING, shut: false });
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
            self.session.forgive(limits::FREE_STRIKES_PER_ROUND);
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
            if self.session.is_closing() && self.streams.is_empty() {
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
            this.session.shut_down(this.output.frames());
        }
        this.credit.register(task.waker());
        this.newest_before_turn = this.session.newest_stream();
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
