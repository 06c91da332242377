//! The one address of the region and of all its clusters. Bytes are passed on as they are, so the router has no keys,
//! and API servers see the client's certificate. It needs nothing of the region's leader.

mod backends;
pub(crate) mod directory;
mod hello;
pub(crate) mod route;

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::FutureExt;
use kelson_common::tasks::Tasks;
use kelson_process::shutdown;
use kelson_wire::serve::{Listener, relay};
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::names::{self, port};
use crate::namespace::HostNamespace;
use crate::rpc;
use backends::{Backends, CHECK_INTERVAL};
use directory::Directory;
use route::{Power, RecentUse};

/// Connections at a time to one port, of which more wait in the backlog, and to one cluster, of which more are closed.
const MAX_CONNECTIONS: usize = 20_000;
const MAX_PER_CLUSTER: usize = 2_000;
/// Connections to the region's leader, which leave room for those to clusters.
const MAX_TO_LEADER: usize = 10_000;
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a client waits for a cluster to wake or for a leader, and the pause between two attempts.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(50);
/// How long the use of a cluster is reported after its last connection.
const RECENT: Duration = Duration::from_secs(60);
/// Time for which a router that is to end still takes connections, until load balancers have noticed.
const DRAIN: Duration = Duration::from_secs(5);

pub(crate) struct Router {
    directory: Arc<Directory>,
    to_leader: Semaphore,
    /// By uid.
    used: Mutex<HashMap<String, ClusterUse>>,
}

struct ClusterUse {
    /// Each connection holds them.
    backends: Weak<Backends>,
    last: Instant,
}

/// Whose connections a port takes.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Clients {
    Public,
    /// The region itself, to which authorized ranges do not apply.
    Region,
}

/// `kelson cloud-router`: runs until a signal.
pub async fn run() -> Result<()> {
    let stop = shutdown::token()?;
    let directory = Directory::new(HostNamespace::of_pod()?);
    let mut tasks = Tasks::default();
    tasks.start("watches", directory.clone().run().map(anyhow::Ok));
    stop.run_until_cancelled(directory.wait_synced()).await;

    let router = Router::new(directory);
    tasks.start("clients", router.clone().serve(rpc::listen(port::PUBLIC).await?, Clients::Public).map(anyhow::Ok));
    let shared = router.clone();
    let webhooks = Listener::new(rpc::listen(port::WEBHOOKS).await?, MAX_CONNECTIONS).serve(move |client, _| {
        let router = shared.clone();
        async move { router.pass_to_leader(client, &[], port::REGION).await.unwrap_or_default() }
    });
    tasks.start("webhooks", webhooks.map(anyhow::Ok));
    tasks.start("status", rpc::serve_status(move || std::future::ready(router.report())));

    tokio::select! {
        () = stop.cancelled().then(|()| sleep(DRAIN)) => Ok(()),
        failure = tasks.failed() => Err(failure.into()),
    }
}

/// Repeats `attempt` for as long as a client waits.
async fn patiently<T, F: Future<Output = Option<T>>>(attempt: impl Fn() -> F) -> Option<T> {
    let attempts = async move {
        loop {
            match attempt().await {
                Some(result) => return result,
                None => sleep(PAUSE).await,
            }
        }
    };
    timeout(PATIENCE, attempts).await.ok()
}

/// Each of these methods ends with its connection, and returns `None` if that was refused or cut.
impl Router {
    async fn pass_on(&self, mut client: TcpStream, source: Option<IpAddr>) -> Option<()> {
        let hello = timeout(HELLO_TIMEOUT, hello::read(&mut client)).await.ok()?.ok()?;
        let (uid, ordinal) = match (hello.label.as_str(), hello.label.split_once('-')) {
            (names::REGION, _) => return self.pass_to_leader(client, &hello.sent, port::REGION).await,
            (names::PORTAL, _) => return self.pass_to_leader(client, &hello.sent, port::PORTAL).await,
            (_, Some((uid, ordinal))) => (uid, Some(ordinal.parse().ok()?)),
            (uid, None) => (uid, None),
        };

        let mut route = self.directory.route(uid)?;
        let is_excluded = |route: &route::Route| source.is_some_and(|source| !route.admits(source));
        // A client outside of the ranges wakes no cluster.
        if is_excluded(&route.borrow()) {
            return None;
        }
        let backends = self.enter(uid)?;
        let ended = tokio::select! {
            () = route.wait_for(is_excluded).map(drop) => None,
            ended = self.pass_to_member(client, &hello.sent, uid, ordinal, &backends) => ended,
        };
        self.used.lock().get_mut(uid)?.last = Instant::now();
        ended
    }

    async fn pass_to_member(
        &self,
        client: TcpStream,
        sent: &[u8],
        uid: &str,
        ordinal: Option<u16>,
        backends: &Backends,
    ) -> Option<()> {
        let connect = || async {
            self.directory.route(uid).filter(|route| route.borrow().power == Power::Running)?;
            backends.update(&self.directory.members(uid, None));
            backends.connect(&self.directory.members(uid, ordinal)).await
        };
        let (mut server, backend) = patiently(connect).await?;
        server.write_all(sent).await.ok()?;
        backend.outage().run_until_cancelled(relay(client, server)).await
    }

    async fn pass_to_leader(&self, client: TcpStream, sent: &[u8], port: u16) -> Option<()> {
        let _place = self.to_leader.try_acquire().ok()?;
        let connect = || async {
            let leader = self.directory.leader.borrow().clone();
            let address = self.directory.pod(&leader)?.address()?;
            Some((rpc::connect((address, port).into()).await.ok()?, leader))
        };
        let (mut server, leader) = patiently(connect).await?;
        server.write_all(sent).await.ok()?;
        let mut leaders = self.directory.leader.subscribe();
        tokio::select! {
            () = leaders.wait_for(|present| *present != leader).map(drop) => None,
            () = relay(client, server) => Some(()),
        }
    }
}

impl Router {
    pub fn new(directory: Arc<Directory>) -> Arc<Router> {
        Arc::new(Router { directory, to_leader: Semaphore::new(MAX_TO_LEADER), used: Mutex::default() })
    }

    pub async fn serve(self: Arc<Self>, listener: TcpListener, clients: Clients) {
        let serving = Listener::new(listener, MAX_CONNECTIONS).serve(|client, source| {
            let router = self.clone();
            let source = (clients == Clients::Public).then_some(source.ip());
            async move { router.pass_on(client, source).await.unwrap_or_default() }
        });
        serving.await;
    }

    /// Counts a connection to a cluster. The first one starts the checks of its members.
    fn enter(&self, uid: &str) -> Option<Arc<Backends>> {
        let mut used = self.used.lock();
        if let Some(backends) = used.get(uid).and_then(|cluster| cluster.backends.upgrade()) {
            return (Arc::strong_count(&backends) <= MAX_PER_CLUSTER).then_some(backends);
        }

        used.retain(|_, cluster| cluster.is_recent());
        let backends = Arc::new(Backends::default());
        used.insert(uid.into(), ClusterUse { backends: Arc::downgrade(&backends), last: Instant::now() });
        tokio::spawn(check_members(self.directory.clone(), uid.into(), Arc::downgrade(&backends)));
        Some(backends)
    }

    fn report(&self) -> Result<Vec<u8>> {
        let used = self.used.lock();
        let recent = used.iter().filter(|(_, cluster)| cluster.is_recent());
        let recent = recent.map(|(uid, cluster)| RecentUse { uid: uid.clone(), idle: cluster.idle() });
        Ok(serde_json::to_vec(&Vec::from_iter(recent))?)
    }
}

impl ClusterUse {
    fn idle(&self) -> Option<Duration> {
        (self.backends.strong_count() == 0).then(|| self.last.elapsed())
    }

    fn is_recent(&self) -> bool {
        self.idle().is_none_or(|idle| idle < RECENT)
    }
}

/// Ends after the last connection to the cluster.
async fn check_members(directory: Arc<Directory>, uid: String, backends: Weak<Backends>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(backends) = backends.upgrade() else { return };
        backends.update(&directory.members(&uid, None));
        backends.check().await;
    }
}
