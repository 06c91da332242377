//! The HTTP client, with one connection pool for each server.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kelson_generic::egress::{EgressSelector, Routing};
use kelson_generic::traces::{Span, SpanKind};
use kelson_wire::kube::{Body, full};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::connector::{Connector, forward_proxy};
use super::services::ServiceResolver;
use super::{CallError, Server, Trust};

/// Maximum number of servers with a connection pool. The least recently used pool is closed first.
const MAX_POOLS: usize = 256;
/// Maximum number of idle connections per server.
const MAX_IDLE: usize = 25;
/// Idle connections are closed after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// Maximum size of a response that is read whole, in bytes.
const MAX_RESPONSE: usize = 32 << 20;

/// Maximum number of further calls to a webhook that asks for them, as in client-go.
const MAX_RETRIES: usize = 10;

/// Maximum number of open streams between clients and other servers (`exec`, `port-forward` and the like).
const MAX_STREAMS: usize = 2_000;
/// Maximum number of watches over WebSocket. They need fewer rights than streams, so they have their own limit.
const MAX_WATCHES: usize = 10_000;

/// Connections to one server.
struct ConnectionPool {
    client: HttpClient<Connector, Body>,
    last_use: AtomicU64,
}

/// HTTP client of the API server. Servers with the same address, trust and identity share their connections.
pub(crate) struct Outbound {
    pub egress: EgressSelector,
    pub services: ServiceResolver,
    routing: Routing,
    pools: Mutex<FxHashMap<Server, Arc<ConnectionPool>>>,
    uses: AtomicU64,
    streams: Arc<Semaphore>,
    watches: Arc<Semaphore>,
}

impl Outbound {
    pub fn new(egress: EgressSelector, services: ServiceResolver) -> Arc<Outbound> {
        Arc::new(Outbound {
            egress,
            services,
            routing: Routing::current(),
            pools: Mutex::default(),
            uses: AtomicU64::new(0),
            streams: Arc::new(Semaphore::new(MAX_STREAMS)),
            watches: Arc::new(Semaphore::new(MAX_WATCHES)),
        })
    }

    /// A place among the watches over WebSocket; `None` if there are too many.
    pub fn watch_permit(&self) -> Option<OwnedSemaphorePermit> {
        self.watches.clone().try_acquire_owned().ok()
    }

    /// A place among the open streams; `None` if there are too many.
    pub fn stream_permit(&self) -> Option<OwnedSemaphorePermit> {
        self.streams.clone().try_acquire_owned().ok()
    }

    fn pool(&self, server: &Server) -> Result<Arc<ConnectionPool>, String> {
        let now = self.uses.fetch_add(1, Ordering::Relaxed);
        let mut pools = self.pools.lock();
        if let Some(pool) = pools.get(server) {
            pool.last_use.store(now, Ordering::Relaxed);
            return Ok(pool.clone());
        }
        let connector = Connector::new(server, self.services.clone(), self.egress.clone(), &self.routing)?;
        let client = HttpClient::builder(TokioExecutor::new())
            .timer(TokioTimer::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(MAX_IDLE)
            .http2_keep_alive_interval(Duration::from_secs(30))
            .http2_keep_alive_timeout(Duration::from_secs(15))
            .build(connector);
        if pools.len() >= MAX_POOLS {
            let oldest = pools.iter().min_by_key(|(_, pool)| pool.last_use.load(Ordering::Relaxed));
            if let Some(oldest) = oldest.map(|(server, _)| server.clone()) {
                pools.remove(&oldest);
            }
        }
        let pool = Arc::new(ConnectionPool { client, last_use: AtomicU64::new(now) });
        pools.insert(server.clone(), pool.clone());
        Ok(pool)
    }

    /// Sends a request whose URI is a path with an optional query. `timeout`: maximum duration until the response
    /// begins. Its body may take as long as the caller reads it. Upgraded connections are available through
    /// [`hyper::upgrade::on`].
    ///
    /// # Errors
    /// No response began. Responses with any status are no errors.
    pub async fn send(
        &self,
        server: &Server,
        mut request: Request<Body>,
        timeout: Duration,
    ) -> Result<Response<Incoming>, CallError> {
        let method = request.method().clone();
        let url = server.url(request.uri());
        let failed = |cause: String| CallError::transport(&method, &url, cause);
        *request.uri_mut() = url.parse().map_err(|error| failed(format!("parse {url:?}: {error}")))?;
        if server.trust == Trust::Plain
            && let Some(proxy) = forward_proxy(server, &self.routing).filter(|proxy| proxy.forwards_requests())
            && let Some(mut value) = proxy.authorization().and_then(|text| HeaderValue::try_from(text).ok())
        {
            value.set_sensitive(true);
            request.headers_mut().insert(header::PROXY_AUTHORIZATION, value);
        }
        let pool = self.pool(server).map_err(failed)?;
        let mut span = Span::child(SpanKind::Client, || format!("HTTP {method}"));
        if let Some(span) = &mut span {
            // The path and the query can hold credentials.
            span.set("http.request.method", method.as_str());
            span.set("server.address", &server.name());
            span.propagate(request.headers_mut());
        }
        let outcome = tokio::time::timeout(timeout, pool.client.request(request)).await;
        match (&mut span, &outcome) {
            (Some(span), Ok(Ok(response))) => span.set_status(response.status()),
            (Some(span), _) => span.fail(),
            (None, _) => {}
        }
        match outcome {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => Err(CallError::caused_by(&method, &url, &error)),
            Err(_) => Err(CallError::timeout(&method, &url)),
        }
    }

    /// [`Outbound::send`] that reads the whole response, within the same timeout.
    ///
    /// # Errors
    /// No complete response came, or it is larger than 32 MiB.
    pub async fn fetch(
        &self,
        server: &Server,
        request: Request<Body>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, CallError> {
        let method = request.method().clone();
        let url = server.url(request.uri());
        let whole = async {
            let (parts, body) = self.send(server, request, timeout).await?.into_parts();
            let body = Limited::new(body, MAX_RESPONSE).collect().await.map_err(|error| {
                if error.is::<LengthLimitError>() {
                    CallError::transport(&method, &url, format!("the response is larger than {MAX_RESPONSE} bytes"))
                } else {
                    CallError::caused_by(&method, &url, &*error)
                }
            })?;
            Ok(Response::from_parts(parts, body.to_bytes()))
        };
        tokio::time::timeout(timeout, whole).await.unwrap_or_else(|_| Err(CallError::timeout(&method, &url)))
    }

    /// [`Outbound::fetch`] for a webhook, which is called again when it asks for that. `timeout` holds for all calls
    /// and pauses together.
    ///
    /// # Errors
    /// As there.
    pub async fn fetch_with_retries(
        &self,
        server: &Server,
        request: Request<Bytes>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, CallError> {
        let calls = Box::pin(async {
            let mut retries = 0;
            loop {
                let response = self.fetch(server, request.clone().map(full), timeout).await?;
                match wanted_pause(&response).filter(|_| retries < MAX_RETRIES) {
                    Some(pause) => tokio::time::sleep(pause).await,
                    None => return Ok(response),
                }
                retries += 1;
            }
        });
        let timed_out = || CallError::timeout(request.method(), &server.url(request.uri()));
        tokio::time::timeout(timeout, calls).await.unwrap_or_else(|_| Err(timed_out()))
    }
}

/// The pause after which a busy or failing server wants the request again. client-go reads only whole seconds.
fn wanted_pause(response: &Response<Bytes>) -> Option<Duration> {
    let is_transient = response.status() == StatusCode::TOO_MANY_REQUESTS || response.status().as_u16() >= 500;
    let header = response.headers().get(header::RETRY_AFTER).filter(|_| is_transient)?;
    let seconds: i64 = header.to_str().ok()?.parse().ok()?;
    Some(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}
