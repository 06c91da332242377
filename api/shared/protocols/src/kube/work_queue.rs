//! Work queue with deduplicated keys, timers, exponential backoff per key, and a minimum interval between two runs of a
//! key.
//!
//! A key is contained at most once and is processed by one worker at a time. So the number of existing objects bounds
//! the size of the queue. All delays are in the cluster's time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use tokio::sync::Notify;

use crate::clock::{self, Instant};

/// Key of a work item, mostly `namespace/name`.
pub type Key = Arc<str>;

/// Delay after the first failure of a key. It doubles with each further failure, as in client-go's default rate
/// limiter.
const BASE_BACKOFF: Duration = Duration::from_millis(5);
/// Number of failures that a panic counts as at least. The delay after them is 1.28 s.
const PANIC_FAILURES: u32 = 9;
/// Maximum delay between two attempts.
const MAX_BACKOFF: Duration = Duration::from_secs(1000);
/// Number of failures that a full store counts as at least. The delay after them is 2.56 s.
const FULL_STORE_FAILURES: u32 = 10;
/// Maximum delay while the store is full. No event announces that it has room again.
const MAX_FULL_STORE_BACKOFF: Duration = Duration::from_secs(30);
/// Maximum delay of a timer. Objects can contain longer delays; their key is processed again after this time. Clocks do
/// not support arbitrary delays.
const MAX_DELAY: Duration = Duration::from_secs(365 * 24 * 3600);
/// Minimum number of remembered start times before old ones are removed.
const PRUNE_FLOOR: usize = 1024;

/// Work queue of one controller, shared by its workers.
pub struct WorkQueue {
    state: Mutex<State>,
    wake: Notify,
    /// Held by the one idle worker that waits for `wake` and the first timer. If all of them waited, each would keep
    /// the timer that it saw last, and wake the process for it after its key has run.
    waiting: tokio::sync::Mutex<()>,
    /// Minimum time between two runs of one key. It combines a burst of events into few runs.
    interval: Duration,
    name: OnceLock<&'static str>,
}

#[derive(Default)]
struct State {
    ready: VecDeque<Key>,
    /// Keys that are in `ready` or must be added when their current run ends, and since when.
    dirty: FxHashMap<Key, Instant>,
    active: FxHashMap<Key, Instant>,
    timers: BTreeMap<(Instant, u64), Key>,
    timed: FxHashMap<Key, (Instant, u64)>,
    sequence: u64,
    failures: FxHashMap<Key, u32>,
    /// Start of the last run, or the time at which it would have started without bursts.
    started: FxHashMap<Key, Instant>,
    /// Time by which a run may precede the end of the interval.
    tolerance: Duration,
    prune_at: usize,
    statistics: QueueStatistics,
}

/// What a queue has done since its start.
#[derive(Clone, Debug, Default)]
pub struct QueueStatistics {
    /// Keys that wait.
    pub depth: usize,
    pub adds: u64,
    pub retries: u64,
    pub waits: Durations,
    pub runs: Durations,
}

/// A histogram of times.
#[derive(Clone, Debug, Default)]
pub struct Durations {
    /// The number of times up to each of [`Durations::BOUNDS`] and above the one before.
    pub buckets: [u64; 10],
    pub count: u64,
    pub seconds: f64,
}

impl Durations {
    /// In seconds, as in client-go.
    pub const BOUNDS: [f64; 10] = [1e-8, 1e-7, 1e-6, 1e-5, 1e-4, 1e-3, 1e-2, 0.1, 1.0, 10.0];

    pub fn observe(&mut self, time: Duration) {
        let seconds = time.as_secs_f64();
        if let Some(index) = Durations::BOUNDS.iter().position(|bound| seconds <= *bound) {
            self.buckets[index] += 1;
        }
        self.count += 1;
        self.seconds += seconds;
    }
}

impl WorkQueue {
    /// Creates an empty queue. With an `interval` of zero a key runs as often as it is added.
    pub fn new(interval: Duration) -> WorkQueue {
        WorkQueue::with_burst(interval, 1)
    }

    /// Like [`WorkQueue::new`], but a key that was idle may run `burst` times without a pause. The few events that
    /// follow one change are then handled when they arrive, and not in further wake-ups by timers.
    pub fn with_burst(interval: Duration, burst: u32) -> WorkQueue {
        let tolerance = interval.saturating_mul(burst.saturating_sub(1)).min(MAX_DELAY);
        WorkQueue {
            state: Mutex::new(State { prune_at: PRUNE_FLOOR, tolerance, ..State::default() }),
            wake: Notify::new(),
            waiting: tokio::sync::Mutex::new(()),
            interval,
            name: OnceLock::new(),
        }
    }

    /// Sets the name under which an advance of the clock reports the timers. Only the first call has an effect.
    pub fn set_name(&self, name: &'static str) {
        self.name.get_or_init(|| name);
    }

    /// Adds a key if it is not queued yet. A key that has just run waits for the rest of the interval.
    pub fn add(&self, key: Key) {
        if self.state.lock().add(key, Instant::now(), self.interval) {
            self.wake.notify_one();
        }
    }

    /// Adds a key without regard to the interval. For rare changes that clients expect to see at once.
    pub fn add_now(&self, key: Key) {
        if self.state.lock().push(key, Instant::now()) {
            self.wake.notify_one();
        }
    }

    /// Adds a key after `delay`, or earlier if it is added otherwise or has an earlier timer.
    pub fn add_after(&self, key: Key, delay: Duration) {
        if delay.is_zero() {
            return self.add(key);
        }
        if self.state.lock().arm(key, Instant::now() + delay.min(MAX_DELAY)) {
            self.wake.notify_one();
        }
    }

    /// Waits for a key. The key is reserved for the worker until [`WorkQueue::done`].
    pub async fn next(&self) -> Key {
        let ready = self.state.lock().take(Instant::now(), self.interval);
        if let Some(key) = ready {
            return key;
        }
        let _waiting = self.waiting.lock().await;
        loop {
            let woken = self.wake.notified();
            let deadline = {
                let mut state = self.state.lock();
                if let Some(key) = state.take(Instant::now(), self.interval) {
                    return key;
                }
                state.timers.keys().next().map(|(at, _)| *at)
            };
            match deadline {
                Some(at) => tokio::select! {
                    biased;
                    () = woken => {}
                    () = clock::sleep_until(self.name.get().unwrap_or(&"work queue"), at) => {}
                },
                None => woken.await,
            }
        }
    }

    /// Delays the next run of a key that is running: it begins this long after the present one, if that is longer than
    /// the interval. For runs whose cost grows with the object.
    pub fn hold(&self, key: &Key, pause: Duration) {
        if pause <= self.interval {
            return;
        }
        let state = &mut *self.state.lock();
        if let (Some(begun), Some(started)) = (state.active.get(key), state.started.get_mut(key)) {
            *started = *begun + (pause - self.interval) + state.tolerance;
        }
    }

    /// Ends the run of a key.
    pub fn done(&self, key: &Key) {
        if self.state.lock().done(key) {
            self.wake.notify_one();
        }
    }

    /// Adds a failed key with a delay that grows with each consecutive failure. Returns the delay.
    pub fn retry(&self, key: &Key) -> Duration {
        self.retry_at_least(key, 1, MAX_BACKOFF)
    }

    /// Counts a failure, as the `least`th or a later one.
    fn retry_at_least(&self, key: &Key, least: u32, max_delay: Duration) -> Duration {
        let mut state = self.state.lock();
        state.statistics.retries += 1;
        let failures = state.failures.entry(key.clone()).or_default();
        *failures = least.max(*failures + 1);
        let delay = backoff(*failures).min(max_delay);
        drop(state);
        self.add_after(key.clone(), delay);
        delay
    }

    /// Like [`WorkQueue::retry`] with a longer first delay, because a panic rarely depends on timing.
    pub fn retry_after_panic(&self, key: &Key) -> Duration {
        self.retry_at_least(key, PANIC_FAILURES, MAX_BACKOFF)
    }

    /// Like [`WorkQueue::retry`] with a longer first delay and a shorter last one.
    pub fn retry_after_full_store(&self, key: &Key) -> Duration {
        self.retry_at_least(key, FULL_STORE_FAILURES, MAX_FULL_STORE_BACKOFF)
    }

    /// Returns the figures for metrics.
    pub fn statistics(&self) -> QueueStatistics {
        let state = self.state.lock();
        QueueStatistics { depth: state.dirty.len(), ..state.statistics.clone() }
    }

    /// Resets the failures of a key.
    pub fn forget(&self, key: &Key) {
        self.state.lock().failures.remove(key);
    }
}

fn backoff(failures: u32) -> Duration {
    BASE_BACKOFF.saturating_mul(1u32.checked_shl(failures.saturating_sub(1)).unwrap_or(u32::MAX)).min(MAX_BACKOFF)
}

impl State {
    /// Returns whether a worker must be woken.
    fn add(&mut self, key: Key, now: Instant, interval: Duration) -> bool {
        if self.dirty.contains_key(&key) {
            return false;
        }
        match self.started.get(&key).and_then(|started| (*started + interval).checked_sub(self.tolerance)) {
            Some(at) if at > now => self.arm(key, at),
            _ => self.push(key, now),
        }
    }

    fn take(&mut self, now: Instant, interval: Duration) -> Option<Key> {
        self.fire(now);
        let key = self.ready.pop_front()?;
        if let Some(added) = self.dirty.remove(&key) {
            self.statistics.waits.observe(now.saturating_duration_since(added));
        }
        self.active.insert(key.clone(), now);
        if !interval.is_zero() {
            self.remember(&key, now, interval);
        }
        Some(key)
    }

    /// Returns whether a worker must be woken.
    fn done(&mut self, key: &Key) -> bool {
        if let Some(begun) = self.active.remove(key) {
            self.statistics.runs.observe(begun.elapsed());
        }
        let again = self.dirty.contains_key(key);
        if again {
            self.ready.push_back(key.clone());
        }
        again
    }

    /// Returns whether a worker must be woken.
    fn push(&mut self, key: Key, now: Instant) -> bool {
        if let Some(timer) = self.timed.remove(&key) {
            self.timers.remove(&timer);
        }
        if self.dirty.contains_key(&key) {
            return false;
        }
        self.dirty.insert(key.clone(), now);
        self.statistics.adds += 1;
        if self.active.contains_key(&key) {
            return false;
        }
        self.ready.push_back(key);
        true
    }

    /// Sets a timer if there is no earlier one. Returns whether a worker must check the timers again.
    fn arm(&mut self, key: Key, at: Instant) -> bool {
        if let Some(timer) = self.timed.get(&key) {
            if timer.0 <= at {
                return false;
            }
            self.timers.remove(timer);
        }
        self.sequence += 1;
        let timer = (at, self.sequence);
        let first = self.timers.keys().next().is_none_or(|next| timer < *next);
        self.timers.insert(timer, key.clone());
        self.timed.insert(key, timer);
        first
    }

    fn fire(&mut self, now: Instant) {
        while let Some(entry) = self.timers.first_entry().filter(|entry| entry.key().0 <= now) {
            let key = entry.remove();
            self.timed.remove(&key);
            self.push(key, now);
        }
    }

    fn remember(&mut self, key: &Key, now: Instant, interval: Duration) {
        let latest = now + self.tolerance;
        let next = |started: &mut Instant| *started = (*started + interval).clamp(now, latest);
        self.started.entry(key.clone()).and_modify(next).or_insert(now);
        if self.started.len() > self.prune_at {
            self.started.retain(|_, started| now - *started < interval);
            self.prune_at = (2 * self.started.len()).max(PRUNE_FLOOR);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_INTERVAL: Duration = Duration::ZERO;

    fn key(text: &str) -> Key {
        text.into()
    }

    fn after(start: Instant, millis: u64) -> Instant {
        start + Duration::from_millis(millis)
    }

    #[test]
    fn a_key_is_queued_once_and_run_by_one_worker() {
        let mut state = State::default();
        let now = Instant::now();
        for name in ["a", "a", "b"] {
            state.add(key(name), now, NO_INTERVAL);
        }
        assert_eq!(state.take(now, NO_INTERVAL), Some(key("a")));
        state.add(key("a"), now, NO_INTERVAL);
        assert_eq!(state.take(now, NO_INTERVAL), Some(key("b")));
        assert_eq!(state.take(now, NO_INTERVAL), None, "`a` changed during its run, which has not ended");
        assert!(state.done(&key("a")));
        assert_eq!(state.take(now, NO_INTERVAL), Some(key("a")));
        assert!(!state.done(&key("a")));
        let QueueStatistics { adds, waits, runs, .. } = state.statistics;
        assert_eq!((adds, waits.buckets[0], runs.count), (3, 3, 2));
    }

    #[tokio::test]
    async fn workers_wake_for_keys_and_timers() {
        let queue = WorkQueue::new(NO_INTERVAL);
        queue.add_after(key("later"), Duration::from_millis(1));
        let both = async {
            let first = queue.next().await;
            queue.add(key("now"));
            (first, queue.next().await)
        };
        assert_eq!(both.await, (key("later"), key("now")));
    }

    #[tokio::test]
    async fn an_urgent_key_does_not_wait_for_the_interval() {
        let queue = WorkQueue::new(Duration::from_secs(3600));
        queue.add(key("a"));
        queue.done(&queue.next().await);
        queue.add(key("a"));
        assert_eq!(queue.statistics().depth, 0);
        queue.add_now(key("a"));
        assert_eq!(queue.statistics().depth, 1);
        assert_eq!(queue.next().await, key("a"));
    }

    #[test]
    fn failures_back_off_and_success_forgets() {
        let queue = WorkQueue::new(NO_INTERVAL);
        let delays: Vec<u128> = (0..4).map(|_| queue.retry(&key("a")).as_millis()).collect();
        assert_eq!(delays, [5, 10, 20, 40]);
        assert_eq!(backoff(200), MAX_BACKOFF);
        queue.forget(&key("a"));
        assert_eq!(queue.retry(&key("a")), BASE_BACKOFF);
    }

    #[test]
    fn a_full_store_is_retried_slowly_but_regularly() {
        let queue = WorkQueue::new(NO_INTERVAL);
        let delays: Vec<u64> = (0..6).map(|_| queue.retry_after_full_store(&key("a")).as_secs()).collect();
        assert_eq!(delays, [2, 5, 10, 20, 30, 30]);
    }

    #[test]
    fn the_interval_coalesces_a_burst() {
        let mut state = State::default();
        let start = Instant::now();
        let interval = Duration::from_millis(100);
        let mut runs = Vec::new();
        for millis in 0..500 {
            state.add(key("a"), after(start, millis), interval);
            if state.take(after(start, millis), interval).is_some() {
                runs.push(millis);
                state.done(&key("a"));
            }
        }
        assert_eq!(runs, [0, 100, 200, 300, 400]);
    }

    #[test]
    fn a_burst_runs_at_once_and_returns_after_an_idle_time() {
        let interval = Duration::from_millis(100);
        let start = Instant::now();
        let mut state = WorkQueue::with_burst(interval, 3).state.into_inner();
        let mut runs = Vec::new();
        for millis in (0..=300).chain(1000..=1100) {
            state.add(key("a"), after(start, millis), interval);
            if state.take(after(start, millis), interval).is_some() {
                runs.push(millis);
                state.done(&key("a"));
            }
        }
        assert_eq!(runs, [0, 1, 2, 100, 200, 300, 1000, 1001, 1002, 1100]);
    }

    #[tokio::test]
    async fn each_ready_key_gets_one_of_the_idle_workers() {
        let queue = WorkQueue::new(NO_INTERVAL);
        let add = async {
            queue.add_after(key("never"), MAX_DELAY);
            queue.add(key("a"));
            queue.add(key("b"));
            queue.add_after(key("c"), Duration::from_millis(1));
        };
        let (one, two, three, ()) = tokio::join!(queue.next(), queue.next(), queue.next(), add);
        let mut keys = [one, two, three];
        keys.sort();
        assert_eq!(keys, ["a", "b", "c"].map(key));
    }

    #[tokio::test]
    async fn a_held_key_waits_longer_than_the_interval() {
        let queue = WorkQueue::with_burst(Duration::from_secs(1), 4);
        let begun = Instant::now();
        queue.add(key("a"));
        let running = queue.next().await;
        queue.hold(&running, Duration::from_secs(60));
        queue.add(key("a"));
        queue.done(&running);
        let state = queue.state.lock();
        assert!(state.ready.is_empty() && state.timed[&running].0 >= begun + Duration::from_secs(60));
    }

    #[test]
    fn an_earlier_timer_wins() {
        let mut state = State::default();
        let start = Instant::now();
        assert!(state.arm(key("a"), after(start, 60)));
        assert!(state.arm(key("a"), after(start, 10)));
        assert!(!state.arm(key("a"), after(start, 30)));
        assert_eq!(state.take(after(start, 9), NO_INTERVAL), None);
        assert_eq!(state.take(after(start, 10), NO_INTERVAL), Some(key("a")));
        state.done(&key("a"));
        assert_eq!(state.take(after(start, 100), NO_INTERVAL), None);
    }

    #[test]
    fn start_times_are_forgotten_when_they_do_not_matter() {
        let mut state = State { prune_at: PRUNE_FLOOR, ..State::default() };
        let start = Instant::now();
        let interval = Duration::from_millis(10);
        for at in 0..10 * PRUNE_FLOOR as u64 {
            state.add(key(&at.to_string()), after(start, at), interval);
            let taken = state.take(after(start, at), interval).unwrap();
            state.done(&taken);
        }
        assert!(state.started.len() <= PRUNE_FLOOR + 1);
    }
}
