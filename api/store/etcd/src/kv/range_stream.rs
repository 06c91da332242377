//! Returns a range as a stream of chunks at one revision. Client and server hold one chunk at a time.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::{Stream, stream};
use kelson_engine::command::{KeyRange, RangeRequest, RangeResponse, SortTarget};
use kelson_wire::pb::etcdserverpb as pb;
use tonic::Status;

use super::{convert, streamed_range};
use crate::auth::ReadPermission;
use crate::context::Context;
use crate::grpc::send_budget::SendPermit;
use crate::rpc_errors;

/// Number of keys in the first chunk. Later chunks are doubled or halved to approach the maximum request size.
const FIRST_CHUNK: i64 = 10;

/// Response stream of the RangeStream method.
pub(crate) type Chunks = Pin<Box<dyn Stream<Item = Result<pb::RangeStreamResponse, Status>> + Send>>;

/// Reads the chunks of a range. `permit`: send permit for chunks that are large.
pub(crate) fn chunks(
    context: Arc<Context>,
    mut request: RangeRequest,
    permission: ReadPermission,
    permit: Arc<SendPermit>,
) -> Chunks {
    let left = if request.limit <= 0 { i64::MAX } else { request.limit };
    request.limit = if request.count_only { 0 } else { FIRST_CHUNK.min(left) };
    let reading = ChunkReader { context, permission, permit, request, left, sent: 0, revision: 0 };
    Box::pin(stream::unfold(Some(reading), |reading| async move {
        let mut reading = reading?;
        match reading.next().await {
            Ok(chunk) => {
                let left = chunk.header.is_none().then_some(reading);
                Some((Ok(pb::RangeStreamResponse { range_response: Some(chunk) }), left))
            }
            Err(status) => Some((Err(status), None)),
        }
    }))
}

/// Reads a range chunk by chunk.
struct ChunkReader {
    context: Arc<Context>,
    permission: ReadPermission,
    permit: Arc<SendPermit>,
    request: RangeRequest,
    /// Number of keys that may still be sent.
    left: i64,
    sent: i64,
    /// Revision of the store at the first chunk.
    revision: i64,
}

impl ChunkReader {
    async fn read(&mut self, target: SortTarget) -> Result<RangeResponse, Status> {
        let request = RangeRequest { sort_target: target, ..self.request.clone() };
        let (revision, answer) =
            self.context.reads.local(request).await.map_err(|error| rpc_errors::from_raft(&error))?;
        self.context.check_unchanged(self.permission)?;
        self.context.metrics.counters().ranges.fetch_add(1, Relaxed);
        if self.revision == 0 {
            self.revision = revision;
            if self.request.revision <= 0 {
                self.request.revision = revision;
            }
        }
        Ok(answer)
    }

    fn is_last(&self, answer: &RangeResponse) -> bool {
        !answer.more || self.left <= answer.kvs.len() as i64 || self.request.count_only
    }

    /// Returns the next chunk. Only the last one has a header.
    async fn next(&mut self) -> Result<pb::RangeResponse, Status> {
        self.permit.count_piece();
        let mut answer = self.read(self.request.sort_target).await?;
        // A sort target without an order sorts each chunk separately, as in etcd. The next chunk starts after the
        // greatest key.
        if self.request.sort_target != SortTarget::Key && !self.is_last(&answer) {
            answer = self.read(SortTarget::Key).await?;
        }
        let size: usize = answer.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        let units = if size < streamed_range::LARGE { 0 } else { size / streamed_range::SEND_UNIT };
        self.context.send_budget.resize(&self.permit, units).await?;
        let is_last = self.is_last(&answer);
        let got = answer.kvs.len() as i64;
        self.left -= got;
        if is_last {
            // The count of this read starts at the current chunk.
            answer.count += self.sent;
            return Ok(convert::range_response(self.context.header(self.revision), answer));
        }
        self.sent += got;
        if let Some(last) = answer.kvs.last() {
            let start = [&last.key[..], &[0]].concat().into();
            self.request.range = KeyRange { start, end: self.request.range.end.clone() };
        }
        let target = self.context.options.max_request_bytes;
        if size < target / 2 {
            self.request.limit = self.request.limit.saturating_mul(2);
        } else if size > target * 2 {
            self.request.limit = (self.request.limit / 2).max(1);
        }
        self.request.limit = self.request.limit.min(self.left);
        answer.more = false;
        answer.count = 0;
        Ok(convert::range_response(None, answer))
    }
}
