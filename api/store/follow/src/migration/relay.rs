//! Passes the connections of clients to etcd. TLS and authentication stay between the two.

use std::io;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use kelson_etcd::{Listener, Serves, Socket};
use kelson_raft::Node;
use kelson_wire::remote::RemoteOptions;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader, copy_buf, duplex, split};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::{discovery, tls};
use crate::connection::{Stream, connect, without_delay};
use crate::source::SourceOptions;

/// Pause after a failed accept. The usual cause is a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Buffer for each direction of a connection.
const BUFFER_BYTES: usize = 32 << 10;
/// Time for which a silent member is tried last. It ends, because the certificates of the others may not fit.
const SILENT_TIME: Duration = Duration::from_secs(60);
/// Time for which it is known whether a member requires certificates. etcd logs each check.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The relays of a member's client ports. They outlast its node, which a new copy replaces. Dropping the last clone
/// closes their connections.
#[derive(Clone)]
pub struct Relays {
    upstream: Arc<Upstream>,
    sockets: Arc<[Socket]>,
    permits: Arc<Semaphore>,
    max_connections: usize,
    running: Arc<Mutex<Option<AbortOnDropHandle<()>>>>,
}

impl Relays {
    /// Relays for the client ports among `listeners`. They do not accept yet. With `requires_certificates`, clients
    /// reach only members of etcd that require them too.
    ///
    /// # Errors
    /// If the process may open no more files.
    pub fn new(
        etcd: &SourceOptions,
        requires_certificates: bool,
        listeners: &[Listener],
        max_sockets: usize,
    ) -> io::Result<Relays> {
        let clients = listeners.iter().filter(|listener| !matches!(listener.serves, Serves::Peers | Serves::Metrics));
        let sockets = clients.map(|listener| Ok(duplicate(listener)?.socket)).collect::<io::Result<_>>()?;
        // A relayed connection has two sockets.
        let max_connections = max_sockets.div_ceil(2);
        Ok(Relays {
            upstream: Arc::new(Upstream::new(etcd.remote.clone(), requires_certificates)),
            sockets,
            permits: Arc::new(Semaphore::new(max_connections)),
            max_connections,
            running: Arc::default(),
        })
    }

    /// Begins to accept, unless the relays run already.
    pub fn start(&self) {
        let Relays { upstream, sockets, permits, .. } = self.clone();
        let all = async move { _ = join_all(sockets.iter().map(|socket| relay(socket, &upstream, &permits))).await };
        self.running.lock().get_or_insert_with(|| AbortOnDropHandle::new(tokio::spawn(all)));
    }

    /// Closes all connections. New ones wait in the backlog of their socket: a refused client of gRPC would pause for
    /// a second.
    pub(super) async fn stop(&self) {
        let Some(running) = self.running.lock().take() else { return };
        running.abort();
        // The result only reports the cancellation.
        let _ = running.await;
    }

    pub(super) fn connections(&self) -> usize {
        self.max_connections - self.permits.available_permits()
    }

    /// Gives clients that discover members the URLs of those of `node`. With `None` they get etcd's own.
    pub(super) fn advertise(&self, node: Option<Node>) {
        *self.upstream.advertised.lock() = node.map_or(Advertised::Urls(Vec::new()), Advertised::Members);
    }

    /// Keeps the advertised URLs, but not the node, which has files open.
    pub(super) fn release_node(&self) {
        let urls = self.upstream.client_urls();
        *self.upstream.advertised.lock() = Advertised::Urls(urls);
    }
}

/// A second listener on the same socket. Dropping it leaves the path of a Unix socket alone.
///
/// # Errors
/// If the process may open no more files.
pub fn duplicate(listener: &Listener) -> io::Result<Listener> {
    let socket = match &listener.socket {
        Socket::Tcp(tcp) => Socket::Tcp(TcpListener::from_std(tcp.as_fd().try_clone_to_owned()?.into())?),
        Socket::Unix(unix, _) => {
            Socket::Unix(UnixListener::from_std(unix.as_fd().try_clone_to_owned()?.into())?, PathBuf::new())
        }
    };
    Ok(Listener { socket, serves: listener.serves, tls: listener.tls.clone() })
}

/// What replaces the URLs in etcd's list of members.
enum Advertised {
    Members(Node),
    Urls(Vec<String>),
}

/// The members of etcd.
struct Upstream {
    options: RemoteOptions,
    endpoints: Vec<Endpoint>,
    requires_certificates: bool,
    advertised: Mutex<Advertised>,
}

#[derive(Default)]
struct Endpoint {
    url: String,
    /// When it left a client without an answer, unless it has answered one since.
    silent: Mutex<Option<Instant>>,
    /// When its last check ended, and whether it admitted a client without a certificate. Locked during a check.
    checked: tokio::sync::Mutex<Option<(Instant, Result<bool, io::ErrorKind>)>>,
}

impl Upstream {
    fn new(options: RemoteOptions, requires_certificates: bool) -> Upstream {
        let endpoints =
            options.endpoints.iter().map(|url| Endpoint { url: url.clone(), ..Endpoint::default() }).collect();
        Upstream { options, endpoints, requires_certificates, advertised: Mutex::new(Advertised::Urls(Vec::new())) }
    }

    fn client_urls(&self) -> Vec<String> {
        match &*self.advertised.lock() {
            Advertised::Members(node) => node.members().into_iter().flat_map(|member| member.client_urls).collect(),
            Advertised::Urls(urls) => urls.clone(),
        }
    }

    async fn serve(&self, client: Stream) {
        let mut endpoints: Vec<_> = self.endpoints.iter().collect();
        endpoints.sort_by_cached_key(|endpoint| endpoint.silent.lock().filter(|since| since.elapsed() < SILENT_TIME));
        for endpoint in endpoints {
            match self.connect(endpoint).await {
                Ok(server) if endpoint.url.starts_with("https://") => return self.copy(client, server, endpoint).await,
                Ok(server) => {
                    let (near, far) = duplex(BUFFER_BYTES);
                    let urls = || self.client_urls();
                    let _ = tokio::join!(discovery::filter(client, near, &urls), self.copy(far, server, endpoint));
                    return;
                }
                Err(error) if error.kind() == io::ErrorKind::TimedOut => *endpoint.silent.lock() = Some(Instant::now()),
                Err(error) => tracing::debug!("cannot relay to {}: {error}", endpoint.url),
            }
        }
    }

    async fn connect(&self, endpoint: &Endpoint) -> io::Result<Stream> {
        if self.requires_certificates && self.admits_anyone(endpoint).await? {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        timeout(self.options.connect_timeout, connect(&endpoint.url)).await?
    }

    /// Clients that arrive during a check share its result, because one kube-apiserver opens some 70 connections at
    /// once. That includes a failure, so that they do not wait for one timeout after another.
    async fn admits_anyone(&self, endpoint: &Endpoint) -> io::Result<bool> {
        let arrived = Instant::now();
        let mut checked = endpoint.checked.lock().await;
        if let Some((ended, known)) = *checked
            && (ended >= arrived || (known.is_ok() && ended.elapsed() < CHECK_INTERVAL))
        {
            return Ok(known?);
        }

        let answer = tls::admits_anyone(&self.options, &endpoint.url).await;
        *checked = Some((Instant::now(), answer.as_ref().copied().map_err(io::Error::kind)));
        if matches!(answer, Ok(true)) {
            tracing::warn!("a member of etcd gets no clients: {}", tls::open_endpoint(&endpoint.url));
        }
        answer
    }

    /// Copies in both directions, and notes whether `endpoint` answers.
    async fn copy(&self, client: impl AsyncRead + AsyncWrite, server: Stream, endpoint: &Endpoint) {
        let (from_client, mut to_client) = split(client);
        let (from_server, mut to_server) = split(server);
        let answered = CancellationToken::new();
        let requests = async {
            let mut from_client = BufReader::with_capacity(BUFFER_BYTES, from_client);
            let has_sent = !from_client.fill_buf().await?.is_empty();
            let copied = copy_buf(&mut from_client, &mut to_server).await;
            to_server.shutdown().await?;
            if !answered.is_cancelled() {
                if has_sent {
                    *endpoint.silent.lock() = Some(Instant::now());
                }
                // The client may still read, but a member that hangs never closes its side.
                timeout(self.options.request_timeout, answered.cancelled()).await?;
            }
            copied
        };
        let responses = async {
            let mut from_server = BufReader::with_capacity(BUFFER_BYTES, from_server);
            let answer = from_server.fill_buf().await;
            answered.cancel();
            *endpoint.silent.lock() = None;
            answer?;
            copy_buf(&mut from_server, &mut to_client).await?;
            to_client.shutdown().await
        };
        // The other side sees a failure as the end of its connection.
        let _ = tokio::try_join!(requests, responses);
    }
}

/// Relays a connection for each permit; further ones wait. Dropping the future closes all of them.
async fn relay(socket: &Socket, etcd: &Arc<Upstream>, permits: &Arc<Semaphore>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok(client) = accept(socket).await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let permit = permits.clone().acquire_owned().await;
        while connections.try_join_next().is_some() {}

        let etcd = etcd.clone();
        connections.spawn(async move {
            let _permit = permit;
            etcd.serve(client).await;
        });
    }
}

async fn accept(socket: &Socket) -> io::Result<Stream> {
    match socket {
        Socket::Tcp(listener) => without_delay(listener.accept().await?.0),
        Socket::Unix(listener, _) => Ok(Either::Right(listener.accept().await?.0)),
    }
}
