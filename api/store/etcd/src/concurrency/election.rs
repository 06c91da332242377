//! The Election service. Each candidate has a key that is named after its lease. The oldest key belongs to the leader,
//! and its value is what the leader proclaims.

use std::collections::VecDeque;
use std::pin::Pin;

use bytes::Bytes;
use futures_util::{Stream, stream};
use kelson_engine::EventKind;
use kelson_wire::pb::etcdserverpb::request_op::Request as Op;
use kelson_wire::pb::etcdserverpb::{DeleteRangeRequest, RequestOp, ResponseHeader, TxnRequest, TxnResponse};
use kelson_wire::pb::mvccpb::KeyValue;
use kelson_wire::pb::v3electionpb::election_server::Election;
use kelson_wire::pb::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest, ProclaimResponse,
    ResignRequest, ResignResponse,
};
use tonic::{Request, Response, Status};

use super::internal_client::{self, CleanupGuard, InternalClient, InternalWatch, Services};
use crate::kv::convert;
use crate::rpc_errors::RpcResult;

const NO_LEADER: &str = "election: no leader";
const NOT_LEADER: &str = "election: not leader";
const MISSING_LEADER: &str = "\"leader\" field must be provided";

/// Create revision of the candidate's key.
fn candidate_revision(entered: &TxnResponse) -> i64 {
    if entered.succeeded {
        entered.header.map_or(0, |header| header.revision)
    } else {
        internal_client::first_read(entered, 0).map_or(0, |own| own.create_revision)
    }
}

async fn campaign(client: &InternalClient, request: CampaignRequest) -> Result<CampaignResponse, Status> {
    let lease = client.session_lease(request.lease).await?;
    let prefix = internal_client::prefix(&request.name);
    let key = internal_client::session_key(&prefix, lease);
    let enter = TxnRequest {
        compare: vec![internal_client::created_at(&key, 0)],
        success: vec![internal_client::put(&key, request.value.clone(), lease)],
        failure: vec![internal_client::get(&key)],
    };
    let candidate = LeaderKey { name: request.name, key, rev: 0, lease };
    let withdraw = {
        let client = client.clone();
        let candidate = candidate.clone();
        async move |rev| {
            if let Err(status) = resign(&client, LeaderKey { rev, ..candidate }).await {
                tracing::debug!("a candidacy stays until its lease ends: {status}");
            }
        }
    };
    let (entered, withdraw) =
        client.txn_with(enter, |entered| CleanupGuard::new(withdraw(candidate_revision(entered)))).await?;
    let leader = LeaderKey { rev: candidate_revision(&entered), ..candidate };
    if !entered.succeeded {
        // The candidate already has a key; its value is replaced.
        let own = internal_client::first_read(&entered, 0).cloned().unwrap_or_default();
        if own.value != request.value
            && let Err(status) = proclaim(client, leader.clone(), request.value).await
        {
            withdraw.disarm();
            let _ = resign(client, leader).await;
            return Err(status);
        }
    }
    let elected = client.wait_for_deletes(&prefix, leader.rev - 1).await;
    // After an error the candidate keeps its key, as in etcd, because its session may recover. A cancelled call removes
    // the key.
    withdraw.disarm();
    elected?;
    Ok(CampaignResponse { header: entered.header, leader: Some(leader) })
}

async fn proclaim(client: &InternalClient, leader: LeaderKey, value: Bytes) -> Result<Option<ResponseHeader>, Status> {
    let proclaimed = client.txn(if_leader(&leader, internal_client::put(&leader.key, value, leader.lease))).await?;
    if proclaimed.succeeded { Ok(proclaimed.header) } else { Err(Status::unknown(NOT_LEADER)) }
}

async fn resign(client: &InternalClient, leader: LeaderKey) -> Result<Option<ResponseHeader>, Status> {
    let delete = DeleteRangeRequest { key: leader.key.clone(), ..Default::default() };
    let resigned = client.txn(if_leader(&leader, internal_client::op(Op::RequestDeleteRange(delete)))).await?;
    Ok(resigned.header)
}

/// Performs `write` only if the candidacy still exists.
fn if_leader(leader: &LeaderKey, write: RequestOp) -> TxnRequest {
    let compare = vec![internal_client::created_at(&leader.key, leader.rev)];
    TxnRequest { compare, success: vec![write], failure: Vec::new() }
}

/// Stream of the values that leaders proclaim.
struct Observation {
    client: InternalClient,
    prefix: Bytes,
    /// Watch on the leader's key after the last returned revision; `None` while there is no known leader.
    leader: Option<InternalWatch>,
    /// Values that were received but not returned yet: at most one batch of events.
    pending: VecDeque<LeaderResponse>,
}

impl Observation {
    /// Returns the next value. An error ends the stream without a status, as in etcd.
    async fn next(&mut self) -> Result<LeaderResponse, Status> {
        loop {
            if let Some(pending) = self.pending.pop_front() {
                return Ok(pending);
            }
            let Some(leader) = &mut self.leader else {
                let found = self.find().await?;
                let (key, from) = match (&found.kv, &found.header) {
                    (Some(kv), Some(header)) => (kv.key.clone(), header.revision + 1),
                    _ => return Ok(found),
                };
                self.leader = Some(self.client.watch(key, from, false));
                return Ok(found);
            };
            let (events, revision) = leader.next().await?;
            let header = self.client.services.context.header(revision);
            for event in events.iter() {
                if event.kind == EventKind::Delete {
                    self.leader = None;
                    break;
                }
                self.pending.push_back(LeaderResponse { header, kv: Some(convert::key_value(event.kv.clone())) });
            }
        }
    }

    /// Returns the current leader, or waits for the first candidate.
    async fn find(&self) -> Result<LeaderResponse, Status> {
        let now = self.client.oldest_key(&self.prefix).await?;
        let revision = now.header.map_or(0, |header| header.revision);
        if let Some(kv) = now.kvs.into_iter().next() {
            return Ok(LeaderResponse { header: now.header, kv: Some(kv) });
        }
        let mut candidates = self.client.watch_prefix(&self.prefix, revision + 1);
        loop {
            let (events, _) = candidates.next().await?;
            if let Some(event) = events.iter().find(|event| event.kind == EventKind::Put) {
                let kv: KeyValue = convert::key_value(event.kv.clone());
                let header = self.client.services.context.header(kv.mod_revision);
                return Ok(LeaderResponse { header, kv: Some(kv) });
            }
        }
    }
}

fn given(leader: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    leader.ok_or_else(|| Status::unknown(MISSING_LEADER))
}

#[tonic::async_trait]
impl Election for Services {
    async fn campaign(&self, request: Request<CampaignRequest>) -> RpcResult<CampaignResponse> {
        let (client, request) = self.client(request);
        campaign(&client, request).await.map(Response::new)
    }

    async fn proclaim(&self, request: Request<ProclaimRequest>) -> RpcResult<ProclaimResponse> {
        let (client, request) = self.client(request);
        let leader = given(request.leader)?;
        let leader = LeaderKey { lease: client.session_lease(leader.lease).await?, ..leader };
        let header = proclaim(&client, leader, request.value).await?;
        Ok(Response::new(ProclaimResponse { header }))
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> RpcResult<LeaderResponse> {
        let (client, request) = self.client(request);
        let found = client.oldest_key(&internal_client::prefix(&request.name)).await?;
        let Some(kv) = found.kvs.into_iter().next() else { return Err(Status::unknown(NO_LEADER)) };
        Ok(Response::new(LeaderResponse { header: found.header, kv: Some(kv) }))
    }

    type ObserveStream = Pin<Box<dyn Stream<Item = Result<LeaderResponse, Status>> + Send>>;

    async fn observe(&self, request: Request<LeaderRequest>) -> RpcResult<Self::ObserveStream> {
        let (client, request) = self.client(request);
        let prefix = internal_client::prefix(&request.name);
        let observation = Observation { client, prefix, leader: None, pending: VecDeque::new() };
        let responses = stream::unfold(observation, |mut observation| async move {
            observation.next().await.ok().map(|response| (Ok(response), observation))
        });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn resign(&self, request: Request<ResignRequest>) -> RpcResult<ResignResponse> {
        let (client, request) = self.client(request);
        let leader = given(request.leader)?;
        let leader = LeaderKey { lease: client.session_lease(leader.lease).await?, ..leader };
        let header = resign(&client, leader).await?;
        Ok(Response::new(ResignResponse { header }))
    }
}
