//! Moves bytes between the socket and the state of a connection, and watches the peer with pings.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep};

use super::error::ConnectionError;
use super::receive::{Accepted, Receiver};
use super::socket::Socket;
use super::state::{Shared, State, defer};
use crate::http2::Reason;
use crate::http2::frame::{self, kind};
use crate::http2::session::{Role, Settings};

/// Rounds of reading and writing before other tasks run.
const MAX_ROUNDS: usize = 4;
/// Reads, and writes, of one round.
const MAX_CALLS: usize = 3;
/// Bytes of output from which nothing is read, since input causes more output. A client's limit is higher, so that the
/// two ends do not wait for each other.
const MAX_UNSENT_OF_SERVER: usize = 256 << 10;
const MAX_UNSENT_OF_CLIENT: usize = 16 << 20;
/// Longest wait for the peer to close its direction. Closing with unread input could destroy the last frames.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The output after a round.
enum Output {
    Sent,
    /// The socket takes no more.
    Blocked,
    Remaining,
    /// All is sent, and no stream follows.
    Finished,
}

/// The owner of a connection's socket. Dropping it fails all streams.
pub(super) struct Driver {
    pub shared: Arc<Shared>,
    role: Role,
    socket: Socket,
    receiver: Receiver,
    /// Time of the next check of the peer, or the end of [`CLOSE_TIMEOUT`].
    timer: Pin<Box<Sleep>>,
    ping_interval: Duration,
    /// Whether the first check ends a connection whose peer has sent no settings.
    needs_preface: bool,
    last_read: Instant,
    /// Whether nothing has arrived since a ping.
    is_pinging: bool,
    /// The last check that found streams or new ones, and the newest stream then.
    last_use: (Instant, u32),
    /// Whether the last check of a client found no use, and skipped its ping.
    is_unused: bool,
    is_backlogged: bool,
    /// The result, while the connection closes.
    outcome: Option<Result<(), ConnectionError>>,
    is_shut_down: bool,
}

impl Driver {
    pub fn new(role: Role, socket: Socket, settings: Settings) -> Driver {
        let now = Instant::now();
        Driver {
            shared: Arc::new(Shared::new(role, settings)),
            role,
            socket,
            receiver: Receiver::default(),
            timer: Box::pin(tokio::time::sleep_until(now + settings.ping_interval)),
            ping_interval: settings.ping_interval,
            needs_preface: false,
            last_read: now,
            is_pinging: false,
            last_use: (now, 0),
            is_unused: false,
            is_backlogged: false,
            outcome: None,
            is_shut_down: false,
        }
    }

    /// Ends the connection unless the peer's settings arrive within `timeout`.
    pub fn expect_preface(&mut self, timeout: Duration) {
        self.needs_preface = true;
        self.timer.as_mut().reset(Instant::now() + timeout);
    }

    /// Ready when the connection has ended. `accept` gets the requests of a server.
    pub fn poll(
        &mut self,
        context: &mut Context<'_>,
        accept: &mut dyn FnMut(&Arc<Shared>, Accepted),
    ) -> Poll<Result<(), ConnectionError>> {
        if self.outcome.is_none() {
            let outcome = ready!(self.poll_open(context, accept));
            let (frames, was_idle) = self.shared.with(|state| {
                let was_idle = state.is_idle();
                let mut frames = Vec::new();
                if let Err(ConnectionError::Protocol(reason)) = &outcome {
                    state.session.go_away(*reason, &mut state.output);
                    frames = state.take_output();
                }
                let error = state.goaway.take().or_else(|| outcome.clone().err());
                state.fail(&error.unwrap_or(ConnectionError::Closed));
                (frames, was_idle)
            });
            match outcome {
                Ok(()) | Err(ConnectionError::Protocol(_)) => self.socket.push(frames)?,
                Err(ConnectionError::Closed) if was_idle => return Poll::Ready(Ok(())),
                Err(error) => return Poll::Ready(Err(error)),
            }
            self.timer.as_mut().reset(Instant::now() + CLOSE_TIMEOUT);
            self.outcome = Some(outcome);
        }
        ready!(self.poll_close(context));
        Poll::Ready(self.outcome.clone().unwrap_or(Ok(())))
    }

    fn poll_open(
        &mut self,
        context: &mut Context<'_>,
        accept: &mut dyn FnMut(&Arc<Shared>, Accepted),
    ) -> Poll<Result<(), ConnectionError>> {
        // Output of this poll must not wake this task.
        self.shared.with(|state| state.driver = None);
        for _ in 0..MAX_ROUNDS {
            let was_backlogged = self.is_backlogged;
            let has_input = !was_backlogged && self.read(context)?;
            for accepted in std::mem::take(&mut self.receiver.accepted) {
                accept(&self.shared, accepted);
            }
            while self.timer.as_mut().poll(context).is_ready() {
                let next = self.check_peer()?;
                self.timer.as_mut().reset(next);
            }
            let is_last_round = !has_input && !was_backlogged;
            match self.write(context, is_last_round)? {
                Output::Finished => return Poll::Ready(Ok(())),
                Output::Sent | Output::Blocked if is_last_round || self.is_backlogged => return Poll::Pending,
                Output::Sent | Output::Blocked | Output::Remaining => {}
            }
        }
        defer(context.waker());
        Poll::Pending
    }

    /// Returns whether the socket may have more input.
    fn read(&mut self, context: &mut Context<'_>) -> Result<bool, ConnectionError> {
        let shared = &self.shared;
        let receiver = &mut self.receiver;
        let mut take =
            |bytes: &[u8]| shared.with(|state| receiver.receive(state, bytes)).map_err(ConnectionError::Protocol);
        for _ in 0..MAX_CALLS {
            if self.socket.poll_receive(context, &mut take)?.is_pending() {
                return Ok(false);
            }
            (self.last_read, self.is_pinging) = (Instant::now(), false);
        }
        Ok(true)
    }

    /// With `waits`, the next output after [`Output::Sent`] wakes this task.
    fn write(&mut self, context: &mut Context<'_>, waits: bool) -> Result<Output, ConnectionError> {
        for _ in 0..MAX_CALLS {
            if self.socket.poll_send(context)?.is_pending() {
                let most = if self.role == Role::Server { MAX_UNSENT_OF_SERVER } else { MAX_UNSENT_OF_CLIENT };
                self.is_backlogged = self.shared.with(|state| state.output.len() > most);
                return Ok(Output::Blocked);
            }
            self.is_backlogged = false;
            let (frames, is_finished) = self.shared.with(|state| {
                let frames = state.take_output();
                let is_finished = state.is_finished();
                if waits && frames.is_empty() && !is_finished {
                    (state.driver, state.is_driver_deferred) = (Some(context.waker().clone()), false);
                }
                (frames, is_finished)
            });
            if frames.is_empty() {
                return Ok(if is_finished { Output::Finished } else { Output::Sent });
            }
            self.socket.push(frames)?;
            if std::mem::take(&mut self.is_unused) {
                // The peer may have vanished meanwhile.
                self.timer.as_mut().reset(self.last_read + self.ping_interval);
            }
        }
        Ok(Output::Remaining)
    }

    /// Pings a silent peer and closes an unused connection. Returns the time of the next check.
    fn check_peer(&mut self) -> Result<Instant, ConnectionError> {
        if self.is_pinging {
            return Err(ConnectionError::PingTimeout);
        }
        if self.needs_preface && !self.shared.with(|state| state.session.has_settings) {
            return Err(ConnectionError::Closed);
        }

        let now = Instant::now();
        let idle_check = match self.role {
            Role::Server => self.shared.with(|state| close_if_idle(state, now))?,
            Role::Client => None,
        };
        let ping_check = self.shared.with(|state| {
            let Settings { ping_interval, ping_timeout, idle_timeout, .. } = state.session.settings;
            // A request that was given up since the last check counts, since the peer's silence may be the reason.
            if !state.is_idle() || state.session.newest != self.last_use.1 {
                self.last_use = (now, state.session.newest);
            } else if state.session.role == Role::Client {
                if idle_timeout.is_some_and(|timeout| now >= self.last_use.0 + timeout) {
                    state.session.go_away(Reason::NoError, &mut state.output);
                }
                self.is_unused = true;
                return now + ping_interval;
            }
            if now < self.last_read + ping_interval {
                return self.last_read + ping_interval;
            }
            self.is_pinging = true;
            frame::short(kind::PING, 0, 0, [0; 8], &mut state.output);
            now + ping_timeout
        });

        // The check after a ping must not come early, since it ends the connection.
        Ok(idle_check.filter(|_| !self.is_pinging).map_or(ping_check, |idle_check| idle_check.min(ping_check)))
    }

    /// Sends the last frames, and discards input until the peer closes.
    fn poll_close(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.timer.as_mut().poll(context).is_ready() {
            return Poll::Ready(());
        }
        self.is_shut_down = self.is_shut_down || self.socket.poll_shutdown(context).is_ready();
        for _ in 0..MAX_CALLS {
            if !ready!(self.socket.poll_discard(context)) {
                return Poll::Ready(());
            }
        }
        defer(context.waker());
        Poll::Pending
    }
}

/// Closes a server's connection that has had no stream for its time limit. Returns the time of the next such check.
fn close_if_idle(state: &mut State, now: Instant) -> Result<Option<Instant>, ConnectionError> {
    let Some(timeout) = state.session.settings.idle_timeout else { return Ok(None) };
    let end = if state.is_idle() { state.idle_since + timeout } else { now + timeout };
    if now < end {
        return Ok(Some(end));
    }
    if state.session.is_closing {
        // The client has not taken the last frames.
        return Err(ConnectionError::Closed);
    }

    state.session.go_away(Reason::NoError, &mut state.output);
    Ok(Some(now + CLOSE_TIMEOUT))
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.shared.with(|state| {
            state.driver = None;
            state.fail(&ConnectionError::Closed);
        });
    }
}
