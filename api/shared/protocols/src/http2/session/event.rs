//! What a received frame means for the driver of a connection.

use std::ops::Range;

use crate::http2::Reason;

/// The result of one frame. Ranges are positions in the input, and header fields are in the driver's sink.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The session has handled the frame. A window may have opened for the next sender.
    Handled,
    /// The same for new settings of the peer.
    Settings,
    /// The driver accepts this request or resets its stream.
    Request(NewRequest),
    /// The final head of a response.
    Response { id: u32 },
    /// Data of an open stream. The driver releases it when it is read or discarded.
    Data { id: u32, content: Range<usize> },
    /// Trailers, which end an open stream's input.
    Trailers { id: u32 },
    /// The peer has reset a stream. The driver closes it, if it is open.
    Reset { id: u32, code: u32 },
    /// The session has reset a stream. The driver closes it, if it is open.
    StreamError { id: u32, reason: Reason },
    /// The peer processes no stream after `last`.
    GoAway { last: u32, code: u32, text: Range<usize> },
}

/// A request with valid headers, within the limit of streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewRequest {
    pub id: u32,
    pub has_body: bool,
    /// The value of `content-length`.
    pub(crate) length: Option<u64>,
    /// Bytes of the header list, as RFC 9113 counts them.
    pub(crate) size: usize,
}
