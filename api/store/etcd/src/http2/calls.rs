//! Calls on an HTTP/2 connection. A call starts when its message is complete. It ends with its response, at its
//! deadline, or when the client cancels it.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use kelson_engine::Outcome;
use kelson_raft::Error;
use kelson_wire::http2::Reason;
use kelson_wire::http2::session::{HttpFields, NewRequest};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body as Answer;

use super::call_headers::{CallHeaders, KvMethod};
use super::connection::Connection;
use super::limits::{MAX_PARTIAL_REQUEST_BYTES, STREAM_WINDOW};
use super::message_reader::MessageReader;
use super::output::ZERO_COPY_MIN;
use super::response::{self, EncodedResponse};
use super::stream::{PartialCall, Stage, Stream};
use super::task::{HttpFuture, ResponseFuture, Task, TaskOutput, Work};
use crate::auth::Caller;
use crate::connection_context::ConnectionContext;
use crate::cpu_scheduling::is_exclusive_thread;
use crate::endpoints::response::internal_error;
use crate::grpc::body::RequestBody;
use crate::grpc::deadline;
use crate::grpc::http2_body::{BodySender, Http2Body};
use crate::kv::SubmittedWrite;
use crate::kv::streamed_range::RangeResult;
use crate::listener::Serves;
use crate::metrics::CallMetrics;
use crate::router::is_grpc;
use crate::{panics, rpc_errors};

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Opens a stream with the headers that were just decoded.
    pub(super) fn open_stream(&mut self, new: NewRequest) {
        let NewRequest { id, has_body, .. } = new;
        let path = self.fields.get(b":path");
        let peer = self.shared.peer.as_ref();
        if matches!(self.shared.serves, Serves::Everything | Serves::Grpc)
            && let Some(method) = KvMethod::of(self.fields.get(b":method"), path)
            && let Some(headers) = CallHeaders::read(&self.fields, peer)
        {
            self.schedule_timer(headers.deadline);
            let message = MessageReader::default();
            let call = PartialCall { method, headers, metrics: None, is_blocked: false, message };
            let stage = Stage::Receiving(Box::new(call));
            self.streams.insert(id, Stream::new(self.session.accept(new), stage));
            if !has_body {
                self.run_if_allowed(id);
            }
            return;
        }

        // Only CONNECT has no path, and it is not served.
        let request = self.fields.convert().filter(|_| !path.is_empty()).and_then(HttpFields::into_request);
        let Some(mut request) = request else { return self.reset_stream(id, Reason::Protocol) };
        if let Some(peer) = peer {
            request.extensions_mut().insert(peer.clone());
        }
        let request_body = BodySender::new(id, STREAM_WINDOW as usize / 2, self.credit.clone());
        if !has_body {
            request_body.end(None, Ok(()));
        }
        let is_grpc = is_grpc(request.headers());
        let request = request.map(|()| RequestBody::Http2(Http2Body::new(request_body.clone())));
        let shared = self.shared.clone();
        let running = shared.activity.begin_request();
        let routed = async move {
            let _running = running;
            shared.router.route(shared.serves, shared.is_encrypted, request).await
        };
        let routing: HttpFuture = match is_grpc {
            true => Box::pin(routed),
            // Other requests may take long, so they run in their own task.
            false => {
                let task = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(panics::catch_async(routed)));
                Box::pin(async move { task.await.ok().and_then(Result::ok).unwrap_or_else(internal_error) })
            }
        };
        let (task, abort) = Task::new(id, Work::Route(routing));
        self.tasks.push(task);
        let stage = Stage::Streaming { request_body: Some(request_body), abort: Some(abort), body: None };
        self.streams.insert(id, Stream::new(self.session.accept(new), stage));
    }

    /// Starts calls that were blocked by a full backlog.
    pub(super) fn start_blocked_calls(&mut self) -> bool {
        let mut some = false;
        while !self.is_backlog_full()
            && let Some(id) = self.blocked_on_limit.pop_front()
        {
            if let Some(Stream { stage: Stage::Receiving(call), protocol, .. }) = self.streams.get_mut(&id) {
                call.is_blocked = false;
                match protocol.has_received_all() {
                    true => self.run_if_allowed(id),
                    false => _ = self.start_call(id),
                }
            }
            some = true;
        }
        some
    }

    /// Starts a call with its first data and returns whether it may continue. It is blocked while the client has too
    /// many unread responses. A call that is already refused gets its response.
    fn start_call(&mut self, id: u32) -> bool {
        let is_full = self.is_backlog_full();
        let Some(Stream { stage: Stage::Receiving(call), .. }) = self.streams.get_mut(&id) else { return false };
        if is_full {
            if !std::mem::replace(&mut call.is_blocked, true) {
                self.blocked_on_limit.push_back(id);
            }
            return false;
        }
        if call.metrics.is_some() {
            return true;
        }
        let context = self.shared.router.context();
        let metrics = context.metrics.call(call.method.method_index());
        let refused = match call.headers.deadline {
            Some(deadline) if deadline <= Instant::now() => Some(deadline::exceeded()),
            _ => context.check_leader(call.headers.needs_leader).err(),
        };
        if let Some(status) = refused {
            self.respond(id, Err(status), metrics, None);
            return false;
        }
        call.metrics = Some(metrics);
        true
    }

    /// Executes a complete call, unless it is blocked.
    fn run_if_allowed(&mut self, id: u32) {
        if self.start_call(id) {
            self.execute(id);
        }
    }

    /// Wakes the connection at `at`, if that is earlier than the current timer.
    pub(super) fn schedule_timer(&mut self, at: Option<Instant>) {
        if let Some(at) = at {
            self.due = Some(self.due.map_or(at, |due| due.min(at)));
        }
    }

    /// Adds data to the message of a KV call.
    pub(super) fn on_request_data(&mut self, id: u32, piece: Bytes, ends: bool) {
        self.session.release(piece.len(), self.output.frames());
        self.start_call(id);
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Stage::Receiving(call) = &mut stream.stage else { return };
        stream.protocol.release(id, piece.len(), self.output.frames());
        let before = call.message.buffered_bytes();
        let most = self.shared.router.context().options.max_message_bytes();
        let pushed = call.message.push(piece, most);
        let held = call.message.buffered_bytes();
        self.partial_request_bytes = self.partial_request_bytes + held - before;
        let refused = match pushed {
            Ok(()) if held > before && self.partial_request_bytes > MAX_PARTIAL_REQUEST_BYTES.max(most) => {
                Some(Status::unknown(rpc_errors::TOO_MANY_REQUESTS))
            }
            pushed => pushed.err(),
        };
        if let Some(status) = refused {
            let (messages, bytes) = call.message.message_counts();
            let metrics = call.metrics.take();
            let metrics =
                metrics.unwrap_or_else(|| self.shared.router.context().metrics.call(call.method.method_index()));
            metrics.received(messages, bytes);
            return self.respond(id, Err(status), metrics, None);
        }
        if ends {
            self.run_if_allowed(id);
        }
    }

    /// Executes a call whose message is complete.
    fn execute(&mut self, id: u32) {
        // A client that sends nothing else waits for this response.
        let is_last = self.input.is_empty();
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Stage::Receiving(call) = std::mem::replace(&mut stream.stage, Stage::Sending) else { return };
        let PartialCall { method, headers, metrics: Some(metrics), message: mut reader, .. } = *call else { return };
        let CallHeaders { caller, deadline, .. } = headers;
        self.partial_request_bytes -= reader.buffered_bytes();
        let (messages, bytes) = reader.message_counts();
        metrics.received(messages, bytes);
        let message = match reader.end() {
            Ok(message) => message,
            Err(status) => return self.respond(id, Err(status), metrics, None),
        };
        let kv = &self.shared.router.kv_service;
        let node = &self.shared.router.context().node;
        let driver = match method {
            KvMethod::Range | KvMethod::Compact => None,
            _ if self.driver.is_some() => None,
            _ if is_exclusive_thread() => node.try_drive_exclusive(),
            _ if is_last => node.try_drive(),
            _ => None,
        };
        let begun = match method {
            KvMethod::Range => return self.execute_range(id, caller, message, metrics, deadline),
            KvMethod::Put => kv.submit_put(&caller, message, &self.inbox, id),
            KvMethod::DeleteRange => kv.submit_delete(&caller, message, &self.inbox, id),
            KvMethod::Txn => kv.submit_txn(&caller, message, &self.inbox, id),
            KvMethod::Compact => ControlFlow::Continue(message),
        };
        match begun {
            ControlFlow::Break(Ok(begun)) => {
                let patience = Instant::now() + self.shared.router.context().node.request_timeout();
                let expires = deadline.map_or(patience, |deadline| deadline.min(patience));
                stream.stage = Stage::Committing { begun, metrics, expires, deadline };
                self.schedule_timer(Some(expires));
                self.driver = self.driver.take().or(driver);
            }
            ControlFlow::Break(Err(status)) => self.respond(id, Err(status), metrics, None),
            ControlFlow::Continue(message) => {
                let answering = execute_async(self.shared.clone(), method, caller, message);
                self.await_response(id, answering, metrics, deadline);
            }
        }
    }

    fn execute_range(
        &mut self,
        id: u32,
        caller: Caller,
        message: Bytes,
        metrics: CallMetrics,
        deadline: Option<Instant>,
    ) {
        let kv = &self.shared.router.kv_service;
        let request = match decode(message) {
            Ok(request) => request,
            Err(status) => return self.respond(id, Err(status), metrics, None),
        };
        match kv.range_now(&caller, request) {
            ControlFlow::Break(Ok(answer)) if answer.kvs.iter().all(|kv| kv.value.len() < ZERO_COPY_MIN) => {
                self.respond_message(id, &answer, metrics);
            }
            ControlFlow::Break(answer) => self.respond(id, answer.map(response::range), metrics, None),
            ControlFlow::Continue(request) => {
                let answering = Box::pin(range(self.shared.clone(), caller, request));
                self.await_response(id, answering, metrics, deadline);
            }
        }
    }

    fn await_response(&mut self, id: u32, answering: ResponseFuture, metrics: CallMetrics, deadline: Option<Instant>) {
        let (task, abort) = Task::new(id, Work::Respond(answering));
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.stage = Stage::Executing { metrics, deadline, abort };
            self.tasks.push(task);
            self.schedule_timer(deadline);
        }
    }

    /// Responds to a write with the result of its proposal. The client may have cancelled it.
    pub(super) fn on_commit_result(&mut self, id: u32, outcome: Result<Outcome, Error>) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| matches!(stream.stage, Stage::Committing { .. }))
        else {
            return;
        };
        let Stage::Committing { begun, metrics, deadline, .. } = std::mem::replace(&mut stream.stage, Stage::Sending)
        else {
            return;
        };
        let shared = self.shared.clone();
        let kv = &shared.router.kv_service;
        if matches!(outcome, Err(Error::Stopped)) {
            let kv = kv.clone();
            return self.await_response(id, Box::pin(async move { Err(kv.node_error().await) }), metrics, deadline);
        }
        match outcome.map_err(|error| kv.proposal_error(&error)) {
            Err(status) => self.respond(id, Err(status), metrics, None),
            Ok(outcome) => match begun {
                SubmittedWrite::Put { bytes } => self.respond_result(id, kv.put_response(outcome, bytes), metrics),
                SubmittedWrite::DeleteRange => self.respond_result(id, kv.delete_response(outcome), metrics),
                SubmittedWrite::Txn { .. } => {
                    self.respond_result(id, kv.committed_txn_response(outcome, begun), metrics)
                }
            },
        }
    }

    fn respond_result(&mut self, id: u32, answer: Result<impl Message, Status>, metrics: CallMetrics) {
        match answer {
            Ok(message) => self.respond_message(id, &message, metrics),
            Err(status) => self.respond(id, Err(status), metrics, None),
        }
    }

    /// Handles the output of a completed task.
    pub(super) fn on_task_output(&mut self, id: u32, done: TaskOutput) {
        match done {
            TaskOutput::Http(response) => self.on_response_head(id, response),
            TaskOutput::BodyFrame(body, frame) => self.on_body_frame(id, body, frame),
            TaskOutput::Response(answer) => {
                let Some(stream) = self.streams.get_mut(&id) else { return };
                if let Stage::Executing { metrics, deadline, .. } = std::mem::replace(&mut stream.stage, Stage::Sending)
                {
                    self.respond(id, answer, metrics, deadline);
                }
            }
        }
    }

    /// Ends calls that missed their deadline and responses that are stalled, and sets the next timer.
    pub(super) fn expire_calls(&mut self, now: Instant) {
        let when = |stage: &Stage| match stage {
            Stage::Receiving(call) => call.headers.deadline,
            Stage::Committing { expires, .. } => Some(*expires),
            Stage::Executing { deadline, .. } => *deadline,
            Stage::Streaming { .. } | Stage::Sending => None,
        };
        let over = |stream: &Stream| when(&stream.stage).is_some_and(|at| at <= now);
        let late: Vec<u32> = self.streams.iter().filter(|(_, stream)| over(stream)).map(|(id, _)| *id).collect();
        for id in late {
            let shared = self.shared.clone();
            let context = shared.router.context();
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            let (metrics, status) = match std::mem::replace(&mut stream.stage, Stage::Sending) {
                Stage::Receiving(call) => {
                    self.partial_request_bytes -= call.message.buffered_bytes();
                    let begun = call.metrics;
                    (begun.unwrap_or_else(|| context.metrics.call(call.method.method_index())), deadline::exceeded())
                }
                Stage::Committing { metrics, deadline, .. } => {
                    self.inbox.give_up(u64::from(id));
                    match deadline {
                        Some(at) if at <= now => (metrics, deadline::exceeded()),
                        _ => (metrics, self.shared.router.kv_service.proposal_error(&Error::Timeout)),
                    }
                }
                Stage::Executing { metrics, abort, .. } => {
                    abort.abort();
                    (metrics, deadline::exceeded())
                }
                other => {
                    stream.stage = other;
                    continue;
                }
            };
            self.respond(id, Err(status), metrics, None);
        }
        self.due = self.streams.values().filter_map(|stream| when(&stream.stage)).min();
        self.abort_stalled(now);
    }
}

pub(super) fn decode<T: Message + Default>(message: Bytes) -> Result<T, Status> {
    T::decode(message).map_err(|_| rpc_errors::malformed())
}

/// Executes a call that has to wait before it can start.
fn execute_async(shared: Arc<ConnectionContext>, method: KvMethod, caller: Caller, message: Bytes) -> ResponseFuture {
    Box::pin(async move {
        let kv = &shared.router.kv_service;
        Ok(match method {
            KvMethod::Range => range(shared.clone(), caller, decode(message)?).await?,
            KvMethod::Put => response::whole(&kv.do_put(&caller, decode(message)?).await?),
            KvMethod::DeleteRange => response::whole(&kv.do_delete(&caller, decode(message)?).await?),
            KvMethod::Txn => response::reserved(kv.do_txn(&caller, decode(message)?, Some(&shared.read_gate)).await?),
            KvMethod::Compact => response::whole(&kv.do_compact(&caller, decode(message)?).await?),
        })
    })
}

async fn range(
    shared: Arc<ConnectionContext>,
    caller: Caller,
    request: kelson_wire::pb::etcdserverpb::RangeRequest,
) -> Result<EncodedResponse, Status> {
    Ok(match shared.router.kv_service.do_range(&caller, request, Some(&shared.read_gate)).await? {
        RangeResult::Small(answer) => response::range(answer),
        RangeResult::Streamed(large) => {
            let permit = large.permit().cloned();
            EncodedResponse::Body(Answer::new(large), permit)
        }
    })
}
