//! Aborts responses with a send permit that the client does not read, while other requests wait for a permit.

use std::sync::Arc;

use kelson_wire::http2::Reason;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use super::connection::Connection;
use super::stream::Stream;
use crate::grpc::send_budget::{SendPermit, SendProgress, SendState, StallDetector};

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Starts to check the progress of a response.
    pub(super) fn detect_stalls(&mut self, id: u32, permit: &Arc<SendPermit>) {
        let (detector, every) = StallDetector::new(permit);
        self.stall_detectors.responses.push((id, detector));
        self.stall_detectors.interval = every;
        let next = *self.stall_detectors.next_check.get_or_insert_with(|| Instant::now() + every);
        self.schedule_timer(Some(next));
    }

    /// Checks the responses if it is time to, and aborts stalled ones.
    pub(super) fn abort_stalled(&mut self, now: Instant) {
        if self.stall_detectors.next_check.is_some_and(|next| next <= now) {
            let mut responses = std::mem::take(&mut self.stall_detectors.responses);
            responses.retain(|(id, _)| self.streams.contains_key(id));
            responses.retain_mut(|(id, detector)| match detector.check(self.progress(*id, detector), now) {
                SendState::Active => true,
                SendState::Done => false,
                SendState::Stalled => {
                    tracing::warn!("aborting a response: its client takes nothing of it, and other requests wait");
                    self.reset_stream(*id, Reason::EnhanceYourCalm);
                    false
                }
            });
            self.stall_detectors.next_check = (!responses.is_empty()).then(|| now + self.stall_detectors.interval);
            self.stall_detectors.responses = responses;
        }
        self.schedule_timer(self.stall_detectors.next_check);
    }

    fn progress(&self, id: u32, detector: &StallDetector) -> SendProgress {
        let unsent: usize = self.streams.get(&id).map_or(0, Stream::pending_bytes);
        SendProgress {
            taken: (detector.permit().map_or(0, |permit| permit.pieces()), unsent),
            // Unsent data of a stream always waits for flow control.
            held_back: unsent > 0,
            queued: self.output.total() + self.output.waiting() as u64,
            acknowledged: self.acknowledged_bytes(),
        }
    }
}
