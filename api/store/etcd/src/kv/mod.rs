//! The KV service of etcd.

pub(crate) mod convert;
mod operation_metrics;
pub(crate) mod quota;
pub(crate) mod range_entry;
mod range_stream;
pub(crate) mod read_executor;
mod read_txn;
mod reclaim;
pub(crate) mod reserved;
pub(crate) mod streamed_range;
pub(crate) mod validate;

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use kelson_engine::command::{Command, Outcome};
use kelson_raft::{Error, Inbox};
use kelson_wire::pb::etcdserverpb::kv_server::Kv;
use kelson_wire::pb::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use prost::Message;
use tonic::body::Body;
use tonic::{Request, Response, Status};

use crate::auth::Caller;
use crate::context::Context;
use crate::grpc::backlog::{Admission, ReadGate};
use crate::grpc::encoded_body::EncodedBody;
use crate::rpc_errors::{self, RpcResult, mismatch};
use read_executor::RangeRead;
use reserved::{LARGE_WITHOUT_GATE, Reserved};
use streamed_range::{RangeResult, StreamedRange};

/// A write that was submitted, with what its response and metrics need.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SubmittedWrite {
    /// `bytes`: size of key and value.
    Put {
        bytes: usize,
    },
    DeleteRange,
    /// `bytes`: size of the keys and values that each branch puts, first of the success branch.
    Txn {
        bytes: [usize; 2],
    },
}

impl SubmittedWrite {
    /// Bytes of keys and values that were put, where a transaction ran its success branch or not.
    fn put_bytes(self, succeeded: bool) -> usize {
        match self {
            SubmittedWrite::Put { bytes } => bytes,
            SubmittedWrite::DeleteRange => 0,
            SubmittedWrite::Txn { bytes: [success, _] } if succeeded => success,
            SubmittedWrite::Txn { bytes: [_, failure] } => failure,
        }
    }
}

type PreparedWrite = (Command, SubmittedWrite);

/// `Break` with the submitted write or the error of the call; `Continue` with the message where the write has to wait.
type Submission = ControlFlow<Result<SubmittedWrite, Status>, Bytes>;

#[derive(Clone)]
pub(crate) struct KvService {
    context: Arc<Context>,
}

impl KvService {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self { context }
    }

    /// Waits until all acknowledged writes can be read, unless the read is serializable.
    async fn barrier(&self, serializable: bool) -> Result<(), Status> {
        if serializable {
            return Ok(());
        }
        self.context.reads.barrier().await.map_err(|error| rpc_errors::from_raft(&error))
    }

    /// Reads a range without waiting, which is possible for most requests: a single key or a count, on a single-member
    /// leader. Returns the request if it has to wait.
    pub(crate) fn range_now(
        &self,
        caller: &Caller,
        request: RangeRequest,
    ) -> ControlFlow<Result<RangeResponse, Status>, RangeRequest> {
        let node = &self.context.node;
        if !(request.serializable || node.read_is_free()) || self.context.is_token_ahead(caller) {
            return ControlFlow::Continue(request);
        }
        if let Err(status) = validate::range(&request) {
            return ControlFlow::Break(Err(status));
        }
        // The size of a range is unknown before it is read. A single value is limited by the maximum request size.
        if !request.range_end.is_empty() && !request.count_only {
            return ControlFlow::Continue(request);
        }
        let answer = convert::range(request).and_then(|read| {
            let permission = self.context.permit_now(caller, |auth, user| auth.check_read(user, &read.range))?;
            let (revision, answer) =
                self.context.reads.read_small(&read).map_err(|error| rpc_errors::from_raft(&error))?;
            self.context.check_unchanged(permission)?;
            self.context.metrics.counters().ranges.fetch_add(1, Relaxed);
            Ok(convert::range_response(self.context.header(revision), answer))
        });
        ControlFlow::Break(answer)
    }

    /// Waits until the connection has room for the response of a read. A small read completes within the current poll,
    /// so it passes an open gate at once.
    async fn admit<'a>(&'a self, gate: Option<&'a ReadGate>, is_small: bool) -> Admission<'a> {
        // Boxed, so that the futures of small reads stay small.
        match gate {
            Some(gate) if !is_small => Box::pin(gate.admit_large_read(&self.context.backlogs)).await,
            Some(gate) if gate.is_closed() => Box::pin(gate.admit()).await,
            _ => Admission::default(),
        }
    }

    /// `gate`: that of the connection, if it executes the call itself.
    pub(crate) async fn do_range(
        &self,
        caller: &Caller,
        request: RangeRequest,
        gate: Option<&ReadGate>,
    ) -> Result<RangeResult, Status> {
        validate::range(&request)?;
        self.barrier(request.serializable).await?;
        let read = convert::range(request)?;
        let permission = self.context.permit_read(caller, &read.range).await?;
        let Context { reads, send_budget, metrics, .. } = &*self.context;
        let mut admission = self.admit(gate, read_executor::is_small(&read)).await;
        let found = reads.list_or_read(read, streamed_range::LARGE, range_entry::length).await;
        admission.end_read();
        let found = found.map_err(|error| rpc_errors::from_raft(&error))?;
        self.context.check_unchanged(permission)?;
        metrics.counters().ranges.fetch_add(1, Relaxed);
        match found {
            RangeRead::Complete(revision, answer) => {
                let answer = convert::range_response(self.context.header(revision), answer);
                StreamedRange::of(answer, send_budget).await
            }
            RangeRead::Listed(listing) => {
                let header = self.context.header(listing.revision);
                let (large, read) = StreamedRange::read(listing, header, send_budget).await?;
                reads.spawn_large(read).await.map_err(|error| rpc_errors::from_raft(&error))?;
                Ok(RangeResult::Streamed(large))
            }
        }
    }

    /// Checks a put and converts it to a command. `length`: bytes of its encoded message.
    fn prepare_put(&self, request: PutRequest, length: usize) -> Result<PreparedWrite, Status> {
        validate::put(&request)?;
        self.check_size(&request, length)?;
        let bytes = request.key.len() + request.value.len();
        Ok((Command::Put(convert::put(request)), SubmittedWrite::Put { bytes }))
    }

    /// [`KvService::prepare_put`] for a deletion.
    fn prepare_delete(&self, request: DeleteRangeRequest, length: usize) -> Result<PreparedWrite, Status> {
        validate::delete(&request)?;
        self.check_size(&request, length)?;
        Ok((Command::DeleteRange(convert::delete(request)), SubmittedWrite::DeleteRange))
    }

    /// [`KvService::prepare_put`] for a transaction that passed [`KvService::is_read_only`] and writes.
    fn prepare_txn(&self, request: TxnRequest, length: usize) -> Result<PreparedWrite, Status> {
        self.check_size(&request, length)?;
        let bytes = [operation_metrics::put_bytes(&request.success), operation_metrics::put_bytes(&request.failure)];
        Ok((Command::Txn(convert::txn(request)?), SubmittedWrite::Txn { bytes }))
    }

    /// Validates a transaction and returns whether it only reads: it needs no log entry then.
    fn is_read_only(&self, request: &TxnRequest) -> Result<bool, Status> {
        validate::txn(request, self.context.options.max_txn_ops)?;
        Ok(read_txn::is_read_only(request))
    }

    /// [`validate::size`] for a message of `length` bytes. Encoding it again never makes it longer, so most messages
    /// need no second calculation.
    fn check_size(&self, request: &impl Message, length: usize) -> Result<(), Status> {
        let most = self.context.options.max_request_bytes;
        if length + validate::MAX_ENVELOPE_BYTES <= most { Ok(()) } else { validate::size(request, most) }
    }

    /// Submits a put without waiting. Its result arrives in `inbox` under the number of the `stream`.
    ///
    /// Returns the message where the put has to wait: this member does not know the token yet, or the quota is
    /// reached.
    pub(crate) fn submit_put(&self, caller: &Caller, message: Bytes, inbox: &Arc<Inbox>, stream: u32) -> Submission {
        let prepare = |request, length| self.prepare_put(request, length).map(Some);
        self.submit(caller, message, quota::put, prepare, inbox, stream)
    }

    /// [`KvService::submit_put`] for a deletion.
    pub(crate) fn submit_delete(&self, caller: &Caller, message: Bytes, inbox: &Arc<Inbox>, stream: u32) -> Submission {
        let prepare = |request, length| self.prepare_delete(request, length).map(Some);
        self.submit(caller, message, |_| 0, prepare, inbox, stream)
    }

    /// [`KvService::submit_put`] for a transaction. One that only reads or returns many keys comes back, too.
    pub(crate) fn submit_txn(&self, caller: &Caller, message: Bytes, inbox: &Arc<Inbox>, stream: u32) -> Submission {
        let prepare =
            |request: TxnRequest, length| match self.is_read_only(&request)? || read_txn::returns_many(&request) {
                true => Ok(None),
                false => self.prepare_txn(request, length).map(Some),
            };
        self.submit(caller, message, quota::txn, prepare, inbox, stream)
    }

    fn submit<R: Message + Default>(
        &self,
        caller: &Caller,
        message: Bytes,
        cost: impl FnOnce(&R) -> usize,
        prepare: impl FnOnce(R, usize) -> Result<Option<PreparedWrite>, Status>,
        inbox: &Arc<Inbox>,
        stream: u32,
    ) -> Submission {
        let node = &self.context.node;
        if self.context.is_token_ahead(caller) {
            return ControlFlow::Continue(message);
        }
        let Ok(request) = R::decode(message.clone()) else { return ControlFlow::Break(Err(rpc_errors::malformed())) };
        if !self.context.quota.admits(node, cost(&request)) {
            return ControlFlow::Continue(message);
        }
        match prepare(request, message.len()) {
            Ok(None) => ControlFlow::Continue(message),
            Err(status) => ControlFlow::Break(Err(status)),
            Ok(Some((command, write))) => {
                let submitted = self.context.on_behalf_of(caller, command).and_then(|command| {
                    node.submit(command, inbox, u64::from(stream)).map_err(|error| self.proposal_error(&error))
                });
                ControlFlow::Break(submitted.map(|()| write))
            }
        }
    }

    /// The status of a call whose command was lost because the node stopped.
    pub(crate) async fn node_error(&self) -> Status {
        self.proposal_error(&self.context.node.end().await)
    }

    /// The status of a call whose command was not committed.
    pub(crate) fn proposal_error(&self, error: &Error) -> Status {
        self.context.refused(error)
    }

    pub(crate) async fn do_put(&self, caller: &Caller, request: PutRequest) -> Result<PutResponse, Status> {
        self.context.quota.check(&self.context.node, quota::put(&request)).await?;
        let length = request.encoded_len();
        let (command, write) = self.prepare_put(request, length)?;
        self.put_response(self.context.propose_as(caller, command).await?, write.put_bytes(true))
    }

    /// The response to a put of `bytes` bytes of key and value.
    pub(crate) fn put_response(&self, outcome: Outcome, bytes: usize) -> Result<PutResponse, Status> {
        let Outcome::Put { revision, prev_kv } = outcome else { return Err(mismatch(&outcome)) };
        let counters = self.context.metrics.counters();
        counters.puts.fetch_add(1, Relaxed);
        counters.put_bytes.fetch_add(bytes as u64, Relaxed);
        Ok(PutResponse { header: self.context.header(revision), prev_kv: prev_kv.map(convert::key_value) })
    }

    pub(crate) async fn do_delete(
        &self,
        caller: &Caller,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Status> {
        let length = request.encoded_len();
        let (command, _) = self.prepare_delete(request, length)?;
        self.delete_response(self.context.propose_as(caller, command).await?)
    }

    pub(crate) fn delete_response(&self, outcome: Outcome) -> Result<DeleteRangeResponse, Status> {
        let Outcome::DeleteRange { revision, deleted, prev_kvs } = outcome else { return Err(mismatch(&outcome)) };
        self.context.metrics.counters().deletes.fetch_add(1, Relaxed);
        let prev_kvs = convert::key_values(prev_kvs);
        Ok(DeleteRangeResponse { header: self.context.header(revision), deleted, prev_kvs })
    }

    /// `gate`: as for [`KvService::do_range`].
    pub(crate) async fn do_txn(
        &self,
        caller: &Caller,
        request: TxnRequest,
        gate: Option<&ReadGate>,
    ) -> Result<Reserved<TxnResponse>, Status> {
        self.context.quota.check(&self.context.node, quota::txn(&request)).await?;
        let large = if gate.is_some() { streamed_range::LARGE } else { LARGE_WITHOUT_GATE };
        if self.is_read_only(&request)? {
            let (answer, _admission) = self.read_txn(caller, request, gate).await?;
            return Reserved::for_read(answer, large, &self.context.send_budget).await;
        }

        let _admission = match gate {
            Some(gate) if read_txn::returns_many(&request) => Box::pin(gate.admit()).await,
            _ => Admission::default(),
        };
        let length = request.encoded_len();
        let (command, write) = self.prepare_txn(request, length)?;
        let answer = self.committed_txn_response(self.context.propose_as(caller, command).await?, write)?;
        Reserved::for_write(answer, large, &self.context.send_budget).await
    }

    /// Runs a transaction that only reads, without a log entry.
    async fn read_txn<'a>(
        &'a self,
        caller: &Caller,
        request: TxnRequest,
        gate: Option<&'a ReadGate>,
    ) -> Result<(TxnResponse, Admission<'a>), Status> {
        self.barrier(read_txn::is_serializable(&request)).await?;
        let txn = convert::txn(request)?;
        let context = &self.context;
        let check = |auth: &_, user: &_| context.node.reader().check_txn(auth, user, &txn);
        let permission = context.permit(caller, check).await?;

        let mut admission = self.admit(gate, read_txn::is_small(&txn)).await;
        let run = read_txn::run(&context.node, &context.reads, txn).await;
        admission.end_read();

        let (revision, answer) = run.map_err(|error| rpc_errors::from_raft(&error))?;
        context.check_unchanged(permission)?;
        Ok((self.txn_response(revision, answer), admission))
    }

    /// The response to a transaction that was committed.
    pub(crate) fn committed_txn_response(
        &self,
        outcome: Outcome,
        write: SubmittedWrite,
    ) -> Result<TxnResponse, Status> {
        let Outcome::Txn { revision, response } = outcome else { return Err(mismatch(&outcome)) };
        let bytes = write.put_bytes(response.succeeded);
        self.context.metrics.counters().put_bytes.fetch_add(bytes as u64, Relaxed);
        Ok(self.txn_response(revision, response))
    }

    fn txn_response(&self, revision: i64, answer: kelson_engine::command::TxnResponse) -> TxnResponse {
        operation_metrics::operations(&answer.responses, self.context.metrics.counters());
        TxnResponse {
            header: self.context.header(revision),
            succeeded: answer.succeeded,
            responses: convert::op_responses(answer.responses, revision),
        }
    }

    pub(crate) async fn do_compact(
        &self,
        caller: &Caller,
        request: CompactionRequest,
    ) -> Result<CompactionResponse, Status> {
        self.context.require_admin(caller).await?;
        match self.context.propose_as(caller, Command::Compact { revision: request.revision }).await? {
            Outcome::Compact { revision } => {
                // The history is already invisible to readers; its space is freed later.
                if request.physical {
                    self.context.node.compaction_done().await.map_err(|error| rpc_errors::from_raft(&error))?;
                }
                Ok(CompactionResponse { header: self.context.header(revision) })
            }
            other => Err(mismatch(&other)),
        }
    }
}

#[tonic::async_trait]
impl Kv for KvService {
    async fn range(&self, request: Request<RangeRequest>) -> RpcResult<RangeResponse> {
        self.context.require_leader(request.metadata())?;
        match self.do_range(&Caller::of(&request), request.into_inner(), None).await? {
            RangeResult::Small(answer) => {
                let reserved = Reserved::for_read(answer, LARGE_WITHOUT_GATE, &self.context.send_budget).await;
                reserved.map(Reserved::into_response)
            }
            RangeResult::Streamed(large) => {
                let mut response = Response::new(RangeResponse::default());
                large.permit().map(|permit| response.extensions_mut().insert(permit.clone()));
                EncodedBody::attach(&mut response, Body::new(large));
                Ok(response)
            }
        }
    }

    type RangeStreamStream = range_stream::Chunks;

    async fn range_stream(&self, request: Request<RangeRequest>) -> RpcResult<Self::RangeStreamStream> {
        self.context.require_leader(request.metadata())?;
        let caller = Caller::of(&request);
        let request = request.into_inner();
        validate::range_stream(&request)?;
        self.barrier(request.serializable).await?;
        let read = convert::range(request)?;
        let permission = self.context.permit_read(&caller, &read.range).await?;
        let permit = self.context.send_budget.empty_permit();
        let mut response = Response::new(range_stream::chunks(self.context.clone(), read, permission, permit.clone()));
        response.extensions_mut().insert(permit);
        Ok(response)
    }

    async fn put(&self, request: Request<PutRequest>) -> RpcResult<PutResponse> {
        self.context.require_leader(request.metadata())?;
        self.do_put(&Caller::of(&request), request.into_inner()).await.map(Response::new)
    }

    async fn delete_range(&self, request: Request<DeleteRangeRequest>) -> RpcResult<DeleteRangeResponse> {
        self.context.require_leader(request.metadata())?;
        let answer = self.do_delete(&Caller::of(&request), request.into_inner()).await?;
        Reserved::for_write(answer, LARGE_WITHOUT_GATE, &self.context.send_budget).await.map(Reserved::into_response)
    }

    async fn txn(&self, request: Request<TxnRequest>) -> RpcResult<TxnResponse> {
        self.context.require_leader(request.metadata())?;
        self.do_txn(&Caller::of(&request), request.into_inner(), None).await.map(Reserved::into_response)
    }

    async fn compact(&self, request: Request<CompactionRequest>) -> RpcResult<CompactionResponse> {
        self.context.require_leader(request.metadata())?;
        self.do_compact(&Caller::of(&request), request.into_inner()).await.map(Response::new)
    }
}
