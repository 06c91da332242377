//! State of one stream: the stage of its call, and its unsent response.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::AbortHandle;
use http::HeaderMap;
use kelson_wire::http2::session::StreamState;
use tokio::time::Instant;
use tonic::body::Body;

use super::call_headers::{CallHeaders, KvMethod};
use super::message_reader::MessageReader;
use crate::grpc::http2_body::BodySender;
use crate::grpc::send_budget::StallDetector;
use crate::kv::SubmittedWrite;
use crate::metrics;

/// One stream of a connection.
pub(super) struct Stream {
    pub(super) protocol: StreamState,
    /// Response data that waits for the window.
    pub(super) pending_data: VecDeque<Bytes>,
    /// End of the response after `pending_data`; `None` while it is unknown.
    pub(super) end: Option<ResponseEnd>,
    pub(super) stage: Stage,
}

/// Stall detectors of the responses with send permits, by stream.
#[derive(Default)]
pub(super) struct StallDetectors {
    pub(super) responses: Vec<(u32, StallDetector)>,
    /// Time between two checks.
    pub(super) interval: Duration,
    pub(super) next_check: Option<Instant>,
}

/// State of a connection with a backlog at the last check of its progress.
#[derive(Clone, Copy)]
pub(super) struct BacklogProgress {
    pub(super) next_check: Instant,
    /// Number of consecutive checks without progress.
    pub(super) stalled_checks: u32,
    pub(super) data_frames: u64,
    /// Bytes that the connection had sent or queued.
    pub(super) queued: u64,
    pub(super) acknowledged: u64,
}

/// End of a response.
pub(super) enum ResponseEnd {
    /// Trailers of a successful call.
    OkTrailers,
    Trailers(HeaderMap),
    /// The last DATA frame ends the stream.
    LastData,
}

/// Stage of a call.
pub(super) enum Stage {
    /// A KV call whose message is incomplete.
    Receiving(Box<PartialCall>),
    /// A write that waits for its commit.
    Committing { begun: SubmittedWrite, metrics: metrics::CallMetrics, expires: Instant, deadline: Option<Instant> },
    /// A KV call that runs in a task.
    Executing { metrics: metrics::CallMetrics, deadline: Option<Instant>, abort: AbortHandle },
    /// A call of another service.
    Streaming { request_body: Option<Arc<BodySender>>, abort: Option<AbortHandle>, body: Option<Body> },
    /// The response is complete and waits to be sent.
    Sending,
}

/// A KV call whose message is incomplete.
pub(super) struct PartialCall {
    pub(super) method: KvMethod,
    pub(super) headers: CallHeaders,
    /// `None` until the call starts.
    pub(super) metrics: Option<metrics::CallMetrics>,
    /// Whether the call waits in `blocked_on_limit` of the connection.
    pub(super) is_blocked: bool,
    pub(super) message: MessageReader,
}

impl AsMut<StreamState> for Stream {
    fn as_mut(&mut self) -> &mut StreamState {
        &mut self.protocol
    }
}

impl Stream {
    pub(super) fn new(protocol: StreamState, stage: Stage) -> Self {
        Stream { protocol, pending_data: VecDeque::new(), end: None, stage }
    }

    /// Bytes that wait for the flow-control windows.
    pub(super) fn pending_bytes(&self) -> usize {
        self.pending_data.iter().map(Bytes::len).sum()
    }

    /// Aborts the work for a closed stream.
    pub(super) fn abort_work(self) {
        match self.stage {
            Stage::Streaming { request_body, abort, .. } => {
                if let Some(request_body) = request_body.filter(|_| !self.protocol.has_received_all()) {
                    request_body.end(None, Err(()));
                }
                abort.iter().for_each(|abort| abort.abort());
            }
            Stage::Executing { abort, .. } => abort.abort(),
            Stage::Receiving(_) | Stage::Committing { .. } | Stage::Sending => {}
        }
    }
}
