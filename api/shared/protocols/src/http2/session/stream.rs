//! The state of one stream (RFC 9113, section 5.1). An error concerns only that stream.

use http::StatusCode;

use super::event::Event;
use super::fields::BlockSummary;
use super::flow::ReceiveWindow;
use crate::http2::Reason;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// A request that waits until the server accepts another stream.
    #[default]
    Waiting,
    Open,
    /// No frames are sent or accepted.
    Closed,
}

/// What a stream's unsent data waits for.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Wait {
    #[default]
    Nothing,
    StreamWindow,
    /// The stream is in the session's queue of senders.
    Turn,
}

/// The protocol's part of a stream.
#[derive(Default)]
#[non_exhaustive]
pub struct StreamState {
    pub(crate) phase: Phase,
    /// Bytes that the peer accepts.
    pub(super) send_window: i64,
    pub(super) wait: Wait,
    pub(super) receive_window: ReceiveWindow,
    /// Whether the head of the peer's message has arrived.
    pub(super) has_begun: bool,
    /// Whether END_STREAM has arrived.
    pub(super) has_ended: bool,
    /// Bytes of the announced length that have not arrived.
    pub(crate) missing: Option<u64>,
    /// Whether the request was HEAD, whose response announces a body that it does not have.
    pub(crate) ignores_length: bool,
}

impl StreamState {
    /// Whether the peer's message is complete.
    #[inline]
    pub fn has_received_all(&self) -> bool {
        self.has_ended
    }

    /// Counts bytes that were read for the window of this stream, which has the number `id`.
    #[inline]
    pub fn release(&mut self, id: u32, bytes: usize, out: &mut Vec<u8>) {
        if self.phase == Phase::Open && !self.has_ended {
            self.receive_window.release(id, bytes, out);
        }
    }

    /// Checks a DATA frame against the window and the announced length.
    #[inline]
    pub(super) fn receive_data(&mut self, frame_length: usize, content: usize, ends: bool) -> Result<(), Reason> {
        if self.has_ended {
            return Err(Reason::StreamClosed);
        }
        if !self.has_begun {
            return Err(Reason::Protocol);
        }

        self.receive_window.take(frame_length)?;
        if let Some(missing) = &mut self.missing {
            *missing = missing.checked_sub(content as u64).ok_or(Reason::Protocol)?;
        }
        self.end_if(ends)
    }

    /// Checks the head of a response, or trailers.
    pub(super) fn receive_block(&mut self, id: u32, block: &BlockSummary, ends: bool) -> Result<Event, Reason> {
        if self.has_ended {
            return Err(Reason::StreamClosed);
        }
        if self.has_begun {
            if !ends || !block.is_trailers() {
                return Err(Reason::Protocol);
            }
            return self.end_if(ends).map(|()| Event::Trailers { id });
        }

        let status = block.status().ok_or(Reason::Protocol)?;
        if status.is_informational() {
            return if ends { Err(Reason::Protocol) } else { Ok(Event::Handled) };
        }
        let has_no_body = self.ignores_length || matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
        self.missing = block.length.filter(|_| !has_no_body);
        self.has_begun = true;
        self.end_if(ends).map(|()| Event::Response { id })
    }

    #[inline]
    fn end_if(&mut self, ends: bool) -> Result<(), Reason> {
        if ends && self.missing.unwrap_or(0) > 0 {
            return Err(Reason::Protocol);
        }
        self.has_ended = ends;
        Ok(())
    }
}
