//! HTTP/1 connections, served by hyper.

mod websocket;

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tokio_util::io::InspectWriter;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;

use crate::connection_context::ConnectionContext;
use crate::grpc::body::RequestBody;
use crate::grpc::send_budget::{SendPermit, SendProgress, SendState, StallDetector};
use websocket::AcceptedWebSocket;

/// Maximum time from a response to the end of the next request's headers. etcd allows as much for the headers alone.
const HEADER_TIMEOUT: Duration = Duration::from_secs(300);

/// State of one connection.
pub(super) struct Http1Connection {
    pub(super) shared: Arc<ConnectionContext>,
    /// Bytes written to the client.
    written: AtomicU64,
    /// Detector for the current response if it holds a permit, with the interval of its checks.
    detector: Mutex<Option<(StallDetector, Duration)>>,
    detector_set: Notify,
    /// Upgrade to a WebSocket, which starts after the last response.
    accepted: Mutex<Option<AcceptedWebSocket>>,
}

impl Http1Connection {
    pub(super) fn new(shared: Arc<ConnectionContext>) -> Arc<Self> {
        Arc::new(Self {
            shared,
            written: AtomicU64::new(0),
            detector: Mutex::new(None),
            detector_set: Notify::new(),
            accepted: Mutex::new(None),
        })
    }

    /// Serves a connection until it ends. After `shutdown` it completes only the current request.
    pub(super) async fn serve<S>(self: &Arc<Self>, stream: S, shutdown: &CancellationToken)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let service = service_fn(|request| {
            let connection = self.clone();
            async move { Ok::<_, Infallible>(connection.answer(request).await) }
        });
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
        let connection = self.clone();
        let count = move |bytes: &[u8]| _ = connection.written.fetch_add(bytes.len() as u64, Relaxed);
        let stream = TokioIo::new(InspectWriter::new(stream, count));
        let mut served = pin!(builder.serve_connection(stream, service).with_upgrades());
        let all = async {
            let ended = tokio::select! {
                ended = served.as_mut() => ended,
                () = shutdown.cancelled() => {
                    served.as_mut().graceful_shutdown();
                    served.await
                }
            };
            if let Err(error) = ended {
                tracing::debug!("a connection ended: {error}");
            }
            let accepted = self.accepted.lock().take();
            if let Some(accepted) = accepted {
                websocket::serve(self, accepted).await;
            }
        };
        tokio::select! {
            () = all => {}
            () = self.wait_for_stall() => {
                tracing::warn!("aborting a response: its client takes nothing of it, and other requests wait");
            }
        }
    }

    async fn answer(self: Arc<Self>, mut request: Request<Incoming>) -> http::Response<Body> {
        let _running = self.shared.activity.begin_request();
        if let Some(peer) = &self.shared.peer {
            request.extensions_mut().insert(peer.clone());
        }
        if websocket::is_wanted(&self.shared, &request) {
            let ConnectionContext { router, is_encrypted, .. } = &*self.shared;
            let refused = router.refuse_browser(&request).or_else(|| router.refuse_host(*is_encrypted, &request));
            if let Some(refused) = refused {
                return refused;
            }
            return match websocket::accept(request) {
                Ok((response, accepted)) => {
                    *self.accepted.lock() = Some(accepted);
                    response
                }
                Err(refused) => *refused,
            };
        }
        self.route(request.map(RequestBody::Http1)).await
    }

    /// Handles a request, and detects a client that does not read the response.
    pub(super) async fn route(&self, request: Request<RequestBody>) -> http::Response<Body> {
        let ConnectionContext { router, serves, is_encrypted, .. } = &*self.shared;
        let mut response = router.route(*serves, *is_encrypted, request).await;
        if let Some(permit) = response.extensions_mut().remove::<Arc<SendPermit>>() {
            *self.detector.lock() = Some(StallDetector::new(&permit));
            self.detector_set.notify_one();
        }
        response
    }

    /// Completes when the current response has to be aborted.
    async fn wait_for_stall(&self) {
        loop {
            let every = self.detector.lock().as_ref().map(|(_, every)| *every);
            match every {
                None => self.detector_set.notified().await,
                Some(every) => {
                    tokio::time::sleep(every).await;
                    if self.check_progress() == SendState::Stalled {
                        return;
                    }
                }
            }
        }
    }

    fn check_progress(&self) -> SendState {
        let mut following = self.detector.lock();
        let Some((detector, _)) = &mut *following else { return SendState::Done };
        let written = self.written.load(Relaxed);
        let acknowledged = written.saturating_sub(self.shared.queue.bytes());
        let progress = SendProgress { taken: (written, 0), held_back: false, queued: written, acknowledged };
        let look = detector.check(progress, tokio::time::Instant::now());
        if look == SendState::Done {
            *following = None;
        }
        look
    }
}
