//! Flow-control windows of a stream or a connection (RFC 9113, section 5.2).

use crate::http2::frame::{self, kind};
use crate::http2::{MAX_WINDOW, Reason};

/// The window for data from the peer.
#[derive(Default)]
pub(crate) struct ReceiveWindow {
    /// Bytes that the peer may send.
    pub available: u32,
    /// Received bytes that were read or discarded, and not yet returned to the peer.
    consumed: u32,
}

impl ReceiveWindow {
    #[inline]
    pub(super) fn new(size: u32) -> ReceiveWindow {
        ReceiveWindow { available: size, consumed: 0 }
    }

    #[inline]
    pub(super) fn take(&mut self, bytes: usize) -> Result<(), Reason> {
        self.available = self.available.checked_sub(bytes as u32).ok_or(Reason::FlowControl)?;
        Ok(())
    }

    /// Returns consumed bytes to the peer, once they are as many as it has left.
    #[inline]
    pub(super) fn release(&mut self, id: u32, bytes: usize, out: &mut Vec<u8>) {
        self.consumed += bytes as u32;
        if self.consumed > 0 && self.consumed >= self.available {
            frame::short(kind::WINDOW_UPDATE, 0, id, self.consumed.to_be_bytes(), out);
            self.available += std::mem::take(&mut self.consumed);
        }
    }
}

/// Changes a window for data to the peer. New settings can make it negative.
#[inline]
pub(super) fn adjust(window: &mut i64, change: i64) -> Result<(), Reason> {
    *window += change;
    if *window > i64::from(MAX_WINDOW) { Err(Reason::FlowControl) } else { Ok(()) }
}
