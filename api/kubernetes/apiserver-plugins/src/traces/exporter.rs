//! Sends spans to a collector in batches. A slow or absent collector costs spans, and never delays a request.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kelson_wire::grpc;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::Notify;

use super::config::Collector;
use super::otlp::{self, ExportRequest, KeyValue, Resource, ResourceSpans, ScopeSpans};
use crate::egress::{EgressSelector, Network, Routing, Tunnel};

/// Spans that wait for their export at most; further ones are dropped. This and the next two are OpenTelemetry's.
pub(super) const MAX_QUEUED: usize = 2048;
const BATCH_SIZE: usize = 512;
const EXPORT_INTERVAL: Duration = Duration::from_secs(5);
/// Longest time for the connection and the call of one batch.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Exporter {
    collector: Collector,
    egress: EgressSelector,
    is_isolated: bool,
    resource: Resource,
    queue: Mutex<Vec<otlp::Span>>,
    has_batch: Notify,
    /// Spans that found the queue full since the last warning.
    dropped: AtomicU64,
    /// Held during an export, so that a flush also waits for the spans that are on their way.
    exporting: tokio::sync::Mutex<()>,
}

impl Exporter {
    pub fn new(collector: Collector, instance: &str, egress: EgressSelector) -> Exporter {
        let names = [("service.name", "apiserver"), ("service.instance.id", instance)];
        Exporter {
            collector,
            egress,
            is_isolated: matches!(Routing::current(), Routing::Isolated),
            resource: Resource { attributes: names.map(|(key, value)| KeyValue::text(key, value.into())).into() },
            queue: Mutex::default(),
            has_batch: Notify::new(),
            dropped: AtomicU64::new(0),
            exporting: tokio::sync::Mutex::default(),
        }
    }

    pub fn push(&self, span: otlp::Span) {
        let mut queue = self.queue.lock();
        if queue.len() >= MAX_QUEUED {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        queue.push(span);
        if queue.len() == BATCH_SIZE {
            self.has_batch.notify_one();
        }
    }

    pub async fn run(&self) {
        loop {
            let _ = tokio::time::timeout(EXPORT_INTERVAL, self.has_batch.notified()).await;
            self.flush().await;
        }
    }

    pub async fn flush(&self) {
        let _exporting = self.exporting.lock().await;
        let mut spans = std::mem::take(&mut *self.queue.lock());
        while !spans.is_empty() && !self.is_isolated {
            let lost = spans.len();
            let batch = spans.drain(..lost.min(BATCH_SIZE)).collect();
            let exported = tokio::time::timeout(EXPORT_TIMEOUT, self.export(batch)).await;
            if let Err(error) = exported.unwrap_or_else(|_| Err("context deadline exceeded".into())) {
                let (Collector::Tcp(endpoint) | Collector::Unix(endpoint)) = &self.collector;
                tracing::warn!(error, endpoint, lost, "Traces were not exported: check the OpenTelemetry collector");
                break;
            }
        }
        let lost = self.dropped.swap(0, Ordering::Relaxed);
        if lost > 0 {
            tracing::warn!(lost, "Spans end faster than they are exported: lower samplingRatePerMillion");
        }
    }

    async fn export(&self, spans: Vec<otlp::Span>) -> Result<(), String> {
        let spans = ResourceSpans { resource: Some(self.resource.clone()), scope_spans: vec![ScopeSpans { spans }] };
        let request = grpc::frame(&ExportRequest { resource_spans: vec![spans] });
        let (stream, authority): (Box<dyn Tunnel>, &str) = match &self.collector {
            Collector::Unix(socket) => {
                (Box::new(grpc::connect(socket).await.map_err(|error| error.to_string())?), "localhost")
            }
            Collector::Tcp(address) => match self.egress.proxy(Network::ControlPlane) {
                Some(proxy) => (proxy.dial(address).await?, address),
                None => (Box::new(TcpStream::connect(address).await.map_err(|error| error.to_string())?), address),
            },
        };
        grpc::unary_over(stream, authority, otlp::EXPORT, request).await.map_err(|error| error.to_string())
    }
}
