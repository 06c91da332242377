//! Ends connections that are not used, so that they do not keep others from their places.
//!
//! A gRPC client may be idle for any time once it has sent its settings. Keep-alive pings detect a lost one.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use crate::listener::Serves;

/// Longest time of a request for metrics or from another member, including its body. It is etcd's on the peer port.
const LONGEST_REQUEST: Duration = Duration::from_secs(300);

/// Times after which a connection is closed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IdleLimits {
    /// From the accept to the headers of the first request, the settings of a gRPC client, or a member's greeting.
    pub(crate) first_request: Duration,
    /// From a response to the next request, also if the response is not read. `None` where responses are streams.
    pub(crate) next_request: Option<Duration>,
}

impl IdleLimits {
    pub(crate) fn of(serves: Serves) -> Self {
        let (first_request, next_request) = match serves {
            // etcd's timeout for reads on the peer port.
            Serves::Peers => (5, Some(5)),
            // Longer than the usual intervals of scrapes.
            Serves::Metrics => (30, Some(90)),
            Serves::Everything | Serves::Grpc | Serves::Http => (30, None),
        };
        Self { first_request: Duration::from_secs(first_request), next_request: next_request.map(Duration::from_secs) }
    }
}

/// The use of one connection. KV calls over HTTP/2 are not recorded.
pub(crate) struct Activity {
    is_used: AtomicBool,
    requests: Mutex<Requests>,
}

#[derive(Clone, Copy)]
struct Requests {
    running: usize,
    /// When a request has last begun or ended.
    changed: Instant,
}

/// Counts a request as running until it is dropped.
pub(crate) struct RunningRequest(Arc<Activity>);

impl Activity {
    pub(crate) fn new() -> Arc<Self> {
        let requests = Mutex::new(Requests { running: 0, changed: Instant::now() });
        Arc::new(Self { is_used: AtomicBool::new(false), requests })
    }

    /// Ends the wait for the first request.
    pub(crate) fn mark_used(&self) {
        self.is_used.store(true, Relaxed);
    }

    pub(crate) fn begin_request(self: &Arc<Self>) -> RunningRequest {
        self.mark_used();
        let mut requests = self.requests.lock();
        *requests = Requests { running: requests.running + 1, changed: Instant::now() };
        RunningRequest(self.clone())
    }

    /// Completes when the connection has to be closed. The connection's own task polls it, after the connection.
    pub(crate) async fn expired(&self, limits: IdleLimits) {
        let mut first_request = pin!(sleep(limits.first_request));
        let is_silent = poll_fn(|task| match self.is_used.load(Relaxed) {
            true => Poll::Ready(false),
            false => first_request.as_mut().poll(task).map(|()| true),
        });
        if is_silent.await {
            return;
        }

        let Some(idle) = limits.next_request else { return pending().await };
        loop {
            let Requests { running, changed } = *self.requests.lock();
            let deadline = changed + if running > 0 { LONGEST_REQUEST } else { idle };
            let now = Instant::now();
            if now >= deadline {
                return;
            }
            sleep_until(deadline.min(now + idle)).await;
        }
    }
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        let mut requests = self.0.requests.lock();
        *requests = Requests { running: requests.running - 1, changed: Instant::now() };
    }
}
