//! Records Kubernetes Events, best effort. Events inform users, so no caller waits for one.

mod correlator;
mod entry;
mod writer;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::client::Client;
use correlator::Correlator;
use entry::Entry;
pub use entry::ObjectReference;
pub use writer::flush_events;
use writer::{FLUSH, Writer};

/// Events that may wait to be written; further ones are dropped and counted.
const QUEUE: usize = 1_000;
/// The same with limits for each object, where one batch of work can concern many objects.
const LONG_QUEUE: usize = 10_000;
/// Places of that queue which only warnings get.
const WARNING_RESERVE: usize = 1_000;
/// Least time per event of that queue in the long run, so that work goes before reports of it.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);
/// Longest message, in bytes, as in the API `events.k8s.io`.
const MAX_MESSAGE: usize = 1_024;
/// The same for a warning with limits for each object. It can be the only place that shows why admission has refused.
const MAX_WARNING: usize = 8_192;

/// Tokens that refill over time: what bounds the rate of writes.
struct Bucket {
    per_second: f64,
    burst: f64,
    tokens: f64,
    filled: SystemTime,
}

impl Bucket {
    fn take(&mut self, now: SystemTime) -> bool {
        let elapsed = now.duration_since(self.filled).unwrap_or(Duration::ZERO).as_secs_f64();
        self.tokens = (self.tokens + elapsed * self.per_second).min(self.burst);
        self.filled = now;
        let granted = self.tokens >= 1.0;
        if granted {
            self.tokens -= 1.0;
        }
        granted
    }
}

/// A handle that components keep; clones share one queue, one rate and one writer task.
#[derive(Clone)]
pub struct Recorder {
    shared: Arc<Shared>,
}

struct Shared {
    client: Client,
    component: &'static str,
    /// The limit for all objects together. Without it each has its own.
    bucket: Option<Mutex<Bucket>>,
    correlator: Mutex<Correlator>,
    queue: OnceLock<mpsc::Sender<Entry>>,
    dropped: AtomicU64,
}

impl Recorder {
    /// Events from `component`, at most `per_second` in the long run and `10 * per_second` in a burst.
    /// What comes faster is dropped: under load, work goes before reports of it.
    pub fn new(client: Client, component: &'static str, per_second: u32) -> Recorder {
        let per_second = f64::from(per_second);
        let burst = per_second * 10.0;
        Recorder::with_bucket(
            client,
            component,
            Some(Bucket { per_second, burst, tokens: burst, filled: SystemTime::now() }),
        )
    }

    /// Events from `component`, which are limited and combined for each object, as in client-go. Beyond 200 per second
    /// they wait in a queue of 10,000.
    pub fn per_object(client: Client, component: &'static str) -> Recorder {
        Recorder::with_bucket(client, component, None)
    }

    fn with_bucket(client: Client, component: &'static str, bucket: Option<Bucket>) -> Recorder {
        let shared = Shared {
            client,
            component,
            bucket: bucket.map(Mutex::new),
            correlator: Mutex::default(),
            queue: OnceLock::new(),
            dropped: AtomicU64::new(0),
        };
        Recorder { shared: Arc::new(shared) }
    }

    /// Records an event of `kind` `Normal` or `Warning`. Never waits; must be called inside a tokio runtime.
    pub fn event(&self, regarding: &ObjectReference, kind: &'static str, reason: &'static str, message: &str) {
        self.event_from(regarding, kind, reason, message, "");
    }

    /// The same from a component that runs on `host` (a node's agent).
    pub fn event_from(
        &self,
        regarding: &ObjectReference,
        kind: &'static str,
        reason: &'static str,
        message: &str,
        host: &str,
    ) {
        // The rate is in real time, so that an advance of the clock is not slowed down by Events.
        let real_time = SystemTime::now();
        let is_queued = self.shared.bucket.as_ref().is_none_or(|bucket| bucket.lock().take(real_time)) && {
            let message = message[..message.floor_char_boundary(self.max_message(kind))].to_string();
            let entry = Entry::new(regarding.clone(), kind, reason, message, crate::clock::now());
            self.enqueue(Entry { host: host.to_string(), real_time, ..entry })
        };
        if !is_queued {
            self.shared.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn max_message(&self, kind: &str) -> usize {
        if kind == "Warning" && self.shared.bucket.is_none() { MAX_WARNING } else { MAX_MESSAGE }
    }

    /// Returns whether the limits have let an entry pass.
    fn enqueue(&self, mut entry: Entry) -> bool {
        let shared = &*self.shared;
        let is_per_object = shared.bucket.is_none();
        let queue = shared.queue.get_or_init(|| {
            let (length, interval) = if is_per_object { (LONG_QUEUE, WRITE_INTERVAL) } else { (QUEUE, Duration::ZERO) };
            let (sender, receiver) = mpsc::channel(length);
            tokio::spawn(Writer::new(shared.client.clone(), shared.component, interval).run(receiver, &FLUSH));
            sender
        });
        // The lock keeps the occurrences of an Event in the order of their counts.
        let mut correlator = shared.correlator.lock();
        if is_per_object {
            correlator.combine(&mut entry);
            entry.message.truncate(entry.message.floor_char_boundary(self.max_message(entry.kind)));
        }
        correlator.count(&mut entry);
        let has_room = entry.kind == "Warning" || queue.capacity() > WARNING_RESERVE;
        (!is_per_object || has_room && correlator.admit(&entry)) && queue.try_send(entry).is_ok()
    }

    /// Number of events dropped so far, for metrics.
    pub fn dropped(&self) -> u64 {
        self.shared.dropped.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube::{Body, BoxError, Transport, full};
    use bytes::Bytes;
    use serde_json::{Value, json};

    struct Collector(mpsc::UnboundedSender<Value>);

    #[async_trait::async_trait]
    impl Transport for Collector {
        async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
            assert!(request.uri().path().starts_with("/api/v1/namespaces/shop/events"));
            self.0.send(serde_json::from_slice(request.body())?)?;
            Ok(http::Response::new(full("{}")))
        }
    }

    #[tokio::test]
    async fn writes_events_and_drops_what_exceeds_the_burst() {
        let (sender, mut seen) = mpsc::unbounded_channel();
        let recorder = Recorder::new(Client::new(Arc::new(Collector(sender)), "test"), "tester", 1);
        let regarding =
            ObjectReference { kind: "Pod".into(), name: "web".into(), namespace: "shop".into(), ..Default::default() };
        for _ in 0..100 {
            recorder.event(&regarding, "Normal", "Started", &"é".repeat(2_000));
        }
        assert!((89..=90).contains(&recorder.dropped()), "{}", recorder.dropped());
        let event = seen.recv().await.unwrap();
        assert_eq!(event["involvedObject"]["name"], "web");
        assert_eq!(event["message"].as_str().unwrap().len(), 1_024);
        let again = seen.recv().await.unwrap();
        assert_eq!((&again["count"], &again["message"]), (&json!(2), &Value::Null), "a repeated event is counted");
    }

    /// Has no connection for the first request.
    struct Restarting(AtomicU64, Collector);

    #[async_trait::async_trait]
    impl Transport for Restarting {
        async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
            if self.0.fetch_add(1, Ordering::Relaxed) == 0 { Err("refused".into()) } else { self.1.call(request).await }
        }
    }

    #[tokio::test]
    async fn a_long_warning_is_written_whole_after_a_failed_connection() {
        let (sender, mut seen) = mpsc::unbounded_channel();
        let transport = Restarting(AtomicU64::new(0), Collector(sender));
        let recorder = Recorder::per_object(Client::new(Arc::new(transport), "test"), "tester");
        let regarding = ObjectReference { name: "web".into(), namespace: "shop".into(), ..Default::default() };
        let reason = "a".repeat(3_000);
        recorder.event(&regarding, "Warning", "FailedCreate", &reason);
        drop(recorder);
        assert_eq!(seen.recv().await.unwrap()["message"], reason);
    }

    #[tokio::test]
    async fn every_object_gets_its_event_and_a_full_queue_still_takes_warnings() {
        let (sender, mut seen) = mpsc::unbounded_channel();
        let recorder = Recorder::per_object(Client::new(Arc::new(Collector(sender)), "test"), "tester");
        let job = |number: usize| ObjectReference {
            name: number.to_string().into(),
            namespace: "shop".into(),
            ..Default::default()
        };
        (0..LONG_QUEUE).for_each(|number| recorder.event(&job(number), "Normal", "Suspended", ""));
        recorder.event(&job(0), "Warning", "FailedCreate", "");
        assert_eq!(recorder.dropped(), WARNING_RESERVE as u64);
        let mut names = std::collections::HashSet::new();
        while names.len() < 300 {
            assert!(names.insert(seen.recv().await.unwrap()["involvedObject"]["name"].to_string()));
        }
    }
}
