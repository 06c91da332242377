//! Writes the Events of one recorder: one by one while they are few, and otherwise in batches.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::sync::{RwLock, mpsc};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use super::entry::Entry;
use crate::kube::client::{ApiError, Client, Gvr, PatchKind};
use crate::kube::timestamp;
use crate::pacer::Pacer;

/// Events per second above which they are written in batches.
const QUIET_RATE: u16 = 2;
/// Time between two batches. Timestamps of Events have whole seconds.
const PERIOD: Duration = Duration::from_millis(500);
/// Events of a batch, and so requests at a time. A full batch does not wait.
const MAX_BATCH: usize = 32;
/// Time for which an idle writer saves up its rate.
const SAVED_TIME: Duration = Duration::from_secs(5);
/// Longest wait for the last batches of a process.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);
/// Time for which events are dropped after a full store has refused one.
const FULL_STORE_PAUSE: Duration = Duration::from_secs(1);
/// Attempts to write an event while the server cannot be reached. They take two minutes, as in client-go.
const ATTEMPTS: usize = 19;
/// The pause after a failed connection doubles from the first to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// Ends the collection of batches.
#[derive(Default)]
pub(super) struct Flush {
    is_requested: CancellationToken,
    /// Each writer holds it for reading while it has events.
    batches: RwLock<()>,
    /// Whether the time for the flush is over. The servers may be gone then, so queued events are dropped.
    has_expired: AtomicBool,
}

pub(super) static FLUSH: LazyLock<Flush> = LazyLock::new(Flush::default);

impl Flush {
    async fn run(&self) {
        self.is_requested.cancel();
        drop(self.batches.write().await);
    }
}

/// Writes the Events that the recorders of this process have collected, for the start of a shutdown. Later ones are
/// written without delay. If 500 ms are not enough, the rest and all later ones are dropped.
pub async fn flush_events() {
    if timeout(FLUSH_TIMEOUT, FLUSH.run()).await.is_err() {
        FLUSH.has_expired.store(true, Ordering::Relaxed);
    }
}

pub(super) struct Writer {
    client: Client,
    component: &'static str,
    /// Least time per event in the long run.
    interval: Duration,
    paused_until: Mutex<Option<Instant>>,
}

impl Writer {
    pub fn new(client: Client, component: &'static str, interval: Duration) -> Writer {
        Writer { client, component, interval, paused_until: Mutex::default() }
    }

    /// Ends when every recorder handle is gone, and all events are written.
    pub async fn run(self, mut queue: mpsc::Receiver<Entry>, flush: &Flush) {
        let mut pacer = Pacer::new(QUIET_RATE, Instant::now());
        let mut backlog = None;
        // When the events so far would all be written, at one per interval.
        let mut caught_up = Instant::now();
        loop {
            // A flush waits for the whole queue, and not only for the batch that is under way.
            if queue.is_empty() {
                drop(backlog.take());
            }
            let Some(first) = queue.recv().await else { return };
            if flush.has_expired.load(Ordering::Relaxed) || self.is_paused() {
                continue;
            }
            if backlog.is_none() {
                backlog = Some(flush.batches.read().await);
            }
            if caught_up > Instant::now() + SAVED_TIME {
                flush.is_requested.run_until_cancelled(sleep_until(caught_up - SAVED_TIME)).await;
            }
            let now = Instant::now();
            caught_up = caught_up.max(now) + self.interval;
            let is_urgent = flush.is_requested.is_cancelled() || crate::clock::is_held();
            let Some(tick) = pacer.next_tick(PERIOD, now).or(is_urgent.then_some(now)) else {
                pacer.count(1, now);
                self.write(&first, flush).await;
                continue;
            };
            let mut batch = vec![first];
            if !is_urgent {
                let _ = flush.is_requested.run_until_cancelled(timeout_at(tick, collect(&mut queue, &mut batch))).await;
            }
            while batch.len() < MAX_BATCH
                && let Ok(entry) = queue.try_recv()
            {
                batch.push(entry);
            }
            pacer.count(batch.len(), Instant::now());
            caught_up += self.interval * (batch.len() - 1) as u32;
            for round in rounds(&batch) {
                let mut writes = Vec::with_capacity(round.len());
                for entry in round {
                    writes.push(self.write(entry, flush));
                }
                join_all(writes).await;
            }
        }
    }

    fn is_paused(&self) -> bool {
        self.paused_until.lock().is_some_and(|end| Instant::now() < end)
    }

    fn pause_if_store_is_full(&self, error: &ApiError) {
        if error.is_store_full() {
            *self.paused_until.lock() = Some(Instant::now() + FULL_STORE_PAUSE);
        }
    }

    async fn write(&self, entry: &Entry, flush: &Flush) {
        let mut pause = FIRST_PAUSE;
        for _ in 0..ATTEMPTS {
            let Err(error) = self.send(entry).await else { return };
            self.pause_if_store_is_full(&error);
            tracing::debug!(%error, reason = entry.reason, "event not recorded");
            if !matches!(error, ApiError::Transport(_))
                || flush.is_requested.run_until_cancelled(sleep_until(Instant::now() + pause)).await.is_none()
            {
                return;
            }
            pause = LONGEST_PAUSE.min(pause * 2);
        }
    }

    /// A repetition has no further effect: the name and the count belong to the entry.
    async fn send(&self, entry: &Entry) -> Result<(), ApiError> {
        let client = &self.client;
        let namespace = entry.namespace();
        let name = entry.name();
        if entry.count > 1 {
            let last = timestamp::format(entry.at);
            let patch = match entry.is_combined {
                true => json!({"count": entry.count, "lastTimestamp": last, "message": entry.message}),
                false => json!({"count": entry.count, "lastTimestamp": last}),
            };
            let patched = client.patch::<IgnoredAny>(&Gvr::EVENTS, namespace, &name, "", PatchKind::Merge, &patch);
            let patched = patched.await;
            if !patched.as_ref().is_err_and(ApiError::is_not_found) {
                return patched.map(drop);
            }
        }
        client.create::<IgnoredAny>(&Gvr::EVENTS, namespace, &entry.render(self.component, &name)).await.map(drop)
    }
}

/// Adds events until the batch is full or the queue is closed.
async fn collect(queue: &mut mpsc::Receiver<Entry>, batch: &mut Vec<Entry>) {
    while batch.len() < MAX_BATCH
        && let Some(entry) = queue.recv().await
    {
        batch.push(entry);
    }
}

/// Splits a batch into rounds of concurrent requests that keep the order of each object's events.
fn rounds(batch: &[Entry]) -> Vec<Vec<&Entry>> {
    let mut rounds: Vec<Vec<&Entry>> = Vec::new();
    for entry in batch {
        let about = &entry.regarding;
        let precedes = |earlier: &&Entry| {
            let other = &earlier.regarding;
            other.name == about.name && other.namespace == about.namespace && !earlier.is_parallel_to(entry)
        };
        let round = rounds.iter().rposition(|round| round.iter().any(precedes)).map_or(0, |last| last + 1);
        match rounds.get_mut(round) {
            Some(round) => round.push(entry),
            None => rounds.push(vec![entry]),
        }
    }
    rounds
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::SystemTime;

    use bytes::Bytes;
    use serde_json::Value;

    use super::*;
    use crate::kube::{Body, BoxError, ObjectReference, Transport, full};

    fn entry(object: &str, reason: &'static str, message: &str) -> Entry {
        let regarding = ObjectReference { kind: "Pod".into(), name: object.into(), ..Default::default() };
        let at = SystemTime::UNIX_EPOCH + Duration::from_secs(1);
        Entry::new(regarding, "Normal", reason, message.into(), at)
    }

    #[test]
    fn events_of_one_object_keep_their_order_unless_they_name_parallel_steps() {
        let batch = [
            entry("pod", "Pulled", "0"),
            entry("set", "SuccessfulCreate", "Created pod: 1"),
            entry("pod", "Started", "2"),
            entry("set", "SuccessfulCreate", "Created pod: 3"),
            entry("set", "SuccessfulCreate", "Created pod: 1"),
            entry("set", "SuccessfulDelete", "Deleted pod: 5"),
            entry("other", "Failed", "Error: no 6"),
            entry("other", "Failed", "Error: no 7"),
        ];
        let position = |entry: &Entry| batch.iter().position(|other| std::ptr::eq(other, entry)).unwrap();
        let rounds: Vec<Vec<_>> =
            rounds(&batch).into_iter().map(|round| round.into_iter().map(position).collect()).collect();
        assert_eq!(rounds, [vec![0, 1, 3, 6], vec![2, 4, 7], vec![5]]);
    }

    #[test]
    fn an_event_has_the_fields_of_the_core_api() {
        let entry = Entry { host: "node".into(), ..entry("web", "Started", "text") };
        let expected = json!({
            "apiVersion": "v1", "kind": "Event", "metadata": {"name": "web.3b9aca00", "namespace": "default"},
            "involvedObject": {"apiVersion": "", "kind": "Pod", "name": "web"},
            "reason": "Started", "message": "text", "type": "Normal", "count": 1, "eventTime": null,
            "firstTimestamp": "1970-01-01T00:00:01Z", "lastTimestamp": "1970-01-01T00:00:01Z",
            "source": {"component": "kubelet", "host": "node"},
            "reportingComponent": "kubelet", "reportingInstance": "node",
        });
        assert_eq!(serde_json::to_value(entry.render("kubelet", &entry.name())).unwrap(), expected);
    }

    /// Notes the messages of finished requests, and the most requests at a time.
    #[derive(Default)]
    struct Server(Mutex<Requests>);

    #[derive(Default)]
    struct Requests {
        messages: Vec<String>,
        open: usize,
        most_open: usize,
    }

    #[async_trait::async_trait]
    impl Transport for Server {
        async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
            let event: Value = serde_json::from_slice(request.body())?;
            self.0.lock().open += 1;
            tokio::task::yield_now().await;
            let mut requests = self.0.lock();
            requests.most_open = requests.most_open.max(requests.open);
            requests.open -= 1;
            requests.messages.push(event["message"].as_str().unwrap().into());
            Ok(http::Response::new(full("{}")))
        }
    }

    #[tokio::test]
    async fn many_events_are_written_concurrently_and_a_flush_writes_the_whole_queue() {
        let server = Arc::new(Server::default());
        let flush = Flush::default();
        let total = 600;
        let (sender, queue) = mpsc::channel(total);
        for number in 0..total {
            let number = number.to_string();
            assert!(sender.try_send(entry(&number, "Started", &number)).is_ok());
        }
        let flushed = async {
            while server.0.lock().messages.len() < 3 {
                tokio::task::yield_now().await;
            }
            flush.run().await;
        };
        let writer = Writer::new(Client::new(server.clone(), "test"), "tester", SAVED_TIME / 2);
        tokio::select! {
            () = writer.run(queue, &flush) => unreachable!(),
            flushed = timeout(Duration::from_secs(60), flushed) => flushed.unwrap(),
        }
        let requests = server.0.lock();
        assert_eq!((requests.messages.len(), requests.most_open), (total, MAX_BATCH));
        assert_eq!(requests.messages[..3], ["0", "1", "2"]);
    }
}
