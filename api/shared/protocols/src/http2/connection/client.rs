//! The client's end: connections are made when they are needed.

use std::future::poll_fn;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Response, StatusCode, Version};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::body::Incoming;
use super::driver::Driver;
use super::error::ConnectionError;
use super::socket::Socket;
use super::state::Shared;
use super::stream::Stream;
use crate::http2::session::{Role, Settings};
use crate::http2::{MAX_WINDOW, Reason};

/// How often a request is sent that the server does not process, as when it closes the connection at that moment.
const ATTEMPTS: usize = 3;

type Dial = Box<dyn Fn() -> BoxFuture<'static, Result<Socket, ConnectionError>> + Send + Sync>;
/// The result of an attempt to connect; `None` while it runs.
type Attempt = watch::Receiver<Option<Result<Arc<Connection>, ConnectionError>>>;

/// A request, which can be sent repeatedly.
pub(crate) struct Outgoing {
    /// A [`Block`](super::fields::Block).
    pub head: Bytes,
    pub body: Bytes,
    /// Whether a [`RequestSender`] adds to the body, until the response is dropped.
    pub stays_open: bool,
    /// Whether the method is HEAD.
    pub is_head: bool,
    /// The time until which the request may wait for other output of its connection.
    pub held_until: Option<Instant>,
}

/// The client of one server. Responses can be read after it is dropped.
pub(crate) struct ClientPool {
    dial: Dial,
    settings: Settings,
    max_connections: usize,
    connections: Mutex<Connections>,
}

#[derive(Default)]
struct Connections {
    /// Oldest first. Requests take the first with room, so that the others become idle.
    open: Vec<Arc<Connection>>,
    attempt: Option<Attempt>,
}

/// Why a connection takes no request.
pub(super) enum Refusal {
    /// It has as many streams as the server allows.
    Full,
    Closing,
}

impl ClientPool {
    /// When `max_connections` are full, requests wait for a stream of the newest one. Watches can fill one for hours.
    pub fn new(
        settings: Settings,
        max_connections: usize,
        dial: impl Fn() -> BoxFuture<'static, Result<Socket, ConnectionError>> + Send + Sync + 'static,
    ) -> ClientPool {
        ClientPool { dial: Box::new(dial), settings, max_connections, connections: Mutex::default() }
    }

    /// Sends a request and waits for the head of its response. Dropping the future cancels the request.
    pub async fn send(&self, request: &Outgoing) -> Result<Response<Incoming>, ConnectionError> {
        let mut attempts = 0;
        loop {
            let opened = match self.open_or_connect(request) {
                Ok(body) => Ok(body),
                Err(attempt) => match Box::pin(connected(attempt)).await?.open(request, false) {
                    Ok(body) => Ok(body),
                    Err(Refusal::Full) => continue,
                    Err(Refusal::Closing) => Err(ConnectionError::Closed.not_processed()),
                },
            };
            attempts += 1;
            let error = match opened {
                Ok(mut body) => match response_head(&mut body, request.held_until).await {
                    Ok((status, headers)) => {
                        let mut response = Response::new(body);
                        *response.status_mut() = status;
                        *response.headers_mut() = headers;
                        *response.version_mut() = Version::HTTP_2;
                        return Ok(response);
                    }
                    Err(error) => error,
                },
                Err(error) => error,
            };
            if attempts == ATTEMPTS || !matches!(error, ConnectionError::NotProcessed(_)) {
                return Err(error);
            }
        }
    }

    /// Opens a stream, or returns the attempt to connect, which all waiting requests share.
    fn open_or_connect(&self, request: &Outgoing) -> Result<Incoming, Attempt> {
        let Connections { open, attempt: latest } = &mut *self.connections.lock();
        if let Some(attempt) = latest.take() {
            match &*attempt.borrow() {
                Some(Ok(connection)) => open.push(connection.clone()),
                // The sender is gone if its runtime has ended.
                None if attempt.has_changed().is_ok() => *latest = Some(attempt.clone()),
                Some(Err(_)) | None => {}
            }
        }
        let mut position = 0;
        while let Some(connection) = open.get(position) {
            match connection.open(request, position + 1 >= self.max_connections) {
                Ok(body) => return Ok(body),
                Err(Refusal::Full) => position += 1,
                Err(Refusal::Closing) => drop(open.remove(position)),
            }
        }
        if let Some(attempt) = latest {
            return Err(attempt.clone());
        }
        let (result, attempt) = watch::channel(None);
        let dialling = (self.dial)();
        let settings = self.settings;
        tokio::spawn(async move {
            // Without receivers the connection is dropped.
            let _ = result.send(Some(dialling.await.map(|socket| Arc::new(Connection::spawn(socket, settings)))));
        });
        *latest = Some(attempt.clone());
        Err(attempt)
    }
}

/// Waits for the head of a response. The first of the held requests has the timer for all of them.
async fn response_head(
    body: &mut Incoming,
    held_until: Option<Instant>,
) -> Result<(StatusCode, HeaderMap), ConnectionError> {
    let hold = held_until.and_then(|until| Hold::claim(&body.shared, until));
    let mut head = poll_fn(|context| body.poll_head(context.waker()));
    if let Some(hold) = hold {
        let early = Box::pin(timeout_at(hold.until, &mut head)).await;
        drop(hold);
        if let Ok(head) = early {
            return head;
        }
    }
    head.await
}

/// The held output of a connection. Dropping this sends it.
struct Hold {
    shared: Arc<Shared>,
    until: Instant,
}

impl Hold {
    /// `None` if nothing is held, or another request ends the hold.
    fn claim(shared: &Arc<Shared>, until: Instant) -> Option<Hold> {
        let is_first = shared.with(|state| state.held > 0 && !std::mem::replace(&mut state.has_hold_owner, true));
        is_first.then(|| Hold { shared: shared.clone(), until })
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.shared.with(|state| (state.held, state.has_hold_owner) = (0, false));
    }
}

async fn connected(mut attempt: Attempt) -> Result<Arc<Connection>, ConnectionError> {
    let result = attempt.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
    result.unwrap_or_else(|| Err(ConnectionError::Closed.not_processed()))
}

/// A connection. When this is dropped, it ends after its streams.
struct Connection(Arc<Shared>);

impl Connection {
    fn spawn(socket: Socket, settings: Settings) -> Connection {
        let mut driver = Driver::new(Role::Client, socket, settings);
        let shared = driver.shared.clone();
        tokio::spawn(async move {
            if let Err(error) = poll_fn(|context| driver.poll(context, &mut |_, _| {})).await {
                tracing::debug!(%error, "a connection ended early");
            }
        });
        Connection(shared)
    }

    fn open(&self, request: &Outgoing, may_wait: bool) -> Result<Incoming, Refusal> {
        Ok(Incoming::new(self.0.clone(), open_stream(&self.0, request, may_wait)?, None))
    }
}

/// Returns the number of the new stream. With `may_wait`, a full connection opens it later.
pub(super) fn open_stream(shared: &Shared, request: &Outgoing, may_wait: bool) -> Result<u32, Refusal> {
    shared.with(|state| {
        if state.session.is_closing {
            return Err(Refusal::Closing);
        }
        if state.session.open >= state.session.peer_max_streams && !may_wait {
            return Err(Refusal::Full);
        }
        let id = state.next_stream;
        state.next_stream += 2;
        // Numbers of streams have 31 bits, like windows.
        state.session.is_closing = state.next_stream > MAX_WINDOW;
        let mut stream = Stream::default();
        stream.send.data = request.body.clone();
        stream.send.is_last = !request.stays_open;
        stream.receive.has_reader = true;
        stream.protocol.ignores_length = request.is_head;
        state.streams.insert(id, stream);
        state.waiting.insert(id, request.head.clone());
        state.extends_hold = request.held_until.is_some() && state.output.len() == state.held;
        Ok(id)
    })
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.0.with(|state| {
            if !std::mem::replace(&mut state.session.is_closing, true) && state.is_idle() {
                state.session.go_away(Reason::NoError, &mut state.output);
            }
        });
    }
}

/// Adds to the body of a request that stays open. It does not keep the stream alive.
pub(crate) struct RequestSender {
    shared: Weak<Shared>,
    id: u32,
}

impl RequestSender {
    pub fn of(response: &Incoming) -> RequestSender {
        RequestSender { shared: Arc::downgrade(&response.shared), id: response.id }
    }

    pub fn is_open(&self) -> bool {
        self.shared.upgrade().is_some_and(|shared| shared.with(|state| state.open_stream(self.id).is_some()))
    }

    /// Sends `data`, unless the stream has ended or earlier data still waits.
    pub fn try_send(&self, data: Bytes) {
        let Some(shared) = self.shared.upgrade() else { return };
        shared.with(|state| {
            if state.open_stream(self.id).is_some_and(|stream| stream.send.data.is_empty() && !stream.send.is_last) {
                state.send_data(self.id, data, false);
            }
        });
    }
}
