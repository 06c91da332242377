//! Addresses of the other members, and the connections to them.

use std::{
    collections::{BTreeSet, HashMap},
    io,
    sync::{Arc, Once, OnceLock},
    time::Duration,
};

use openraft::async_runtime::WatchReceiver;
use openraft::{RaftMetrics, type_config::alias::WatchReceiverOf};
use parking_lot::Mutex;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};

use super::{
    active_peers::ActivePeers,
    frame::Frames,
    handshake::{self, DataCheck, Handshake},
    link::Link,
    pacer::WriteLatency,
    stream::{Connection, Dial, Purpose},
};
use crate::{
    Config, Error,
    cluster::bootstrap::{Bootstrap, DataConflict, DataStatus},
    types::{LogId, Types},
};

/// Timeouts of the communication between members.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    /// Opening a stream, including the handshake.
    pub(crate) connect: Duration,
    /// Time without progress after which a stream with outstanding responses is closed.
    pub(crate) stall: Duration,
    /// Time without a sign of the leader after which this member regards it as lost.
    pub(crate) lead: Duration,
    /// Timeout of a client request.
    pub(crate) request: Duration,
    /// Time for which a member must be connected to count as healthy.
    pub(crate) healthy: Duration,
}

/// Shared state for the communication with other members.
pub(crate) struct Transport {
    pub(crate) me: u64,
    pub(crate) cluster: u64,
    incarnation: u64,
    pub(crate) timing: Timing,
    /// State of this member's own data.
    pub(crate) bootstrap: Bootstrap,
    pub(crate) active_peers: ActivePeers,
    pub(crate) write_latency: Arc<WriteLatency>,
    dial: Option<Arc<dyn Dial>>,
    metrics: OnceLock<WatchReceiverOf<Types, RaftMetrics<Types>>>,
    links: Mutex<HashMap<u64, Arc<Link>>>,
    /// When the leader was heard last.
    last_leader_contact: Mutex<Option<Instant>>,
    /// Stops the node with this error.
    fail: OnceLock<mpsc::Sender<Error>>,
    own_loss: Once,
}

impl Transport {
    pub(crate) fn new(config: &Config, timing: Timing, bootstrap: Bootstrap, dial: Option<Arc<dyn Dial>>) -> Self {
        Transport {
            me: config.node_id,
            cluster: config.cluster_id,
            incarnation: config.life,
            timing,
            bootstrap,
            active_peers: ActivePeers::default(),
            write_latency: Arc::default(),
            dial,
            metrics: OnceLock::new(),
            links: Mutex::default(),
            last_leader_contact: Mutex::default(),
            fail: OnceLock::new(),
            own_loss: Once::new(),
        }
    }

    /// Sets the source of raft's state. Before this call no other members are known.
    pub(crate) fn follow(&self, metrics: WatchReceiverOf<Types, RaftMetrics<Types>>) {
        // Called once.
        let _ = self.metrics.set(metrics);
    }

    /// Sets the channel that stops the node.
    pub(crate) fn set_failure_channel(&self, fail: mpsc::Sender<Error>) {
        // Called once.
        let _ = self.fail.set(fail);
    }

    /// Stops the node, because another member has reported its removal.
    pub(super) fn removed(&self) {
        self.end(Error::Removed);
    }

    /// Stops the node with this error.
    pub(crate) fn end(&self, why: Error) {
        if let Some(fail) = self.fail.get() {
            // The node may already be stopping for another reason.
            let _ = fail.try_send(why);
        }
    }

    /// Returns the link for calls to a member.
    pub(crate) fn link(&self, target: u64) -> Arc<Link> {
        let mut links = self.links.lock();
        links.entry(target).or_insert_with(|| Arc::new(Link::new(target))).clone()
    }

    /// Time that a write or a read of this member spends on the network: a round trip to the leader, and one to the
    /// nearest majority. A follower estimates the second by its own links. Zero while nothing is known.
    pub(crate) fn travel_time(&self) -> Duration {
        let Some(metrics) = self.metrics.get() else { return Duration::ZERO };
        let now = metrics.borrow_watched();
        let round_trip = |id| if id == self.me { Some(Duration::ZERO) } else { self.link(id).round_trip() };
        let mut voters: Vec<_> = now.membership_config.voter_ids().map(round_trip).collect();
        voters.sort_unstable_by_key(|time| time.unwrap_or(Duration::MAX));

        let to_majority = voters.iter().take(voters.len() / 2 + 1).flatten().max().copied();
        to_majority.unwrap_or_default() + now.current_leader.and_then(round_trip).unwrap_or_default()
    }

    fn urls(&self, target: u64) -> Vec<String> {
        let Some(metrics) = self.metrics.get() else { return Vec::new() };
        let now = metrics.borrow_watched();
        now.membership_config.membership().get_node(&target).map_or_else(Vec::new, |peer| peer.peer_urls.clone())
    }

    /// IDs of all other members.
    pub(crate) fn others(&self) -> Vec<u64> {
        let Some(metrics) = self.metrics.get() else { return Vec::new() };
        let now = metrics.borrow_watched();
        now.membership_config.membership().nodes().map(|(id, _)| *id).filter(|id| *id != self.me).collect()
    }

    fn voters(&self) -> BTreeSet<u64> {
        self.metrics
            .get()
            .map_or_else(BTreeSet::new, |now| now.borrow_watched().membership_config.voter_ids().collect())
    }

    /// Opens a stream to a member, at the first of its URLs that answers.
    pub(crate) async fn open(&self, target: u64, purpose: Purpose) -> io::Result<Frames<Box<dyn Connection>>> {
        let Some(dial) = &self.dial else {
            return Err(io::Error::new(io::ErrorKind::NotConnected, "this member has no way to reach others"));
        };
        let handshake = Handshake { cluster: self.cluster, from: self.me, to: target, purpose };
        let mut failure = io::Error::new(io::ErrorKind::NotFound, format!("no address of member {target:x} is known"));
        for url in self.urls(target) {
            let opening = async {
                let mine = self.data_status(target);
                let answer = handshake::call(dial.dial(&url).await?, handshake, Some(mine)).await?;
                let refusal = self.conflict(target, mine, answer.data_status);
                let refused = |why| io::Error::new(io::ErrorKind::ConnectionRefused, why);
                refusal.map_or(answer.outcome, Err).map_err(refused)
            };
            match timeout(self.timing.connect, opening).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => failure = io::Error::new(error.kind(), format!("{url}: {error}")),
                Err(_) => failure = io::Error::new(io::ErrorKind::TimedOut, format!("{url}: no answer in time")),
            }
        }
        Err(failure)
    }

    /// Logs that this member lacks entries that it has acknowledged, once per start.
    pub(super) fn log_own_loss(&self) {
        self.own_loss.call_once(|| {
            tracing::warn!(
                "this member has lost log entries that it had acknowledged: its data is an older copy. The leader sends \
                 them again. A leader of an earlier release does not: then restart it, or use etcdctl move-leader"
            );
        });
    }

    /// Logs it if a follower lacks the entry `missing` although it has acknowledged it.
    pub(crate) fn log_loss(&self, member: u64, missing: LogId) {
        let matched = self.metrics.get().and_then(|now| *now.borrow_watched().replication.as_ref()?.get(&member)?);
        if matched >= Some(missing) {
            tracing::warn!(
                "member {member:x} has lost log entry {}, which it had acknowledged: its data is an older copy. It gets \
                 the entries again",
                missing.index
            );
        }
    }

    /// The other member that this one follows, if it was not heard recently.
    pub(super) fn silent_leader(&self) -> Option<u64> {
        let leader = self.metrics.get()?.borrow_watched().current_leader?;
        let is_silent = self.last_leader_contact.lock().is_some_and(|at| at.elapsed() >= self.timing.lead);
        (leader != self.me && is_silent).then_some(leader)
    }

    /// Records a sign of the leader.
    pub(crate) fn record_leader_contact(&self) {
        *self.last_leader_contact.lock() = Some(Instant::now());
    }

    /// Whether the leader was heard recently.
    pub(crate) fn hears_leader(&self) -> bool {
        self.last_leader_contact.lock().is_some_and(|at| at.elapsed() < self.timing.lead)
    }
}

impl DataCheck for Transport {
    fn data_status(&self, other: u64) -> DataStatus {
        let incarnation = self.incarnation;
        let Some(metrics) = self.metrics.get() else { return DataStatus { incarnation, ..DataStatus::default() } };
        let now = metrics.borrow_watched();
        let peer = now.membership_config.membership().get_node(&other);
        DataStatus {
            is_new: self.bootstrap.is_new(),
            // A member publishes its client URLs when it has joined.
            knows_other: peer.is_some_and(|peer| !peer.client_urls.is_empty()),
            // The first entry of a leader has index 1. The initial membership at index 0 is no history.
            snapshot: (now.last_log_index >= Some(1)).then(|| self.bootstrap.snapshot()),
            incarnation,
        }
    }

    fn conflict(&self, other: u64, mine: DataStatus, others: Option<DataStatus>) -> Option<String> {
        let others = others?;
        self.active_peers.greeted(other, others.incarnation, Instant::now());
        let conflict = mine.conflict(others);
        let is_news = self.bootstrap.note(other, conflict == Some(DataConflict::Histories));
        let bootstrapped = |member: u64| format!("member {member:x} has already been bootstrapped");
        let why = match conflict? {
            DataConflict::Replaced => {
                // This member may have joined after it sent its part of the handshake. The next handshake will show
                // that.
                if self.bootstrap.is_new() {
                    self.end(self.bootstrap.replaced());
                }
                bootstrapped(self.me)
            }
            DataConflict::OtherReplaced => bootstrapped(other),
            DataConflict::Histories => {
                let error = self.bootstrap.another_history(other);
                let why = error.to_string();
                if is_news {
                    tracing::warn!("{why}");
                }
                if mine.is_new && !others.is_new || !self.bootstrap.can_have_majority(&self.voters()) {
                    self.end(error);
                }
                why
            }
        };
        Some(why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Data, cluster::bootstrap, codec::Identity, storage::NodeStorage};

    #[tokio::test]
    async fn a_member_that_joined_while_its_greeting_was_on_its_way_goes_on() {
        let config = Config::new("one".to_owned(), Data::Memory);
        let parts = NodeStorage::open(&config).unwrap();
        let identity = bootstrap::identify(&*parts.disk, Identity { cluster: 9, node: 1 }).unwrap();
        let engine = kelson_engine::Engine::open(parts.backend.clone()).unwrap();
        let second = Duration::from_secs(1);
        let timing = Timing { connect: second, stall: second, lead: second, request: second, healthy: second };
        let bootstrap = Bootstrap::open(&parts, identity, &engine).unwrap();
        let transport = Transport::new(&config, timing, bootstrap, None);
        let (fail, mut failing) = mpsc::channel(1);
        transport.set_failure_channel(fail);
        let greeting = DataStatus { is_new: true, ..DataStatus::default() };
        let answer = DataStatus { knows_other: true, ..DataStatus::default() };
        assert!(transport.conflict(2, greeting, Some(answer)).is_some());
        assert!(matches!(failing.try_recv(), Ok(Error::Mismatch { .. })), "its data is new, and the other knows it");
        transport.bootstrap.take_part().await.unwrap();
        assert!(transport.conflict(2, greeting, Some(answer)).is_some(), "the next greeting is judged anew");
        assert!(failing.try_recv().is_err());
    }
}
