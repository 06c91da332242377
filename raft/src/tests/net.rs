//! A network within the process, whose links can be cut one by one, and a cluster on it.

#[cfg(feature = "rocksdb")]
mod damaged;
mod distant;
mod hung;
mod lost;
mod older;
mod restarts;
mod slow;
mod transfers;
mod versions;

use std::{
    collections::{HashMap, HashSet},
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use kelson_engine::{
    Command, MemoryBackend,
    command::{Compare, CompareResult, CompareTarget, KeyRange, Op, Put, Txn},
};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf},
    sync::{Notify, mpsc},
    time::{Instant, sleep, sleep_until},
};

use super::{TestDisk, config, eventually, poll::insist};
use crate::{
    Config, Dial, Dialing, Error, Member, Node,
    peer::{GREETING, MemoryStaging},
    storage::NodeStorage,
};

/// Bytes that a stream accepts from its sender at once, like the buffers of a kernel.
const BUFFER: usize = 1 << 20;
/// Length of a slow link's queue, after which senders must wait.
const QUEUE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Net {
    nodes: Mutex<HashMap<u64, Node>>,
    /// Cut links, as (from, to).
    cut: Mutex<HashSet<(u64, u64)>>,
    /// Members whose peer port drops everything. Their own connections continue.
    closed_ports: Mutex<HashSet<u64>>,
    healed: Notify,
    /// Bandwidth of each link in bytes per second, shared by all its streams; 0 for no limit.
    rate: AtomicU64,
    /// Time that bytes travel on each link.
    delay: Duration,
    /// When the last queued bytes of each link arrive.
    busy: Mutex<HashMap<(u64, u64), Instant>>,
    /// Newest protocol version of single members, instead of that of this build.
    versions: Mutex<HashMap<u64, u8>>,
    /// Attempts to connect.
    pub(super) dialled: AtomicU64,
}

/// Network connection of one member.
struct Socket {
    net: Arc<Net>,
    from: u64,
}

pub(super) fn url(id: u64) -> String {
    format!("http://member{id}:2380")
}

/// Puts a key if it has this version, however often the request times out. For members with a short request timeout.
async fn write_version(node: &Node, key: &'static str, value: &'static str, version: i64) {
    let range = KeyRange { start: key.into(), end: "".into() };
    let compares = vec![Compare { range, result: CompareResult::Equal, target: CompareTarget::Version(version) }];
    let success = vec![Op::Put(Put { key: key.into(), value: value.into(), ..Put::default() })];
    let txn = Txn { compares, success, failure: Vec::new() };
    let write = async || node.propose(Command::Txn(txn.clone())).await.map_err(drop);
    insist("a write is answered", (), write).await.unwrap();
}

impl Net {
    /// Cuts all links of a member.
    pub(super) fn isolate(&self, id: u64, among: &[u64]) {
        let ways = among.iter().filter(|other| **other != id).flat_map(|other| [(id, *other), (*other, id)]);
        self.cut.lock().extend(ways);
    }

    /// Closes the peer port of a member, like a firewall.
    pub(super) fn close_port(&self, id: u64) {
        self.closed_ports.lock().insert(id);
    }

    pub(super) fn heal(&self) {
        self.cut.lock().clear();
        self.closed_ports.lock().clear();
        self.healed.notify_waiters();
    }

    /// Sets the bandwidth of all links in bytes per second; 0 for no limit.
    pub(super) fn slow(&self, rate: u64) {
        self.rate.store(rate, Ordering::Relaxed);
    }

    /// Limits new streams from and to this member to a version of the protocol.
    pub(super) fn speak(&self, id: u64, version: u8) {
        self.versions.lock().insert(id, version);
    }

    /// Carries the first bytes of a stream: the greeting and the start of the handshake, whose last byte is the newest
    /// version of the caller.
    async fn greet(
        &self,
        ends: [u64; 2],
        out: &mut ReadHalf<DuplexStream>,
        into: &mut WriteHalf<DuplexStream>,
    ) -> io::Result<()> {
        let mut greeting = [0; GREETING.len() + 7];
        out.read_exact(&mut greeting).await?;
        let newest = ends.iter().filter_map(|id| self.versions.lock().get(id).copied()).min();
        let last = &mut greeting[GREETING.len() + 6];
        *last = newest.map_or(*last, |newest| newest.min(*last));
        into.write_all(&greeting).await
    }

    /// Queues bytes on a link and returns when they arrive.
    fn arrival(&self, way: (u64, u64), bytes: usize) -> Instant {
        let now = Instant::now();
        let rate = self.rate.load(Ordering::Relaxed);
        if rate == 0 {
            return now;
        }
        let mut busy = self.busy.lock();
        let until = busy.entry(way).or_insert(now);
        *until = (*until).max(now) + Duration::from_micros(bytes as u64 * 1_000_000 / rate);
        *until
    }

    fn is_cut(&self, from: u64, to: u64) -> bool {
        self.cut.lock().contains(&(from, to))
    }

    /// Waits until bytes can pass on a stream to the port of `called`.
    async fn pass(&self, from: u64, to: u64, called: u64) {
        loop {
            let healed = self.healed.notified();
            if !self.is_cut(from, to) && !self.closed_ports.lock().contains(&called) {
                return;
            }
            healed.await;
        }
    }

    async fn carry(
        &self,
        from: u64,
        to: u64,
        called: u64,
        mut out: ReadHalf<DuplexStream>,
        mut into: WriteHalf<DuplexStream>,
    ) {
        let (sent, mut coming) = mpsc::unbounded_channel();
        let sending = async move {
            let mut buffer = vec![0; 16 << 10];
            // The end of the stream is carried as an empty message.
            while let Ok(length) = out.read(&mut buffer).await {
                let arrives = self.arrival((from, to), length) + self.delay;
                if sent.send((arrives, buffer[..length].to_vec())).is_err() || length == 0 {
                    return;
                }
                sleep(arrives.saturating_duration_since(Instant::now() + QUEUE)).await;
            }
        };
        let arriving = async {
            while let Some((arrives, bytes)) = coming.recv().await {
                if arrives > Instant::now() {
                    sleep_until(arrives).await;
                }
                self.pass(from, to, called).await;
                if bytes.is_empty() || into.write_all(&bytes).await.is_err() {
                    break;
                }
            }
            let _ = into.shutdown().await;
        };
        tokio::join!(sending, arriving);
    }

    async fn connect(self: Arc<Self>, from: u64, url: &str) -> io::Result<Box<dyn crate::Connection>> {
        let to = url.trim_start_matches("http://member").trim_end_matches(":2380").parse::<u64>();
        let to = to.map_err(|_| io::ErrorKind::InvalidInput)?;
        self.dialled.fetch_add(1, Ordering::Relaxed);
        // A cut link does not answer.
        self.pass(from, to, to).await;
        self.pass(to, from, to).await;
        let node = self.nodes.lock().get(&to).cloned().ok_or(io::ErrorKind::ConnectionRefused)?;
        let (near, near_end) = tokio::io::duplex(BUFFER);
        let (far_end, far) = tokio::io::duplex(64 << 10);
        let (mut near_out, near_in) = tokio::io::split(near_end);
        let (far_out, mut far_in) = tokio::io::split(far_end);
        let there = self.clone();
        let back = self;
        tokio::spawn(async move {
            if there.greet([from, to], &mut near_out, &mut far_in).await.is_ok() {
                there.carry(from, to, to, near_out, far_in).await;
            }
        });
        tokio::spawn(async move { back.carry(to, from, to, far_out, near_in).await });
        node.accept(Box::new(far));
        Ok(Box::new(near))
    }
}

impl Dial for Socket {
    fn dial<'a>(&'a self, url: &'a str) -> Dialing<'a> {
        Box::pin(self.net.clone().connect(self.from, url))
    }
}

/// Data of a member that outlives its node.
#[derive(Default)]
pub(super) struct Medium {
    pub(super) disk: Arc<TestDisk>,
    pub(super) backend: Mutex<Option<Arc<dyn kelson_engine::Backend>>>,
    staging: Arc<MemoryStaging>,
}

/// A cluster on a network of its own.
pub(super) struct Cluster {
    pub(super) net: Arc<Net>,
    media: HashMap<u64, Arc<Medium>>,
    pub(super) change: fn(Config) -> Config,
    pub(super) founders: Vec<u64>,
}

impl Cluster {
    pub(super) async fn found(ids: &[u64], change: fn(Config) -> Config) -> Cluster {
        Cluster::found_apart(ids, change, Duration::ZERO).await
    }

    /// Founds a cluster whose links have this delay in each direction.
    async fn found_apart(ids: &[u64], change: fn(Config) -> Config, delay: Duration) -> Cluster {
        let net = Arc::new(Net { delay, ..Net::default() });
        let mut cluster = Cluster { net, media: HashMap::new(), change, founders: ids.to_vec() };
        for id in ids {
            cluster.start(*id).await.unwrap();
        }
        cluster
    }

    fn config(&self, id: u64) -> Config {
        let founder =
            |id: &u64| Member { id: *id, name: format!("member{id}"), peer_urls: vec![url(*id)], ..Member::default() };
        let is_founder = self.founders.contains(&id);
        // Most tests expect the leader to stay. An emulated member can be silent for longer than the usual timeout.
        let slowdown = if std::env::var_os("EMULATOR").is_some() { 3 } else { 1 };
        (self.change)(Config {
            node_id: id,
            cluster_id: 77,
            name: format!("member{id}"),
            peer_urls: vec![url(id)],
            client_urls: vec![format!("http://member{id}:2379")],
            founders: if is_founder { self.founders.iter().map(founder).collect() } else { Vec::new() },
            joins: !is_founder,
            heartbeat: Duration::from_millis(20) * slowdown,
            election: Duration::from_millis(300) * slowdown,
            health_interval: Duration::ZERO,
            dial: Some(Arc::new(Socket { net: self.net.clone(), from: id })),
            ..config()
        })
    }

    /// Starts a member, with its existing data if there is any.
    pub(super) async fn start(&mut self, id: u64) -> Result<Node, Error> {
        let config = self.config(id);
        self.start_with(id, config).await
    }

    pub(super) async fn start_with(&mut self, id: u64, config: Config) -> Result<Node, Error> {
        let medium = self.media.entry(id).or_default().clone();
        let received = medium.staging.kept.lock().take();
        let backend = {
            let mut backend = medium.backend.lock();
            let taken = received.clone().or_else(|| backend.clone());
            backend.insert(taken.unwrap_or_else(|| Arc::new(MemoryBackend::with_crashes()))).clone()
        };
        let mut parts = NodeStorage::of(medium.disk.clone(), backend);
        parts.staging = medium.staging.clone();
        parts.received = received.is_some();
        let node = Node::open_parts(config, parts).await?;
        self.net.nodes.lock().insert(id, node.clone());
        Ok(node)
    }

    /// Deletes the data of a stopped member.
    pub(super) fn wipe(&mut self, id: u64) {
        self.media.insert(id, Arc::default());
    }

    /// Storage of a stopped member.
    pub(super) fn parts(&self, id: u64) -> NodeStorage {
        let medium = &self.media[&id];
        let backend = medium.backend.lock().get_or_insert_with(|| Arc::new(MemoryBackend::with_crashes())).clone();
        NodeStorage::of(medium.disk.clone(), backend)
    }

    pub(super) fn base(&self, id: u64) -> Config {
        self.config(id)
    }

    pub(super) fn backend(&self, id: u64) -> Arc<dyn kelson_engine::Backend> {
        self.media[&id].backend.lock().clone().expect("a member that was started")
    }

    pub(super) fn node(&self, id: u64) -> Node {
        self.net.nodes.lock().get(&id).cloned().expect("a running member")
    }

    /// Shuts a member down.
    pub(super) async fn stop(&self, id: u64) -> Result<(), Error> {
        let node = self.net.nodes.lock().remove(&id).expect("a running member");
        node.shutdown().await
    }

    /// Waits until one of these members leads and all of them know it. Returns its ID.
    pub(super) async fn leader(&self, among: &[u64]) -> u64 {
        let mut found = 0;
        eventually("a leader", || {
            let leaders: Vec<u64> = among.iter().map(|id| self.node(*id).status().leader).collect();
            found = leaders[0];
            found != 0 && among.contains(&found) && leaders.iter().all(|leader| *leader == found)
        })
        .await;
        found
    }

    pub(super) async fn end(self) {
        let nodes: Vec<Node> = self.net.nodes.lock().drain().map(|(_, node)| node).collect();
        for node in &nodes {
            // Some members have stopped before, with an error that the test has checked.
            let _ = node.shutdown().await;
        }
    }
}
