//! Delay of small log entries. Each entry costs a sync and several thread wake-ups, whatever its size. On a disk with
//! thousands of syncs per second, or a host with limited CPU time, small entries slow down all clients. So an entry
//! with few commands waits a moment for more.

use std::{io, time::Duration};

use tokio::time::Instant;

use crate::{proposal::queue::Queue, runtime::task::Timer};

/// Number of commands with which an entry is sent at once.
const FULL_BATCH: usize = 64;

/// A smaller entry waits until this many durations of the last entry have passed since that started. On a fast disk
/// this is very short.
const DELAY_FACTOR: u32 = 5;

/// Longest time between the start of the last entry and the end of the delay, unless the node is busy.
const MAX_DELAY: Duration = Duration::from_millis(1);

/// There is no delay if the interval between entries is at least this many times their duration, and fewer than
/// [`MANY`] commands arrive. Another one would rarely arrive in time, and the disk is not busy.
const IDLE_FACTOR: u32 = 2;

/// If this many commands arrive within the delay of a busy node, entries are that far apart, also on a fast disk.
/// Thousands of small entries per second keep all cores awake, and a host with limited CPU time then stops them for
/// several milliseconds.
const MANY: f32 = 4.0;

/// Longest interval between entries that is taken into account, so that an idle time is soon forgotten. It grows
/// with the delay of a busy node, so that rare entries never count as [`MANY`].
const MAX_INTERVAL: Duration = Duration::from_millis(4);

/// The same for the rate that decides whether one thread is enough. It includes the pauses between bursts of commands.
const MAX_SPACING: Duration = Duration::from_millis(64);

/// A caller may run the node by itself while entries take less than this. Threads that serve other clients must not
/// wait longer for the disk.
const MAX_DRIVEN: Duration = Duration::from_millis(1);

/// The same for a thread without other clients. The next commands of its client wait for the entry in any case.
const MAX_DRIVEN_EXCLUSIVE: Duration = Duration::from_millis(10);

/// Moving averages of the last entries.
pub(crate) struct BatchDelay {
    began: Instant,
    /// Expected number of commands in the next entry.
    expected: usize,
    /// Average number of commands in an entry.
    mean_commands: f32,
    /// Average duration of an entry.
    mean_duration: Duration,
    /// Average interval between the starts of two entries.
    mean_interval: Duration,
    /// The same with intervals of up to [`MAX_SPACING`].
    mean_spacing: Duration,
    /// Longest time between the starts of two entries while [`MANY`] commands arrive in it.
    busy_delay: Duration,
    timer: Timer,
}

impl BatchDelay {
    /// Creates the timer.
    ///
    /// # Errors
    /// If the process has no file descriptor left.
    pub(crate) fn new() -> io::Result<Self> {
        Ok(BatchDelay {
            began: Instant::now(),
            expected: 1,
            mean_commands: 1.0,
            mean_duration: Duration::ZERO,
            mean_interval: MAX_INTERVAL,
            mean_spacing: MAX_INTERVAL,
            busy_delay: MAX_DELAY,
            timer: Timer::new()?,
        })
    }

    /// Sets the delay of a busy node, see [`Config::max_batch_interval`](crate::Config::max_batch_interval).
    pub(crate) fn with_busy_delay(mut self, delay: Duration) -> Self {
        self.busy_delay = delay;
        self.mean_interval = self.max_interval();
        self
    }

    fn max_interval(&self) -> Duration {
        MAX_INTERVAL.max(self.busy_delay * MANY as u32)
    }

    /// Waits until the queue has the expected number of commands, or the delay is over. Must be called as soon as the
    /// last entry is applied.
    pub(crate) async fn gather(&mut self, queue: &Queue) {
        let (idle, left) = self.record_end(self.began.elapsed());
        queue.set_idle(idle);
        let is_calm = self.is_calm();
        queue.set_calm(is_calm);
        // The commands of a connection that runs the node gather in its socket. A timer would wake another thread.
        let gathers_elsewhere = queue.take_exclusive() && is_calm;
        if !left.is_zero() && !gathers_elsewhere && queue.len() < self.expected {
            queue.gather(self.expected, self.timer.wait(left)).await;
        }
    }

    /// Records the start of an entry with this many commands.
    pub(crate) fn begin(&mut self, commands: usize) {
        let now = Instant::now();
        self.record_start(now - self.began, commands);
        self.began = now;
    }

    /// Records the duration of the last entry. Returns whether the next command can run on its caller's thread, and the
    /// longest delay of the next entry.
    fn record_end(&mut self, took: Duration) -> (bool, Duration) {
        self.mean_duration = moving_average(self.mean_duration, took);
        let many = self.has_many(self.busy_delay, self.mean_interval);
        // The queue waits for a single command without a timer.
        let single = self.expected == 1 || !many && self.mean_interval >= self.mean_duration * IDLE_FACTOR;
        let delay = match (single, many) {
            (true, _) => Duration::ZERO,
            (false, true) => self.busy_delay.saturating_sub(took),
            (false, false) => remaining_delay(took),
        };
        (single && self.mean_duration < MAX_DRIVEN, delay)
    }

    /// Whether at least [`MANY`] commands arrive within `window` if entries are `interval` apart.
    fn has_many(&self, window: Duration, interval: Duration) -> bool {
        self.mean_commands * window.as_secs_f32() >= MANY * interval.as_secs_f32()
    }

    /// Whether one thread is enough to receive and carry out the commands, and is not blocked for long.
    fn is_calm(&self) -> bool {
        (self.expected == 1 || !self.has_many(MAX_DELAY, self.mean_spacing))
            && self.mean_duration < MAX_DRIVEN_EXCLUSIVE
    }

    /// Records that an entry starts `interval` after the start of the last one.
    fn record_start(&mut self, interval: Duration, commands: usize) {
        self.mean_interval = moving_average(self.mean_interval, interval.min(self.max_interval()));
        self.mean_spacing = moving_average(self.mean_spacing, interval.min(MAX_SPACING));
        self.mean_commands = self.mean_commands * 7.0 / 8.0 + commands as f32 / 8.0;
        // The expectation decreases by one per entry when clients leave.
        self.expected = commands.min(FULL_BATCH).max(self.expected - 1);
    }
}

/// Moving average with a weight of 1/8 for the last value.
fn moving_average(before: Duration, last: Duration) -> Duration {
    before * 7 / 8 + last / 8
}

/// Remaining delay after an entry that took `took`.
fn remaining_delay(took: Duration) -> Duration {
    (took * DELAY_FACTOR).min(MAX_DELAY).saturating_sub(took)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slower_the_disk_the_longer_is_the_wait_but_it_ends_a_millisecond_after_the_last_entry_began() {
        let micros = |took| remaining_delay(Duration::from_micros(took)).as_micros();
        assert_eq!([0, 20, 100, 200, 400, 1_000, 50_000].map(micros), [0, 80, 400, 800, 600, 0, 0]);
    }

    /// Simulates entries, each with its commands, its duration and the interval since the last one in microseconds.
    /// Returns for each whether a caller could run the next one, and whether the next one was delayed.
    fn after(batch_delay: &mut BatchDelay, entries: &[(usize, u64, u64)]) -> Vec<(bool, bool)> {
        let one = |&(commands, took, mean_interval): &(usize, u64, u64)| {
            batch_delay.record_start(Duration::from_micros(mean_interval), commands);
            let (idle, left) = batch_delay.record_end(Duration::from_micros(took));
            (idle, !left.is_zero())
        };
        entries.iter().map(one).collect()
    }

    #[tokio::test]
    async fn one_client_alone_is_never_kept_waiting() {
        let mut batch_delay = BatchDelay::new().unwrap();
        after(&mut batch_delay, &[(1, 200, 200); 60]);
        let seen = after(&mut batch_delay, &[(1, 200, 200), (3, 200, 200), (1, 200, 200), (1, 200, 200)]);
        assert_eq!(seen, [(true, false), (false, true), (false, true), (true, false)]);
    }

    #[tokio::test]
    async fn entries_are_not_delayed_while_the_disk_is_idle() {
        let mut batch_delay = BatchDelay::new().unwrap();
        assert_eq!(after(&mut batch_delay, &[(2, 200, 1000); 60]), [(true, false); 60]);
        let busy = after(&mut batch_delay, &[(2, 200, 250); 60]);
        assert_eq!((busy[0], busy[59]), ((true, false), (false, true)));
        after(&mut batch_delay, &[(2, 200, 60_000_000)]);
        assert!(after(&mut batch_delay, &[(2, 200, 250); 20]).contains(&(false, true)), "a pause is soon forgotten");
    }

    #[tokio::test]
    async fn entries_with_many_clients_are_a_millisecond_apart() {
        let mut batch_delay = BatchDelay::new().unwrap();
        // 8 commands per millisecond, on an idle disk.
        let seen = after(&mut batch_delay, &[(4, 100, 500); 60]);
        assert_eq!(seen[59], (false, true));
        assert_eq!(batch_delay.record_end(Duration::from_micros(100)).1, Duration::from_micros(900));
        let seen = after(&mut batch_delay, &[(2, 100, 1_000); 60]);
        assert_eq!(seen[59], (true, false), "2 per millisecond");
    }

    #[tokio::test]
    async fn a_longer_delay_applies_only_while_many_commands_arrive_in_it() {
        let delay = |entry| {
            let mut batch_delay = BatchDelay::new().unwrap().with_busy_delay(Duration::from_millis(3));
            after(&mut batch_delay, &[entry; 60]);
            batch_delay.record_end(Duration::from_micros(100)).1.as_micros()
        };
        assert_eq!([(2, 100, 1_000), (6, 100, 3_000)].map(delay), [2_900; 2]);
        assert_eq!([(1, 100, 200), (3, 100, 3_000), (10, 100, 50_000)].map(delay), [0; 3]);
    }

    #[tokio::test]
    async fn it_is_not_calm_where_the_disk_is_slow() {
        let mut batch_delay = BatchDelay::new().unwrap();
        assert_eq!(after(&mut batch_delay, &[(1, 200, 1000), (1, 100_000, 1000)]), [(true, false), (false, false)]);
        assert!(after(&mut batch_delay, &[(1, 200, 1000); 60]).contains(&(true, false)), "and is fast again");
    }

    #[tokio::test]
    async fn one_thread_is_enough_for_few_commands_unless_the_disk_is_very_slow() {
        let is_calm = |entry| {
            let mut batch_delay = BatchDelay::new().unwrap();
            after(&mut batch_delay, &[entry; 60]);
            batch_delay.is_calm()
        };
        assert_eq!([(1, 100, 100), (3, 2_000, 2_000), (2, 800, 1_000)].map(is_calm), [true; 3]);
        assert_eq!([(4, 100, 500), (64, 2_000, 2_000), (1, 20_000, 30_000)].map(is_calm), [false; 3]);
    }

    #[tokio::test]
    async fn bursts_of_one_connection_stay_on_its_thread_and_start_no_timer() {
        let mut batch_delay = BatchDelay::new().unwrap();
        let queue = Queue::new(4, 1000);
        after(&mut batch_delay, &[(20, 200, 25_000), (5, 200, 500), (5, 200, 500)].repeat(20));
        assert!(batch_delay.has_many(MAX_DELAY, batch_delay.mean_interval) && batch_delay.is_calm());
        queue.note_exclusive();
        batch_delay.began = Instant::now() + Duration::from_secs(3600);
        assert!(futures_util::FutureExt::now_or_never(batch_delay.gather(&queue)).is_some());
        after(&mut batch_delay, &[(20, 200, 500); 20]);
        assert!(!batch_delay.is_calm(), "a steady load");
    }

    #[tokio::test]
    async fn as_many_are_expected_as_came_and_one_less_each_time_that_they_do_not() {
        let mut batch_delay = BatchDelay::new().unwrap();
        let mut expected = |commands| {
            batch_delay.begin(commands);
            batch_delay.expected
        };
        assert_eq!([1, 1, 3, 1, 1, 1, 500, 500, 4, 4, 4].map(&mut expected), [1, 1, 3, 2, 1, 1, 64, 64, 63, 62, 61]);
    }
}
