//! Executes read-only transactions without a log entry.

use kelson_engine::Error as EngineError;
use kelson_engine::command::{
    Compare, CompareResult, CompareTarget, KeyValue, Op, OpResponse, RangeRequest, Txn, TxnResponse,
};
use kelson_raft::{Error, Node};
use kelson_wire::pb::etcdserverpb::TxnRequest;
use kelson_wire::pb::etcdserverpb::request_op::Request;

use super::read_executor::{self, ReadExecutor};

/// Maximum number of attempts if a compaction interferes.
const ATTEMPTS: usize = 4;

/// Whether both branches contain only ranges. Nested transactions are committed to the log, as in etcd.
pub(crate) fn is_read_only(request: &TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).all(|op| matches!(op.request, Some(Request::RequestRange(_))))
}

/// Whether a range of the transaction can return several keys.
pub(crate) fn returns_many(request: &TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).any(|op| match &op.request {
        Some(Request::RequestRange(range)) => !range.range_end.is_empty() && !range.count_only && range.limit != 1,
        Some(Request::RequestTxn(nested)) => returns_many(nested),
        _ => false,
    })
}

/// Whether a read-only transaction runs on the thread of its caller.
pub(super) fn is_small(txn: &Txn) -> bool {
    let is_small = |op: &Op| matches!(op, Op::Range(range) if read_executor::is_small(range));
    txn.compares.iter().all(|compare| compare.range.end.is_empty())
        && txn.success.iter().chain(&txn.failure).all(is_small)
}

/// Whether all ranges are serializable.
pub(crate) fn is_serializable(request: &TxnRequest) -> bool {
    let mut ops = request.success.iter().chain(&request.failure);
    ops.all(|op| matches!(&op.request, Some(Request::RequestRange(range)) if range.serializable))
}

/// Runs a read-only transaction at one revision. Call it after the read barrier, unless all its ranges are
/// serializable.
pub(crate) async fn run(node: &Node, reads: &ReadExecutor, txn: Txn) -> Result<(i64, TxnResponse), Error> {
    let mut attempt = 1;
    loop {
        let revision = node.reader().revision();
        match at(reads, &txn, revision).await {
            // Only a revision that this function selected can be replaced.
            Err(Error::Engine(EngineError::Compacted))
                if attempt < ATTEMPTS && node.reader().compacted_revision() > revision =>
            {
                attempt += 1;
            }
            done => return done.map(|answer| (revision, answer)),
        }
    }
}

async fn at(reads: &ReadExecutor, txn: &Txn, revision: i64) -> Result<TxnResponse, Error> {
    let mut succeeded = true;
    for compare in &txn.compares {
        if !holds(reads, compare, revision).await? {
            succeeded = false;
            break;
        }
    }
    let mut responses = Vec::new();
    for op in if succeeded { &txn.success } else { &txn.failure } {
        // The transaction contains only ranges.
        let Op::Range(range) = op else { continue };
        let mut range = range.clone();
        // In a transaction, a negative revision does not select the current one: it is below the last compaction, which
        // is -1 before the first compaction.
        if range.revision < -1 || (range.revision == -1 && reads.compacted_revision() > 0) {
            return Err(Error::Engine(EngineError::Compacted));
        }
        if range.revision <= 0 {
            range.revision = revision;
        }
        responses.push(OpResponse::Range(reads.local(range).await?.1));
    }
    Ok(TxnResponse { succeeded, responses })
}

async fn holds(reads: &ReadExecutor, compare: &Compare, revision: i64) -> Result<bool, Error> {
    let (_, answer) = reads.local(RangeRequest::whole(compare.range.clone(), revision)).await?;
    if answer.kvs.is_empty() {
        // A missing key has no value, and 0 for all other targets.
        return Ok(!matches!(compare.target, CompareTarget::Value(_)) && relates(&KeyValue::default(), compare));
    }
    Ok(answer.kvs.iter().all(|kv| relates(kv, compare)))
}

fn relates(kv: &KeyValue, compare: &Compare) -> bool {
    let order = match &compare.target {
        CompareTarget::Version(version) => kv.version.cmp(version),
        CompareTarget::CreateRevision(revision) => kv.create_revision.cmp(revision),
        CompareTarget::ModRevision(revision) => kv.mod_revision.cmp(revision),
        CompareTarget::Value(value) => kv.value.cmp(value),
        CompareTarget::Lease(lease) => kv.lease.cmp(lease),
    };
    match compare.result {
        CompareResult::Equal => order.is_eq(),
        CompareResult::Greater => order.is_gt(),
        CompareResult::Less => order.is_lt(),
        CompareResult::NotEqual => order.is_ne(),
    }
}
