//! Stream of keep-alive requests. Responses have the order of the requests, and all available ones are sent together.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context as Task, Poll, ready};

use bytes::{Bytes, BytesMut};
use futures_util::Stream;
use http::HeaderMap;
use http_body::{Body, Frame};
use kelson_wire::pb::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use prost::Message;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::{Status, Streaming};

use super::LeaseService;
use crate::auth::Caller;
use crate::grpc::body::{PREFIX_LEN, put_prefix};
use crate::leader_monitor::LeaderLost;
use crate::rpc_errors;

/// Maximum number of requests that are processed together. Further ones wait until the client has read the responses.
const MAX_BATCH: usize = 4096;

type BatchFuture = Pin<Box<dyn Future<Output = KeepAliveBatch> + Send>>;

/// Responses in the order of their requests, and the status of the stream if it ends after them.
pub(super) type KeepAliveBatch = (Vec<LeaseKeepAliveResponse>, Option<Status>);

pub(super) struct KeepAliveStream {
    service: LeaseService,
    caller: Caller,
    requests: Streaming<LeaseKeepAliveRequest>,
    /// Requests that are being processed.
    answering: Option<BatchFuture>,
    /// Status at the end of the requests.
    over: Option<Status>,
    out: BytesMut,
    stopping: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Completes when the leader is lost, if the client requires one.
    lost: LeaderLost,
    /// Status of the stream, which is sent after all responses.
    end: Option<Status>,
    ended: bool,
}

impl KeepAliveStream {
    pub(super) fn new(
        service: LeaseService,
        caller: Caller,
        requests: Streaming<LeaseKeepAliveRequest>,
        lost: LeaderLost,
    ) -> Self {
        let stopping = Box::pin(service.context.shutdown.clone().cancelled_owned());
        let out = BytesMut::new();
        Self { service, caller, requests, answering: None, over: None, out, stopping, lost, end: None, ended: false }
    }

    /// Processes the available requests; ready when the stream ends.
    fn poll_responses(&mut self, task: &mut Task<'_>) -> Poll<Status> {
        if self.lost.as_mut().poll(task).is_ready() {
            return Poll::Ready(Status::unavailable(rpc_errors::NO_LEADER));
        }
        if self.answering.is_none() {
            if self.stopping.as_mut().poll(task).is_ready() {
                return Poll::Ready(Status::unavailable(rpc_errors::STOPPED));
            }
            let leases = self.collect_requests(task);
            if leases.is_empty() {
                return self.over.take().map_or(Poll::Pending, Poll::Ready);
            }
            let service = self.service.clone();
            let caller = self.caller.clone();
            self.answering = Some(Box::pin(async move { service.keep_alive(&caller, leases).await }));
        }
        let Some(answering) = &mut self.answering else { return Poll::Pending };
        let (answers, end) = ready!(answering.as_mut().poll(task));
        self.answering = None;
        answers.iter().for_each(|answer| self.push_response(answer));
        match end {
            Some(end) => Poll::Ready(end),
            // The stream is polled again after these responses were sent.
            None => Poll::Pending,
        }
    }

    /// Leases of all available requests.
    fn collect_requests(&mut self, task: &mut Task<'_>) -> Vec<i64> {
        let mut leases = Vec::new();
        while leases.len() < MAX_BATCH && self.over.is_none() {
            match Pin::new(&mut self.requests).poll_next(task) {
                Poll::Ready(Some(Ok(request))) => leases.push(request.id),
                Poll::Ready(Some(Err(status))) => self.over = Some(rpc_errors::from_decoding(status)),
                Poll::Ready(None) => self.over = Some(Status::ok("")),
                Poll::Pending => break,
            }
        }
        leases
    }

    fn push_response(&mut self, answer: &LeaseKeepAliveResponse) {
        let length = answer.encoded_len();
        self.out.reserve(PREFIX_LEN + length);
        put_prefix(&mut self.out, length);
        answer.encode_raw(&mut self.out);
    }
}

impl Body for KeepAliveStream {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if this.end.is_none()
            && !this.ended
            && let Poll::Ready(end) = this.poll_responses(task)
        {
            this.end = Some(end);
        }
        if !this.out.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(this.out.split().freeze()))));
        }
        if this.ended {
            return Poll::Ready(None);
        }
        let Some(end) = this.end.take() else { return Poll::Pending };
        this.ended = true;
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(end.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }
}
