//! Outgoing calls, to TLS servers of these tests.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Version;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use kelson_wire::kube::full;
use parking_lot::Mutex;
use tokio::net::TcpListener;

use super::*;
use crate::outbound::{CallError, WebhookTarget};
use crate::pki::{Authority, Identity};

/// A webhook server. It answers with what it got: version, path with query, and body. `/slow` never answers, `/fail`
/// answers 500, and `/convert` converts custom resources.
pub(super) struct Webhook {
    pub address: SocketAddr,
    pub identity: Identity,
    connections: Arc<AtomicUsize>,
    /// Number of objects of each conversion.
    pub conversions: Arc<Mutex<Vec<usize>>>,
}

impl Webhook {
    pub async fn start(hosts: &[&str]) -> Webhook {
        let conversions = Arc::<Mutex<Vec<usize>>>::default();
        let sizes = conversions.clone();
        Webhook { conversions, ..Webhook::with_handler(hosts, move |request| answer(request, sizes.clone())).await }
    }

    /// Starts a server with other answers.
    pub async fn with_handler<H, F>(hosts: &[&str], handler: H) -> Webhook
    where
        H: Fn(Request<Incoming>) -> F + Clone + Send + 'static,
        F: Future<Output = Result<http::Response<Body>, std::convert::Infallible>> + Send + 'static,
    {
        // The CA is thrown away, as in envtest.
        let authority = Authority::ephemeral().unwrap();
        let identity = authority.kubelet("webhook", "webhook", hosts).unwrap();
        let acceptor = tokio_rustls::TlsAcceptor::from(authority.server_tls(&identity).unwrap().config);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let connections = Arc::new(AtomicUsize::new(0));
        let counter = connections.clone();
        tokio::spawn(async move {
            loop {
                let handshake = acceptor.accept(listener.accept().await.unwrap().0);
                let counter = counter.clone();
                let service = service_fn(handler.clone());
                tokio::spawn(async move {
                    let Ok(stream) = handshake.await else { return };
                    counter.fetch_add(1, Ordering::Relaxed);
                    let server = auto::Builder::new(TokioExecutor::new());
                    let _ = server.serve_connection(TokioIo::new(stream), service).await;
                });
            }
        });
        Webhook { address, identity, connections, conversions: Arc::default() }
    }

    pub fn bundle(&self) -> String {
        STANDARD.encode(&self.identity.certificate)
    }

    fn target(&self, path: &str) -> WebhookTarget {
        let url = format!("https://{}{path}", self.address);
        WebhookTarget::parse(&json!({"url": url, "caBundle": self.bundle()})).unwrap()
    }
}

async fn answer(
    request: Request<Incoming>,
    conversions: Arc<Mutex<Vec<usize>>>,
) -> Result<http::Response<Body>, std::convert::Infallible> {
    match request.uri().path() {
        "/slow" => std::future::pending().await,
        "/fail" => {
            let mut response = http::Response::new(full("no"));
            *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
            return Ok(response);
        }
        _ => {}
    }
    if request.uri().path() == "/convert" {
        let review = request.into_body().collect().await.unwrap().to_bytes();
        let review = conversion::convert(serde_json::from_slice(&review).unwrap());
        conversions.lock().push(review["response"]["convertedObjects"].as_array().map_or(0, Vec::len));
        return Ok(http::Response::new(full(review.to_string())));
    }
    let head = format!("{:?} {} ", request.version(), request.uri().path_and_query().unwrap());
    let body = request.into_body().collect().await.unwrap().to_bytes();
    Ok(http::Response::new(full([head.as_bytes(), &body].concat())))
}

async fn call(cluster: &Cluster, target: &WebhookTarget) -> Result<String, CallError> {
    let answer = cluster.gateway.0.cluster.outbound.call_webhook(target, "{}", Duration::from_secs(10)).await;
    answer.map(|body| String::from_utf8(body.to_vec()).unwrap())
}

async fn failure(cluster: &Cluster, target: &WebhookTarget) -> String {
    call(cluster, target).await.unwrap_err().to_string()
}

#[tokio::test]
async fn the_bundle_may_be_the_leaf_and_connections_are_reused() {
    let cluster = Cluster::new().await;
    let webhook = Webhook::start(&["127.0.0.1"]).await;
    for _ in 0..5 {
        let answer = call(&cluster, &webhook.target("//validate")).await.unwrap();
        assert_eq!(answer, format!("{:?} /validate?timeout=10s {{}}", Version::HTTP_2));
    }
    assert_eq!(webhook.connections.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn errors_have_the_words_of_go() {
    let cluster = Cluster::new().await;
    let webhook = Webhook::start(&["webhook.example"]).await;
    let url = format!("https://{}/v?timeout=10s", webhook.address);
    let cause = "x509: cannot validate certificate for 127.0.0.1 because it doesn't contain any IP SANs";
    let expected = format!("Post \"{url}\": tls: failed to verify certificate: {cause}");
    assert_eq!(failure(&cluster, &webhook.target("/v")).await, expected);

    let other = Webhook::start(&["127.0.0.1"]).await;
    let url = format!("https://{}/v", other.address);
    let stranger = WebhookTarget::parse(&json!({"url": url, "caBundle": webhook.bundle()})).unwrap();
    let text = failure(&cluster, &stranger).await;
    assert!(
        text.ends_with(": tls: failed to verify certificate: x509: certificate signed by unknown authority"),
        "{text}"
    );

    let text = failure(&cluster, &other.target("/fail")).await;
    assert_eq!(text, "an error on the server (\"no\") has prevented the request from succeeding");

    let (_reserved, closed) = closed_port();
    let target = WebhookTarget::parse(&json!({"url": format!("https://{closed}")})).unwrap();
    let text = failure(&cluster, &target).await;
    let bundle =
        WebhookTarget::parse(&json!({"url": format!("https://{closed}"), "caBundle": other.bundle()})).unwrap();
    let expected = format!("Post \"https://{closed}/?timeout=10s\": dial tcp {closed}: connect: connection refused");
    assert!(text == expected || text.contains("unknown authority"), "{text}");
    assert_eq!(failure(&cluster, &bundle).await, expected);
}

#[tokio::test]
async fn a_silent_server_ends_with_the_timeout() {
    let cluster = Cluster::new().await;
    let webhook = Webhook::start(&["127.0.0.1"]).await;
    let timeout = Duration::from_millis(300);
    let error =
        cluster.gateway.0.cluster.outbound.call_webhook(&webhook.target("/slow"), "{}", timeout).await.unwrap_err();
    let url = format!("https://{}/slow?timeout=300ms", webhook.address);
    assert_eq!(error.to_string(), format!("Post \"{url}\": context deadline exceeded"));
}

/// Calls a webhook that refuses its first calls with a status and a `Retry-After`. Returns the number of calls too.
async fn call_busy(cluster: &Cluster, refusals: usize, status: u16, pause: &'static str) -> (Option<CallError>, usize) {
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = calls.clone();
    let handler = move |request: Request<Incoming>| {
        let is_refused = counter.fetch_add(1, Ordering::Relaxed) < refusals;
        async move {
            assert_eq!(request.into_body().collect().await.unwrap().to_bytes(), "{}");
            let response = http::Response::builder().status(if is_refused { status } else { 200 });
            Ok(response.header("retry-after", pause).body(full("")).unwrap())
        }
    };
    let target = Webhook::with_handler(&["127.0.0.1"], handler).await.target("/");
    let timeout = if pause == "3600" { Duration::from_secs(1) } else { DEADLINE };
    let answer = cluster.gateway.0.cluster.outbound.call_webhook(&target, "{}", timeout).await;
    (answer.err(), calls.load(Ordering::Relaxed))
}

#[tokio::test]
async fn a_webhook_that_names_a_pause_is_called_again_up_to_ten_times() {
    let cluster = Cluster::new().await;
    for (refusals, status, pause, expected) in [
        (2, 429, "0", (true, 3)),
        (10, 503, "0", (true, 11)),
        (11, 429, "0", (false, 11)),
        (1, 429, "soon", (false, 1)),
        (1, 403, "0", (false, 1)),
    ] {
        let (failure, calls) = call_busy(&cluster, refusals, status, pause).await;
        assert_eq!((failure.is_none(), calls), expected, "{refusals} times {status} with {pause}: {failure:?}");
    }

    let (failure, calls) = call_busy(&cluster, 1, 429, "3600").await;
    assert_eq!((failure.unwrap().cause(), calls <= 1), ("context deadline exceeded", true));
}

#[tokio::test]
async fn services_are_resolved_to_ready_endpoints() {
    let cluster = Cluster::new().await;
    let webhook = Webhook::start(&["hook.default.svc"]).await;
    let config = json!({"service": {"namespace": "default", "name": "hook", "path": "/p", "port": 8443},
        "caBundle": webhook.bundle()});
    let target = WebhookTarget::parse(&config).unwrap();
    let prefix = "Post \"https://hook.default.svc:8443/p?timeout=10s\": ";
    assert_eq!(failure(&cluster, &target).await, format!("{prefix}service \"hook\" not found"));

    let service = json!({"metadata": {"name": "hook"}, "spec": {"ports": [{"name": "tls", "port": 8443}]}});
    cluster.post("/api/v1/namespaces/default/services", service).await.ok();
    poll::until(async || !failure(&cluster, &target).await.contains("not found")).await;
    assert_eq!(failure(&cluster, &target).await, format!("{prefix}no endpoints available for service \"hook\""));

    let endpoint = |address: &str, ready| json!({"addresses": [address], "conditions": {"ready": ready}});
    let slice = json!({
        "metadata": {"name": "hook-1", "labels": {"kubernetes.io/service-name": "hook"}},
        "addressType": "IPv4",
        "ports": [{"name": "other", "port": 1}, {"name": "tls", "port": webhook.address.port()}],
        "endpoints": [endpoint("127.0.0.9", false), endpoint("127.0.0.1", true)],
    });
    // Validation refuses loopback addresses.
    let key = "/registry/endpointslices/default/hook-1";
    cluster.store.put(key.into(), slice.to_string().into(), 0, 0).await.unwrap();
    poll::until(async || call(&cluster, &target).await.is_ok()).await;
    assert_eq!(call(&cluster, &target).await.unwrap(), format!("{:?} /p?timeout=10s {{}}", Version::HTTP_11));
}

#[tokio::test]
async fn the_path_of_a_webhook_keeps_its_escapes() {
    let cluster = Cluster::new().await;
    let webhook = Webhook::start(&["127.0.0.1"]).await;
    let answer = call(&cluster, &webhook.target("/a%2Fb%3Fc=d%23e")).await.unwrap();
    assert_eq!(answer, format!("{:?} /a%2Fb%3Fc=d%23e?timeout=10s {{}}", Version::HTTP_2));
}

#[tokio::test]
async fn the_redirect_of_a_webhook_is_not_followed() {
    let cluster = Cluster::new().await;
    let other = Webhook::start(&["127.0.0.1"]).await;
    let location = format!("https://{}/other", other.address);
    let redirect = move |_| {
        let response = http::Response::builder().status(StatusCode::TEMPORARY_REDIRECT).header("location", &location);
        std::future::ready(Ok(response.body(full("")).unwrap()))
    };
    let webhook = Webhook::with_handler(&["127.0.0.1"], redirect).await;
    let bundle = STANDARD.encode(format!("{}{}", webhook.identity.certificate, other.identity.certificate));
    let config = json!({"url": format!("https://{}/", webhook.address), "caBundle": bundle});
    assert!(call(&cluster, &WebhookTarget::parse(&config).unwrap()).await.is_err());
    assert_eq!([&webhook, &other].map(|server| server.connections.load(Ordering::Relaxed)), [1, 0]);
}
