//! Health and metrics of a component over HTTP.

use std::convert::Infallible;
use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use http::{Method, Request, Response, StatusCode, header};
use kelson_common::tasks::Tasks;
use kelson_wire::kube::{Body, full};
use kelson_wire::serve::{ConnectionLimits, Listener, ResponseBudget, ResponseFuture};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

/// Connections at a time; more wait to be accepted. Idle clients must not use them up and delay liveness probes.
const CONNECTIONS: usize = 4096;

/// The metrics now, in Prometheus' text format.
pub type Metrics = Arc<dyn Fn() -> String + Send + Sync>;

/// Why the component cannot do its work; `None` while it can.
pub type Health = Arc<dyn Fn() -> Option<String> + Send + Sync>;

/// Serves at the address of `--metrics-listen`, if there is one, as one of `tasks`. Prints the URL.
pub fn start(address: Option<SocketAddr>, metrics: Metrics, tasks: &mut Tasks) -> anyhow::Result<()> {
    let Some(address) = address else { return Ok(()) };
    let listener = crate::listen::on(address, "--metrics-listen")?;
    println!("metrics on http://{}/metrics", listener.local_addr()?);
    tasks.start("metrics", serve_with_health(listener, metrics, Arc::new(|| None), tasks.token()));
    Ok(())
}

/// Serves until `shutdown`. `health` decides the responses of `/healthz` and `/readyz`.
///
/// # Errors
/// None that one connection could cause.
pub async fn serve_with_health(
    listener: TcpListener,
    metrics: Metrics,
    health: Health,
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    accept(listener, shutdown, |stream, client| connection(stream, client, metrics.clone(), health.clone())).await
}

/// Handles each connection in a task of its own, a limited number at a time, until `shutdown`.
///
/// # Errors
/// None that one connection could cause.
pub async fn accept<F: Future<Output = ()> + Send + 'static>(
    listener: TcpListener,
    shutdown: CancellationToken,
    handle: impl Fn(TcpStream, Client) -> F,
) -> anyhow::Result<()> {
    let budget = ResponseBudget::default();
    let serving = Listener::new(listener, CONNECTIONS)
        .serve(move |stream, peer| handle(stream, Client { address: peer.ip(), budget: budget.clone() }));

    shutdown.run_until_cancelled(serving).await;
    Ok(())
}

async fn connection(stream: TcpStream, client: Client, metrics: Metrics, health: Health) {
    let service = move |request: Request<Body>| -> ResponseFuture {
        let (request, _) = request.into_parts();
        if matches!(request.uri.path(), "/healthz" | "/readyz")
            && let Some(problem) = health()
        {
            return Box::pin(async move { plain(StatusCode::SERVICE_UNAVAILABLE, &problem) });
        }
        let client = client.clone();
        let metrics = metrics.clone();
        Box::pin(async move { client.answer(&request.method, request.uri.path(), &metrics).await })
    };

    ConnectionLimits::default().serve_http1(stream, service, CancellationToken::new()).await;
}

/// The client of a connection. Each address has a share of the memory for unread metrics.
#[derive(Clone)]
pub struct Client {
    address: IpAddr,
    budget: ResponseBudget,
}

impl Client {
    /// The response to a request that may be answered.
    pub async fn answer(&self, method: &Method, path: &str, metrics: &Metrics) -> Response<Body> {
        match (method, path) {
            (&Method::GET, "/metrics") => self.metrics(async { Ok::<_, Infallible>(metrics()) }).await,
            (&Method::GET, "/healthz" | "/livez" | "/readyz") => plain(StatusCode::OK, "ok"),
            (&Method::GET, _) => plain(StatusCode::NOT_FOUND, "404 page not found\n"),
            _ => plain(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n"),
        }
    }

    /// The response with a page of metrics, which is only collected when the client has room for it.
    pub async fn metrics(&self, collect: impl Future<Output = Result<String, impl Display>>) -> Response<Body> {
        let page = async {
            match collect.await {
                Ok(page) => text(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", page),
                Err(error) => plain(StatusCode::INTERNAL_SERVER_ERROR, &format!("{error}\n")),
            }
        };
        let send_timeout = ConnectionLimits::default().send_timeout;

        let response = self.budget.respond(&self.address.to_string(), true, send_timeout, page).await;
        response.unwrap_or_else(|| plain(StatusCode::TOO_MANY_REQUESTS, "earlier responses have not been read\n"))
    }
}

fn plain(status: StatusCode, message: &str) -> Response<Body> {
    text(status, "text/plain; charset=utf-8", message.into())
}

fn text(status: StatusCode, media_type: &'static str, content: String) -> Response<Body> {
    let mut response = Response::new(full(content));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(media_type));
    response
}
