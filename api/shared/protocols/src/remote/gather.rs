//! Decides which writes wait for others, so that they share one message to the store and one sync. Time is passed in.
//!
//! The batches of a tick wake several clients, whose requests then arrive within a few milliseconds of each other.

use std::time::Duration;

use tokio::time::Instant;

use crate::pacer::{Pacer, TICK, since_multiple};

/// Writes per second up to which none waits. The heartbeats of a few hundred nodes stay below it.
const QUIET_RATE: u16 = 50;
/// Time after a tick in which writes wait.
const WINDOW: Duration = Duration::from_millis(5);
/// Time without writes that must precede the tick. A steady stream forms its own batches, and a pause would slow it.
const SILENCE: Duration = Duration::from_millis(3);

/// The recent writes to one store.
pub(super) struct Gather {
    pacer: Pacer,
    /// The last write that did not wait.
    last_direct: Instant,
}

impl Gather {
    pub fn new(now: Instant) -> Gather {
        Gather { pacer: Pacer::new(QUIET_RATE, now), last_direct: now }
    }

    /// Counts a write. Returns the time until which it waits, if it does.
    pub fn add(&mut self, now: Instant) -> Option<Instant> {
        let is_busy = self.pacer.is_busy(now);
        let passed = since_multiple(TICK, now);
        self.pacer.count(1, now);
        if is_busy && passed < WINDOW && now.saturating_duration_since(self.last_direct) >= passed + SILENCE {
            return Some(now + (WINDOW - passed));
        }
        self.last_direct = now;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pacer::{BURST, next_multiple};

    const MILLISECOND: Duration = Duration::from_millis(1);

    #[test]
    fn only_the_writes_that_follow_a_tick_of_a_busy_server_wait_and_all_end_together() {
        let start = next_multiple(TICK, Instant::now() + 100 * TICK);
        let mut gather = Gather::new(start);
        let tick = start + TICK;
        assert_eq!(gather.add(tick), None, "the server is quiet");
        assert!((0..2 * BURST).all(|_| gather.add(tick + 2 * WINDOW).is_none()));
        let tick = tick + TICK;
        let waits = [0, 1, 4, 5, 20].map(|passed| gather.add(tick + passed * MILLISECOND));
        assert_eq!(waits, [Some(tick + WINDOW), Some(tick + WINDOW), Some(tick + WINDOW), None, None]);
        assert_eq!(gather.add(tick + 40 * TICK), None, "the server is quiet again");
    }

    #[test]
    fn a_steady_stream_of_writes_never_waits() {
        let start = Instant::now();
        let mut gather = Gather::new(start);
        assert!((0..2_000).all(|step| gather.add(start + step * 2 * MILLISECOND).is_none()));
    }
}
