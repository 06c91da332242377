//! Traces of requests, which are sent to an OpenTelemetry collector (`--tracing-config-file`).
//!
//! A request that is not sampled has no [`Span`], and so pays only for a lookup in each place that could start one.

mod config;
mod exporter;
mod otlp;
#[cfg(test)]
mod tests;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::SystemTime;

use http::{HeaderMap, HeaderName, HeaderValue};

use crate::config_file::ConfigFile;
use crate::egress::EgressSelector;
use config::{MILLION, TracingConfiguration};
use exporter::Exporter;
pub use otlp::SpanKind;

/// The header of W3C Trace Context.
const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
/// Longest name or attribute of a span, in bytes. Clients choose some of them.
const MAX_TEXT: usize = 1024;

tokio::task_local! {
    static PARENT: Parent;
}

/// The span in whose scope a task runs.
struct Parent {
    exporter: Arc<Exporter>,
    id: SpanId,
}

/// Names a span in all processes.
#[derive(Clone, Copy, Debug, PartialEq)]
struct SpanId {
    trace: u128,
    span: u64,
}

impl SpanId {
    fn in_trace(trace: u128) -> SpanId {
        SpanId { trace, span: rand::random_range(1..=u64::MAX) }
    }

    /// The caller's span, and whether it is sampled. A later version of the header may have more fields.
    fn of_caller(headers: &HeaderMap) -> Option<(SpanId, bool)> {
        let mut fields = headers.get(TRACEPARENT)?.to_str().ok()?.split('-');
        let mut number = |digits: usize| {
            let is_valid = |text: &&str| {
                text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
            };
            u128::from_str_radix(fields.next().filter(is_valid)?, 16).ok()
        };
        let (version, trace, span, flags) = (number(2)?, number(32)?, number(16)?, number(2)?);
        let is_valid = version != 0xff && trace != 0 && span != 0 && (version > 0 || fields.next().is_none());
        is_valid.then_some((SpanId { trace, span: span.try_into().ok()? }, flags & 1 == 1))
    }
}

/// Decides which requests are traced, and exports their spans.
pub struct Tracer {
    rate_per_million: u32,
    exporter: Arc<Exporter>,
}

impl Tracer {
    /// `instance` names this server in its spans.
    ///
    /// # Errors
    /// If the file is not a valid TracingConfiguration.
    pub fn new(file: &ConfigFile, instance: &str, egress: EgressSelector) -> Result<Tracer, String> {
        let TracingConfiguration { collector, rate_per_million } = TracingConfiguration::parse(&file.text)?;
        Ok(Tracer { rate_per_million, exporter: Arc::new(Exporter::new(collector, instance, egress)) })
    }

    /// The span of an incoming request, if it is sampled. Only a trusted caller decides that with its `traceparent`.
    /// The request of any other begins a new trace, with a link to the caller's.
    pub fn start(&self, headers: &HeaderMap, is_trusted: bool, name: impl FnOnce() -> String) -> Option<Span> {
        let caller = SpanId::of_caller(headers);
        if let Some((parent, is_sampled)) = caller.filter(|_| is_trusted) {
            return is_sampled.then(|| Span::below(self.exporter.clone(), parent, SpanKind::Server, name()));
        }
        if rand::random_range(0..MILLION) >= self.rate_per_million {
            return None;
        }
        let id = SpanId::in_trace(rand::random_range(1..=u128::MAX));
        let mut span = Span::new(self.exporter.clone(), id, SpanKind::Server, name());
        span.0.record.links.extend(caller.map(|(id, _)| otlp::Link::to(id)));
        Some(span)
    }

    /// Exports the spans that end, for ever.
    pub async fn run(self: Arc<Self>) {
        self.exporter.run().await;
    }

    /// Exports the spans that have ended so far.
    pub async fn flush(&self) {
        self.exporter.flush().await;
    }
}

/// A timed step of a request. It ends when it is dropped.
pub struct Span(Box<OpenSpan>);

struct OpenSpan {
    exporter: Arc<Exporter>,
    id: SpanId,
    record: otlp::Span,
}

impl Span {
    fn new(exporter: Arc<Exporter>, id: SpanId, kind: SpanKind, name: String) -> Span {
        let record = otlp::Span {
            trace_id: id.trace.to_be_bytes().into(),
            span_id: id.span.to_be_bytes().into(),
            name: shortened(&name),
            kind: kind as i32,
            start_time_unix_nano: unix_nanoseconds(),
            ..otlp::Span::default()
        };
        Span(Box::new(OpenSpan { exporter, id, record }))
    }

    fn below(exporter: Arc<Exporter>, parent: SpanId, kind: SpanKind, name: String) -> Span {
        let mut span = Span::new(exporter, SpanId::in_trace(parent.trace), kind, name);
        span.0.record.parent_span_id = parent.span.to_be_bytes().into();
        span
    }

    /// A step of the span that the caller runs [`within`], if there is one.
    pub fn child(kind: SpanKind, name: impl FnOnce() -> String) -> Option<Span> {
        PARENT.try_with(|parent| Span::below(parent.exporter.clone(), parent.id, kind, name())).ok()
    }

    /// [`Span::child`] for a call of a gRPC method such as `etcdserverpb.KV/Txn`.
    pub fn rpc(method: &str) -> Option<Span> {
        let method = method.trim_start_matches('/');
        let mut span = Span::child(SpanKind::Client, || method.into())?;
        span.set("rpc.system.name", "grpc");
        span.set("rpc.method", method);
        Some(span)
    }

    /// Adds an attribute. It must not be a secret.
    pub fn set(&mut self, key: &str, value: &str) {
        self.0.record.attributes.push(otlp::KeyValue::text(key, shortened(value)));
    }

    /// Adds the status of an HTTP response. For a server, a client's mistake is not an error.
    pub fn set_status(&mut self, status: http::StatusCode) {
        self.0.record.attributes.push(otlp::KeyValue::number("http.response.status_code", status.as_u16().into()));
        if status.is_server_error() || status.is_client_error() && self.0.record.kind == SpanKind::Client as i32 {
            self.fail();
        }
    }

    /// Marks the step as failed. The cause is left out, because it may quote an object.
    pub fn fail(&mut self) {
        self.0.record.status = Some(otlp::Status::ERROR);
    }

    /// Makes this span the parent of those that the receiver of these headers starts.
    pub fn propagate(&self, headers: &mut HeaderMap) {
        let SpanId { trace, span } = self.0.id;
        if let Ok(value) = HeaderValue::try_from(format!("00-{trace:032x}-{span:016x}-01")) {
            headers.insert(TRACEPARENT, value);
        }
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        self.0.record.end_time_unix_nano = unix_nanoseconds();
        self.0.exporter.push(std::mem::take(&mut self.0.record));
    }
}

/// Runs `work`, whose spans become children of `span`.
pub fn within<'a, F: Future>(span: Option<&'a Span>, work: Pin<&'a mut F>) -> Within<'a, F> {
    Within { span, work }
}

/// The future of [`within`].
pub struct Within<'a, F> {
    span: Option<&'a Span>,
    work: Pin<&'a mut F>,
}

impl<F: Future> Future for Within<'_, F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Some(Span(span)) = self.span else { return self.work.as_mut().poll(context) };
        PARENT.sync_scope(Parent { exporter: span.exporter.clone(), id: span.id }, || self.work.as_mut().poll(context))
    }
}

fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_TEXT)].into()
}

fn unix_nanoseconds() -> u64 {
    let elapsed = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    elapsed.as_nanos().try_into().unwrap_or(u64::MAX)
}
