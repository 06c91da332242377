//! The one request that gives etcd one revision.
//!
//! The store's events name each deleted key, but a request has at most 128 operations and 1.5 MiB by default. So a
//! large revision becomes the revocation of a lease, or deletes ranges, and nests its operations.

use std::collections::BTreeSet;

use bytes::Bytes;
use kelson_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use kelson_wire::pb::etcdserverpb::request_op::Request;
use kelson_wire::pb::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use kelson_wire::pb::mvccpb::KeyValue;

use super::leases;
use crate::change::Transaction;
use crate::error::Result;
use crate::source::{Source, ZERO};

/// Most operations in one list. etcd limits the sum of the lists from the outermost to the innermost transaction, so
/// three levels fit its default.
const MAX_OPERATIONS: usize = 40;
/// Fewer deletions are not worth the question whether they form a range.
const MIN_RANGE_KEYS: usize = 16;

pub enum LargeRequest {
    Txn(TxnRequest),
    Revoke(i64),
}

fn is_deletion(write: &KeyValue) -> bool {
    write.version == 0
}

pub fn is_large(transaction: &Transaction) -> bool {
    transaction.writes.len() > MAX_OPERATIONS
}

pub fn small(transaction: &Transaction) -> TxnRequest {
    guarded(transaction, transaction.writes.iter().map(operation).collect())
}

/// `etcd` must be at the revision before `transaction`.
pub async fn large(etcd: &Source, transaction: &Transaction) -> Result<LargeRequest> {
    let writes = &transaction.writes;
    if let Some(lease) = lease_of_exactly(etcd, writes).await? {
        return Ok(LargeRequest::Revoke(lease));
    }

    // etcd refuses a put inside of a deleted range.
    let puts: BTreeSet<&Bytes> = writes.iter().filter(|write| !is_deletion(write)).map(|write| &write.key).collect();
    let continues = |one: &KeyValue, next: &KeyValue| {
        let ascends = is_deletion(one) && is_deletion(next) && one.key < next.key;
        ascends && puts.range::<&Bytes, _>(&one.key..&next.key).next().is_none()
    };
    let mut runs: Vec<&[KeyValue]> = writes.chunk_by(continues).collect();
    runs.reverse();

    let mut operations = Vec::new();
    while let Some(run) = runs.pop() {
        if run.len() < MIN_RANGE_KEYS {
            operations.extend(run.iter().map(operation));
            continue;
        }
        let key = run[0].key.clone();
        let range_end = Bytes::from([&run[run.len() - 1].key[..], &[0]].concat());
        let count =
            RangeRequest { key: key.clone(), range_end: range_end.clone(), count_only: true, ..Default::default() };
        if etcd.range(count).await?.count == run.len() as i64 {
            operations.push(Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false }));
        } else {
            let (front, back) = run.split_at(run.len() / 2);
            runs.extend([back, front]);
        }
    }
    Ok(LargeRequest::Txn(guarded(transaction, operations)))
}

/// The lease whose keys `writes` deletes, if it writes no others.
async fn lease_of_exactly(etcd: &Source, writes: &[KeyValue]) -> Result<Option<i64>> {
    let Some(first) = writes.first().filter(|_| writes.iter().all(is_deletion)) else { return Ok(None) };
    let found = etcd.range(RangeRequest { key: first.key.clone(), ..RangeRequest::default() }).await?;
    let Some(lease) = found.kvs.first().map(|kv| kv.lease).filter(|lease| *lease != 0) else { return Ok(None) };
    let attached: BTreeSet<Bytes> = leases::keys(etcd, lease).await?.into_iter().collect();
    let is_equal = attached.len() == writes.len() && writes.iter().all(|write| attached.contains(&write.key));
    Ok(is_equal.then_some(lease))
}

fn operation(write: &KeyValue) -> Request {
    let key = write.key.clone();
    if is_deletion(write) {
        return Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() });
    }
    Request::RequestPut(PutRequest { key, value: write.value.clone(), lease: write.lease, ..Default::default() })
}

/// A transaction that changes nothing if it comes before its predecessor, or a second time.
fn guarded(transaction: &Transaction, operations: Vec<Request>) -> TxnRequest {
    let wrap = |request| RequestOp { request: Some(request) };
    let mut success: Vec<RequestOp> = operations.into_iter().map(wrap).collect();
    while success.len() > MAX_OPERATIONS {
        let nest = |chunk: &[RequestOp]| TxnRequest { success: chunk.to_vec(), ..TxnRequest::default() };
        success = success.chunks(MAX_OPERATIONS).map(|chunk| wrap(Request::RequestTxn(nest(chunk)))).collect();
    }
    // The read of a future revision refuses the whole transaction.
    let revision = transaction.revision;
    let predecessor = RangeRequest { key: ZERO, revision: revision - 1, count_only: true, ..RangeRequest::default() };
    success.insert(0, wrap(Request::RequestRange(predecessor)));

    let mut compare = Vec::new();
    if let Some(first) = transaction.writes.first() {
        let mut require = |target: CompareTarget, result: CompareResult, value| {
            let key = first.key.clone();
            let target_union = Some(value);
            compare.push(Compare {
                key,
                target: target.into(),
                result: result.into(),
                target_union,
                ..Default::default()
            });
        };
        require(CompareTarget::Mod, CompareResult::Less, TargetUnion::ModRevision(revision));
        match first.version {
            0 => require(CompareTarget::Version, CompareResult::Greater, TargetUnion::Version(0)),
            version => require(CompareTarget::Version, CompareResult::Equal, TargetUnion::Version(version - 1)),
        }
    }
    TxnRequest { compare, success, failure: Vec::new() }
}
