//! Small HTTP exchanges between the region, the routers and the agents.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures_util::FutureExt;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use kelson_clusters::region::async_trait;
use kelson_wire::kube::{Body, BoxError, Https, Kubeconfig, Transport, full};
use kelson_wire::serve::{ConnectionLimits, Listener};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::names::port;

/// Largest body in either direction. The list of 30,000 simulated VMs fits.
const MAX_BODY: usize = 64 << 20;
/// Connections to a port that only the programs of the region use.
pub const MAX_CONNECTIONS: usize = 1024;
/// Longest time until a pod accepts a connection. That of a lost machine never answers.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Listens on all addresses of the pod, of both families if it has IPv6.
pub async fn listen(port: u16) -> Result<TcpListener> {
    let addresses = [SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)), SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))];
    TcpListener::bind(&addresses[..]).await.with_context(|| format!("cannot listen on port {port}"))
}

pub async fn connect(address: SocketAddr) -> std::io::Result<TcpStream> {
    timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await?
}

pub async fn read_body(body: Body) -> Result<Bytes> {
    let body: Body = Limited::new(body, MAX_BODY).boxed_unsync();
    Ok(body.collect().await.map_err(anyhow::Error::from_boxed)?.to_bytes())
}

/// A failure has its text as the body.
pub fn response(result: Result<Vec<u8>>) -> Response<Body> {
    let status = if result.is_ok() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let mut response = Response::new(full(result.unwrap_or_else(|error| format!("{error:#}").into())));
    *response.status_mut() = status;
    response
}

pub fn client(config: &Kubeconfig) -> Result<Https> {
    Https::new(config).map_err(anyhow::Error::from_boxed)
}

/// The body of a successful response.
pub async fn send(server: &dyn Transport, request: Request<Bytes>, patience: Duration) -> Result<Bytes> {
    let exchange = async {
        let (head, body) = server.call(request).await.map_err(anyhow::Error::from_boxed)?.into_parts();
        let body = read_body(body).await?;
        ensure!(head.status.is_success(), "{}", String::from_utf8_lossy(&body));
        Ok(body)
    };
    timeout(patience, exchange).await.ok().with_context(|| format!("no response within {patience:?}"))?
}

pub async fn get(server: &dyn Transport, path: &str, patience: Duration) -> Result<Bytes> {
    send(server, Request::get(path).body(Bytes::new())?, patience).await
}

/// A client of the status port of a pod.
pub struct StatusClient {
    address: SocketAddr,
    client: Client<HttpConnector, Empty<Bytes>>,
}

impl StatusClient {
    pub fn new(pod: IpAddr) -> StatusClient {
        StatusClient { address: (pod, port::STATUS).into(), client: Client::builder(TokioExecutor::new()).build_http() }
    }
}

#[async_trait]
impl Transport for StatusClient {
    async fn call(&self, request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        let response = self.client.get(format!("http://{}{}", self.address, request.uri()).parse()?).await?;
        Ok(response.map(|body| body.map_err(BoxError::from).boxed_unsync()))
    }
}

/// Answers each request to the status port with `page`.
pub async fn serve_status<F>(page: impl Fn() -> F + Clone + Send + 'static) -> Result<()>
where
    F: Future<Output = Result<Vec<u8>>> + Send + 'static,
{
    let serving = Listener::new(listen(port::STATUS).await?, MAX_CONNECTIONS).serve(move |stream, _| {
        let page = page.clone();
        ConnectionLimits::default().serve_http1(stream, move |_| page().map(response).boxed(), CancellationToken::new())
    });
    serving.await;
    Ok(())
}
