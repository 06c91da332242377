//! Options and limits of a server.

use std::sync::Arc;
use std::time::Duration;

use kelson_raft::Dial;

use crate::auth::AuthOptions;

/// Default minimum TTL of a lease, in seconds: 1.5 election timeouts, so that a leader change does not expire it.
pub(crate) const MIN_TTL: i64 = 2;

/// Schedules of the comparisons between members.
#[derive(Clone, Default)]
pub struct CorruptionChecks {
    /// Connects to other members; `None` disables all comparisons.
    pub dial: Option<Arc<dyn Dial>>,
    /// Compares this member with the others before it serves requests, and fails to start if they differ (etcd's
    /// feature `InitialCorruptCheck`).
    pub start: bool,
    /// Time between comparisons of the newest revision (etcd's `corrupt-check-time`); `None` disables them.
    pub newest: Option<Duration>,
    /// Time between comparisons of the last compaction (etcd's `compact-hash-check-time` with the feature
    /// `CompactHashCheck`); `None` disables them.
    pub compactions: Option<Duration>,
}

/// Automatic compaction (etcd's `auto-compaction-mode` and `auto-compaction-retention`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AutoCompaction {
    #[default]
    Off,
    /// Keeps the history of this time.
    Periodic(Duration),
    /// Keeps this number of revisions; checked every five minutes.
    Revision(i64),
}

/// Options of [`serve`](crate::serve).
#[derive(Clone)]
pub struct ServerOptions {
    /// Maximum size of a write request, in bytes (etcd's `max-request-bytes`). Messages more than 512 KiB larger are
    /// not read at all.
    pub max_request_bytes: usize,
    /// Maximum number of operations in one list of a transaction, including nested ones (etcd's `max-txn-ops`).
    pub max_txn_ops: usize,
    /// Time between progress notifications of idle watches that requested them.
    pub progress_notify_interval: Duration,
    /// Maximum number of watches on one stream. Further ones are refused.
    pub max_watches_per_stream: usize,
    /// Maximum number of client connections. Further ones wait in the listener's backlog.
    pub max_connections: usize,
    /// Maximum number of concurrent requests and watch streams on one connection. Further ones wait in the client.
    pub max_streams_per_connection: u32,
    /// Maximum number of concurrent large reads; further ones wait. Bounds their memory and threads.
    pub max_large_reads: usize,
    /// Maximum memory of large responses (1 MiB and more) that are being sent, in bytes. Further responses wait.
    /// Smaller responses may take half as much in addition.
    pub max_unsent_bytes: usize,
    /// Maximum time that a large response or a snapshot waits to be sent. Then it fails with `etcdserver: too many
    /// requests`.
    pub unsent_patience: Duration,
    /// Time without progress after which a large response or snapshot is aborted, if others wait.
    pub unsent_stall: Duration,
    /// Maximum number of waiting requests of the Lock and Election services. Further ones fail with `etcdserver: too
    /// many requests`.
    pub max_waiters: usize,
    /// Maximum size of the store in bytes (etcd's `quota-backend-bytes`): 0 selects etcd's default of 2 GiB, a negative
    /// value disables the limit. Beyond it the NOSPACE alarm is raised, and writes that add data are refused.
    pub quota_bytes: i64,
    /// Automatic compaction.
    pub auto_compaction: AutoCompaction,
    /// Comparisons of the data between members.
    pub corruption: CorruptionChecks,
    /// Duration after which a unary request is logged as slow (etcd's `warning-unary-request-duration`); zero disables
    /// the warning.
    pub slow_request: Duration,
    /// Records a latency histogram per gRPC method (etcd's `metrics: extensive`).
    pub extensive_metrics: bool,
    /// Serves the JSON gateway under `/v3/` (etcd's `enable-grpc-gateway`).
    pub gateway: bool,
    /// Origins whose web pages may use the JSON gateway and the other HTTP endpoints (etcd's `cors`). An empty list or
    /// `*` allows all.
    pub allowed_origins: Vec<String>,
    /// Hosts that HTTP requests without TLS may be for (etcd's `host-whitelist`). An empty list or `*` allows all.
    pub allowed_hosts: Vec<String>,
    /// Maximum number of learners in the cluster when one is added (etcd's `max-learners`); `None` leaves the limit to
    /// the node.
    pub max_learners: Option<usize>,
    /// Requires that the client certificate of another member is valid for its address (etcd without
    /// `peer-skip-client-san-verification`).
    pub verify_peer_addresses: bool,
    /// Serves `/debug/pprof` (etcd's `enable-pprof`), if the program provides it to [`kelson_wire::debug_pages`].
    pub pprof: bool,
    /// Maximum number of concurrent snapshots. Further ones wait (see [`ServerOptions::unsent_patience`]). Each needs
    /// free disk space for the whole store in the data directory until it is sent.
    pub max_snapshots: usize,
    /// Maximum time to write a snapshot, which pins the store. Sending it does not count.
    pub snapshot_timeout: Duration,
    /// Time that a shutdown waits for running requests before it aborts them.
    pub shutdown_grace: Duration,
    /// Idle time after which a connection gets a ping; `None` disables pings.
    pub keep_alive: Option<Duration>,
    /// Time to answer a ping before the connection is closed.
    pub keep_alive_timeout: Duration,
    /// Authentication.
    pub auth: AuthOptions,
    /// Minimum TTL of a lease, in seconds. Shorter requests are raised to it (etcd uses 1.5 election timeouts).
    pub min_lease_ttl: i64,
    /// TLS configuration of [`serve`](crate::serve). The server adds the ALPN protocols.
    pub tls: Option<Arc<rustls::ServerConfig>>,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            max_request_bytes: 3 << 19,
            max_txn_ops: 128,
            progress_notify_interval: Duration::from_secs(600),
            max_watches_per_stream: 1 << 20,
            max_connections: 10_000,
            max_streams_per_connection: 16_384,
            max_large_reads: 8,
            max_unsent_bytes: 512 << 20,
            unsent_patience: Duration::from_secs(7),
            unsent_stall: Duration::from_secs(5),
            max_waiters: 65_536,
            quota_bytes: 0,
            auto_compaction: AutoCompaction::Off,
            corruption: CorruptionChecks::default(),
            slow_request: Duration::from_millis(300),
            extensive_metrics: false,
            gateway: true,
            allowed_origins: Vec::new(),
            allowed_hosts: Vec::new(),
            max_learners: None,
            verify_peer_addresses: false,
            pprof: false,
            max_snapshots: 2,
            snapshot_timeout: Duration::from_secs(1800),
            shutdown_grace: Duration::from_secs(5),
            keep_alive: Some(Duration::from_secs(30)),
            min_lease_ttl: MIN_TTL,
            keep_alive_timeout: Duration::from_secs(20),
            auth: AuthOptions::default(),
            tls: None,
        }
    }
}

impl ServerOptions {
    /// Maximum size of any received message, in bytes.
    pub(crate) fn max_message_bytes(&self) -> usize {
        self.max_request_bytes.saturating_add(512 << 10)
    }
}
