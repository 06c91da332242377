//! HTTP/2 connections of clients. [`kelson_wire::http2::session`] has the protocol; this is its driver for gRPC.
//!
//! One task serves all streams of a connection. KV calls, which are by far the most frequent, are decoded, executed and
//! encoded in that task. All other calls go to tonic's services, the JSON gateway or the plain HTTP endpoints.

mod backlog;
mod call_headers;
mod calls;
pub(crate) mod connection;
#[cfg(any(test, feature = "fuzz"))]
pub(crate) mod fuzz;
mod keepalive;
mod limits;
mod message_reader;
mod output;
mod receive;
mod request_headers;
mod response;
mod response_headers;
mod send;
mod stall_detection;
mod stream;
mod task;
