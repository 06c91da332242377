//! Dispatches the calls of all services but KV, Watch and Lease.
//!
//! A generated server compiles tonic's framing once per method. Here tonic sees only bytes, so it is compiled once, at
//! the price of a copy of each response.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use kelson_wire::pb::etcdserverpb::{auth_server::Auth, cluster_server::Cluster, maintenance_server::Maintenance};
use kelson_wire::pb::health::health_server::Health;
use kelson_wire::pb::v3electionpb::election_server::Election;
use kelson_wire::pb::v3lockpb::lock_server::Lock;
use prost::Message;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::server::ServerStreamingService;
use tonic::{Request, Status};

use crate::auth::AuthService;
use crate::cluster::ClusterService;
use crate::concurrency::internal_client::Services;
use crate::context::Context;
use crate::endpoints::health::HealthService;
use crate::maintenance::MaintenanceService;
use crate::rpc_errors::{self, RpcResult};

/// Encoded responses. On the wire, that of a unary method is a stream of one.
type Messages = BoxStream<'static, Result<Vec<u8>, Status>>;
type Call<'a, T> = BoxFuture<'a, RpcResult<T>>;

pub(crate) struct ColdServices {
    cluster: ClusterService,
    maintenance: MaintenanceService,
    auth: AuthService,
    concurrency: Services,
    health: HealthService,
}

impl ColdServices {
    pub(crate) fn new(context: &Arc<Context>) -> Self {
        Self {
            cluster: ClusterService { context: context.clone() },
            maintenance: MaintenanceService { context: context.clone() },
            auth: AuthService { context: context.clone() },
            concurrency: Services::new(context.clone()),
            health: HealthService { context: context.clone() },
        }
    }

    /// No two of these services have a method of the same name.
    fn dispatch(&self, name: &str, request: Request<Bytes>) -> Result<Call<'_, Messages>, Status> {
        Ok(match name {
            "MemberAdd" => unary(self.cluster.member_add(decode(request)?)),
            "MemberRemove" => unary(self.cluster.member_remove(decode(request)?)),
            "MemberUpdate" => unary(self.cluster.member_update(decode(request)?)),
            "MemberList" => unary(self.cluster.member_list(decode(request)?)),
            "MemberPromote" => unary(self.cluster.member_promote(decode(request)?)),
            "Alarm" => unary(self.maintenance.alarm(decode(request)?)),
            "Status" => unary(self.maintenance.status(decode(request)?)),
            "Defragment" => unary(self.maintenance.defragment(decode(request)?)),
            "Hash" => unary(self.maintenance.hash(decode(request)?)),
            "HashKV" => unary(self.maintenance.hash_kv(decode(request)?)),
            "Snapshot" => streamed(self.maintenance.snapshot(decode(request)?)),
            "MoveLeader" => unary(self.maintenance.move_leader(decode(request)?)),
            "Downgrade" => unary(self.maintenance.downgrade(decode(request)?)),
            "AuthEnable" => unary(self.auth.auth_enable(decode(request)?)),
            "AuthDisable" => unary(self.auth.auth_disable(decode(request)?)),
            "AuthStatus" => unary(self.auth.auth_status(decode(request)?)),
            "Authenticate" => unary(self.auth.authenticate(decode(request)?)),
            "UserAdd" => unary(self.auth.user_add(decode(request)?)),
            "UserGet" => unary(self.auth.user_get(decode(request)?)),
            "UserList" => unary(self.auth.user_list(decode(request)?)),
            "UserDelete" => unary(self.auth.user_delete(decode(request)?)),
            "UserChangePassword" => unary(self.auth.user_change_password(decode(request)?)),
            "UserGrantRole" => unary(self.auth.user_grant_role(decode(request)?)),
            "UserRevokeRole" => unary(self.auth.user_revoke_role(decode(request)?)),
            "RoleAdd" => unary(self.auth.role_add(decode(request)?)),
            "RoleGet" => unary(self.auth.role_get(decode(request)?)),
            "RoleList" => unary(self.auth.role_list(decode(request)?)),
            "RoleDelete" => unary(self.auth.role_delete(decode(request)?)),
            "RoleGrantPermission" => unary(self.auth.role_grant_permission(decode(request)?)),
            "RoleRevokePermission" => unary(self.auth.role_revoke_permission(decode(request)?)),
            "Lock" => unary(self.concurrency.lock(decode(request)?)),
            "Unlock" => unary(self.concurrency.unlock(decode(request)?)),
            "Campaign" => unary(self.concurrency.campaign(decode(request)?)),
            "Proclaim" => unary(self.concurrency.proclaim(decode(request)?)),
            "Leader" => unary(self.concurrency.leader(decode(request)?)),
            "Observe" => streamed(self.concurrency.observe(decode(request)?)),
            "Resign" => unary(self.concurrency.resign(decode(request)?)),
            "Check" => unary(self.health.check(decode(request)?)),
            "Watch" => streamed(self.health.watch(decode(request)?)),
            _ => return Err(Status::unimplemented(format!("unknown method {name}"))),
        })
    }
}

fn decode<M: Message + Default>(request: Request<Bytes>) -> Result<Request<M>, Status> {
    let (metadata, extensions, bytes) = request.into_parts();
    let message = M::decode(bytes).map_err(|_| rpc_errors::malformed())?;
    Ok(Request::from_parts(metadata, extensions, message))
}

fn unary<M: Message + 'static>(call: Call<'_, M>) -> Call<'_, Messages> {
    let encode = |message: M| -> Messages { Box::pin(stream::iter([Ok::<_, Status>(message.encode_to_vec())])) };
    Box::pin(async move { call.await.map(|response| response.map(encode)) })
}

fn streamed<M: Message + 'static, S>(call: Call<'_, S>) -> Call<'_, Messages>
where
    S: Stream<Item = Result<M, Status>> + Send + 'static,
{
    let encode = |all: S| -> Messages { Box::pin(all.map(|next| next.map(|message| message.encode_to_vec()))) };
    Box::pin(async move { call.await.map(|response| response.map(encode)) })
}

/// One method, as tonic calls it with [`RawCodec`].
pub(crate) struct ColdMethod {
    pub(crate) services: Arc<ColdServices>,
    pub(crate) name: &'static str,
}

impl ServerStreamingService<Bytes> for ColdMethod {
    type Response = Vec<u8>;
    type ResponseStream = Messages;
    type Future = Call<'static, Messages>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let services = self.services.clone();
        let name = self.name;
        Box::pin(async move { services.dispatch(name, request)?.await })
    }
}

/// Passes encoded messages on as they are.
pub(crate) struct RawCodec;

impl Codec for RawCodec {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        RawCodec
    }

    fn decoder(&mut self) -> Self {
        RawCodec
    }
}

impl Encoder for RawCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put_slice(&message);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(message.copy_to_bytes(message.remaining())))
    }
}

#[cfg(test)]
mod tests {
    use kelson_raft::{Config, Data, Node};
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::ServerOptions;
    use crate::methods::METHODS;

    #[tokio::test]
    async fn every_method_is_dispatched_and_refuses_a_malformed_message() {
        let node = Node::open(Config::new("test", Data::Memory)).await.unwrap();
        let context = Arc::new(Context::new(node.clone(), ServerOptions::default(), CancellationToken::new()));
        let services = ColdServices::new(&context);

        for (service, name, ..) in METHODS {
            if matches!(service, "etcdserverpb.KV" | "etcdserverpb.Watch" | "etcdserverpb.Lease") {
                continue;
            }
            assert!(services.dispatch(name, Request::new(Bytes::new())).is_ok(), "{name}");
            let refusal = services.dispatch(name, Request::new(Bytes::from_static(&[0xff]))).err();
            assert_eq!(refusal.unwrap().message(), rpc_errors::malformed().message(), "{name}");
        }
        node.shutdown().await.unwrap();
    }
}
