//! Sends audit events to a webhook: in batches from a bounded buffer, or each at once while its request waits.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kelson_objects::{Map, Object, json_object};
use serde_json::Value;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::metrics::{Metric, Registry};
use crate::token_bucket::TokenBucket;
use crate::webhook::{DEFAULT_TIMEOUT, Endpoint, HttpClient, Webhook};

/// Memory for the events that wait or are being sent, in units of [`UNIT`] bytes: 128 MiB.
const MEMORY: usize = 128 << 10;
const UNIT: usize = 1024;
/// Batches that are being sent at a time.
const MAX_BATCHES: usize = 16;
/// Time for all attempts to send a batch, as a multiple of the first pause, beside that of a call.
const BATCH_PAUSES: u32 = 10;

/// Events that a backend has lost.
pub static ERRORS: Metric = Metric::counter("apiserver_audit_error_total", &["plugin"], "Audit events that were lost.");

/// Whether requests wait for their events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AuditMode {
    #[default]
    Batch,
    Blocking,
    /// A request fails if its first event is lost.
    BlockingStrict,
}

/// A server that gets the audit events (`--audit-webhook-*`).
#[derive(Clone, Debug)]
pub struct AuditWebhookConfig {
    pub endpoint: Endpoint,
    /// Contents of the policy file. With an audit log, the policy of that log holds instead.
    pub policy: String,
    pub mode: AuditMode,
    /// The pause before the first retry.
    pub initial_backoff: Duration,
    /// Events that may wait; further ones are lost.
    pub buffer_size: usize,
    /// A batch is sent when it has this many events, or its first one is this old.
    pub max_batch_size: usize,
    pub max_wait: Duration,
    /// Batches per second; 0: no limit.
    pub throttle_qps: f64,
    pub throttle_burst: u32,
    /// Bytes of an event above which it loses its objects. If it is still larger, it is lost.
    pub max_event_bytes: usize,
    pub max_batch_bytes: usize,
}

impl AuditWebhookConfig {
    /// kube-apiserver's defaults.
    pub fn new(endpoint: Endpoint, policy: String) -> AuditWebhookConfig {
        AuditWebhookConfig {
            endpoint,
            policy,
            mode: AuditMode::Batch,
            initial_backoff: Duration::from_secs(10),
            buffer_size: 10_000,
            max_batch_size: 400,
            max_wait: Duration::from_secs(30),
            throttle_qps: 10.0,
            throttle_burst: 15,
            max_event_bytes: usize::MAX,
            max_batch_bytes: usize::MAX,
        }
    }
}

/// An event as JSON, with its share of the memory.
struct Event {
    text: String,
    _memory: OwnedSemaphorePermit,
}

/// The outcome of an event that a request waits for.
pub struct Delivery(Option<JoinHandle<bool>>);

impl Delivery {
    /// Whether the webhook has taken the event.
    pub async fn is_done(self) -> bool {
        let Some(task) = self.0 else { return false };
        task.await.unwrap_or(false)
    }
}

struct Sender {
    webhook: Webhook,
    config: AuditWebhookConfig,
    registry: Arc<Registry>,
    tasks: TaskTracker,
    /// From then on no event waits for its batch to fill.
    closing: CancellationToken,
}

pub struct AuditWebhook {
    sender: Arc<Sender>,
    memory: Arc<Semaphore>,
    /// `None` unless the mode is `Batch`.
    buffer: Option<(mpsc::Sender<Event>, AbortOnDropHandle<()>)>,
}

impl AuditWebhook {
    /// # Errors
    /// If the endpoint or a size cannot be used.
    pub fn start(
        config: &AuditWebhookConfig,
        http: Arc<dyn HttpClient>,
        registry: Arc<Registry>,
    ) -> Result<AuditWebhook, String> {
        let is_batched = config.mode == AuditMode::Batch;
        let is_stuck = config.throttle_qps > 0.0 && config.throttle_burst == 0;
        if is_batched && (config.buffer_size == 0 || config.max_batch_size == 0 || is_stuck) {
            return Err("invalid audit batch webhook: buffer size, max batch size and burst must be positive".into());
        }
        if config.max_event_bytes == 0 || config.max_batch_bytes < config.max_event_bytes {
            return Err("invalid audit truncate webhook: max event size must be positive, and fit into a batch".into());
        }
        let webhook = Webhook::new(http, config.endpoint.clone(), config.initial_backoff)?;
        registry.add(&ERRORS, &["webhook"], 0.0);
        let closing = CancellationToken::new();
        let sender = Arc::new(Sender { webhook, config: config.clone(), registry, tasks: TaskTracker::new(), closing });
        let buffer = is_batched.then(|| {
            let (buffer, events) = mpsc::channel(config.buffer_size.min(MEMORY));
            (buffer, AbortOnDropHandle::new(sender.tasks.spawn(sender.clone().send_batches(events))))
        });
        Ok(AuditWebhook { sender, memory: Arc::new(Semaphore::new(MEMORY)), buffer })
    }

    pub fn mode(&self) -> AuditMode {
        self.sender.config.mode
    }

    /// Takes an event, which is JSON. Returns what its request has to wait for.
    pub fn send(&self, event: String) -> Option<Delivery> {
        let sender = self.sender.clone();
        let event = truncate(event, sender.config.max_event_bytes).and_then(|text| {
            let units = u32::try_from(text.len().div_ceil(UNIT)).ok()?;
            Some(Event { text, _memory: self.memory.clone().try_acquire_many_owned(units).ok()? })
        });
        let delivery = match (&self.buffer, event, tokio::runtime::Handle::try_current()) {
            (Some((buffer, _)), Some(event), _) => match buffer.try_send(event) {
                Ok(()) => return None,
                Err(_) => None,
            },
            (None, Some(event), Ok(runtime)) => {
                Some(self.sender.tasks.spawn_on(async move { sender.post(vec![event]).await }, &runtime))
            }
            _ => None,
        };
        if delivery.is_none() {
            self.sender.registry.increment(&ERRORS, &["webhook"]);
        }
        self.buffer.is_none().then_some(Delivery(delivery))
    }

    /// Sends the events that wait, and returns when all calls have ended. Later events of the mode `Batch` are lost.
    pub async fn close(&self) {
        self.sender.closing.cancel();
        self.sender.tasks.close();
        self.sender.tasks.wait().await;
    }
}

impl Sender {
    async fn send_batches(self: Arc<Self>, mut events: mpsc::Receiver<Event>) {
        let config = &self.config;
        let mut throttle = TokenBucket::new(config.throttle_qps, config.throttle_burst, Instant::now());
        let calls = Arc::new(Semaphore::new(MAX_BATCHES));
        let mut first = None;
        loop {
            if first.is_none() {
                first = self.next(&mut events).await;
            }
            let Some(event) = first.take() else { return };
            let mut bytes = event.text.len();
            let mut batch = vec![event];
            let fill = async {
                while batch.len() < config.max_batch_size
                    && let Some(event) = self.next(&mut events).await
                {
                    bytes += event.text.len();
                    if bytes > config.max_batch_bytes {
                        first = Some(event);
                        break;
                    }
                    batch.push(event);
                }
            };
            let _ = tokio::time::timeout(config.max_wait, fill).await;
            while config.throttle_qps > 0.0
                && let Err(pause) = throttle.take(Instant::now())
            {
                tokio::time::sleep(pause).await;
            }
            let call = calls.clone().acquire_owned().await;
            let sender = self.clone();
            self.tasks.spawn(async move {
                sender.post(batch).await;
                drop(call);
            });
        }
    }

    async fn next(&self, events: &mut mpsc::Receiver<Event>) -> Option<Event> {
        match self.closing.run_until_cancelled(events.recv()).await {
            Some(event) => event,
            None => events.try_recv().ok(),
        }
    }

    async fn post(&self, batch: Vec<Event>) -> bool {
        let items = batch.iter().map(|event| event.text.as_str()).collect::<Vec<_>>().join(",");
        let list =
            format!(r#"{{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{{}},"items":[{items}]}}"#);
        drop(items);
        let pauses = if self.config.mode == AuditMode::Batch { BATCH_PAUSES } else { 0 };
        let outcome = self.webhook.post(list.into(), DEFAULT_TIMEOUT + self.config.initial_backoff * pauses).await;
        if let Err(failure) = &outcome {
            tracing::error!(error = failure.message, events = batch.len(), "the audit webhook did not take events");
            self.registry.add(&ERRORS, &["webhook"], batch.len() as f64);
        }
        outcome.is_ok()
    }
}

#[json_object]
struct AuditEvent {
    annotations: Map<String>,
}

/// An event of at most `limit` bytes, if leaving out its objects gives one.
fn truncate(text: String, limit: usize) -> Option<String> {
    if text.len() <= limit {
        return Some(text);
    }
    let mut event: Value = serde_json::from_str(&text).ok()?;
    event.as_object_mut()?.retain(|name, _| !matches!(name.as_str(), "requestObject" | "responseObject"));
    AuditEvent::of_mut(&mut event).annotations_mut().insert("audit.k8s.io/truncated", "true");
    Some(event.to_string()).filter(|text| text.len() <= limit)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{FakeHttp, endpoint};

    #[tokio::test]
    async fn full_batches_are_sent_at_once_and_the_rest_at_the_end() {
        let http = FakeHttp::new(|_, _| Ok(json!({})));
        let defaults = AuditWebhookConfig::new(endpoint(), String::new());
        let max_wait = Duration::from_secs(3600);
        let config =
            AuditWebhookConfig { max_batch_size: 2, max_event_bytes: 80, buffer_size: 3, max_wait, ..defaults };
        let registry = Arc::new(Registry::default());
        let webhook = AuditWebhook::start(&config, http.clone(), registry.clone()).unwrap();
        // The runtime has one thread, so nothing leaves the buffer before the fourth event.
        for event in [json!({"n": 0}), json!({"n": 1, "requestObject": "x".repeat(80)}), json!({"n": 2}), json!({})] {
            assert!(webhook.send(event.to_string()).is_none());
        }
        webhook.close().await;
        let mut batches: Vec<_> = http.calls().into_iter().map(|(_, list)| list["items"].clone()).collect();
        batches.sort_by_key(|items| items[0]["n"].as_u64());
        let shortened = json!({"n": 1, "annotations": {"audit.k8s.io/truncated": "true"}});
        assert_eq!(batches, [json!([{"n": 0}, shortened]), json!([{"n": 2}])]);
        assert!(registry.text().contains("apiserver_audit_error_total{plugin=\"webhook\"} 1\n"));
    }

    #[tokio::test]
    async fn a_blocking_webhook_is_asked_again_after_a_passing_failure_only() {
        for (status, calls) in [(500, 5), (403, 1)] {
            let http = FakeHttp::new(move |_, _| Err(status));
            let defaults = AuditWebhookConfig::new(endpoint(), String::new());
            let config = AuditWebhookConfig { mode: AuditMode::Blocking, initial_backoff: Duration::ZERO, ..defaults };
            let webhook = AuditWebhook::start(&config, http.clone(), Arc::default()).unwrap();
            assert!(!webhook.send("{}".into()).unwrap().is_done().await);
            assert_eq!(http.calls().len(), calls);
        }
    }
}
