//! Periodic work, with as few stops as possible in an advance of the cluster's clock.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, UNIX_EPOCH};

use kelson_wire::clock::{self, Instant};
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use parking_lot::Mutex;
use rustc_hash::FxHashSet;
use tokio::sync::Notify;

/// Shortest period of a [`Ticker`].
const MIN_PERIOD: Duration = Duration::from_millis(10);
/// Period of an object in [`PausedKeys`], for changes that cause no event.
const PAUSED_PERIOD: Duration = Duration::from_secs(6 * 3600);

/// The delay until an object's next periodic run. During an advance all objects have the same times, and share stops.
pub(crate) fn delay(period: Duration) -> Duration {
    if !clock::is_held() {
        return period;
    }
    let passed = clock::since(UNIX_EPOCH).as_nanos().checked_rem(period.as_nanos()).unwrap_or(0);
    period - Duration::from_nanos(u64::try_from(passed).unwrap_or(0))
}

/// Waits until the clock is not held.
async fn advance_ended() {
    while clock::is_held() {
        // The release of the clock wakes all timers, whatever their time.
        let mut timer = pin!(clock::sleep_at_least("end of an advance", Instant::now() + PAUSED_PERIOD, None));
        poll_fn(|context| match timer.as_mut().poll(context) {
            Poll::Pending if clock::is_held() => Poll::Pending,
            _ => Poll::Ready(()),
        })
        .await;
    }
}

/// Objects whose polling is paused for the rest of an advance, because only an event can change its result.
#[derive(Default)]
pub(crate) struct PausedKeys {
    keys: Mutex<FxHashSet<Key>>,
    added: Notify,
}

impl PausedKeys {
    /// Returns the delay until the object's next run.
    pub(crate) fn pause(&self, key: &Key) -> Duration {
        self.keys.lock().insert(key.clone());
        self.added.notify_one();
        delay(PAUSED_PERIOD)
    }

    /// Queues the objects after each advance. Runs until it is dropped.
    pub(crate) async fn resume(&self, queue: &WorkQueue) {
        loop {
            self.added.notified().await;
            advance_ended().await;
            self.keys.lock().drain().for_each(|key| queue.add(key));
        }
    }
}

/// The ticks of a scan that mostly finds nothing.
///
/// An advance stops for them only for a while after its start and after [`Ticker::expect_work`]. Other ticks wait for
/// the next stop that the advance makes anyway.
pub(crate) struct Ticker {
    name: &'static str,
    period: Duration,
    /// Length of that while.
    window: Duration,
    times: Mutex<Times>,
    extended: Notify,
}

struct Times {
    due: Instant,
    window_end: Instant,
}

impl Ticker {
    /// The first tick is due at once. `latency`: the time after which a cause, such as a node's failure, is visible.
    pub(crate) fn new(name: &'static str, period: Duration, latency: Duration) -> Ticker {
        let period = period.max(MIN_PERIOD);
        let now = Instant::now();
        let times = Mutex::new(Times { due: now, window_end: now });
        Ticker { name, period, window: latency + 2 * period, times, extended: Notify::new() }
    }

    /// Announces that the next scans may find something.
    pub(crate) fn expect_work(&self) {
        if clock::is_held() {
            self.times.lock().window_end = Instant::now() + self.window;
            self.extended.notify_one();
        }
    }

    /// Waits for the next tick. Missed ones are left out.
    pub(crate) async fn tick(&self) {
        let due = self.times.lock().due;
        loop {
            if !clock::is_held() {
                self.times.lock().window_end = due + self.window;
            }
            let stop = Some(due).filter(|due| *due <= self.times.lock().window_end);
            tokio::select! {
                () = clock::sleep_at_least(self.name, due, stop) => break,
                // The next advance has to stop for this tick.
                () = advance_ended(), if stop.is_none() => {}
                () = self.extended.notified() => {}
            }
        }

        let now = Instant::now();
        let last = if now - due < self.period { due } else { now };
        self.times.lock().due = last + self.period;
    }
}
