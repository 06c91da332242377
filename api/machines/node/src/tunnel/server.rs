//! The end of the tunnels at a server, and the proxy through which its API server uses them.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::Empty;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioIo, TokioTimer};
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::{Body, Client, Gvr, ListParams, full};
use parking_lot::Mutex;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::egress::{EgressPolicy, Route};
use super::protocol::{
    self, CONNECTION_WINDOW, DIAL_TIMEOUT, Dialled, PING_INTERVAL, PING_TIMEOUT, PROTOCOL, REASON_HEADER,
    SOURCE_HEADER, STREAM_WINDOW,
};
use crate::objects::{NodeView, REAL_LABEL};

/// Tunnels of one node. It can reach a server under several addresses. The oldest one makes room.
const MAX_TUNNELS: usize = 3;
/// Connections of the API server at a time; more wait in the socket's backlog.
const MAX_CONNECTIONS: usize = 16_384;
/// Why a target without a route is refused.
const NO_ROUTE: &str = "a hosted cluster reaches this address only through its own machines: add one with `kelson node \
    join`, or ask the operator of the region to add the address to controlPlanes.allowedEgress";

struct Tunnel {
    id: u64,
    sender: SendRequest<Empty<Bytes>>,
    _closer: DropGuard,
}

struct Shared {
    client: Client,
    nodes: Arc<Informer<NodeView>>,
    /// By the name of their node, the newest last.
    tunnels: Mutex<HashMap<String, Vec<Tunnel>>>,
    next_id: AtomicU64,
    /// `None` allows all direct connections.
    policy: Option<EgressPolicy>,
}

/// Runs the tasks of a tunnel until it is closed. They would otherwise serve its open connections to their end.
#[derive(Clone)]
struct TunnelExecutor(CancellationToken);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for TunnelExecutor {
    fn execute(&self, task: F) {
        tokio::spawn(self.0.clone().run_until_cancelled_owned(task));
    }
}

/// Accepts the tunnels of nodes, and opens connections through them.
#[derive(Clone)]
pub struct TunnelServer(Arc<Shared>);

impl TunnelServer {
    /// `client` must be allowed to watch Nodes.
    pub fn new(client: Client) -> TunnelServer {
        TunnelServer::with(client, Informer::new(Gvr::NODES), None)
    }

    /// A server that connects directly only where `policy` allows it. It keeps no simulated Nodes in memory.
    pub fn isolated(client: Client, policy: EgressPolicy) -> TunnelServer {
        let real = ListParams { label_selector: REAL_LABEL.into(), ..ListParams::default() };
        TunnelServer::with(client, Informer::selected(Gvr::NODES, real), Some(policy))
    }

    fn with(client: Client, nodes: Arc<Informer<NodeView>>, policy: Option<EgressPolicy>) -> TunnelServer {
        TunnelServer(Arc::new(Shared { client, nodes, tunnels: Mutex::default(), next_id: AtomicU64::new(0), policy }))
    }

    /// Answers the request for a tunnel. The caller has authenticated `node`; `peer` is the connection's source.
    pub fn accept<B>(&self, node: &str, request: Request<B>, peer: Option<IpAddr>) -> Response<Body> {
        self.accept_until(node, request, peer, std::future::pending())
    }

    /// Like [`TunnelServer::accept`]. The tunnel and all connections in it are closed when `revoked` completes.
    pub fn accept_until<B>(
        &self,
        node: &str,
        request: Request<B>,
        peer: Option<IpAddr>,
        revoked: impl Future<Output = ()> + Send + 'static,
    ) -> Response<Body> {
        let is_upgrade = request.headers().get(header::UPGRADE).is_some_and(|value| value == PROTOCOL);
        let mut response = Response::new(full(Bytes::new()));
        *response.status_mut() =
            if is_upgrade { StatusCode::SWITCHING_PROTOCOLS } else { StatusCode::UPGRADE_REQUIRED };
        let headers = response.headers_mut();
        headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(header::UPGRADE, HeaderValue::from_static(PROTOCOL));
        if let Some(Ok(source)) = peer.map(|peer| HeaderValue::try_from(peer.to_canonical().to_string())) {
            headers.insert(SOURCE_HEADER, source);
        }
        if is_upgrade {
            let server = self.clone();
            let node = node.to_string();
            let upgrade = hyper::upgrade::on(request);
            tokio::spawn(async move {
                if let Err(error) = server.hold(&node, upgrade, revoked).await {
                    tracing::info!(node, %error, "a tunnel ended");
                }
            });
        }
        response
    }

    /// Lists a tunnel for as long as it is open.
    async fn hold(&self, node: &str, upgrade: OnUpgrade, revoked: impl Future<Output = ()>) -> hyper::Result<()> {
        let closed = CancellationToken::new();
        let mut builder = Builder::new(TunnelExecutor(closed.clone()));
        builder.timer(TokioTimer::new()).keep_alive_while_idle(true);
        builder.keep_alive_interval(PING_INTERVAL).keep_alive_timeout(PING_TIMEOUT);
        builder.initial_stream_window_size(STREAM_WINDOW).initial_connection_window_size(CONNECTION_WINDOW);
        let (sender, connection) = builder.handshake(upgrade.await?).await?;
        let id = self.0.next_id.fetch_add(1, Ordering::Relaxed);
        self.change(node, |tunnels| {
            tunnels.push(Tunnel { id, sender, _closer: closed.clone().drop_guard() });
            if tunnels.len() > MAX_TUNNELS {
                tunnels.remove(0);
            }
        });
        let ended = tokio::select! {
            ended = closed.run_until_cancelled(connection) => ended,
            () = revoked => {
                tracing::info!(node, "a tunnel is closed, because its certificate has ended");
                None
            }
        };
        self.change(node, |tunnels| tunnels.retain(|tunnel| tunnel.id != id));
        ended.unwrap_or(Ok(()))
    }

    fn change(&self, node: &str, change: impl FnOnce(&mut Vec<Tunnel>)) {
        let mut all = self.0.tunnels.lock();
        let tunnels = all.entry(node.into()).or_default();
        change(tunnels);
        if tunnels.is_empty() {
            all.remove(node);
        }
    }

    /// Serves `CONNECT` at `socket` until `stop`, for the API server's egress selector. A connection to a node or one
    /// of its pods goes through the node's tunnel if there is one, and all others are direct, unless the server is
    /// [isolated](TunnelServer::isolated).
    ///
    /// # Errors
    /// The socket cannot be created.
    pub async fn serve(self, socket: PathBuf, stop: CancellationToken) -> Result<()> {
        self.listen(socket, stop).await
    }

    /// Boxed, so that only this crate compiles it.
    #[inline(never)]
    fn listen(self, socket: PathBuf, stop: CancellationToken) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            // An earlier process may have left it.
            let _ = std::fs::remove_file(&socket);
            let listener =
                UnixListener::bind(&socket).with_context(|| format!("cannot listen on {}", socket.display()))?;
            std::fs::set_permissions(&socket, std::fs::Permissions::from_mode(0o600))?;
            let accepting = async {
                let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
                while let Ok(place) = places.clone().acquire_owned().await {
                    match listener.accept().await {
                        Ok((stream, _)) => drop(tokio::spawn(self.clone().proxy(stream, Arc::new(place)))),
                        Err(_) => tokio::time::sleep(std::time::Duration::from_millis(100)).await,
                    }
                }
            };
            let watching = self.0.nodes.clone().run(self.0.client.clone());
            stop.run_until_cancelled(async { tokio::join!(accepting, watching) }).await;
            self.0.tunnels.lock().clear();
            Ok(())
        })
    }

    async fn proxy(self, stream: UnixStream, place: Arc<OwnedSemaphorePermit>) {
        let service = service_fn(move |request| {
            let server = self.clone();
            let place = place.clone();
            async move {
                let dialled = server.dial(protocol::target(&request)).await;
                Ok::<_, Infallible>(protocol::relay(request, dialled, place))
            }
        });
        let connection = hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service);
        // The API server sees how it ends.
        let _ = connection.with_upgrades().await;
    }

    async fn dial(&self, target: String) -> Dialled {
        if let Some(policy) = &self.0.policy {
            return self.dial_isolated(policy, &target).await;
        }
        let address = target.parse::<SocketAddr>().ok();
        let Some(node) = address.and_then(|address| owner(&self.0.nodes.all(), address.ip())) else {
            return protocol::dial(&target).await;
        };
        let Some(sender) = self.sender(&node) else {
            let dialled = protocol::dial(&target).await;
            return dialled.map_err(|error| format!("{error}, and the node {node} has no tunnel to this server"));
        };
        Self::dial_through(sender, &node, &target).await
    }

    async fn dial_isolated(&self, policy: &EgressPolicy, target: &str) -> Dialled {
        let addresses = policy.resolve(target).await;
        // Until then, the address of a machine could pass for one in the host's network.
        self.0.nodes.wait_synced().await;
        let mut machines = self.0.nodes.all();
        machines.retain(|node| node.is_machine());

        let route = policy.route(target, &addresses, |address| owner(&machines, address));
        let node = match route {
            Route::Direct(addresses) => return protocol::dial(addresses.as_slice()).await,
            Route::Tunnel(node) => node.to_string(),
            Route::AnyTunnel => self.any_node().ok_or(NO_ROUTE)?,
        };
        let Some(sender) = self.sender(&node) else {
            return Err(format!("the node {node} has no tunnel to this hosted cluster: run `kelson node join` on it"));
        };
        Self::dial_through(sender, &node, target).await
    }

    /// One of the nodes that have a tunnel.
    fn any_node(&self) -> Option<String> {
        self.0.tunnels.lock().keys().min().cloned()
    }

    fn sender(&self, node: &str) -> Option<SendRequest<Empty<Bytes>>> {
        self.0.tunnels.lock().get(node).and_then(|all| all.last()).map(|tunnel| tunnel.sender.clone())
    }

    async fn dial_through(mut sender: SendRequest<Empty<Bytes>>, node: &str, target: &str) -> Dialled {
        let through = async {
            let response = sender.send_request(Request::connect(target).body(Empty::new())?).await?;
            if !response.status().is_success() {
                let reason = response.headers().get(REASON_HEADER).and_then(|reason| reason.to_str().ok());
                anyhow::bail!("{}", reason.unwrap_or("refused"));
            }
            anyhow::Ok(TokioIo::new(hyper::upgrade::on(response).await?))
        };
        match tokio::time::timeout(2 * DIAL_TIMEOUT, through).await {
            Ok(Ok(stream)) => Ok(Box::new(stream)),
            Ok(Err(error)) => Err(format!("through the tunnel of {node}: {error}")),
            Err(_) => Err(format!("through the tunnel of {node}: i/o timeout")),
        }
    }
}

/// The node that has an address. Pod ranges come first, because the controllers assign them. Admission keeps a kubelet
/// from the address of another node. If two have got one at the same time, a Ready one comes first, and then the older.
pub(super) fn owner(nodes: &[Arc<NodeView>], address: IpAddr) -> Option<Arc<str>> {
    let has_pod = |node: &NodeView| node.pod_ranges().any(|range| range.contains(&address));
    let owners = nodes.iter().filter(|node| has_pod(node) || node.addresses().any(|own| own == address));
    let first = owners
        .min_by_key(|node| (!has_pod(node), node.not_ready().is_some(), node.metadata.creation_timestamp.clone()));
    first.map(|node| node.metadata.name.clone())
}
