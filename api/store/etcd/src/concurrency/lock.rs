//! The Lock service. Each waiting client has a key that is named after its lease. The oldest key holds the lock.

use bytes::Bytes;
use kelson_wire::pb::etcdserverpb::{RangeRequest, TxnRequest, TxnResponse};
use kelson_wire::pb::v3lockpb::lock_server::Lock;
use kelson_wire::pb::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::{Request, Response, Status};

use super::internal_client::{self, CleanupGuard, InternalClient, Services};
use crate::rpc_errors::RpcResult;

/// The key of a waiting client was deleted because its lease expired.
const EXPIRED: &str = "mutex: session is expired";

/// Returns the create revision of the client's key, and whether it is the oldest key, which holds the lock.
fn queue_position(taken: &TxnResponse) -> (i64, bool) {
    let now = taken.header.map_or(0, |header| header.revision);
    let place =
        if taken.succeeded { now } else { internal_client::first_read(taken, 0).map_or(0, |own| own.create_revision) };
    (place, internal_client::first_read(taken, 1).is_none_or(|holder| holder.create_revision == place))
}

async fn lock(client: &InternalClient, request: LockRequest) -> Result<LockResponse, Status> {
    let lease = client.session_lease(request.lease).await?;
    let prefix = internal_client::prefix(&request.name);
    let key = internal_client::session_key(&prefix, lease);
    // One transaction creates the key and reads the holder.
    let queue = TxnRequest {
        compare: vec![internal_client::created_at(&key, 0)],
        success: vec![internal_client::put(&key, Bytes::new(), lease), internal_client::get_oldest(&prefix)],
        failure: vec![internal_client::get(&key), internal_client::get_oldest(&prefix)],
    };
    let leave = {
        let client = client.clone();
        let key = key.clone();
        async move {
            if let Err(status) = client.delete(key).await {
                tracing::debug!("a place in a lock's queue stays until its lease ends: {status}");
            }
        }
    };
    let (taken, leave) = client
        .txn_with(queue, |taken| {
            // A client that already holds the lock keeps it when a second call is cancelled.
            let had = !taken.succeeded && queue_position(taken).1;
            if had { CleanupGuard::none() } else { CleanupGuard::new(leave) }
        })
        .await?;
    let (place, first) = queue_position(&taken);
    if first {
        leave.disarm();
        return Ok(LockResponse { header: taken.header, key });
    }
    client.wait_for_deletes(&prefix, place - 1).await?;
    let own = client.range(RangeRequest { key: key.clone(), ..Default::default() }).await?;
    leave.disarm();
    if own.kvs.is_empty() {
        return Err(Status::unknown(EXPIRED));
    }
    Ok(LockResponse { header: own.header, key })
}

#[tonic::async_trait]
impl Lock for Services {
    async fn lock(&self, request: Request<LockRequest>) -> RpcResult<LockResponse> {
        let (client, request) = self.client(request);
        lock(&client, request).await.map(Response::new)
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> RpcResult<UnlockResponse> {
        let (client, request) = self.client(request);
        let deleted = client.delete(request.key).await?;
        Ok(Response::new(UnlockResponse { header: deleted.header }))
    }
}
