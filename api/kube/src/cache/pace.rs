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
/// Fewest changes in the average batch for which waiting pays. A client that waits for each change before it makes
/// the next one never fills a batch, and would only be slowed down.
const USEFUL_BATCH: f32 = 2.5;
/// The average covers about so many batches, and a batch counts as at most so many changes.
const AVERAGED_BATCHES: f32 = 8.0;
const LARGE_BATCH: usize = 8;
/// Watches of one resource, usually one for each node, from which each pauses after it has sent changes. Sending costs
/// far more than a further change in the same write.
const MANY_WATCHES: usize = 500;
/// The longest pause for each watch of the resource: a few times the CPU time of one write.
const PAUSE_PER_WATCH: Duration = Duration::from_micros(100);
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// The delays of one watch.
pub struct Pace {
    pacer: Pacer,
    /// Moving average of the changes that were sent together while the watch was busy.
    batch: f32,
    /// End of the pause after the last changes; `None` for a watch that never pauses.
    paused_until: Option<Instant>,
}

impl Pace {
    /// `is_control_plane`: whether the watch is one of the few that all work waits for.
    pub fn new(is_control_plane: bool, now: Instant) -> Pace {
        let paused_until = (!is_control_plane).then_some(now);
        Pace { pacer: Pacer::new(QUIET_RATE, now), batch: 2.0 * USEFUL_BATCH, paused_until }
    }

    /// Counts changes that were taken from a resource with so many `watches`.
    pub fn count(&mut self, changes: usize, watches: usize, now: Instant) {
        if self.pacer.next_tick(PERIOD, now).is_some() {
            self.batch += (changes.min(LARGE_BATCH) as f32 - self.batch) / AVERAGED_BATCHES;
            if self.batch < USEFUL_BATCH {
                // The watch counts as quiet for another burst, and then tries one batch again.
                self.pacer = Pacer::new(QUIET_RATE, now);
            }
        }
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

    /// The number of delays in 2,000 steps of a client that makes `changes` and waits for them.
    fn delays(pace: &mut Pace, now: &mut Instant, changes: usize) -> usize {
        let mut step = || {
            *now += Duration::from_micros(300);
            let until = pace.delay(*now, *now + Duration::from_secs(3_600));
            *now = until.unwrap_or(*now);
            pace.count(changes, 1, *now);
            until.is_some()
        };
        (0..2_000).filter(|_| step()).count()
    }

    #[test]
    fn batches_end_while_they_stay_small_and_return_when_they_fill() {
        let mut now = Instant::now();
        let mut pace = Pace::new(false, now);
        assert!(delays(&mut pace, &mut now, 1) < 30);
        assert!(delays(&mut pace, &mut now, 2) < 30);
        assert!(delays(&mut pace, &mut now, 5) > 1_500);
        assert!(delays(&mut pace, &mut now, 1) < 30);
    }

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
