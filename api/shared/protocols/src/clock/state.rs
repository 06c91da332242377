//! The offsets and the timers of a clock.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Poll, Waker};
use std::time::{Duration, SystemTime};

use parking_lot::{Mutex, RwLock};
use tokio::time::Instant as RealInstant;

use super::instant::Instant;

pub(super) static CLOCK: Clock = Clock::new();

/// A time at which an advance has to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Stop {
    /// The present time if the timer is overdue.
    pub time: SystemTime,
    /// The part that waits for it.
    pub name: &'static str,
}

#[derive(Clone, Copy)]
pub(super) struct Timer {
    pub name: &'static str,
    pub due: Instant,
    pub stop: Option<Instant>,
}

/// The time at which a timer is due, and a serial number.
type TimerKey = (Instant, u64);

pub(super) struct Clock {
    /// While it is false, readers take no lock.
    is_enabled: AtomicBool,
    position: RwLock<Position>,
    /// One entry for each future that waits. It is locked before `position`.
    timers: Mutex<BTreeMap<TimerKey, (Timer, Waker)>>,
    serial: AtomicU64,
}

struct Position {
    wall_offset: Duration,
    /// Differs from `wall_offset` if the system's clock was set during an advance.
    monotonic_offset: Duration,
    held: Option<(SystemTime, Instant)>,
}

impl Position {
    fn wall(&self) -> SystemTime {
        self.held.map_or_else(|| SystemTime::now() + self.wall_offset, |(wall, _)| wall)
    }

    fn instant(&self) -> Instant {
        self.held.map_or_else(|| Instant(RealInstant::now() + self.monotonic_offset), |(_, instant)| instant)
    }
}

/// Removes a timer when its future ends or is dropped.
struct Registration<'a>(&'a Clock, TimerKey);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.timers.lock().remove(&self.1);
    }
}

impl Clock {
    pub const fn new() -> Clock {
        let position = Position { wall_offset: Duration::ZERO, monotonic_offset: Duration::ZERO, held: None };
        Clock {
            is_enabled: AtomicBool::new(false),
            position: RwLock::new(position),
            timers: Mutex::new(BTreeMap::new()),
            serial: AtomicU64::new(0),
        }
    }

    pub fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::Relaxed)
    }

    pub fn now(&self) -> SystemTime {
        if self.is_enabled() { self.position.read().wall() } else { SystemTime::now() }
    }

    pub fn instant(&self) -> Instant {
        if self.is_enabled() { self.position.read().instant() } else { Instant(RealInstant::now()) }
    }

    pub fn offset(&self) -> Duration {
        self.position.read().wall_offset
    }

    pub fn is_held(&self) -> bool {
        self.is_enabled() && self.position.read().held.is_some()
    }

    pub fn hold(&self, time: SystemTime) {
        self.is_enabled.store(true, Ordering::Relaxed);
        let mut position = self.position.write();
        let wall = position.wall();
        let jump = time.duration_since(wall).unwrap_or_default();
        position.held = Some((wall + jump, position.instant() + jump));
    }

    pub fn release(&self, offset: Duration) {
        self.is_enabled.store(true, Ordering::Relaxed);
        let mut position = self.position.write();
        let offset = offset.max(position.wall_offset);
        if let Some((wall, instant)) = position.held.take() {
            let real = SystemTime::now();
            position.wall_offset = offset.max(wall.duration_since(real).unwrap_or_default());
            let jump = (real + position.wall_offset).duration_since(wall).unwrap_or_default();
            position.monotonic_offset = (instant + jump).0.saturating_duration_since(RealInstant::now());
        } else {
            let jump = offset - position.wall_offset;
            position.wall_offset = offset;
            position.monotonic_offset += jump;
        }
        drop(position);

        // Each timer has a new deadline in real time.
        self.wake(|_| true);
    }

    pub fn wake_due(&self) -> usize {
        let now = self.instant();
        self.wake(|timer| timer.due <= now)
    }

    /// Wakes the earliest timers, for as long as they are wanted.
    fn wake(&self, is_wanted: impl Fn(&Timer) -> bool) -> usize {
        let timers = self.timers.lock();
        let wanted = timers.values().take_while(|(timer, _)| is_wanted(timer));
        let wakers: Vec<Waker> = wanted.map(|(_, waker)| waker.clone()).collect();
        drop(timers);

        wakers.iter().for_each(Waker::wake_by_ref);
        wakers.len()
    }

    pub fn stops(&self) -> Vec<Stop> {
        let timers = self.timers.lock();
        let position = self.position.read();
        let wall = position.wall();
        let now = position.instant();
        let stop = |timer: &Timer| Some(Stop { time: wall.checked_add(timer.stop? - now)?, name: timer.name });
        timers.values().filter_map(|(timer, _)| stop(timer)).collect()
    }

    pub async fn sleep(&self, timer: Timer) {
        let mut real = pin!(tokio::time::sleep_until(timer.due.0));
        if !self.is_enabled() {
            return real.await;
        }

        let key = (timer.due, self.serial.fetch_add(1, Ordering::Relaxed));
        let _registration = Registration(self, key);
        poll_fn(|context| {
            // The waker is stored before the clock is read, so that no move is missed.
            self.timers.lock().insert(key, (timer, context.waker().clone()));
            loop {
                let position = self.position.read();
                if position.instant() >= timer.due {
                    return Poll::Ready(());
                }
                if position.held.is_some() {
                    return Poll::Pending;
                }
                let deadline = timer.due.0 - position.monotonic_offset;
                drop(position);

                if real.deadline() != deadline || real.is_elapsed() {
                    real.as_mut().reset(deadline);
                }
                std::task::ready!(real.as_mut().poll(context));
            }
        })
        .await;
        // A loop over timers that are due must let other tasks run, as with tokio's timers.
        tokio::task::coop::consume_budget().await;
    }
}
