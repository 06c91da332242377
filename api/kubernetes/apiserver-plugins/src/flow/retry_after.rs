//! The pause that rejected clients are asked for. It grows while a level keeps rejecting requests.

use std::time::Instant;

/// The longest pause, in seconds.
const MAX_SECONDS: u32 = 32;
/// Rejections in a second above which the pause doubles.
const OVERLOAD_RATE: u64 = 3;

pub(super) struct RetryAfter {
    seconds: u32,
    /// The start of the period, which is as long as the pause, and the rejections in it.
    since: Instant,
    rejections: u64,
}

impl RetryAfter {
    pub fn new(now: Instant) -> RetryAfter {
        RetryAfter { seconds: 1, since: now, rejections: 0 }
    }

    /// Counts a rejection, and returns the pause for its client in seconds.
    pub fn reject(&mut self, now: Instant) -> u32 {
        let elapsed = now.saturating_duration_since(self.since).as_secs();
        if elapsed >= self.seconds.into() {
            if self.rejections >= OVERLOAD_RATE * elapsed {
                self.seconds = MAX_SECONDS.min(2 * self.seconds);
            } else if self.rejections < elapsed {
                self.seconds = self.seconds.saturating_sub(u32::try_from(elapsed / 2).unwrap_or(u32::MAX)).max(1);
            }
            (self.since, self.rejections) = (now, 0);
        }
        self.rejections += 1;
        self.seconds
    }
}
