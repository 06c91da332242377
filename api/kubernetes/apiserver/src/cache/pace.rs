//! When a watch of a busy resource gets its changes in batches. Time is passed in.
//!
//! The size of a batch does not show whether waiting pays. Even a lone change shares the wake-ups of its tick with the
//! changes of other resources, but a client that waits for each change before it makes the next one is only slowed
//! down. So a watch sometimes has a trial without delays, which lasts while it makes the changes come faster.

use std::time::Duration;

use kelson_wire::pacer::{Pacer, TICK, next_multiple, since_multiple};
use tokio::time::Instant;

/// Changes per second above which a watch gets them in batches. Its client then also sends its requests together, and
/// those share their way through the store.
const QUIET_RATE: u16 = 5;
/// Changes in the average batch from which half a tick is enough, and there are no trials.
const LARGE_BATCH: f32 = 32.0;
/// A trial begins when the average batch has fallen from the one size to the other.
const USUAL_BATCH: f32 = 8.0;
const SMALL_BATCH: f32 = 2.5;
/// The average covers about so many batches.
const AVERAGED_BATCHES: u8 = 4;
/// A trial takes the time of two batches, and begins anew whenever it has had the changes of five.
const TRIAL: Duration = TICK.saturating_mul(2);
const TRIAL_BATCHES: f32 = 5.0;
/// Time between the trials that all watches have together, since a client may wait for several of them in turn.
const TRIAL_PERIOD: Duration = Duration::from_secs(5);
/// A trial that has begun anew so often was a success. One slow write ends it too, so it is repeated after 1, 2, 4 and
/// up to so many batches.
const SUCCESSFUL_RENEWALS: u8 = 2;
const LAST_RETRY: u8 = 16;

/// The batches of one watch.
pub struct Pace {
    pacer: Pacer,
    last_sent: Instant,
    /// Moving average of the changes in a batch, and the batches since the watch was quiet.
    batch: f32,
    batches: u8,
    /// Whether the average has reached [`USUAL_BATCH`] since it was last small.
    was_usual: bool,
    trial_end: Instant,
    trial_changes: usize,
    renewals: u8,
    batches_since_success: u8,
}

impl Pace {
    pub fn new(now: Instant) -> Pace {
        Pace {
            pacer: Pacer::new(QUIET_RATE, now),
            last_sent: now,
            batch: USUAL_BATCH,
            batches: 0,
            was_usual: true,
            trial_end: now,
            trial_changes: 0,
            renewals: 0,
            batches_since_success: u8::MAX,
        }
    }

    /// Counts changes that were sent together.
    pub fn count(&mut self, changes: usize, now: Instant) {
        if !self.pacer.is_busy(now) {
            (self.batch, self.batches, self.was_usual) = (USUAL_BATCH, 0, true);
        } else if self.is_in_trial(now) {
            self.trial_changes += changes;
            if self.trial_changes as f32 >= TRIAL_BATCHES * self.batch {
                (self.trial_end, self.trial_changes) = (now + TRIAL, 0);
                self.renewals = self.renewals.saturating_add(1);
            }
        } else {
            self.batch += ((changes as f32).min(2.0 * LARGE_BATCH) - self.batch) / f32::from(AVERAGED_BATCHES);
            (self.batches, self.trial_changes) = (self.batches.saturating_add(1), 0);
            self.was_usual |= self.batch >= USUAL_BATCH;
            let was_success = std::mem::take(&mut self.renewals) >= SUCCESSFUL_RENEWALS;
            let since_success = if was_success { 1 } else { self.batches_since_success.saturating_add(1) };
            self.batches_since_success = since_success;
            let is_retry = since_success.is_power_of_two() && since_success <= LAST_RETRY && self.batch < LARGE_BATCH;
            if (self.batch < SMALL_BATCH && std::mem::take(&mut self.was_usual)) || is_retry {
                self.trial_end = now + TRIAL;
            }
        }
        self.pacer.count(changes, now);
        self.last_sent = now;
    }

    /// The time until which a new change waits for more, if it does. The last moments before the `deadline` of the
    /// watch have no delays, because only an idle watch ends with a bookmark.
    pub fn delay(&self, now: Instant, deadline: Instant) -> Option<Instant> {
        self.next_tick(now).filter(|until| *until + TICK < deadline)
    }

    fn next_tick(&self, now: Instant) -> Option<Instant> {
        let period = if self.batch >= LARGE_BATCH { TICK / 2 } else { TICK };
        // A load that fills the batches leaves no tick empty. So it has ended, and this change begins something new.
        let follows_lull = self.batch >= USUAL_BATCH && now >= self.last_sent + TICK;
        (self.pacer.is_busy(now) && !follows_lull && !self.is_in_trial(now)).then(|| next_multiple(period, now))
    }

    fn is_in_trial(&self, now: Instant) -> bool {
        let takes_part = self.batch < LARGE_BATCH && self.batches >= 2 * AVERAGED_BATCHES;
        now < self.trial_end || (takes_part && since_multiple(TRIAL_PERIOD, now) < TRIAL)
    }
}

#[cfg(test)]
mod tests {
    use kelson_wire::pacer::BURST;

    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    /// A time with the same distance to the ticks and trials in each run.
    fn start() -> Instant {
        next_multiple(TRIAL_PERIOD, Instant::now() + TRIAL_PERIOD) + 1_234 * MILLISECOND
    }

    /// Sends changes at fixed intervals for a minute. Returns the number of deliveries, and the longest delay.
    fn open_loop(watch: &mut Pace, now: &mut Instant, interval: Duration) -> (usize, Duration) {
        let mut due = *now;
        let end = *now + Duration::from_secs(60);
        let mut deliveries = 0;
        let mut longest = Duration::ZERO;
        while due < end {
            *now = watch.next_tick(due).unwrap_or(due);
            let changes = (*now - due).div_duration_f64(interval) as u32 + 1;
            watch.count(changes as usize, *now);
            // The first second may have a smaller average.
            if end - due < Duration::from_secs(59) {
                longest = longest.max(*now - due);
            }
            (deliveries, due) = (deliveries + 1, due + changes * interval);
        }
        (deliveries, longest)
    }

    /// The time that a client loses in 5,000 steps, in each of which it waits for every watch in turn.
    fn closed_loop(watches: &mut [Pace], now: &mut Instant, changes: usize) -> Duration {
        let mut lost = Duration::ZERO;
        for _ in 0..5_000 {
            for watch in &mut *watches {
                let due = *now + 2 * MILLISECOND;
                *now = watch.next_tick(due).unwrap_or(due);
                watch.count(changes, *now);
                lost += *now - due;
            }
        }
        lost
    }

    #[test]
    fn changes_that_do_not_depend_on_the_delay_stay_in_batches_of_any_size() {
        for interval in [30, 20, 7].map(|interval| interval * MILLISECOND) {
            let mut now = start();
            let (deliveries, longest) = open_loop(&mut Pace::new(now), &mut now, interval);
            assert!(deliveries < 1_600 && longest <= TICK, "{interval:?}: {deliveries} deliveries in 1,200 ticks");
        }
    }

    #[test]
    fn a_burst_and_the_last_changes_of_a_watch_do_not_wait() {
        let now = start();
        let delay = |changes, left| {
            let mut pace = Pace::new(now);
            pace.count(changes, now);
            pace.delay(now, now + left)
        };
        assert_eq!(delay(BURST, 100 * TICK), None);
        assert_eq!(delay(BURST + 1, 100 * TICK), Some(next_multiple(TICK, now)));
        assert_eq!(delay(BURST + 1, TICK), None);
    }

    #[test]
    fn only_the_first_change_after_the_end_of_a_load_is_sent_at_once() {
        let mut now = start();
        let mut pace = Pace::new(now);
        open_loop(&mut pace, &mut now, 2 * MILLISECOND);
        assert!(pace.next_tick(now + TICK / 2).is_some());
        now += TICK;
        assert_eq!(pace.next_tick(now), None);
        pace.count(1, now);
        assert!(pace.next_tick(now + MILLISECOND).is_some());
    }

    #[test]
    fn large_batches_wait_half_a_tick() {
        let mut now = start();
        let (deliveries, longest) = open_loop(&mut Pace::new(now), &mut now, MILLISECOND / 4);
        assert!(deliveries < 2_700 && longest <= TICK / 2, "{deliveries}, {longest:?}");
    }

    #[test]
    fn a_slow_write_costs_a_waiting_client_one_batch() {
        let mut now = start();
        let mut watch = [Pace::new(now)];
        closed_loop(&mut watch, &mut now, 1);
        for _ in 0..5 {
            now += 200 * MILLISECOND;
            assert!(closed_loop(&mut watch, &mut now, 1) <= TICK);
        }
    }

    #[test]
    fn a_client_that_waits_for_each_change_is_soon_served_at_once() {
        let mut now = start();
        assert!(closed_loop(&mut [Pace::new(now)], &mut now, 1) < 10 * TICK);
        let limit = TRIAL_PERIOD + 40 * TICK;
        assert!(closed_loop(&mut [Pace::new(now)], &mut now, 10) < limit);
        let mut watches = [Pace::new(now), Pace::new(now)];
        assert!(closed_loop(&mut watches, &mut now, 1) < limit);
        // Batches return with other clients, and end again with this one.
        assert!(open_loop(&mut watches[0], &mut now, 20 * MILLISECOND).0 < 1_600);
        assert!(closed_loop(&mut watches[..1], &mut now, 1) < limit);
    }
}
