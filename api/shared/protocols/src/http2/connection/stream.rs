//! The state of one stream.

use std::task::Waker;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};

use super::error::ConnectionError;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// A request that waits until the server accepts another stream.
    #[default]
    Waiting,
    Open,
    /// No frames are sent or accepted. The stream stays until its reader and writer are dropped.
    Closed,
}

#[derive(Default)]
pub(super) struct Stream {
    pub phase: Phase,
    pub failure: Option<ConnectionError>,
    /// Size of a request's large header list, until the response begins.
    pub large_headers: usize,
    pub send: Sending,
    pub receive: Receiving,
}

/// The direction to the peer.
#[derive(Default)]
pub(super) struct Sending {
    /// Bytes that the peer accepts. New settings can make it negative.
    pub window: i64,
    /// Data that waits for a window, or for room in the output.
    pub data: Bytes,
    /// Whether the stream ends after `data`.
    pub is_last: bool,
    /// Whether the stream is in the connection's queue of senders.
    pub is_queued: bool,
    /// Whether END_STREAM is in the output.
    pub has_ended: bool,
    /// Whether a task produces a response.
    pub has_writer: bool,
    /// Whether that task waits until `data` is gone. Otherwise only a failure wakes it.
    pub is_writer_blocked: bool,
    pub writer: Option<Waker>,
}

/// The direction from the peer.
#[derive(Default)]
pub(super) struct Receiving {
    /// Bytes that the peer may send.
    pub window: u32,
    /// Whether the first header block has arrived.
    pub has_begun: bool,
    /// The head of a response, until it is taken.
    pub head: Option<Box<(StatusCode, HeaderMap)>>,
    /// The content of unread DATA frames.
    pub data: Vec<u8>,
    pub trailers: Option<Box<HeaderMap>>,
    /// Bytes of the announced length that have not arrived.
    pub missing: Option<u64>,
    /// Whether the request was HEAD, whose response announces a body that it does not have.
    pub ignores_length: bool,
    /// Whether END_STREAM has arrived.
    pub has_ended: bool,
    pub has_reader: bool,
    pub reader: Option<Waker>,
}

/// Stores `waker` unless `slot` has an equivalent one.
pub(super) fn register(slot: &mut Option<Waker>, waker: &Waker) {
    if !slot.as_ref().is_some_and(|known| known.will_wake(waker)) {
        *slot = Some(waker.clone());
    }
}
