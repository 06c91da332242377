//! The invariants of a clock. Each test has its own, because that of the process is shared with all other tests.

use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::FutureExt;
use parking_lot::Mutex;
use proptest::collection::vec;
use proptest::prelude::*;

use super::state::{Clock, Timer};

const HOUR: Duration = Duration::from_secs(3600);

fn timer(clock: &Clock, delay: Duration, is_stop: bool) -> Timer {
    let due = clock.instant() + delay;
    Timer { name: "test", due, stop: is_stop.then_some(due) }
}

/// Adds its number to a list when it is woken.
struct NumberedWaker(usize, Arc<Mutex<Vec<usize>>>);

impl Wake for NumberedWaker {
    fn wake(self: Arc<Self>) {
        self.1.lock().push(self.0);
    }
}

/// Runs advances of so many seconds over timers (delay, whether it is a stop). Returns which timer ended when.
fn run(timers: &[(u64, bool)], advances: &[u64]) -> Vec<(usize, u64)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let _entered = runtime.enter();
    let clock = Clock::new();
    clock.hold(UNIX_EPOCH);
    let start = clock.now();

    let woken = Arc::new(Mutex::new(Vec::new()));
    let mut sleeps = Vec::new();
    for (number, (delay, is_stop)) in timers.iter().enumerate() {
        let mut sleep = Box::pin(clock.sleep(timer(&clock, Duration::from_secs(*delay), *is_stop)));
        let waker = Waker::from(Arc::new(NumberedWaker(number, woken.clone())));
        assert!(sleep.poll_unpin(&mut Context::from_waker(&waker)).is_pending());
        sleeps.push(sleep);
    }

    let mut ended = Vec::new();
    for seconds in advances {
        let end = clock.now() + Duration::from_secs(*seconds);
        while clock.now() < end {
            let next = clock.stops().iter().map(|stop| stop.time).fold(end, SystemTime::min);
            assert!(next > clock.now(), "a timer is overdue");
            clock.hold(next);
            assert!(woken.lock().is_empty(), "a move alone wakes nothing");
            clock.wake_due();
            for number in woken.lock().drain(..) {
                assert_eq!((&mut sleeps[number]).now_or_never(), Some(()));
                ended.push((number, clock.now().duration_since(start).unwrap().as_secs()));
            }
        }
    }
    ended
}

proptest! {
    #[test]
    fn timers_end_in_order_and_at_the_first_stop_from_their_time_on(timers in vec((1..100u64, any::<bool>()), 0..30)) {
        let stops = || timers.iter().filter(|(_, is_stop)| *is_stop).map(|(delay, _)| *delay);
        let end_of = |delay: u64| stops().filter(|stop| *stop >= delay).fold(100, u64::min);
        let mut expected: Vec<_> = timers.iter().map(|(delay, _)| end_of(*delay)).enumerate().collect();
        expected.sort_by_key(|(number, _)| timers[*number].0);
        prop_assert_eq!(run(&timers, &[100]), expected);
    }

    #[test]
    fn several_advances_equal_their_sum(timers in vec((1..100u64, Just(true)), 0..30), parts in vec(0..40u64, 0..5)) {
        prop_assert_eq!(run(&timers, &parts), run(&timers, &[parts.iter().sum()]));
    }

    #[test]
    fn neither_time_nor_offset_ever_falls(calls in vec((any::<bool>(), 0..100u32), 0..30)) {
        let clock = Clock::new();
        for (holds, hours) in calls {
            let wall = clock.now();
            let instant = clock.instant();
            let offset = clock.offset();
            let wanted = SystemTime::now() + HOUR * hours;
            if holds {
                clock.hold(wanted);
            } else {
                clock.release(HOUR * hours);
            }

            prop_assert!(clock.now() >= wall.max(wanted) && clock.instant() >= instant && clock.offset() >= offset);
            let passed = clock.now().duration_since(wall).unwrap();
            prop_assert!(passed.abs_diff(clock.instant() - instant) < HOUR / 2, "both times move together");
        }
    }
}

#[tokio::test]
async fn an_unused_clock_is_that_of_the_system() {
    let clock = Clock::new();
    assert!([SystemTime::now(), clock.now(), SystemTime::now()].is_sorted());

    let mut sleep = Box::pin(clock.sleep(timer(&clock, HOUR, true)));
    assert_eq!((&mut sleep).now_or_never(), None);
    assert!(clock.stops().is_empty());
}

#[tokio::test]
async fn a_timer_waits_while_the_clock_is_held_and_goes_on_after_the_release() {
    let clock = Arc::new(Clock::new());
    clock.release(Duration::ZERO);
    let rest = Duration::from_millis(5);
    let timer = timer(&clock, HOUR, true);
    let shared = clock.clone();
    let mut sleep = tokio::spawn(async move { shared.sleep(timer).await });
    tokio::task::yield_now().await;

    clock.hold(UNIX_EPOCH);
    clock.hold(clock.stops()[0].time - rest);
    assert_eq!(clock.wake_due(), 0);
    assert!(tokio::time::timeout(rest * 4, &mut sleep).await.is_err());

    clock.release(Duration::ZERO);
    tokio::time::timeout(Duration::from_secs(60), sleep).await.unwrap().unwrap();
    assert!(clock.instant() >= timer.due);
    assert!(clock.stops().is_empty());
}
