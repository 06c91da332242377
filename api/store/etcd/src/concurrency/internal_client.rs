//! Requests that the server sends to its own services on behalf of a client. The Lock and Election services consist of
//! them. They pass the same checks as requests from outside.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use kelson_engine::command::KeyRange;
use kelson_engine::{Events, WatchPoll, WatchSpec, Watcher};
use kelson_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use kelson_wire::pb::etcdserverpb::kv_server::Kv;
use kelson_wire::pb::etcdserverpb::lease_server::Lease;
use kelson_wire::pb::etcdserverpb::range_request::{SortOrder, SortTarget};
use kelson_wire::pb::etcdserverpb::request_op::Request as Op;
use kelson_wire::pb::etcdserverpb::response_op::Response as Answer;
use kelson_wire::pb::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest, PutRequest, RangeRequest, RangeResponse,
    RequestOp, TxnRequest, TxnResponse,
};
use kelson_wire::pb::mvccpb::KeyValue;
use kelson_wire::prefix::prefix_end;
use tokio::sync::SemaphorePermit;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Status};

use crate::auth::{Caller, WatchIdentity};
use crate::context::Context;
use crate::kv::KvService;
use crate::lease::LeaseService;
use crate::rpc_errors;

/// TTL in seconds of the lease that is created for requests without one.
const SESSION_TTL: i64 = 60;

/// The services that receive internal requests.
#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) context: Arc<Context>,
    kv: KvService,
    lease: LeaseService,
}

impl Services {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self { kv: KvService::new(context.clone()), lease: LeaseService::new(context.clone()), context }
    }

    /// Splits a request into a client with the caller's credentials and the message.
    pub(crate) fn client<T>(&self, request: Request<T>) -> (InternalClient, T) {
        let (metadata, extensions, message) = request.into_parts();
        (InternalClient { services: self.clone(), metadata, extensions }, message)
    }
}

/// Sends requests with the credentials of a caller.
#[derive(Clone)]
pub(crate) struct InternalClient {
    pub(crate) services: Services,
    metadata: MetadataMap,
    extensions: Extensions,
}

/// Error of an internal request. etcd's internal client keeps the text and loses the code.
fn unknown_status(status: Status) -> Status {
    Status::unknown(status.message())
}

impl InternalClient {
    fn request<T>(&self, message: T) -> Request<T> {
        Request::from_parts(self.metadata.clone(), self.extensions.clone(), message)
    }

    fn caller(&self) -> Caller {
        Caller::of(&self.request(()))
    }

    pub(crate) async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        let answer = self.services.kv.txn(self.request(request)).await;
        answer.map(tonic::Response::into_inner).map_err(unknown_status)
    }

    /// Runs a transaction to completion even if the caller is cancelled, and creates a cleanup guard from its response.
    /// If the caller is gone, the guard is dropped and undoes the transaction.
    pub(crate) async fn txn_with(
        &self,
        request: TxnRequest,
        guard: impl FnOnce(&TxnResponse) -> CleanupGuard + Send + 'static,
    ) -> Result<(TxnResponse, CleanupGuard), Status> {
        let client = self.clone();
        let made = tokio::spawn(async move {
            let answer = client.txn(request).await?;
            let guard = guard(&answer);
            Ok((answer, guard))
        });
        made.await.unwrap_or_else(|_| Err(Status::unavailable(rpc_errors::STOPPED)))
    }

    pub(crate) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        let answer = self.services.kv.range(self.request(request)).await;
        answer.map(tonic::Response::into_inner).map_err(unknown_status)
    }

    pub(crate) async fn delete(&self, key: Bytes) -> Result<DeleteRangeResponse, Status> {
        let request = DeleteRangeRequest { key, ..Default::default() };
        let answer = self.services.kv.delete_range(self.request(request)).await;
        answer.map(tonic::Response::into_inner).map_err(unknown_status)
    }

    /// Returns the lease to use: a new one if `lease` is 0, else the given one after renewing it.
    pub(crate) async fn session_lease(&self, lease: i64) -> Result<i64, Status> {
        let lease = match lease {
            0 => {
                let grant = LeaseGrantRequest { ttl: SESSION_TTL, id: 0 };
                self.services.lease.lease_grant(self.request(grant)).await.map_err(unknown_status)?.into_inner().id
            }
            given => given,
        };
        // A caller that may not renew the lease still uses it until it expires.
        if self.services.lease.check_renew(&self.caller(), lease).await.is_ok() {
            let renewed = self.services.context.node.lease_renew(lease).await;
            renewed.map_err(|error| crate::rpc_errors::from_raft(&error))?;
        }
        Ok(lease)
    }

    /// Returns the oldest key under a prefix.
    pub(crate) async fn oldest_key(&self, prefix: &Bytes) -> Result<RangeResponse, Status> {
        self.range(by_creation(prefix, SortOrder::Ascend, 0)).await
    }

    /// Waits until all keys under the prefix that were created up to revision `newest` are deleted.
    pub(crate) async fn wait_for_deletes(&self, prefix: &Bytes, newest: i64) -> Result<(), Status> {
        let mut place: Option<SemaphorePermit> = None;
        loop {
            let last = self.range(by_creation(prefix, SortOrder::Descend, newest)).await?;
            let Some(other) = last.kvs.into_iter().next() else { return Ok(()) };
            if place.is_none() {
                let free = self.services.context.waiters.try_acquire();
                place = Some(free.map_err(|_| Status::unknown(rpc_errors::TOO_MANY_REQUESTS))?);
            }
            let seen = last.header.map_or(0, |header| header.revision);
            self.watch(other.key, seen + 1, true).next().await?;
        }
    }

    /// Watches a key from a revision on, optionally only its deletion.
    pub(crate) fn watch(&self, key: Bytes, from: i64, only_deletion: bool) -> InternalWatch {
        self.changes(KeyRange { start: key, end: Bytes::new() }, from, only_deletion)
    }

    /// Watches all keys under a prefix.
    pub(crate) fn watch_prefix(&self, prefix: &Bytes, from: i64) -> InternalWatch {
        self.changes(KeyRange { start: prefix.clone(), end: prefix_end(prefix) }, from, false)
    }

    fn changes(&self, range: KeyRange, start_revision: i64, no_put: bool) -> InternalWatch {
        let spec = WatchSpec { range, start_revision, no_put, no_delete: false, prev_kv: false };
        let context = self.services.context.clone();
        let identity = context.identity(self.caller());
        InternalWatch { watcher: context.node.reader().watch(spec), identity, context }
    }
}

/// A watch inside the server, with the permissions of the caller.
pub(crate) struct InternalWatch {
    context: Arc<Context>,
    identity: WatchIdentity,
    watcher: Watcher,
}

/// Maximum number of events per poll.
const BATCH: usize = 64;

impl InternalWatch {
    /// Waits for events. Returns them with the revision up to which they are complete.
    pub(crate) async fn next(&mut self) -> Result<(Arc<Events>, i64), Status> {
        let next = poll_fn(|task| match self.watcher.poll(task, BATCH) {
            WatchPoll::Idle { .. } => Poll::Pending,
            found => Poll::Ready(found),
        });
        let found = tokio::select! {
            found = next => found,
            () = self.context.shutdown.cancelled() => return Err(Status::unavailable(rpc_errors::STOPPED)),
        };
        match found {
            WatchPoll::Events { events, revision } => {
                self.identity.check_read(&self.context, &self.watcher.spec().range)?;
                Ok((events, revision))
            }
            WatchPoll::Failed(error) => Err(Status::unknown(error.to_string())),
            WatchPoll::Compacted { .. } | WatchPoll::Idle { .. } => Err(Status::unknown(rpc_errors::COMPACTED)),
        }
    }
}

/// Key of a session under a prefix.
pub(crate) fn session_key(prefix: &Bytes, lease: i64) -> Bytes {
    // Go writes a negative number with a sign.
    let sign = if lease < 0 { "-" } else { "" };
    [&prefix[..], format!("{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
}

/// Prefix of all keys of a lock or an election.
pub(crate) fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

fn by_creation(prefix: &Bytes, order: SortOrder, newest: i64) -> RangeRequest {
    RangeRequest {
        key: prefix.clone(),
        range_end: prefix_end(prefix),
        limit: 1,
        sort_order: order.into(),
        sort_target: SortTarget::Create.into(),
        max_create_revision: newest,
        ..Default::default()
    }
}

/// Compares the create revision of a key; 0 means that the key does not exist.
pub(crate) fn created_at(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        range_end: Bytes::new(),
    }
}

pub(crate) fn put(key: &Bytes, value: Bytes, lease: i64) -> RequestOp {
    op(Op::RequestPut(PutRequest { key: key.clone(), value, lease, ..Default::default() }))
}

pub(crate) fn get(key: &Bytes) -> RequestOp {
    op(Op::RequestRange(RangeRequest { key: key.clone(), ..Default::default() }))
}

/// Reads the oldest key under a prefix.
pub(crate) fn get_oldest(prefix: &Bytes) -> RequestOp {
    op(Op::RequestRange(by_creation(prefix, SortOrder::Ascend, 0)))
}

pub(crate) fn op(request: Op) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// The first key that an operation of a transaction returned.
pub(crate) fn first_read(answer: &TxnResponse, operation: usize) -> Option<&KeyValue> {
    match answer.responses.get(operation)?.response.as_ref()? {
        Answer::ResponseRange(range) => range.kvs.first(),
        _ => None,
    }
}

/// Runs an action when it is dropped, unless it was disarmed. It removes what a cancelled request left behind.
pub(crate) struct CleanupGuard(Option<Box<dyn FnOnce() + Send>>);

impl CleanupGuard {
    /// Spawns `future` when the guard is dropped.
    pub(crate) fn new<F: Future<Output = ()> + Send + 'static>(future: F) -> Self {
        Self(Some(Box::new(move || {
            // If the runtime has ended, so has the store.
            if let Ok(runtime) = tokio::runtime::Handle::try_current() {
                runtime.spawn(future);
            }
        })))
    }

    pub(crate) fn none() -> Self {
        Self(None)
    }

    pub(crate) fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for CleanupGuard {
    fn drop(&mut self) {
        if let Some(act) = self.0.take() {
            act();
        }
    }
}

#[cfg(test)]
mod tests;
