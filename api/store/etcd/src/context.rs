//! State that all services share.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use kelson_engine::command::{Command, Outcome};
use kelson_raft::{Error, Node};
use kelson_wire::pb::etcdserverpb::ResponseHeader;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::auth::Authenticator;
use crate::backup::SnapshotSender;
use crate::extension::Extension;
use crate::grpc::backlog::Backlogs;
use crate::grpc::send_budget::SendBudget;
use crate::kv::quota::Quota;
use crate::kv::read_executor::ReadExecutor;
use crate::kv::streamed_range;
use crate::leader_monitor::{LeaderLost, LeaderMonitor};
use crate::metrics::Metrics;
use crate::options::ServerOptions;
use crate::rpc_errors;

pub(crate) struct Context {
    pub(crate) node: Node,
    pub(crate) reads: ReadExecutor,
    pub(crate) snapshots: SnapshotSender,
    pub(crate) options: ServerOptions,
    pub(crate) metrics: Metrics,
    pub(crate) authenticator: Authenticator,
    pub(crate) quota: Quota,
    /// Bounds the memory of large responses that are being sent.
    pub(crate) send_budget: SendBudget,
    /// Bounds the memory of the other responses.
    pub(crate) backlogs: Arc<Backlogs>,
    /// Bounds the requests that wait for a lock or an election.
    pub(crate) waiters: Semaphore,
    pub(crate) leader_monitor: LeaderMonitor,
    /// Cancelled when the server stops.
    pub(crate) shutdown: CancellationToken,
    pub(crate) extension: Option<Arc<dyn Extension>>,
    cluster_id: u64,
    member_id: u64,
}

impl Context {
    pub(crate) fn new(node: Node, options: ServerOptions, shutdown: CancellationToken) -> Self {
        let status = node.status();
        let send_units = options.max_unsent_bytes / streamed_range::SEND_UNIT;
        Self {
            snapshots: SnapshotSender::new(&options),
            reads: ReadExecutor::new(node.clone(), options.max_large_reads),
            quota: Quota::new(options.quota_bytes),
            send_budget: SendBudget::new(send_units, options.unsent_patience, options.unsent_stall),
            backlogs: Backlogs::new(options.max_unsent_bytes / 2, options.max_large_reads),
            waiters: Semaphore::new(options.max_waiters.min(Semaphore::MAX_PERMITS)),
            metrics: Metrics::new(options.slow_request, options.extensive_metrics),
            node,
            authenticator: Authenticator::new(&options.auth),
            options,
            leader_monitor: LeaderMonitor::default(),
            shutdown,
            extension: None,
            cluster_id: status.cluster_id,
            member_id: status.member_id,
        }
    }

    /// Proposes a command and converts errors to a status.
    pub(crate) async fn propose(&self, command: Command) -> Result<Outcome, Status> {
        self.node.propose(command).await.map_err(|error| self.refused(&error))
    }

    /// Status of a command that was not committed. Counts it in the metrics.
    pub(crate) fn refused(&self, error: &Error) -> Status {
        if !matches!(error, Error::Engine(_) | Error::TooDeep) {
            self.metrics.counters().failed_proposals.fetch_add(1, Relaxed);
        }
        rpc_errors::from_raft(error)
    }

    pub(crate) fn header(&self, revision: i64) -> Option<ResponseHeader> {
        // Term of the newest applied entry. It equals the current term after the leader's first entry, and costs less
        // than asking raft.
        let raft_term = self.node.reader().applied().map_or(0, |applied| applied.term);
        Some(ResponseHeader { cluster_id: self.cluster_id, member_id: self.member_id, revision, raft_term })
    }

    /// Response header with the current revision.
    pub(crate) fn current_header(&self) -> Option<ResponseHeader> {
        self.header(self.node.reader().revision())
    }

    /// Fails if the request requires a leader (etcd's `hasleader` metadata) and there is none.
    pub(crate) fn require_leader(&self, metadata: &MetadataMap) -> Result<(), Status> {
        self.check_leader(metadata.get("hasleader").is_some_and(|value| value == "true"))
    }

    /// [`Context::require_leader`] for a stream. The future completes when the leader is lost.
    pub(crate) fn leader_lost(&self, metadata: &MetadataMap) -> Result<LeaderLost, Status> {
        self.require_leader(metadata)?;
        if metadata.get("hasleader").is_none_or(|value| value != "true") {
            return Ok(Box::pin(std::future::pending()));
        }
        Ok(self.leader_monitor.subscribe())
    }

    /// Fails on a learner, which serves only its status, serializable reads and snapshots.
    pub(crate) fn check_learner(&self) -> Result<(), Status> {
        if self.node.is_learner() { Err(Status::failed_precondition(rpc_errors::LEARNER)) } else { Ok(()) }
    }

    /// [`Context::require_leader`] for metadata that was already read.
    pub(crate) fn check_leader(&self, wanted: bool) -> Result<(), Status> {
        if wanted && !self.node.has_leader() { Err(Status::unavailable(rpc_errors::NO_LEADER)) } else { Ok(()) }
    }
}
