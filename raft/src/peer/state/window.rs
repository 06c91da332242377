//! Limit for the unacknowledged bytes of a snapshot on one stream.
//!
//! The limit follows the delay of acknowledgements. It settles where the link or the receiver's disk is fully used and
//! has a short queue, which heartbeats and entries may have to pass too.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

/// Bounds of the limit in bytes. The sender keeps unacknowledged pieces in memory.
const MIN_BYTES: usize = if cfg!(feature = "sim") { 8 << 10 } else { 512 << 10 };
const MAX_BYTES: usize = 32 << 20;
/// Intended time of a piece in queues, or a quarter of the round trip or the time of one piece on the link if one of
/// these is more. With less than a piece the queue would run empty.
const QUEUE_DELAY: Duration = Duration::from_millis(10);

pub(super) struct Window {
    limit: usize,
    /// Length and time of each sent piece without an acknowledgement, and the sum of the lengths.
    sent: VecDeque<(usize, Instant)>,
    bytes: usize,
    /// Shortest time until an acknowledgement.
    quickest: Duration,
}

impl Window {
    pub(super) fn new() -> Self {
        Window { limit: MIN_BYTES, sent: VecDeque::new(), bytes: 0, quickest: Duration::MAX }
    }

    /// Number of pieces in flight.
    pub(super) fn pieces(&self) -> usize {
        self.sent.len()
    }

    /// Two pieces of any length fit, so that one travels while the other is stored.
    pub(super) fn has_room(&self) -> bool {
        self.bytes < self.limit || self.sent.len() < 2
    }

    pub(super) fn record(&mut self, bytes: usize, now: Instant) {
        self.sent.push_back((bytes, now));
        self.bytes += bytes;
    }

    /// Removes the oldest piece. Returns `false` if there is none.
    pub(super) fn acknowledge(&mut self, now: Instant) -> bool {
        let Some((bytes, sent)) = self.sent.pop_front() else { return false };
        self.bytes -= bytes;

        let took = now - sent;
        self.quickest = self.quickest.min(took);
        let per_piece = took / (self.sent.len() as u32 + 1);
        let target = self.quickest + QUEUE_DELAY.max(self.quickest / 4).max(per_piece);
        // All acknowledgements of a round trip together scale the limit by this factor.
        let factor = target.div_duration_f64(took).min(2.0);
        let limit = (self.limit + (bytes as f64 * factor) as usize).saturating_sub(bytes);
        self.limit = limit.clamp(MIN_BYTES, MAX_BYTES);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On the slowest of these links one piece takes longer than [`QUEUE_DELAY`].
    #[test]
    fn the_window_fills_a_link_but_not_its_queue() {
        for mib_per_second in [20, 22, 25, 60, 125, 249] {
            (0..30).chain([50, 99]).for_each(|millis| transfer(mib_per_second, millis));
        }
    }

    fn transfer(mib_per_second: u32, millis: u64) {
        let round_trip = Duration::from_millis(millis);
        let per_piece = Duration::from_secs(1) / (4 * mib_per_second);
        let mut window = Window::new();
        let mut now = Instant::now();
        let mut link_free = now;
        let mut acknowledgements = VecDeque::new();
        for piece in 0..3000 {
            while !window.has_room() {
                now = acknowledgements.pop_front().unwrap();
                window.acknowledge(now);
            }
            if piece > 2000 {
                assert!(link_free >= now, "a link of {mib_per_second} MiB/s and {millis} ms is idle");
                assert!(link_free - now <= QUEUE_DELAY.max(round_trip / 4) + 3 * per_piece);
            }
            window.record(256 << 10, now);
            link_free = link_free.max(now) + per_piece;
            acknowledgements.push_back(link_free + round_trip);
        }
    }
}
