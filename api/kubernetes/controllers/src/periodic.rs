//! Periodic work, with as few stops as possible in an advance of the cluster's clock.

use std::time::{Duration, UNIX_EPOCH};

use kelson_wire::clock::{self, Instant};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Shortest period of a [`Ticker`].
const MIN_PERIOD: Duration = Duration::from_millis(10);

/// The delay until an object's next periodic run. During an advance all objects have the same times, and share stops.
pub(crate) fn delay(period: Duration) -> Duration {
    if !clock::is_held() {
        return period;
    }
    let passed = clock::since(UNIX_EPOCH).as_nanos().checked_rem(period.as_nanos()).unwrap_or(0);
    period - Duration::from_nanos(u64::try_from(passed).unwrap_or(0))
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
            let mut sleep = std::pin::pin!(clock::sleep_at_least(self.name, due, stop));
            let ticked = std::future::poll_fn(|context| match stop {
                // The end of an advance wakes all timers. The next advance has to stop for this tick.
                None if !clock::is_held() => std::task::Poll::Ready(false),
                _ => sleep.as_mut().poll(context).map(|()| true),
            });
            tokio::select! {
                has_ticked = ticked => if has_ticked { break },
                () = self.extended.notified() => {}
            }
        }

        let now = Instant::now();
        let last = if now - due < self.period { due } else { now };
        self.times.lock().due = last + self.period;
    }
}
