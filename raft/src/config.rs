//! Settings of a node, including all limits of this crate.

use std::{
    hash::{BuildHasher, RandomState},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use crate::{
    Error, Member,
    clock::{Clock, MonotonicClock},
    peer::Dial,
};

/// Where a node stores its log and its state.
#[derive(Clone, Debug)]
pub enum Data {
    /// In `log/` and `state/` of this directory, which is created if necessary. Requires the feature `rocksdb`.
    Dir(PathBuf),
    /// In memory. All data is lost when the process ends.
    Memory,
}

/// Settings of a node. Start with [`Config::new`] and change what differs.
#[derive(Clone)]
pub struct Config {
    /// ID of this member, never 0. A data directory always belongs to the same member.
    pub node_id: u64,
    /// ID of the cluster, never 0.
    pub cluster_id: u64,
    /// Human-readable name of this member.
    pub name: String,
    /// URLs for other members.
    pub peer_urls: Vec<String>,
    /// URLs for clients.
    pub client_urls: Vec<String>,
    /// Members of a new cluster, including this one. Must be the same for each of them. Empty for a cluster of this
    /// member alone. Ignored if there is data already.
    pub founders: Vec<Member>,
    /// Whether this member was added to an existing cluster and waits for its leader. Ignored if there is data already.
    pub joins: bool,
    /// Makes the existing data a new cluster with this member alone. Entries that only other members have are lost.
    pub force_new_cluster: bool,
    /// Refuses membership changes that would put the quorum at risk (etcd's `--strict-reconfig-check`).
    pub strict_reconfig: bool,
    /// Time for which a member must be connected to count as healthy for [`Config::strict_reconfig`].
    pub health_interval: Duration,
    /// Connects to other members. `None` for a cluster of one.
    pub dial: Option<Arc<dyn Dial>>,
    /// Incarnation: a number that is different for each start of the member.
    pub life: u64,
    /// Most bytes per second that are sent to a member that is far behind: log entries or a snapshot. No limit by
    /// default. Below the limit, the rate adapts to the latency of writes.
    pub state_rate: u64,
    /// In a cluster of several members the log of this many flushes is retained, so that a member that was down gets
    /// what it misses from the log. See `snapshot_entries` and `snapshot_bytes`.
    pub kept_flushes: usize,
    /// While a snapshot is sent to a member, the log after it is retained too, up to this many bytes. Beyond that the
    /// member may need another snapshot afterwards.
    pub kept_bytes: u64,
    pub data: Data,
    /// Directory of the log, instead of `log/` in the data directory of [`Data::Dir`].
    pub log_dir: Option<PathBuf>,
    /// Whether existing data keeps its own IDs. Otherwise data with other IDs is refused.
    pub keep_ids: bool,
    /// Whether writes are synced. Without it a power cut loses acknowledged writes, but a killed process does not.
    pub fsync: bool,
    /// Most commands that wait for a batch. Further ones are refused with [`Error::TooManyRequests`].
    pub max_inflight: usize,
    /// Most bytes of keys and values that wait for a batch. A single larger command is accepted if no other command
    /// waits.
    pub max_inflight_bytes: usize,
    /// Most bytes per log entry. A single larger command gets an entry of its own.
    pub max_batch_bytes: usize,
    /// Most commands per log entry.
    pub max_batch_commands: usize,
    /// Longest time between two log entries for which commands wait, while at least 4 of them arrive in that time. A
    /// longer time saves syncs and wake-ups, and adds to the latency of a busy node. At most 100 ms.
    pub max_batch_interval: Duration,
    /// Number of entries after which the state is flushed and the log before it is dropped.
    pub snapshot_entries: u64,
    /// Number of log bytes after which the state is flushed, if that comes first. Limits how much a restart replays.
    /// Should be close to the size at which the storage engine flushes its memory by itself.
    pub snapshot_bytes: u64,
    /// Most bytes of recent log entries that are cached in memory for application and replication. Entries that are not
    /// on disk yet are always in memory.
    pub log_tail_bytes: usize,
    /// Timeout of [`Node::propose`](crate::Node::propose) and [`Node::read_barrier`](crate::Node::read_barrier).
    pub request_timeout: Duration,
    /// Interval of a leader's heartbeats. Not used with a single member.
    pub heartbeat: Duration,
    /// A follower starts an election one to two times this after the last heartbeat.
    pub election: Duration,
    /// Interval at which expired leases are revoked.
    pub lease_check: Duration,
    /// Most leases that are revoked at once. If more have expired, the next ones follow soon, but between two batches
    /// the log is left to client requests for three times the duration of a batch. So a mass expiry does not block
    /// clients.
    pub lease_revokes: usize,
    /// Interval at which the remaining time of longer leases is recorded in the log. A restart or a change of leader
    /// extends a lease by at most this.
    pub lease_checkpoint: Duration,
    /// Most leases that are recorded per check. The others follow at the next one.
    pub lease_checkpoints: usize,
    /// Clock of lease deadlines.
    pub clock: Arc<dyn Clock>,
}

impl Config {
    /// A single member called `name` with default limits. Its IDs are derived from the name.
    pub fn new(name: impl Into<String>, data: Data) -> Self {
        let name = name.into();
        Config {
            node_id: stable_id(&[b"member", name.as_bytes()]),
            cluster_id: stable_id(&[b"cluster", b"kelson"]),
            name,
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            founders: Vec::new(),
            joins: false,
            force_new_cluster: false,
            strict_reconfig: true,
            health_interval: Duration::from_secs(5),
            dial: None,
            life: random(),
            state_rate: u64::MAX,
            kept_flushes: 16,
            kept_bytes: 4 << 30,
            data,
            log_dir: None,
            keep_ids: false,
            fsync: true,
            max_inflight: 16 * 1024,
            max_inflight_bytes: 256 << 20,
            max_batch_bytes: 1 << 20,
            max_batch_commands: 1024,
            max_batch_interval: Duration::from_millis(1),
            snapshot_entries: 50_000,
            snapshot_bytes: 16 << 20,
            log_tail_bytes: 8 << 20,
            request_timeout: Duration::from_secs(7),
            heartbeat: Duration::from_millis(100),
            election: Duration::from_millis(1000),
            lease_check: Duration::from_millis(200),
            lease_revokes: 128,
            lease_checkpoint: Duration::from_secs(300),
            lease_checkpoints: 1000,
            clock: Arc::new(MonotonicClock::default()),
        }
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        let wrong = |text: &str| Err(Error::Config(text.to_owned()));
        if self.node_id == 0 || self.cluster_id == 0 {
            return wrong("node and cluster ids must not be 0");
        }
        if self.max_inflight == 0 || self.max_batch_commands == 0 {
            return wrong("max_inflight and max_batch_commands must not be 0");
        }
        if self.max_batch_interval > Duration::from_millis(100) {
            return wrong("max_batch_interval must be at most 100 ms");
        }
        if self.lease_revokes == 0 || self.lease_checkpoints == 0 || self.lease_checkpoint.is_zero() {
            return wrong("lease_revokes, lease_checkpoints and lease_checkpoint must not be 0");
        }
        if self.snapshot_entries == 0 || self.snapshot_bytes == 0 {
            return wrong("snapshot_entries and snapshot_bytes must not be 0");
        }
        if !self.founders.is_empty() && !self.founders.iter().any(|member| member.id == self.node_id) {
            return wrong("this member is not among the founders");
        }
        if self.heartbeat.as_millis() == 0 || self.election <= self.heartbeat {
            return wrong("the election timeout must be longer than the heartbeat, and that at least 1 ms");
        }
        if self.lease_check.is_zero() || self.request_timeout.is_zero() {
            return wrong("lease_check and request_timeout must not be 0");
        }
        Ok(())
    }
}

/// A random number: the standard library seeds each hasher differently.
fn random() -> u64 {
    RandomState::new().hash_one(std::process::id())
}

/// 64-bit FNV-1a hash of the parts, never 0. IDs must be stable and distinct, not secret.
fn stable_id(parts: &[&[u8]]) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for byte in parts.iter().flat_map(|part| part.iter().copied().chain([0xff])) {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    }
    hash.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_ids_follow_the_name() {
        let a = Config::new("a", Data::Memory);
        assert_eq!(a.validate(), Ok(()));
        assert_eq!(a.node_id, Config::new("a", Data::Memory).node_id);
        assert_ne!(a.node_id, Config::new("b", Data::Memory).node_id);
        assert_eq!(a.cluster_id, Config::new("b", Data::Memory).cluster_id);
    }

    #[test]
    fn nonsense_is_refused() {
        let spoil: [fn(&mut Config); 7] = [
            |c| c.node_id = 0,
            |c| c.max_inflight = 0,
            |c| c.max_batch_commands = 0,
            |c| c.max_batch_interval = Duration::MAX,
            |c| c.snapshot_bytes = 0,
            |c| c.election = c.heartbeat,
            |c| c.lease_check = Duration::ZERO,
        ];
        for spoil in spoil {
            let mut config = Config::new("a", Data::Memory);
            spoil(&mut config);
            assert!(matches!(config.validate(), Err(Error::Config(_))));
        }
    }
}
