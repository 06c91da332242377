use kelson_wire::grpc;
use parking_lot::Mutex;
use prost::Message;
use tokio::net::UnixListener;

use super::config::Collector;
use super::*;

const CALLER: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const CALLER_ID: SpanId = SpanId { trace: 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c, span: 0xb7ad_6b71_6920_3331 };

fn file(fields: &str) -> ConfigFile {
    ConfigFile::from_text(format!("apiVersion: apiserver.config.k8s.io/v1\nkind: TracingConfiguration\n{fields}"))
}

fn headers(traceparent: &str) -> HeaderMap {
    HeaderMap::from_iter([(TRACEPARENT, traceparent.try_into().unwrap())])
}

/// A tracer with a collector of its own.
struct Collected {
    tracer: Tracer,
    spans: Arc<Mutex<Vec<otlp::Span>>>,
    _folder: tempfile::TempDir,
}

impl Collected {
    fn new(rate: u32) -> Collected {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("collector");
        let listener = UnixListener::bind(&socket).unwrap();
        let spans = Arc::<Mutex<Vec<otlp::Span>>>::default();
        let received = spans.clone();
        let handler: Arc<grpc::Handler> = Arc::new(move |method, message| {
            let request = otlp::ExportRequest::decode(message).unwrap();
            received.lock().extend_from_slice(&request.resource_spans[0].scope_spans[0].spans);
            Ok((method == otlp::EXPORT).then(|| grpc::frame(&())))
        });
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(grpc::serve_connection(stream, handler.clone()));
            }
        });
        let file = file(&format!("endpoint: unix://{}\nsamplingRatePerMillion: {rate}", socket.display()));
        Collected { tracer: Tracer::new(&file, "test", EgressSelector::default()).unwrap(), spans, _folder: folder }
    }

    async fn take(&self) -> Vec<otlp::Span> {
        self.tracer.flush().await;
        std::mem::take(&mut self.spans.lock())
    }
}

#[test]
fn endpoints_are_read_as_grpc_targets() {
    let read = |fields: &str| TracingConfiguration::parse(&file(fields).text).map(|read| read.collector);
    assert_eq!(read(""), Ok(Collector::Tcp("localhost:4317".into())));
    for (endpoint, collector) in [
        ("otel.monitoring:4317", Collector::Tcp("otel.monitoring:4317".into())),
        ("dns:///otel", Collector::Tcp("otel:443".into())),
        ("[::1]:4317", Collector::Tcp("[::1]:4317".into())),
        ("unix:///run/otel", Collector::Unix("/run/otel".into())),
        ("unix-abstract:otel", Collector::Unix("@otel".into())),
    ] {
        assert_eq!(read(&format!("endpoint: '{endpoint}'")), Ok(collector));
    }
    for endpoint in ["https://otel:4317", "otel:port", "dns://10.0.0.1/otel", "unix://", ""] {
        assert!(read(&format!("endpoint: '{endpoint}'")).unwrap_err().contains("use HOST:PORT"), "{endpoint}");
    }
    assert!(read("samplingRatePerMillion: -1").unwrap_err().contains("must be positive"));
    assert!(read("samplingRatePerMillion: 1000001").unwrap_err().contains("one million"));
}

#[test]
fn a_malformed_traceparent_names_no_caller() {
    assert_eq!(SpanId::of_caller(&headers(CALLER)), Some((CALLER_ID, true)));
    assert_eq!(SpanId::of_caller(&headers(&format!("01{}-more", &CALLER[2..]))), Some((CALLER_ID, true)));
    let zero = format!("00-{:032}-b7ad6b7169203331-01", 0);
    for invalid in [&CALLER[1..], &CALLER.to_uppercase(), &format!("{CALLER}-more"), &CALLER[..52], &zero] {
        assert_eq!(SpanId::of_caller(&headers(invalid)), None, "{invalid}");
    }
}

#[tokio::test]
async fn only_a_trusted_caller_decides_whether_its_request_is_sampled() {
    let (never, always) = (Collected::new(0), Collected::new(MILLION));
    let unsampled = CALLER.replace("-01", "-00");
    assert!(never.tracer.start(&headers(CALLER), false, String::new).is_none());
    assert!(always.tracer.start(&headers(&unsampled), true, String::new).is_none());

    drop(never.tracer.start(&headers(CALLER), true, String::new));
    let [continued] = &never.take().await[..] else { panic!("one span") };
    assert_eq!(continued.trace_id, CALLER_ID.trace.to_be_bytes());
    assert_eq!(continued.parent_span_id, CALLER_ID.span.to_be_bytes());

    drop(always.tracer.start(&headers(&unsampled), false, String::new));
    let [root] = &always.take().await[..] else { panic!("one span") };
    assert!(root.trace_id != continued.trace_id && root.parent_span_id.is_empty());
    assert_eq!(root.links, [otlp::Link::to(CALLER_ID)]);
}

#[tokio::test]
async fn work_within_a_span_has_it_as_parent_and_passes_it_on() {
    let collected = Collected::new(MILLION);
    assert!(Span::rpc("outside").is_none());
    let request = collected.tracer.start(&HeaderMap::new(), false, || "é".repeat(MAX_TEXT));
    let mut sent = HeaderMap::new();
    within(request.as_ref(), std::pin::pin!(async { Span::rpc("/store/Get").unwrap().propagate(&mut sent) })).await;
    drop(request);

    let [call, request] = &collected.take().await[..] else { panic!("two spans") };
    assert_eq!((call.name.as_str(), request.name.len()), ("store/Get", MAX_TEXT));
    assert_eq!((&call.trace_id, &call.parent_span_id), (&request.trace_id, &request.span_id));
    assert_eq!(SpanId::of_caller(&sent).unwrap().0.span.to_be_bytes(), call.span_id[..]);
}

#[tokio::test]
async fn spans_beyond_the_queue_are_dropped() {
    let collected = Collected::new(MILLION);
    for _ in 0..10 * exporter::MAX_QUEUED {
        drop(collected.tracer.start(&HeaderMap::new(), false, String::new));
    }
    assert_eq!(collected.take().await.len(), exporter::MAX_QUEUED);
}
