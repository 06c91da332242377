//! The client's end: requests on one connection at a time, which is made when it is needed.

use std::future::poll_fn;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Response, Version};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::body::Incoming;
use super::driver::Driver;
use super::error::ConnectionError;
use super::settings::{Role, Settings};
use super::socket::Socket;
use super::state::Shared;
use super::stream::Stream;
use crate::http2::{MAX_WINDOW, Reason};

/// How often a request is sent that the server does not process, as when it closes the connection at that moment.
const ATTEMPTS: usize = 3;

type Dial = Box<dyn Fn() -> BoxFuture<'static, Result<Socket, ConnectionError>> + Send + Sync>;
/// The result of an attempt to connect; `None` while it runs.
type Attempt = watch::Receiver<Option<Result<Connection, ConnectionError>>>;

/// A request, which can be sent repeatedly.
pub(crate) struct Outgoing {
    /// A [`Block`](super::fields::Block).
    pub head: Bytes,
    pub body: Bytes,
    /// Whether a [`RequestSender`] adds to the body, until the response is dropped.
    pub stays_open: bool,
    /// Whether the method is HEAD.
    pub is_head: bool,
}

/// The client of one server. Responses can be read after it is dropped.
pub(crate) struct ClientPool {
    dial: Dial,
    settings: Settings,
    latest: Mutex<Option<Attempt>>,
}

impl ClientPool {
    pub fn new(
        settings: Settings,
        dial: impl Fn() -> BoxFuture<'static, Result<Socket, ConnectionError>> + Send + Sync + 'static,
    ) -> ClientPool {
        ClientPool { dial: Box::new(dial), settings, latest: Mutex::new(None) }
    }

    /// Sends a request and waits for the head of its response. Dropping the future cancels the request.
    pub async fn send(&self, request: &Outgoing) -> Result<Response<Incoming>, ConnectionError> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let opened = match self.open_or_connect(request) {
                Ok(body) => Ok(body),
                Err(attempt) => Box::pin(open_when_connected(attempt, request)).await,
            };
            let error = match opened {
                Ok(mut body) => match poll_fn(|context| body.poll_head(context.waker())).await {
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
        let mut latest = self.latest.lock();
        if let Some(attempt) = &*latest {
            let opened = match &*attempt.borrow() {
                Some(Ok(connection)) => connection.open(request).ok(),
                // The sender is gone if its runtime has ended.
                None if attempt.has_changed().is_ok() => return Err(attempt.clone()),
                Some(Err(_)) | None => None,
            };
            if let Some(body) = opened {
                return Ok(body);
            }
        }
        let (result, attempt) = watch::channel(None);
        let (dialling, settings) = ((self.dial)(), self.settings);
        tokio::spawn(async move {
            // Without receivers the connection is dropped.
            let _ = result.send(Some(dialling.await.map(|socket| Connection::spawn(socket, settings))));
        });
        *latest = Some(attempt.clone());
        Err(attempt)
    }
}

async fn open_when_connected(mut attempt: Attempt, request: &Outgoing) -> Result<Incoming, ConnectionError> {
    match attempt.wait_for(Option::is_some).await.as_deref() {
        Ok(Some(Ok(connection))) => connection.open(request),
        Ok(Some(Err(error))) => Err(error.clone()),
        Ok(None) | Err(_) => Err(ConnectionError::Closed.not_processed()),
    }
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

    fn open(&self, request: &Outgoing) -> Result<Incoming, ConnectionError> {
        let id = open_stream(&self.0, request).ok_or_else(|| ConnectionError::Closed.not_processed())?;
        Ok(Incoming::new(self.0.clone(), id, None))
    }
}

/// Returns the number of the new stream; `None` if the connection is closing.
pub(super) fn open_stream(shared: &Shared, request: &Outgoing) -> Option<u32> {
    shared.with(|state| {
        if state.is_closing {
            return None;
        }
        let id = state.next_stream;
        state.next_stream += 2;
        // Numbers of streams have 31 bits, like windows.
        state.is_closing = state.next_stream > MAX_WINDOW;
        let mut stream = Stream::default();
        (stream.send.data, stream.send.is_last) = (request.body.clone(), !request.stays_open);
        (stream.receive.has_reader, stream.receive.ignores_length) = (true, request.is_head);
        state.streams.insert(id, stream);
        state.waiting.insert(id, request.head.clone());
        Some(id)
    })
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.0.with(|state| {
            if !std::mem::replace(&mut state.is_closing, true) && state.is_idle() {
                state.write_goaway(0, Reason::NoError);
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
