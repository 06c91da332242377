//! The time of a cluster: real time plus an offset that only grows. See `docs/design/time.md`.
//!
//! A process has one such clock. Until [`enable`] it is the system's clock, and its timers are tokio's. An advance
//! [`hold`]s it, moves it from one timer to the next, and [`release`]s it.

pub mod activity;
mod instant;
mod state;
#[cfg(test)]
mod tests;

use std::time::{Duration, SystemTime};

pub use instant::Instant;
pub use state::Stop;
use state::{CLOCK, Timer};

/// The cluster's wall time.
pub fn now() -> SystemTime {
    CLOCK.now()
}

/// The time since `earlier`; zero for a time in the future.
pub fn since(earlier: SystemTime) -> Duration {
    now().duration_since(earlier).unwrap_or_default()
}

/// How far the cluster's time is ahead of real time. During an advance: how far it was before.
pub fn offset() -> Duration {
    CLOCK.offset()
}

/// Lets the clock be advanced, and raises its offset to `offset`. Timers from before the first call keep real time.
pub fn enable(offset: Duration) {
    CLOCK.release(offset);
}

/// Whether an advance holds the clock. Delays in real time that only form batches are left out then.
pub fn is_held() -> bool {
    CLOCK.is_held()
}

/// Stops the clock, and moves it to `time` if that is later. Timers that become due wait for [`wake_due`], so that the
/// clocks of all processes can be moved before any of them acts.
pub fn hold(time: SystemTime) {
    CLOCK.hold(time);
}

/// Wakes the timers that are due, the earliest first. Returns their number.
pub fn wake_due() -> usize {
    CLOCK.wake_due()
}

/// Lets the clock run with `offset`, or with the least larger one that lowers neither the time nor the offset.
pub fn release(offset: Duration) {
    CLOCK.release(offset);
}

/// The times that an advance must not pass without a stop, in no particular order.
pub fn stops() -> Vec<Stop> {
    CLOCK.stops()
}

/// Waits until `due`. An advance stops there, and reports the stop under `name`.
pub async fn sleep_until(name: &'static str, due: Instant) {
    CLOCK.sleep(Timer { name, due, stop: Some(due) }).await;
}

/// Like [`sleep_until`], for periodic work that can be late: an advance stops only at `stop`, or not at all. The wait
/// ends at the first stop from `due` on, whatever its cause.
pub async fn sleep_at_least(name: &'static str, due: Instant, stop: Option<Instant>) {
    CLOCK.sleep(Timer { name, due, stop: stop.map(|stop| stop.max(due)) }).await;
}
