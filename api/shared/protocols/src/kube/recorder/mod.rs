//! Records Kubernetes Events, best effort. Events inform users, so no caller waits for one.

mod entry;
mod writer;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::client::Client;
use entry::Entry;
pub use entry::ObjectReference;
pub use writer::flush_events;
use writer::{FLUSH, Writer};

/// Events that may wait to be written; further ones are dropped and counted.
const QUEUE: usize = 1_000;
/// Longest message, in bytes, that the API accepts.
const MAX_MESSAGE: usize = 1_024;

/// Tokens that refill over time: what bounds the rate of writes.
struct Bucket {
    tokens: f64,
    filled: SystemTime,
}

/// A handle that components keep; clones share one queue, one rate and one writer task.
#[derive(Clone)]
pub struct Recorder {
    shared: Arc<Shared>,
}

struct Shared {
    client: Client,
    component: &'static str,
    per_second: f64,
    burst: f64,
    bucket: Mutex<Bucket>,
    queue: OnceLock<mpsc::Sender<Entry>>,
    dropped: AtomicU64,
}

impl Recorder {
    /// Events from `component`, at most `per_second` in the long run and `10 * per_second` in a burst.
    /// What comes faster is dropped: under load, work goes before reports of it.
    pub fn new(client: Client, component: &'static str, per_second: u32) -> Recorder {
        let per_second = f64::from(per_second);
        let burst = per_second * 10.0;
        Recorder {
            shared: Arc::new(Shared {
                client,
                component,
                per_second,
                burst,
                bucket: Mutex::new(Bucket { tokens: burst, filled: SystemTime::now() }),
                queue: OnceLock::new(),
                dropped: AtomicU64::new(0),
            }),
        }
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
        if !self.take_token(real_time) {
            self.shared.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let message = message[..message.floor_char_boundary(MAX_MESSAGE)].to_string();
        let at = crate::clock::now();
        let entry =
            Entry { regarding: regarding.clone(), kind, reason, message, host: host.to_string(), at, real_time };
        let queue = self.shared.queue.get_or_init(|| {
            let (sender, receiver) = mpsc::channel(QUEUE);
            tokio::spawn(Writer::new(self.shared.client.clone(), self.shared.component).run(receiver, &FLUSH));
            sender
        });
        if queue.try_send(entry).is_err() {
            self.shared.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Number of events dropped so far, for metrics.
    pub fn dropped(&self) -> u64 {
        self.shared.dropped.load(Ordering::Relaxed)
    }

    fn take_token(&self, now: SystemTime) -> bool {
        let mut bucket = self.shared.bucket.lock();
        let elapsed = now.duration_since(bucket.filled).unwrap_or(Duration::ZERO).as_secs_f64();
        bucket.tokens = (bucket.tokens + elapsed * self.shared.per_second).min(self.shared.burst);
        bucket.filled = now;
        let granted = bucket.tokens >= 1.0;
        if granted {
            bucket.tokens -= 1.0;
        }
        granted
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
}
