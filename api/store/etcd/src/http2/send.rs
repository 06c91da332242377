//! Sends responses within the client's flow-control windows, and closes streams.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HeaderValue};
use http::{HeaderMap, Response, StatusCode};
use http_body::{Body as _, Frame};
use kelson_wire::http2::Reason;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::body::Body;
use tonic::{Code, Status};

use super::connection::{Connection, MAX_UNSENT_BODY};
use super::response::{self, EncodedResponse};
use super::stream::{ResponseEnd, Stage, Stream};
use super::task::{Task, Work};
use crate::cpu_scheduling::note_small_request;
use crate::grpc::body::{CountedResponse, PREFIX_LEN, put_prefix};
use crate::grpc::send_budget::SendPermit;
use crate::metrics;

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Removes a stream and aborts its work.
    pub(super) fn remove_stream(&mut self, id: u32) {
        let Some(mut stream) = self.streams.remove(&id) else { return };
        match stream.stage {
            Stage::Sending => self.pending_response_bytes -= stream.pending_bytes(),
            _ => self.pending_body_bytes -= stream.pending_bytes(),
        }
        if let Stage::Receiving(call) = &stream.stage {
            self.partial_request_bytes -= call.message.buffered_bytes();
        }
        if let Stage::Committing { .. } = &stream.stage {
            self.inbox.give_up(u64::from(id));
        }
        self.session.close(id, &mut stream.protocol);
        stream.abort_work();
    }

    /// Ends a stream on both sides.
    pub(super) fn reset_stream(&mut self, id: u32, reason: Reason) {
        self.session.write_reset(id, reason, self.output.frames());
        self.remove_stream(id);
    }

    /// Closes a stream after its response was sent.
    fn finish_stream(&mut self, id: u32) {
        self.session.forgive(1);
        match self.streams.get(&id).is_none_or(|stream| stream.protocol.has_received_all()) {
            true => self.remove_stream(id),
            // The rest of the request is not needed.
            false => self.reset_stream(id, Reason::NoError),
        }
    }

    /// Writes the headers of a successful gRPC response.
    fn write_ok(&mut self, id: u32) {
        let block = self.response_headers.ok(self.session.peer_has_table());
        self.session.write_headers(id, block, false, self.output.frames());
    }

    fn write_ok_trailers(&mut self, id: u32) {
        let block = self.response_headers.ok_trailers(self.session.peer_has_table());
        self.session.write_headers(id, block, true, self.output.frames());
    }

    /// Writes other headers. `status`: `None` for trailers.
    fn write_headers(&mut self, id: u32, status: Option<StatusCode>, headers: &HeaderMap, ends: bool) {
        let block = self.response_headers.other(status, headers);
        self.session.write_headers(id, block, ends, self.output.frames());
    }

    /// Continues the responses whose flow-control windows have opened.
    pub(super) fn flush_waiting_streams(&mut self) {
        while let Some((id, _)) = self.session.next_sender(&mut self.streams) {
            self.flush_stream(id);
        }
    }

    /// Sends as much of a stream's response as the flow-control windows allow.
    fn flush_stream(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let is_kv_call = matches!(stream.stage, Stage::Sending);
        let bare = matches!(stream.end, Some(ResponseEnd::LastData));
        while let Some(front) = stream.pending_data.front_mut() {
            let length = front.len().min(self.session.max_data(&stream.protocol));
            if length == 0 && !front.is_empty() {
                return self.session.enqueue(id, &mut stream.protocol);
            }
            let part = front.split_to(length);
            if front.is_empty() {
                stream.pending_data.pop_front();
            }
            let ended = bare && stream.pending_data.is_empty();
            self.output.frames().extend(self.session.begin_data(id, &mut stream.protocol, length, ended).bytes());
            self.output.piece(part);
            self.data_frames += 1;
            if is_kv_call {
                self.pending_response_bytes -= length;
            } else {
                self.pending_body_bytes -= length;
            }
            if ended {
                return self.finish_stream(id);
            }
        }
        match stream.end.take() {
            None => return self.read_body(id),
            Some(ResponseEnd::OkTrailers) => self.write_ok_trailers(id),
            Some(ResponseEnd::Trailers(trailers)) => self.write_headers(id, None, &trailers, true),
            Some(ResponseEnd::LastData) => {
                self.output.frames().extend(self.session.begin_data(id, &mut stream.protocol, 0, true).bytes());
            }
        }
        self.finish_stream(id);
    }

    /// Reads the next frame of a response body, unless too much output is unsent.
    pub(super) fn read_body(&mut self, id: u32) {
        let Some(Stream { stage: Stage::Streaming { body, abort, .. }, pending_data, .. }) = self.streams.get_mut(&id)
        else {
            return;
        };
        if !pending_data.is_empty() {
            return;
        }
        if self.output.waiting() >= MAX_UNSENT_BODY {
            return self.blocked_on_output.push(id);
        }
        if let Some(body) = body.take() {
            let (task, handle) = Task::new(id, Work::ReadBody(Some(body)));
            *abort = Some(handle);
            self.tasks.push(task);
        }
    }

    /// Responds with a message. It usually fits the windows and is written immediately.
    pub(super) fn respond_message(&mut self, id: u32, message: &impl Message, metrics: metrics::CallMetrics) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let length = PREFIX_LEN + message.encoded_len();
        if length > self.session.max_data(&stream.protocol) {
            return self.respond(id, Ok(response::whole(message)), metrics, None);
        }

        let data_head = self.session.begin_data(id, &mut stream.protocol, length, false);
        self.write_ok(id);
        self.output.frames().extend(data_head.bytes());
        put_prefix(self.output.frames(), length - PREFIX_LEN);
        message.encode_raw(self.output.frames());
        self.write_ok_trailers(id);

        note_small_request();
        metrics.sent(1, (length - PREFIX_LEN) as u64);
        metrics.set_code(Code::Ok);
        self.finish_stream(id);
    }

    /// Responds to a KV call.
    pub(super) fn respond(
        &mut self,
        id: u32,
        answer: Result<EncodedResponse, Status>,
        metrics: metrics::CallMetrics,
        deadline: Option<tokio::time::Instant>,
    ) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let pieces = match answer {
            Err(status) => {
                metrics.set_code(status.code());
                let (head, ()) = status.into_http::<()>().into_parts();
                self.write_headers(id, Some(head.status), &head.headers, true);
                return self.finish_stream(id);
            }
            Ok(EncodedResponse::Body(body, place)) => {
                let body = Body::new(CountedResponse::new(body, Arc::new(metrics), deadline));
                stream.stage = Stage::Streaming { request_body: None, abort: None, body: Some(body) };
                self.write_ok(id);
                place.iter().for_each(|place| self.detect_stalls(id, place));
                return self.read_body(id);
            }
            Ok(EncodedResponse::Whole(whole)) => vec![whole],
            Ok(EncodedResponse::Pieces(pieces)) => pieces,
        };
        let bytes: usize = pieces.iter().map(Bytes::len).sum();
        self.pending_response_bytes += bytes;
        stream.stage = Stage::Sending;
        stream.pending_data.extend(pieces);
        stream.end = Some(ResponseEnd::OkTrailers);
        self.write_ok(id);
        metrics.sent(1, (bytes - PREFIX_LEN) as u64);
        metrics.set_code(Code::Ok);
        self.flush_stream(id);
    }

    /// Handles the headers of a response from another service.
    pub(super) fn on_response_head(&mut self, id: u32, response: Response<Body>) {
        let Some(Stream { stage: Stage::Streaming { body: place, .. }, .. }) = self.streams.get_mut(&id) else {
            return;
        };
        let (mut head, body) = response.into_parts();
        let ended = body.is_end_stream();
        if let Some(length) = body.size_hint().exact().filter(|_| !ended) {
            head.headers.entry(CONTENT_LENGTH).or_insert_with(|| HeaderValue::from(length));
        }
        *place = Some(body);
        if let Some(place) = head.extensions.remove::<Arc<SendPermit>>() {
            self.detect_stalls(id, &place);
        }
        self.write_headers(id, Some(head.status), &head.headers, ended);
        if ended { self.finish_stream(id) } else { self.read_body(id) }
    }

    /// Handles a frame of a response body.
    pub(super) fn on_body_frame(&mut self, id: u32, read: Body, frame: Option<Result<Frame<Bytes>, Status>>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Stage::Streaming { body, .. } = &mut stream.stage else { return };
        match frame.map(|frame| frame.map(Frame::into_data)) {
            None => stream.end = Some(ResponseEnd::LastData),
            Some(Err(_)) => return self.reset_stream(id, Reason::Internal),
            Some(Ok(Ok(data))) => {
                if read.is_end_stream() {
                    stream.end = Some(ResponseEnd::LastData);
                } else {
                    *body = Some(read);
                }
                if !data.is_empty() {
                    self.pending_body_bytes += data.len();
                    stream.pending_data.push_back(data);
                }
            }
            Some(Ok(Err(frame))) => stream.end = Some(ResponseEnd::Trailers(frame.into_trailers().unwrap_or_default())),
        }
        self.flush_stream(id);
    }
}
