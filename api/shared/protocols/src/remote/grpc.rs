//! The gRPC calls of the store seam, on one HTTP/2 connection to an endpoint.

use bytes::Bytes;
use http::uri::Scheme;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::Instant;
use tonic::Status;

use super::gather::Gather;
use crate::grpc::{ResponseMessages, decode};
use crate::http2::connection::client::{ClientPool, Outgoing, RequestSender};
use crate::http2::connection::fields::Block;
use crate::http2::connection::{ConnectionError, Incoming};

/// Largest answer taken. etcd sends up to 2 GiB; pages keep us far below, except for single huge values.
const MAX_ANSWER: usize = i32::MAX as usize;

/// A method, as its position in [`PATHS`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    Range,
    Txn,
    Compact,
    LeaseGrant,
    Status,
    Watch,
}

const PATHS: [(Method, &str); 6] = [
    (Method::Range, "/etcdserverpb.KV/Range"),
    (Method::Txn, "/etcdserverpb.KV/Txn"),
    (Method::Compact, "/etcdserverpb.KV/Compact"),
    (Method::LeaseGrant, "/etcdserverpb.Lease/LeaseGrant"),
    (Method::Status, "/etcdserverpb.Maintenance/Status"),
    (Method::Watch, "/etcdserverpb.Watch/Watch"),
];

/// Why a call failed.
pub(super) struct CallError {
    pub status: Status,
    /// False if the request certainly reached no server.
    pub may_have_effect: bool,
}

impl From<Status> for CallError {
    fn from(status: Status) -> CallError {
        CallError { status, may_have_effect: true }
    }
}

impl From<ConnectionError> for CallError {
    fn from(error: ConnectionError) -> CallError {
        CallError { status: Status::unavailable(error.to_string()), may_have_effect: error.may_have_effect() }
    }
}

pub(super) type Answers = ResponseMessages<Incoming>;

impl Answers {
    pub(super) fn sender(&self) -> RequestSender {
        RequestSender::of(&self.body)
    }
}

/// The client of one endpoint.
pub(super) struct GrpcChannel {
    pool: ClientPool,
    /// The header block of each method.
    heads: [Bytes; PATHS.len()],
    gather: Mutex<Gather>,
}

impl GrpcChannel {
    pub fn new(pool: ClientPool, scheme: &Scheme, authority: &str) -> GrpcChannel {
        let heads = PATHS.map(|(method, path)| {
            let mut block = Block::request(&http::Method::POST, scheme, authority, path);
            block.add("content-type", "application/grpc");
            block.add("te", "trailers");
            if method == Method::Watch {
                // As kube-apiserver does: a member that has lost the others ends the watch, which would be silent else.
                block.add("hasleader", "true");
            }
            Bytes::from(block.0)
        });
        GrpcChannel { pool, heads, gather: Mutex::new(Gather::new(Instant::now())) }
    }

    /// Starts a call with a framed message. The request of a watch stays open.
    pub async fn open(&self, method: Method, message: Bytes) -> Result<Answers, CallError> {
        let head = self.heads[method as usize].clone();
        let held_until = if method == Method::Txn { self.gather.lock().add(Instant::now()) } else { None };
        let request = Outgoing { head, body: message, stays_open: method == Method::Watch, is_head: false, held_until };
        let response = self.pool.send(&request).await?;
        Ok(Answers::new(response, MAX_ANSWER)?)
    }

    /// Makes a call with one answer.
    pub async fn unary<T: Message + Default>(&self, method: Method, message: Bytes) -> Result<T, CallError> {
        let mut answers = self.open(method, message).await?;
        match (answers.next_bytes().await?, answers.next_bytes().await?) {
            (Some(answer), None) => Ok(decode(answer)?),
            _ => Err(Status::internal("the response does not have exactly one message").into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_method_has_its_position() {
        assert!(PATHS.iter().enumerate().all(|(position, (method, _))| *method as usize == position));
    }
}
