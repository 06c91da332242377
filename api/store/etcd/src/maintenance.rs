//! The Maintenance service of etcd: status, alarms, hashes, snapshots and defragmentation.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use kelson_engine::command::{Command, Outcome};
use kelson_engine::{Alarm, AlarmAction as Action, AlarmKind, Reader};
use kelson_raft::Error;
use kelson_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use kelson_wire::pb::etcdserverpb::downgrade_request::DowngradeAction;
use kelson_wire::pb::etcdserverpb::maintenance_server::Maintenance;
use kelson_wire::pb::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse, DowngradeInfo,
    DowngradeRequest, DowngradeResponse, HashKvRequest, HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest,
    MoveLeaderResponse, SnapshotRequest, StatusRequest, StatusResponse,
};
use tonic::{Request, Response, Status};

use crate::auth::Caller;
use crate::context::Context;
use crate::rpc_errors::{RpcResult, mismatch};
use crate::version::{CLUSTER_VERSION, ETCD_VERSION};
use crate::{backup, rpc_errors};

/// Version that the cluster reports. A downgrade to the previous minor release can be validated.
const MAJOR: u64 = 3;
const MINOR: u64 = 7;

pub(crate) struct MaintenanceService {
    pub(crate) context: Arc<Context>,
}

impl MaintenanceService {
    async fn do_alarm(&self, request: AlarmRequest) -> Result<AlarmResponse, Status> {
        let kind = match AlarmType::try_from(request.alarm) {
            Ok(AlarmType::Nospace) => Some(AlarmKind::NoSpace),
            Ok(AlarmType::Corrupt) => Some(AlarmKind::Corrupt),
            Ok(AlarmType::None) => None,
            Err(_) => return Err(Status::invalid_argument("etcdserver: unknown alarm")),
        };
        let (action, alarm) = match (AlarmAction::try_from(request.action), kind) {
            (Ok(AlarmAction::Get), _) => {
                let node = &self.context.node;
                // etcd lists alarms through its log, by which `etcdctl endpoint health` notices a disk that hangs.
                let confirmed = tokio::try_join!(node.read_barrier(), node.confirm_storage());
                confirmed.map_err(|error| rpc_errors::from_raft(&error))?;
                let all = node.reader().alarms();
                return Ok(self.alarms(all.iter().filter(|alarm| kind.is_none_or(|kind| kind == alarm.kind))));
            }
            (Ok(AlarmAction::Activate), Some(kind)) => (Action::Activate, kind),
            (Ok(AlarmAction::Deactivate), Some(kind)) => (Action::Deactivate, kind),
            // Without an alarm type there is nothing to change.
            (Ok(_), None) => return Ok(self.alarms([].iter())),
            (Err(_), _) => return Err(Status::unknown(rpc_errors::UNKNOWN_METHOD)),
        };
        match self.context.propose(Command::Alarm { action, member: request.member_id, alarm }).await? {
            Outcome::Alarm { alarms, .. } => Ok(self.alarms(alarms.iter())),
            other => Err(mismatch(&other)),
        }
    }

    fn alarms<'a>(&self, alarms: impl Iterator<Item = &'a Alarm>) -> AlarmResponse {
        let member = |alarm: &Alarm| AlarmMember { member_id: alarm.member, alarm: alarm_type(alarm.kind).into() };
        AlarmResponse { header: self.context.current_header(), alarms: alarms.map(member).collect() }
    }

    /// Reads the whole store on a separate thread.
    async fn read_all<T, F>(&self, read: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(&Reader) -> Result<T, Error> + Send + 'static,
    {
        self.context.reads.run_large(read).await.map_err(|error| rpc_errors::from_raft(&error))
    }
}

/// Lowers a gauge when a call ends or is cancelled.
struct InFlight<'a>(&'a AtomicU64);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// Major and minor number of a semantic version.
fn parse_version(text: &str) -> Option<(u64, u64)> {
    let core = text.split(['-', '+']).next()?;
    let mut numbers = core.split('.').map(|part| part.parse::<u64>().ok());
    let major = numbers.next()??;
    let minor = numbers.next()??;
    // The patch number is optional.
    numbers.next().is_none_or(|patch| patch.is_some()).then_some(())?;
    numbers.next().is_none().then_some((major, minor))
}

pub(crate) fn alarm_type(kind: AlarmKind) -> AlarmType {
    match kind {
        AlarmKind::NoSpace => AlarmType::Nospace,
        AlarmKind::Corrupt => AlarmType::Corrupt,
    }
}

/// Text of an alarm as etcd prints it.
fn alarm_text(alarm: &Alarm) -> String {
    let member = if alarm.member == 0 { String::new() } else { format!("memberID:{}  ", alarm.member) };
    format!("{member}alarm:{}", alarm_type(alarm.kind).as_str_name())
}

#[tonic::async_trait]
impl Maintenance for MaintenanceService {
    async fn status(&self, request: Request<StatusRequest>) -> RpcResult<StatusResponse> {
        let caller = Caller::of(&request);
        self.context.authenticated(&caller).await?;
        let status = self.context.node.status();
        let bytes = |size: u64| i64::try_from(size).unwrap_or(i64::MAX);
        let mut errors = Vec::new();
        if status.leader == 0 {
            errors.push(rpc_errors::NO_LEADER.to_owned());
        }
        errors.extend(status.failure);
        // Other users may have no permission for these keys.
        if let Some(keys) = self.context.node.damaged_keys()
            && self.context.require_admin(&caller).await.is_ok()
        {
            errors.push(keys);
        }
        errors.extend(self.context.node.reader().alarms().iter().map(alarm_text));
        Ok(Response::new(StatusResponse {
            header: self.context.current_header(),
            version: ETCD_VERSION.into(),
            db_size: bytes(status.db_size),
            db_size_in_use: bytes(status.db_size_in_use),
            leader: status.leader,
            raft_index: status.committed,
            raft_term: status.term,
            raft_applied_index: status.applied,
            errors,
            is_learner: status.is_learner,
            storage_version: CLUSTER_VERSION.into(),
            db_size_quota: self.context.quota.limit(),
            downgrade_info: Some(DowngradeInfo::default()),
        }))
    }

    async fn alarm(&self, request: Request<AlarmRequest>) -> RpcResult<AlarmResponse> {
        // Every authenticated user may list alarms.
        let caller = Caller::of(&request);
        if request.get_ref().action == AlarmAction::Get as i32 {
            self.context.authenticated(&caller).await?;
        } else {
            self.context.require_admin(&caller).await?;
        }
        self.do_alarm(request.into_inner()).await.map(Response::new)
    }

    async fn defragment(&self, request: Request<DefragmentRequest>) -> RpcResult<DefragmentResponse> {
        self.context.require_admin(&Caller::of(&request)).await?;
        let counters = self.context.metrics.counters();
        counters.defrags.fetch_add(1, Relaxed);
        let _in_flight = InFlight(&counters.defrags);
        tracing::info!("starting defragment");
        let start = Instant::now();
        if let Err(error) = self.context.node.defragment().await {
            tracing::warn!("failed to defragment: {error}");
            return Err(rpc_errors::from_raft(&error));
        }
        counters.histograms.defrag_seconds.observe_duration(start.elapsed());
        tracing::info!("finished defragment");
        Ok(Response::new(DefragmentResponse { header: None }))
    }

    async fn hash(&self, request: Request<HashRequest>) -> RpcResult<HashResponse> {
        self.context.require_admin(&Caller::of(&request)).await?;
        let start = Instant::now();
        let (hash, revision) = self.read_all(|reader| Ok(reader.hash()?)).await?;
        self.context.metrics.counters().histograms.hash_seconds.observe_duration(start.elapsed());
        Ok(Response::new(HashResponse { header: self.context.header(revision), hash }))
    }

    async fn hash_kv(&self, request: Request<HashKvRequest>) -> RpcResult<HashKvResponse> {
        self.context.require_admin(&Caller::of(&request)).await?;
        let request = request.into_inner();
        let start = Instant::now();
        let hash = self.read_all(move |reader| Ok(reader.hash_kv(request.revision)?)).await?;
        self.context.metrics.counters().histograms.hash_kv_seconds.observe_duration(start.elapsed());
        Ok(Response::new(HashKvResponse {
            header: self.context.header(hash.revision),
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.hash_revision,
        }))
    }

    type SnapshotStream = backup::Stream;

    async fn snapshot(&self, request: Request<SnapshotRequest>) -> RpcResult<Self::SnapshotStream> {
        self.context.require_admin(&Caller::of(&request)).await?;
        let (stream, place) = self.context.snapshots.begin(&self.context.node, &self.context.shutdown).await?;
        let mut response = Response::new(stream);
        response.extensions_mut().insert(place);
        Ok(response)
    }

    /// As in etcd, this member's own view decides whether the target can become leader.
    async fn move_leader(&self, request: Request<MoveLeaderRequest>) -> RpcResult<MoveLeaderResponse> {
        self.context.require_admin(&Caller::of(&request)).await?;
        let moved = self.context.node.transfer_leader(request.into_inner().target_id).await;
        moved.map_err(|error| rpc_errors::from_raft(&error))?;
        Ok(Response::new(MoveLeaderResponse { header: None }))
    }

    /// A downgrade can be validated but not enabled: an older etcd reads only a snapshot.
    async fn downgrade(&self, request: Request<DowngradeRequest>) -> RpcResult<DowngradeResponse> {
        self.context.require_admin(&Caller::of(&request)).await?;
        let request = request.into_inner();
        let answer = DowngradeResponse { header: self.context.current_header(), version: format!("{MAJOR}.{MINOR}") };
        let check = |version: &str| match parse_version(version) {
            None => Err(Status::invalid_argument(rpc_errors::DOWNGRADE_FORMAT)),
            Some((MAJOR, minor)) if minor + 1 == MINOR => Ok(()),
            Some(_) => Err(Status::invalid_argument(rpc_errors::DOWNGRADE_TARGET)),
        };
        match DowngradeAction::try_from(request.action) {
            Ok(DowngradeAction::Validate) => check(&request.version).map(|()| Response::new(answer)),
            Ok(DowngradeAction::Enable) => {
                check(&request.version)?;
                Err(Status::failed_precondition(
                    "etcdserver: this server cannot be replaced by an older release of etcd in place: save a snapshot \
                     and restore it there",
                ))
            }
            // No downgrade is ever in progress. Cancelling succeeds, as in etcd.
            Ok(DowngradeAction::Cancel) => Ok(Response::new(answer)),
            Err(_) => Err(Status::unknown(rpc_errors::UNKNOWN_METHOD)),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use kelson_raft::{Config, Data, Node};
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::ServerOptions;

    #[test]
    fn versions_have_two_or_three_numbers() {
        assert_eq!(parse_version("3.6.0"), Some((3, 6)));
        assert_eq!(parse_version("3.6.0-rc.1"), Some((3, 6)));
        assert_eq!(parse_version("3.6"), Some((3, 6)));
        for wrong in ["", "3", "3.6.x", "3.6.0.1", "a.b.c"] {
            assert_eq!(parse_version(wrong), None, "{wrong}");
        }
    }

    #[tokio::test]
    async fn a_cancelled_defragmentation_is_no_longer_in_flight() {
        let node = Node::open(Config::new("test", Data::Memory)).await.unwrap();
        let context = Arc::new(Context::new(node.clone(), ServerOptions::default(), CancellationToken::new()));
        let service = MaintenanceService { context: context.clone() };
        let in_flight = || context.metrics.counters().defrags.load(Relaxed);

        let mut call = service.defragment(Request::new(DefragmentRequest {}));
        let is_running = call.as_mut().now_or_never().is_none();
        assert_eq!(in_flight(), u64::from(is_running));

        drop(call);
        assert_eq!(in_flight(), 0);
        node.shutdown().await.unwrap();
    }
}
