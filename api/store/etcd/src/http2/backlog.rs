//! Applies the [limits of backlogs](crate::grpc::backlog) to a connection.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use super::connection::Connection;
use super::limits::{MAX_PENDING_RESPONSE_BYTES, MIN_BACKLOG};
use super::stream::BacklogProgress;
use crate::grpc::send_budget::CHECKS_PER_TIMEOUT;

/// Bounds of the time between two checks, for extreme values of the stall timeout.
const MIN_INTERVAL: Duration = Duration::from_millis(1);
const MAX_INTERVAL: Duration = Duration::from_secs(60);

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Whether KV calls have to wait for the client. Data of other streams counts only once it waits for the socket: a
    /// client may leave a watch unread until a call has returned.
    pub(super) fn is_backlog_full(&self) -> bool {
        let bytes = self.pending_response_bytes + self.output.waiting();
        bytes >= MIN_BACKLOG && (bytes >= MAX_PENDING_RESPONSE_BYTES || self.backlog.is_total_exceeded())
    }

    /// Reports the backlog to the server, and opens or closes the gate of the reads.
    pub(super) fn update_backlog(&mut self) {
        let bytes = self.pending_response_bytes + self.pending_body_bytes + self.output.waiting();
        self.backlog.set(if bytes < MIN_BACKLOG { 0 } else { bytes });
        if bytes >= MIN_BACKLOG && self.backlog_progress.is_none() {
            self.await_progress(Instant::now(), 0);
        }
        self.shared.read_gate.set_closed(self.is_backlog_full());
    }

    /// Checks the progress of the backlog if it is time to. Returns whether the connection has to be closed.
    pub(super) fn is_backlog_stalled(&mut self, now: Instant) -> bool {
        let Some(before) = self.backlog_progress else { return false };
        if now < before.next_check {
            self.schedule_timer(Some(before.next_check));
            return false;
        }
        if self.backlog.bytes() == 0 {
            self.backlog_progress = None;
            return false;
        }

        // Acknowledgements of later output, such as answers to pings, are no progress of a response.
        let has_drained = before.acknowledged < before.queued && self.acknowledged_bytes() != before.acknowledged;
        let has_moved = has_drained || self.data_frames != before.data_frames;
        let stalled_checks = if has_moved { 0 } else { before.stalled_checks.saturating_add(1) };
        self.await_progress(now, stalled_checks);
        stalled_checks >= CHECKS_PER_TIMEOUT && self.backlog.is_total_exceeded()
    }

    /// Notes the present state and schedules the next check.
    fn await_progress(&mut self, now: Instant, stalled_checks: u32) {
        let interval = self.shared.router.context().options.unsent_stall / CHECKS_PER_TIMEOUT;
        let next_check = now + interval.clamp(MIN_INTERVAL, MAX_INTERVAL);
        self.backlog_progress = Some(BacklogProgress {
            next_check,
            stalled_checks,
            data_frames: self.data_frames,
            queued: self.output.total() + self.output.waiting() as u64,
            acknowledged: self.acknowledged_bytes(),
        });
        self.schedule_timer(Some(next_check));
    }

    /// Bytes that the client's TCP stack has acknowledged.
    pub(super) fn acknowledged_bytes(&self) -> u64 {
        self.output.total().saturating_sub(self.shared.queue.bytes())
    }
}
