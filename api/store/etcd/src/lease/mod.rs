//! The Lease service of etcd.

mod keep_alive;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::stream;
use keep_alive::{KeepAliveBatch, KeepAliveStream};
use kelson_engine::Error as EngineError;
use kelson_engine::Reader;
use kelson_engine::auth::{Auth, AuthInfo, Refusal};
use kelson_engine::command::{Command, KeyRange, Outcome};
use kelson_raft::{Error, Node};
use kelson_wire::pb::etcdserverpb::lease_server::Lease;
use kelson_wire::pb::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use tonic::body::Body;
use tonic::{Request, Response, Status, Streaming};

use crate::auth::Caller;
use crate::context::Context;
use crate::grpc::encoded_body::EncodedBody;
use crate::kv::quota;
use crate::rpc_errors::{self, RpcResult, mismatch};

/// Maximum number of attempts to find a free random id.
const DRAWS: usize = 8;

/// A granted lease. `revision`: the store's revision. `ttl`: in seconds.
pub(crate) struct GrantedLease {
    pub(crate) revision: i64,
    pub(crate) id: i64,
    pub(crate) ttl: i64,
}

/// Grants a lease of at least `shortest` seconds. An `id` of 0 selects a random one.
pub(crate) async fn grant(node: &Node, id: i64, ttl: i64, shortest: i64) -> Result<GrantedLease, Error> {
    let ttl = ttl.max(shortest);
    let mut draws = 0;
    loop {
        draws += 1;
        let chosen = if id == 0 { rand::random_range(1..=i64::MAX) } else { id };
        match node.propose(Command::LeaseGrant { id: chosen, ttl }).await {
            Ok(Outcome::LeaseGrant { revision, id, ttl }) => return Ok(GrantedLease { revision, id, ttl }),
            Ok(other) => return Err(Error::Storage(format!("a grant was answered with {other:?}"))),
            Err(Error::Engine(EngineError::LeaseExists)) if id == 0 && draws < DRAWS => {}
            Err(error) => return Err(error),
        }
    }
}

#[derive(Clone)]
pub(crate) struct LeaseService {
    context: Arc<Context>,
}

impl LeaseService {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self { context }
    }

    /// Only a user that may write all keys of a lease may renew it.
    pub(crate) async fn check_renew(&self, caller: &Caller, id: i64) -> Result<(), Status> {
        let reader = self.context.node.reader();
        let check = |auth: &Auth, auth_info: &AuthInfo| check_lease(reader, auth, auth_info, id, Auth::check_write);
        self.context.permit_authenticated(caller, check).await.map(drop)
    }

    /// Renews several leases at once. The first one that the caller may not renew ends the stream.
    async fn keep_alive(&self, caller: &Caller, mut leases: Vec<i64>) -> KeepAliveBatch {
        let mut end = None;
        for at in 0..leases.len() {
            if let Err(status) = self.check_renew(caller, leases[at]).await {
                leases.truncate(at);
                end = Some(status);
                break;
            }
        }
        if leases.is_empty() {
            return (Vec::new(), end);
        }
        // The header is created first: a lease that expires at some revision must not appear renewed at a later one.
        let header = self.context.current_header();
        let renewed = match self.context.node.lease_renew_all(leases.clone()).await {
            Ok(renewed) => renewed,
            Err(error) => return (Vec::new(), Some(rpc_errors::from_raft(&error))),
        };
        let count = renewed.iter().flatten().count() as u64;
        self.context.metrics.counters().leases_renewed.fetch_add(count, Relaxed);
        let answer = |(id, ttl): (i64, Option<i64>)| LeaseKeepAliveResponse { header, id, ttl: ttl.unwrap_or(0) };
        (leases.into_iter().zip(renewed).map(answer).collect(), end)
    }
}

/// Whether the user may read or write all keys of a lease. The root role may always; a missing lease has no keys.
fn check_lease(
    reader: &Reader,
    auth: &Auth,
    auth_info: &AuthInfo,
    id: i64,
    may: impl Fn(&Auth, &AuthInfo, &KeyRange) -> Result<(), Refusal>,
) -> Result<(), Refusal> {
    if auth.check_admin(auth_info).is_ok() {
        return Ok(());
    }
    let keys = reader.lease(id).map(|lease| lease.keys).unwrap_or_default();
    keys.into_iter().try_for_each(|key| may(auth, auth_info, &KeyRange { start: key, end: Default::default() }))
}

#[tonic::async_trait]
impl Lease for LeaseService {
    async fn lease_grant(&self, request: Request<LeaseGrantRequest>) -> RpcResult<LeaseGrantResponse> {
        self.context.require_leader(request.metadata())?;
        self.context.quota.check(&self.context.node, quota::LEASE).await?;
        self.context.authenticated(&Caller::of(&request)).await?;
        let request = request.into_inner();
        let granted = grant(&self.context.node, request.id, request.ttl, self.context.options.min_lease_ttl).await;
        let granted = granted.map_err(|error| rpc_errors::from_raft(&error))?;
        let counters = self.context.metrics.counters();
        counters.leases_granted.fetch_add(1, Relaxed);
        counters.histograms.lease_ttls.observe(granted.ttl as f64);
        let header = self.context.header(granted.revision);
        Ok(Response::new(LeaseGrantResponse { header, id: granted.id, ttl: granted.ttl, error: String::new() }))
    }

    async fn lease_revoke(&self, request: Request<LeaseRevokeRequest>) -> RpcResult<LeaseRevokeResponse> {
        self.context.require_leader(request.metadata())?;
        let revoke = Command::LeaseRevoke { id: request.get_ref().id };
        match self.context.propose_as(&Caller::of(&request), revoke).await? {
            Outcome::LeaseRevoke { revision } => {
                self.context.metrics.counters().leases_revoked.fetch_add(1, Relaxed);
                Ok(Response::new(LeaseRevokeResponse { header: self.context.header(revision) }))
            }
            other => Err(mismatch(&other)),
        }
    }

    /// The responses are the body of [`KeepAliveStream`].
    type LeaseKeepAliveStream = stream::Empty<Result<LeaseKeepAliveResponse, Status>>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> RpcResult<Self::LeaseKeepAliveStream> {
        let lost = self.context.leader_lost(request.metadata())?;
        let renewals = KeepAliveStream::new(self.clone(), Caller::of(&request), request.into_inner(), lost);
        let mut response = Response::new(stream::empty());
        EncodedBody::attach(&mut response, Body::new(renewals));
        Ok(response)
    }

    /// The keys of a lease are returned only to users that may read all of them.
    async fn lease_time_to_live(&self, request: Request<LeaseTimeToLiveRequest>) -> RpcResult<LeaseTimeToLiveResponse> {
        self.context.require_leader(request.metadata())?;
        let caller = Caller::of(&request);
        let LeaseTimeToLiveRequest { id, keys: wants_keys } = request.into_inner();
        self.context.authenticated(&caller).await?;
        let node = &self.context.node;
        node.read_barrier().await.map_err(|error| rpc_errors::from_raft(&error))?;
        // The leader keeps the deadlines.
        let remaining = node.lease_remaining(id).await.map_err(|error| rpc_errors::from_raft(&error))?;
        let header = self.context.current_header();
        let lease = node.reader().lease(id);
        if wants_keys {
            let check =
                |auth: &Auth, auth_info: &AuthInfo| check_lease(node.reader(), auth, auth_info, id, Auth::check_read);
            let permit = self.context.permit_authenticated(&caller, check).await?;
            self.context.check_unchanged(permit)?;
        }
        let (Some(lease), Some(ttl)) = (lease, remaining) else {
            return Ok(Response::new(LeaseTimeToLiveResponse { header, id, ttl: -1, ..Default::default() }));
        };
        let keys = if wants_keys { lease.keys } else { Vec::new() };
        Ok(Response::new(LeaseTimeToLiveResponse { header, id, ttl, granted_ttl: lease.ttl, keys }))
    }

    async fn lease_leases(&self, request: Request<LeaseLeasesRequest>) -> RpcResult<LeaseLeasesResponse> {
        self.context.require_leader(request.metadata())?;
        self.context.node.read_barrier().await.map_err(|error| rpc_errors::from_raft(&error))?;
        let reader = self.context.node.reader();
        let check = |auth: &Auth, auth_info: &AuthInfo| match auth.check_admin(auth_info) {
            Ok(()) => Ok(()),
            // As in etcd, a user that may not read the keys of all leases gets no leases.
            Err(_) => {
                reader.leases().try_for_each(|lease| check_lease(reader, auth, auth_info, lease.id, Auth::check_read))
            }
        };
        self.context.permit_authenticated(&Caller::of(&request), check).await?;
        let leases = reader.leases().map(|lease| LeaseStatus { id: lease.id });
        Ok(Response::new(LeaseLeasesResponse { header: self.context.current_header(), leases: leases.collect() }))
    }
}
