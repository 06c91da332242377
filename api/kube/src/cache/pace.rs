//! When a watch of a whole resource takes its next changes. Time is passed in.

use std::time::Duration;

use kelson_wire::pacer::Pacer;
use rand::Rng;
use tokio::time::Instant;

/// Changes per second above which a watch gets them in batches. Its client then also sends its requests together, and
/// those share their way through the store.
const QUIET_RATE: u16 = 5;
/// Time between two such batches.
const PERIOD: Duration = Duration::from_millis(25);
/// Watches of one resource, usually one for each node, from which each pauses after it has sent changes. Sending costs
/// far more than a further change in the same write.
const MANY_WATCHES: usize = 500;
/// The longest pause for each watch of the resource: a few times the CPU time of one write.
const PAUSE_PER_WATCH: Duration = Duration::from_micros(100);
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// The delays of one watch.
pub struct Pace {
    pacer: Pacer,
    /// End of the pause after the last changes; `None` for a watch that never pauses.
    paused_until: Option<Instant>,
}

impl Pace {
    /// `is_control_plane`: whether the watch is one of the few that all work waits for.
    pub fn new(is_control_plane: bool, now: Instant) -> Pace {
        Pace { pacer: Pacer::new(QUIET_RATE, now), paused_until: (!is_control_plane).then_some(now) }
    }

    /// Counts changes that were taken from a resource with so many `watches`.
    pub fn count(&mut self, changes: usize, watches: usize, now: Instant) {
        self.pacer.count(changes, now);
        if let Some(until) = self.paused_until.as_mut().filter(|_| watches >= MANY_WATCHES) {
            let longest = (PAUSE_PER_WATCH * u32::try_from(watches).unwrap_or(u32::MAX)).min(MAX_PAUSE);
            // Different pauses spread the writes, so that requests do not wait behind all of them.
            *until = now + longest.mul_f32(rand::rng().random_range(0.5..1.0));
        }
    }

    /// The time until which a new change waits for more, if it does. The last moments before the `deadline` of the
    /// watch have no delays, because only an idle watch ends with a bookmark.
    pub fn delay(&self, now: Instant, deadline: Instant) -> Option<Instant> {
        let until = self.paused_until.filter(|until| *until > now).or_else(|| self.pacer.next_tick(PERIOD, now))?;
        (until + PERIOD < deadline).then_some(until)
    }
}

#[cfg(test)]
mod tests {
    use kelson_wire::pacer::BURST;

    use super::*;

    #[test]
    fn only_busy_or_widely_watched_resources_delay_changes() {
        let now = Instant::now();
        let delay = |is_control_plane, changes, watches, left| {
            let mut pace = Pace::new(is_control_plane, now);
            pace.count(changes, watches, now);
            pace.delay(now, now + left).map(|until| until - now)
        };
        let hour = Duration::from_secs(3_600);
        assert_eq!(delay(false, BURST, MANY_WATCHES - 1, hour), None);
        assert_eq!(delay(true, BURST, 100_000, hour), None);
        assert!(delay(true, BURST + 1, 100_000, hour).unwrap() <= PERIOD);
        assert!((249..=500).contains(&delay(false, 1, 5_000, hour).unwrap().as_millis()));
        assert!(delay(false, 1, usize::MAX, hour).unwrap() <= MAX_PAUSE);
        assert_eq!(delay(false, BURST + 1, 1, PERIOD), None);
    }
}
