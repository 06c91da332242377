//! The [`Store`] interface on a node in the same process, without gRPC and without copies.

mod changes;

use std::sync::Arc;

use bytes::Bytes;
use kelson_engine::Error as EngineError;
use kelson_engine::WatchSpec;
use kelson_engine::command::{
    Command, Compare, CompareResult, CompareTarget, DeleteRange, KeyRange, KeyValue, Op, OpResponse, Outcome, Put,
    RangeRequest, Txn,
};
use kelson_raft::{Error, Node};
use kelson_wire::prefix::prefix_range;
use kelson_wire::store::{Changes, Got, ListOptions, Listed, Object, Store, StoreError, Written};

use crate::kv::quota::{self, Quota};
use crate::kv::read_executor::ReadExecutor;
use crate::options::MIN_TTL;
use crate::{lease, rpc_errors};
use changes::{LocalWatch, ProgressRequests};

/// Maximum number of concurrent large lists.
const LARGE_LISTS: usize = 8;

/// A node as a [`Store`]. Clones share it.
#[derive(Clone)]
pub struct LocalStore {
    shared: Arc<Shared>,
    quota: Quota,
}

struct Shared {
    node: Node,
    reads: ReadExecutor,
    progress_requests: Arc<ProgressRequests>,
    max_request_bytes: usize,
}

impl LocalStore {
    /// `max_request_bytes`: maximum size of a key and its value (1.5 MiB in etcd). The quota is etcd's default of 2
    /// GiB.
    pub fn new(node: Node, max_request_bytes: usize) -> Self {
        let reads = ReadExecutor::new(node.clone(), LARGE_LISTS);
        let shared = Arc::new(Shared { node, reads, progress_requests: Arc::default(), max_request_bytes });
        Self { shared, quota: Quota::new(0) }
    }

    /// Changes the quota, see [`ServerOptions::quota_bytes`](crate::ServerOptions::quota_bytes).
    #[must_use]
    pub fn with_quota(self, bytes: i64) -> Self {
        Self { quota: Quota::new(bytes), ..self }
    }

    /// Refuses a write of `cost` bytes if it exceeds the quota, as the etcd API does.
    async fn check_quota(&self, cost: usize) -> Result<(), StoreError> {
        self.quota.require_room(&self.shared.node, cost).await.map_err(|error| self.refused(error))
    }

    async fn read(&self, request: RangeRequest) -> Result<(i64, kelson_engine::command::RangeResponse), StoreError> {
        self.shared.reads.linearizable(request).await.map_err(|error| self.refused(error))
    }

    /// Code in this process needs no credentials and has all permissions.
    async fn propose(&self, command: Command) -> Result<Outcome, Error> {
        let node = &self.shared.node;
        node.propose(node.reader().by_system(command)).await
    }

    /// Executes `write` if the key's modification revision is `expected`; otherwise reads the key.
    async fn guarded(&self, key: Bytes, expected: i64, write: Op) -> Result<Written, StoreError> {
        required(&key)?;
        let range = KeyRange { start: key, end: Bytes::new() };
        let target = CompareTarget::ModRevision(expected);
        let guard = Compare { range: range.clone(), result: CompareResult::Equal, target };
        let txn = Txn { compares: vec![guard], success: vec![write], failure: vec![Op::Range(newest(range))] };
        let failed = |error: Error| match error {
            Error::TooManyRequests => self.refused(error),
            _ => self.refused(error).of_sent_write(),
        };
        match self.propose(Command::Txn(txn)).await.map_err(failed)? {
            Outcome::Txn { revision, response } if response.succeeded => Ok(Written::Done { revision }),
            Outcome::Txn { revision, response } => {
                let current = match response.responses.into_iter().next() {
                    Some(OpResponse::Range(answer)) => answer.kvs.into_iter().next().map(object),
                    _ => None,
                };
                Ok(Written::Conflict { revision, current })
            }
            other => Err(StoreError::Unavailable(format!("a transaction was answered with {other:?}"))),
        }
    }

    async fn open_watch(&self, prefix: &Bytes, start_revision: i64, prev_kv: bool) -> Result<Changes, StoreError> {
        // A watch from now on starts after all acknowledged writes.
        self.shared.node.read_barrier().await.map_err(|error| self.refused(error))?;
        let (start, end) = prefix_range(prefix);
        let range = KeyRange { start, end };
        let spec = WatchSpec { range, start_revision, no_put: false, no_delete: false, prev_kv };
        let watcher = self.shared.node.reader().watch(spec);
        Ok(Box::pin(LocalWatch::new(watcher, self.shared.node.clone(), self.shared.progress_requests.clone())))
    }

    fn refused(&self, error: Error) -> StoreError {
        match error {
            Error::Engine(EngineError::Compacted) => {
                StoreError::Compacted { compacted: self.shared.node.reader().compacted_revision() }
            }
            Error::Engine(EngineError::FutureRevision) => StoreError::Future,
            Error::Engine(EngineError::NoSpace) => StoreError::NoSpace,
            Error::Engine(EngineError::Storage(_)) => StoreError::Unavailable(error.to_string()),
            Error::Engine(refusal) => StoreError::Rejected(refusal.to_string()),
            other => StoreError::Unavailable(other.to_string()),
        }
    }
}

#[async_trait::async_trait]
impl Store for LocalStore {
    async fn get(&self, key: Bytes) -> Result<Got, StoreError> {
        required(&key)?;
        let (revision, answer) = self.read(newest(KeyRange { start: key, end: Bytes::new() })).await?;
        Ok(Got { revision, object: answer.kvs.into_iter().next().map(object) })
    }

    async fn list(&self, prefix: Bytes, options: ListOptions) -> Result<Listed, StoreError> {
        let (mut start, end) = prefix_range(&prefix);
        if let Some(key) = options.start_key.filter(|key| *key > start) {
            start = key;
        }
        let limit = i64::try_from(options.limit).unwrap_or(i64::MAX);
        let request = RangeRequest { limit, revision: options.revision, ..newest(KeyRange { start, end }) };
        let (revision, answer) = self.read(request).await?;
        let objects = answer.kvs.into_iter().map(object).collect();
        Ok(Listed { revision, objects, more: answer.more, count: answer.count })
    }

    async fn count(&self, prefix: Bytes) -> Result<(i64, i64), StoreError> {
        let (start, end) = prefix_range(&prefix);
        let (revision, answer) =
            self.read(RangeRequest { count_only: true, ..newest(KeyRange { start, end }) }).await?;
        Ok((answer.count, revision))
    }

    async fn put(&self, key: Bytes, value: Bytes, expected: i64, lease: i64) -> Result<Written, StoreError> {
        if key.len() + value.len() > self.shared.max_request_bytes {
            return Err(StoreError::Rejected(rpc_errors::TOO_LARGE.into()));
        }
        self.check_quota(quota::entry(&key, &value)).await?;
        let put = Put { key: key.clone(), value, lease, ..Put::default() };
        self.guarded(key, expected, Op::Put(put)).await
    }

    async fn delete(&self, key: Bytes, expected: i64) -> Result<Written, StoreError> {
        let range = KeyRange { start: key.clone(), end: Bytes::new() };
        self.guarded(key, expected, Op::DeleteRange(DeleteRange { range, prev_kv: false })).await
    }

    async fn watch(&self, prefix: Bytes, start_revision: i64) -> Result<Changes, StoreError> {
        self.open_watch(&prefix, start_revision, true).await
    }

    async fn watch_values(&self, prefix: Bytes, start_revision: i64) -> Result<Changes, StoreError> {
        self.open_watch(&prefix, start_revision, false).await
    }

    async fn request_progress(&self) -> Result<(), StoreError> {
        self.shared.progress_requests.request();
        Ok(())
    }

    async fn compact(&self, revision: i64) -> Result<(), StoreError> {
        self.shared.node.propose(Command::Compact { revision }).await.map_err(|error| self.refused(error))?;
        Ok(())
    }

    async fn grant_lease(&self, ttl: i64) -> Result<i64, StoreError> {
        self.check_quota(quota::LEASE).await?;
        let granted = lease::grant(&self.shared.node, 0, ttl, MIN_TTL).await.map_err(|error| self.refused(error))?;
        Ok(granted.id)
    }
}

fn required(key: &Bytes) -> Result<(), StoreError> {
    if key.is_empty() { Err(StoreError::Rejected(rpc_errors::EMPTY_KEY.into())) } else { Ok(()) }
}

fn newest(range: KeyRange) -> RangeRequest {
    RangeRequest::whole(range, 0)
}

fn object(kv: KeyValue) -> Object {
    let KeyValue { key, value, mod_revision, create_revision, lease, .. } = kv;
    Object { key, value, mod_revision, create_revision, lease }
}
