//! What the tasks of one stream share with the driver.

use std::task::Waker;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};

use super::error::ConnectionError;
use crate::http2::session::{Phase, StreamState};

/// A stream. It stays after its end until its reader and writer are dropped.
#[derive(Default)]
pub(super) struct Stream {
    pub protocol: StreamState,
    pub failure: Option<ConnectionError>,
    /// Size of a request's large header list, until the response begins.
    pub large_headers: usize,
    pub send: Sending,
    pub receive: Receiving,
}

impl Stream {
    pub fn is_open(&self) -> bool {
        self.protocol.phase == Phase::Open
    }
}

impl AsMut<StreamState> for Stream {
    fn as_mut(&mut self) -> &mut StreamState {
        &mut self.protocol
    }
}

/// The direction to the peer.
#[derive(Default)]
pub(super) struct Sending {
    /// Data that waits for a window, or for room in the output.
    pub data: Bytes,
    /// Whether the stream ends after `data`.
    pub is_last: bool,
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
    /// The head of a response, until it is taken.
    pub head: Option<Box<(StatusCode, HeaderMap)>>,
    /// The content of unread DATA frames.
    pub data: Vec<u8>,
    pub trailers: Option<Box<HeaderMap>>,
    pub has_reader: bool,
    pub reader: Option<Waker>,
}

/// Stores `waker` unless `slot` has an equivalent one.
pub(super) fn register(slot: &mut Option<Waker>, waker: &Waker) {
    if !slot.as_ref().is_some_and(|known| known.will_wake(waker)) {
        *slot = Some(waker.clone());
    }
}
