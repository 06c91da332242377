//! The order in which the many watches of one resource take their changes.
//!
//! A write to a connection costs far more than a further change in it, and thousands of tasks that wake at once delay
//! each step of every request. So these watches wait in one queue, and one task wakes them in small groups.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Watches of one resource, usually one for each node, from which they take turns.
pub const MANY_WATCHES: usize = 500;
/// Watches that are woken together. A request waits for at most so many writes at each of its steps.
const GROUP: usize = 16;
/// Time between two turns in the long run: a few times the CPU time of one write.
const TURN_INTERVAL: Duration = Duration::from_micros(100);
/// Longest planned time for the turns of all watches.
const MAX_ROUND: Duration = Duration::from_secs(2);

/// The queue of the waiting watches.
#[derive(Default)]
pub struct Turns {
    /// Wakes in the order of arrival.
    queue: Notify,
    schedule: Mutex<Schedule>,
}

#[derive(Default)]
struct Schedule {
    waiting: usize,
    /// Watches at the head of the queue that may have changes to take.
    owed: usize,
    /// Whether a task gives the turns.
    is_running: bool,
    /// Planned time of the next group. It lags by at most one round, so the round after a quiet time has no pauses.
    due: Option<Instant>,
}

impl Schedule {
    /// The size of the next group, and the planned time of the one after it.
    fn next_group(&mut self, now: Instant) -> Option<(usize, Instant)> {
        self.owed = self.owed.min(self.waiting);
        let size = Some(self.owed.min(GROUP)).filter(|size| *size > 0)?;
        self.owed -= size;
        let waiting = u32::try_from(self.waiting).unwrap_or(u32::MAX);
        let round = (TURN_INTERVAL * waiting).min(MAX_ROUND);
        let earliest = now.checked_sub(round).unwrap_or(now);
        let due = self.due.map_or(earliest, |due| due.max(earliest)) + round * size as u32 / waiting;
        self.due = Some(due);
        Some((size, due))
    }
}

/// Counts a watch while it waits.
struct Place<'a>(&'a Turns);

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.0.schedule.lock().waiting -= 1;
    }
}

impl Turns {
    /// Waits for a turn after the next change. `is_behind`: whether there was a change since the caller last looked.
    pub async fn wait(self: &Arc<Turns>, is_behind: impl FnOnce() -> bool) {
        // Each watch in the queue is counted, so a round reaches the end of the queue.
        self.schedule.lock().waiting += 1;
        let _place = Place(self);
        let mut turn = pin!(self.queue.notified());
        turn.as_mut().enable();
        if is_behind() {
            self.start_round();
        }
        turn.await;
    }

    /// Gives a turn to each watch that waits now.
    pub fn start_round(self: &Arc<Turns>) {
        let mut schedule = self.schedule.lock();
        schedule.owed = schedule.waiting;
        if schedule.owed > 0 && !std::mem::replace(&mut schedule.is_running, true) {
            drop(schedule);
            tokio::spawn(self.clone().give_turns());
        }
    }

    /// Lets one round pass without pauses.
    pub fn hurry(&self) {
        self.schedule.lock().due = None;
    }

    async fn give_turns(self: Arc<Turns>) {
        loop {
            let now = Instant::now();
            let group = {
                let mut schedule = self.schedule.lock();
                let group = schedule.next_group(now);
                schedule.is_running = group.is_some();
                group
            };
            let Some((size, due)) = group else { return };
            (0..size).for_each(|_| self.queue.notify_one());
            if due > now {
                tokio::time::sleep_until(due).await;
            } else {
                tokio::task::yield_now().await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// The time that a round takes if the watches need no CPU time.
    fn round(schedule: &mut Schedule, now: &mut Instant) -> Duration {
        let began = *now;
        let mut turns = 0;
        schedule.owed = schedule.waiting;
        while let Some((size, due)) = schedule.next_group(*now) {
            assert!(size <= GROUP);
            (turns, *now) = (turns + size, due.max(*now));
        }
        assert_eq!(turns, schedule.waiting);
        *now - began
    }

    #[test]
    fn only_a_round_that_follows_another_has_pauses() {
        for (waiting, milliseconds) in [(500, 50), (5_000, 500), (100_000, 2_000)] {
            let mut schedule = Schedule { waiting, ..Schedule::default() };
            let mut now = Instant::now() + MAX_ROUND;
            let rounds = [(); 3].map(|()| round(&mut schedule, &mut now).as_millis());
            assert_eq!(rounds, [0, milliseconds, milliseconds]);
            now += MAX_ROUND;
            assert_eq!(round(&mut schedule, &mut now), Duration::ZERO);
        }
    }

    #[tokio::test]
    async fn a_change_before_the_wait_gives_a_turn_and_a_watch_that_leaves_is_not_counted() {
        let turns = Arc::new(Turns::default());
        assert!(turns.wait(|| false).now_or_never().is_none());
        assert_eq!(turns.schedule.lock().waiting, 0);
        let all = futures_util::future::join_all((1..=100).map(|number| turns.wait(move || number == 100)));
        tokio::time::timeout(Duration::from_secs(60), all).await.expect("a turn for each");
    }
}
