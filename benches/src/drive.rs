//! Workers that send requests and measure latencies, in a closed loop or at a fixed rate.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_timerfd::Delay;

use crate::connection::{Connection, Method};
use crate::error::Error;
use crate::frame::Keep;
use crate::schedule::{Schedule, histogram, record};

/// A request, ready to be sent.
pub struct Call {
    /// The gRPC method.
    pub method: Method,
    /// The framed request.
    pub framed: Bytes,
    /// The part of the response that [`Source::answered`] needs.
    pub keep: Keep,
}

/// Generates the requests of one client and checks the responses.
pub trait Source: Send {
    /// Returns request `number`, which is due at `due`. Every number is used once per run; their order is not defined.
    fn next(&mut self, number: u64, due: Instant) -> Call;

    /// Checks the response to the last request of [`Source::next`].
    ///
    /// # Errors
    /// If the response cannot belong to that request.
    fn answered(&mut self, message: Bytes) -> Result<(), Error>;
}

/// When requests are sent.
#[derive(Clone, Copy, Debug)]
pub enum Pacing {
    /// Closed loop: each client sends its next request after the response to its last one. Measures the peak
    /// throughput.
    Closed {
        /// Total number of requests.
        operations: u64,
    },
    /// Open loop at a fixed rate. A request waits while no client is idle. Its latency counts from when it was due.
    Open {
        /// Requests per second.
        rate: f64,
        /// Total number of requests.
        operations: u64,
    },
}

impl Pacing {
    /// Total number of requests.
    pub fn operations(self) -> u64 {
        match self {
            Pacing::Closed { operations } | Pacing::Open { operations, .. } => operations,
        }
    }
}

/// How a failed request is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failures {
    /// The run ends with the server's message.
    Fatal,
    /// The request counts as failed, and the run continues. A broken connection still ends the run.
    Counted,
}

/// Parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// When requests are sent.
    pub pace: Pacing,
    /// Number of the first request.
    pub first: u64,
    /// How failed requests are handled.
    pub failures: Failures,
    /// Timeout of a request, from when it is sent. The server gets it as `grpc-timeout`; the client cancels the request
    /// then.
    pub timeout: Option<Duration>,
    /// Drops a request that is due while no client is idle, instead of sending it late. Open loops only.
    pub drop_late: bool,
    /// Responses later than this after the start do not count in [`Outcome::within`].
    pub window: Duration,
    /// Longest duration of the run.
    pub deadline: Duration,
}

/// Result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Successful requests.
    pub answered: u64,
    /// Successful requests whose response arrived within [`Load::window`].
    pub within: u64,
    /// Requests that the server refused or that timed out.
    pub failed: u64,
    /// Requests that were due while no client was idle, and were never sent.
    pub dropped: u64,
    /// Message of the first failure.
    pub refusal: Option<String>,
    /// Time from the first request to the last response.
    pub elapsed: Duration,
    /// Latencies of successful requests in microseconds, from when they were due (open loop) or sent (closed loop).
    pub latencies: Histogram<u64>,
}

impl Outcome {
    pub(crate) fn empty() -> Result<Outcome, Error> {
        let latencies = histogram()?;
        Ok(Outcome { answered: 0, within: 0, failed: 0, dropped: 0, refusal: None, elapsed: Duration::ZERO, latencies })
    }

    /// Successful requests per second.
    pub fn throughput(&self) -> f64 {
        self.answered as f64 / self.elapsed.as_secs_f64().max(1e-9)
    }
}

/// The status of a request that timed out.
fn timed_out(method: Method) -> Error {
    Error::Status { method: method.path(), code: 4, message: "context deadline exceeded".into() }
}

/// State that all workers of a run share.
pub(crate) struct Shared {
    pub load: Load,
    pub began: Instant,
    /// Number of requests handed out in a closed loop.
    issued: AtomicU64,
    /// Number of responses, successful and failed.
    pub done: AtomicU64,
    /// Set when a worker has failed or the caller has stopped the run.
    pub over: AtomicBool,
}

impl Shared {
    pub fn new(load: Load) -> Shared {
        Shared { load, began: Instant::now(), issued: 0.into(), done: 0.into(), over: false.into() }
    }
}

/// Requests that are due and not sent yet.
#[derive(Default)]
struct Due {
    /// Numbers and due times, oldest first. Bounded by the idle workers if late requests are dropped, else by the size
    /// of the run.
    requests: VecDeque<(u64, Duration)>,
    /// Workers that wait for a request.
    idle: usize,
}

impl Due {
    /// Queues a request. Returns `false` if it must be dropped.
    fn push(&mut self, request: (u64, Duration), drop_late: bool) -> bool {
        let room = !drop_late || self.requests.len() < self.idle;
        if room {
            self.requests.push_back(request);
        }
        room
    }
}

/// State that the workers of one load thread share.
pub(crate) struct Lane {
    pub shared: Arc<Shared>,
    /// The outcome of this thread's requests so far.
    pub tally: Mutex<Outcome>,
    due: Mutex<Due>,
    news: Notify,
    /// Set when every request of this thread has become due.
    all_due: AtomicBool,
}

impl Lane {
    pub fn new(shared: Arc<Shared>) -> Result<Lane, Error> {
        let tally = Mutex::new(Outcome::empty()?);
        Ok(Lane { shared, tally, due: Mutex::default(), news: Notify::new(), all_due: AtomicBool::new(false) })
    }

    /// Waits for the next request and returns its number and due time. `None` at the end of the run.
    pub async fn take(&self) -> Option<(u64, Duration)> {
        if let Pacing::Closed { operations } = self.shared.load.pace {
            let number = self.shared.issued.fetch_add(1, Ordering::Relaxed);
            let more = number < operations && !self.shared.over.load(Ordering::Relaxed);
            return more.then(|| (number, self.shared.began.elapsed()));
        }
        self.due.lock().idle += 1;
        let request = self.take_due().await;
        self.due.lock().idle -= 1;
        request
    }

    async fn take_due(&self) -> Option<(u64, Duration)> {
        loop {
            if self.shared.over.load(Ordering::Relaxed) {
                return None;
            }
            let news = self.news.notified();
            // The flag is read first: it is set after the last request was queued.
            let last = self.all_due.load(Ordering::Acquire);
            if let Some(request) = self.due.lock().requests.pop_front() {
                return Some(request);
            }
            if last {
                return None;
            }
            news.await;
        }
    }

    /// Wakes idle workers, which then see that the run is over.
    pub fn wake(&self) {
        self.news.notify_waiters();
    }

    /// Queues every `lanes`th request, starting with number `lane`, when it becomes due.
    pub async fn dispatch(self: Arc<Lane>, lane: u64, lanes: u64) -> Result<(), Error> {
        let Pacing::Open { rate, operations } = self.shared.load.pace else { return Ok(()) };
        let schedule = Schedule::new(rate, operations);
        // Timers of the runtime have a resolution of 1 ms, which is as long as a whole request takes here.
        let mut timer = Delay::new(self.shared.began).map_err(Error::Threads)?;
        let mut next = lane;
        while next < schedule.total() && !self.shared.over.load(Ordering::Relaxed) {
            let elapsed = self.shared.began.elapsed();
            let count = schedule.count(elapsed);
            while next < count {
                let due = (next, schedule.due(next));
                match self.due.lock().push(due, self.shared.load.drop_late) {
                    true => self.news.notify_one(),
                    false => self.tally.lock().dropped += 1,
                }
                next += lanes;
            }
            if next < schedule.total() {
                timer.reset(self.shared.began + schedule.due(next));
                (&mut timer).await.map_err(Error::Threads)?;
            }
        }
        self.all_due.store(true, Ordering::Release);
        self.news.notify_waiters();
        Ok(())
    }

    /// Runs one client until no requests are left.
    pub async fn work(&self, connection: &mut Connection, source: &mut dyn Source) -> Result<(), Error> {
        let load = &self.shared.load;
        while let Some((number, due)) = self.take().await {
            let call = source.next(load.first + number, self.shared.began + due);
            let answering = connection.unary(call.method, call.framed, call.keep);
            let answer = match load.timeout {
                None => answering.await,
                // The server has the same limit. Either side may time out first.
                Some(limit) => {
                    tokio::time::timeout(limit, answering).await.unwrap_or_else(|_| Err(timed_out(call.method)))
                }
            };
            let now = self.shared.began.elapsed();
            let refusal = match answer {
                Ok(message) => {
                    source.answered(message)?;
                    None
                }
                // A server may reset the stream of a request that timed out instead of sending a status.
                Err(error @ (Error::Status { .. } | Error::Reset { .. })) if load.failures == Failures::Counted => {
                    Some(error.to_string())
                }
                Err(error) => return Err(error),
            };
            self.note(due, now, refusal);
        }
        Ok(())
    }

    /// Records a response.
    pub fn note(&self, due: Duration, now: Duration, refusal: Option<String>) {
        let mut tally = self.tally.lock();
        tally.elapsed = now;
        match refusal {
            None => {
                tally.answered += 1;
                tally.within += u64::from(now <= self.shared.load.window);
                record(&mut tally.latencies, due, now);
            }
            Some(words) => {
                tally.failed += 1;
                tally.refusal.get_or_insert(words);
            }
        }
        drop(tally);
        self.shared.done.fetch_add(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_dropped_when_no_client_is_idle_and_only_if_that_is_wanted() {
        let mut due = Due { idle: 2, ..Due::default() };
        let pushed: Vec<_> = (0..4).map(|number| due.push((number, Duration::ZERO), true)).collect();
        assert_eq!(pushed, [true, true, false, false]);
        assert!(due.push((4, Duration::ZERO), false), "a late request waits");
        assert_eq!(due.requests.len(), 3);
    }
}
