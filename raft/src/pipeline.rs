//! Decides when the next batch starts while earlier ones are in flight: a log entry, a forwarded batch, or a round of
//! reads.
//!
//! A batch costs messages, wake-ups and mostly a sync, whatever its size. So the next one collects requests while
//! disks and cores work on the last one, but not while that only travels: it starts when the last one would have ended
//! on a network without delay. Load makes batches take longer, and therefore larger.
//!
//! Invariants:
//! - Below the base depth a batch starts at once. Between near members that depth is never exceeded.
//! - Further batches start only below [`MAX_DEPTH`] and [`MAX_BYTES`], and only while earlier ones end in time.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

use crate::runtime::task::Timer;

/// Most batches in flight. They are spaced so that one round trip has half as many.
pub(crate) const MAX_DEPTH: usize = 64;
/// Bytes in flight from which no batch starts beyond the base depth.
const MAX_BYTES: usize = 8 << 20;
/// Shortest time between batches beyond the base depth. Members with a shorter round trip are near.
const MIN_SPACING: Duration = Duration::from_millis(1);
/// Number of batches whose shortest duration is expected of the next one.
const SAMPLES: usize = 8;

/// See the module documentation.
pub(crate) struct Pipeline {
    shared: Arc<Shared>,
    /// Created on demand, because it takes a file descriptor.
    timer: Option<Timer>,
}

struct Shared {
    state: Mutex<State>,
    ended: Notify,
}

/// A batch in flight. It ends when this is dropped.
pub(crate) struct Slot {
    shared: Arc<Shared>,
    began: Instant,
    bytes: usize,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.shared.state.lock().end(self.began, self.bytes, Instant::now());
        self.shared.ended.notify_one();
    }
}

impl Pipeline {
    pub(crate) fn new(base_depth: usize) -> Self {
        let state = Mutex::new(State::new(base_depth, Instant::now()));
        Pipeline { shared: Arc::new(Shared { state, ended: Notify::new() }), timer: None }
    }

    /// Waits until the next batch may start. `travel` returns the time that a batch spends on the network. Cancel safe.
    pub(crate) async fn ready(&mut self, travel: impl Fn() -> Duration) {
        while !self.shared.state.lock().is_below_base() {
            let travel = travel();
            let delay = self.shared.state.lock().delay(travel, Instant::now());
            match delay {
                Some(Duration::ZERO) => return,
                Some(delay) => tokio::select! {
                    biased;
                    () = self.shared.ended.notified() => {}
                    () = wait(&mut self.timer, delay) => {}
                },
                None => self.shared.ended.notified().await,
            }
        }
    }

    /// Starts a batch, after [`Pipeline::ready`].
    pub(crate) fn begin(&self, bytes: usize) -> Slot {
        let began = Instant::now();
        self.shared.state.lock().begin(bytes, began);
        Slot { shared: self.shared.clone(), began, bytes }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.shared.state.lock().depth == 0
    }
}

async fn wait(timer: &mut Option<Timer>, delay: Duration) {
    *timer = timer.take().or_else(|| Timer::new().ok());
    match timer {
        Some(timer) => timer.wait(delay).await,
        // The runtime's timer needs no file descriptor, but is up to 2 ms late.
        None => tokio::time::sleep(delay).await,
    }
}

struct State {
    base_depth: usize,
    depth: usize,
    bytes: usize,
    last_start: Instant,
    /// When a batch has last ended, or has entered the empty pipeline.
    last_progress: Instant,
    durations: [Duration; SAMPLES],
}

impl State {
    fn new(base_depth: usize, now: Instant) -> Self {
        State { base_depth, depth: 0, bytes: 0, last_start: now, last_progress: now, durations: Default::default() }
    }

    fn is_below_base(&self) -> bool {
        self.depth < self.base_depth
    }

    /// Time until a batch beyond the base depth may start. `None` if another one must end first.
    fn delay(&self, travel: Duration, now: Instant) -> Option<Duration> {
        if travel < MIN_SPACING || self.depth >= MAX_DEPTH || self.bytes >= MAX_BYTES {
            return None;
        }

        let work = self.durations.iter().min()?.saturating_sub(travel);
        let spacing = work.max(MIN_SPACING).max(travel * 2 / MAX_DEPTH as u32);
        // The quorum may be lost. Requests that stay in their queue can go to the next leader without an error.
        let is_stalled = now > self.last_progress + 2 * (travel + spacing);
        (!is_stalled).then(|| (self.last_start + spacing).saturating_duration_since(now))
    }

    fn begin(&mut self, bytes: usize, now: Instant) {
        if self.depth == 0 {
            self.last_progress = now;
        }
        self.depth += 1;
        self.bytes += bytes;
        self.last_start = now;
    }

    fn end(&mut self, began: Instant, bytes: usize, now: Instant) {
        self.depth -= 1;
        self.bytes -= bytes;
        self.last_progress = now;
        self.durations.copy_within(..SAMPLES - 1, 1);
        self.durations[0] = now - began;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use proptest::prelude::*;

    use super::*;

    const STEP: Duration = Duration::from_micros(100);

    /// Starts batches as early as allowed, on a disk that needs `work` for each. Times are in steps. Returns the
    /// greatest depth, and for the last batch the time since the start of the one before and its duration.
    fn saturate(travel: u32, work: u32, bytes: usize) -> (usize, u32, u32) {
        let start = Instant::now();
        let at = |step: u32| start + STEP * step;
        let mut state = State::new(1, start);
        let mut in_flight = VecDeque::new();
        let mut disk_free = 0;
        let mut previous = 0;
        let mut seen = (0, 0, 0);
        for now in 0..20_000 {
            if let Some(&(began, _)) = in_flight.front().filter(|(_, end)| *end <= now) {
                in_flight.pop_front();
                state.end(at(began), bytes, at(now));
            }
            if state.is_below_base() || state.delay(STEP * travel, at(now)) == Some(Duration::ZERO) {
                state.begin(bytes, at(now));
                disk_free = now.max(disk_free) + work;
                in_flight.push_back((now, disk_free + travel));
                seen = (in_flight.len().max(seen.0), now - previous, disk_free + travel - now);
                previous = now;
            }
        }
        seen
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn near_members_have_one_batch_in_flight(travel in 0..10_u32, work in 1..200_u32) {
            prop_assert_eq!(saturate(travel, work, 100).0, 1);
        }

        #[test]
        fn a_request_waits_for_one_sync_and_never_for_the_network(travel in 10..1000_u32, work in 1..100_u32) {
            let (depth, spacing, duration) = saturate(travel, work, 100);
            prop_assert!(depth <= MAX_DEPTH);
            prop_assert!(spacing <= work.max(10).max(travel.div_ceil(32)), "{spacing}");
            prop_assert_eq!(duration, travel + work, "batches queue at the disk");
        }

        #[test]
        fn bytes_in_flight_exceed_their_bound_by_one_batch_at_most(bytes in 1..2 * MAX_BYTES) {
            prop_assert!((saturate(500, 1, bytes).0 - 1) * bytes < MAX_BYTES);
        }
    }

    #[test]
    fn no_batch_follows_an_overdue_one() {
        let start = Instant::now();
        let travel = Duration::from_millis(50);
        let mut state = State::new(1, start);
        state.begin(1, start);
        assert_eq!([1, 3].map(|trips| state.delay(travel, start + trips * travel)), [Some(Duration::ZERO), None]);
    }
}
