//! Lends a task with borrowed data to threads that outlive the data.
//!
//! `std::thread::scope` starts new threads for each task, and waits for those that have not got a core yet. Here the
//! owner waits only for helpers that have entered the task.
//!
//! One word holds the number of the round, whether it is open, and the number of helpers inside. Invariants:
//! - A helper reads the task only while it is counted, and is counted only by a compare-and-swap on an open round.
//! - The owner leaves [`RoundOwner::run`], also by a panic, only when the round is closed and the count is 0.

use std::sync::Arc;

use crate::sync::{AtomicU64, Ordering, UnsafeCell, thread};

/// Bits that count the helpers inside.
const INSIDE: u64 = (1 << 16) - 1;
const OPEN: u64 = 1 << 16;
/// Lowest bit of the number of the round.
const ROUND: u64 = 1 << 17;
/// Number of times that the owner checks for the last helper before it sleeps. They take about as long as waking up.
const SPINS: usize = if cfg!(all(test, loom)) { 0 } else { 2000 };

type Task<'a> = dyn Fn() + Sync + 'a;

#[derive(Debug)]
struct Shared {
    state: AtomicU64,
    /// The task of the round, and the thread that waits for its end.
    task: UnsafeCell<Option<(*const Task<'static>, thread::Thread)>>,
}

// SAFETY: the task behind the pointer is `Sync`, and `Shared` does not own it.
unsafe impl Send for Shared {}
// SAFETY: the only owner writes `task` while no helper is inside, and helpers read it only while they are.
unsafe impl Sync for Shared {}

/// The side that starts rounds.
#[derive(Debug)]
pub(super) struct RoundOwner(Arc<Shared>);

/// The side that helps.
pub(super) struct RoundHelper {
    shared: Arc<Shared>,
    last_round: u64,
}

/// Closes the round when it is dropped, and waits for the helpers inside.
struct OpenRound<'a>(&'a Shared);

impl Drop for OpenRound<'_> {
    fn drop(&mut self) {
        self.0.state.fetch_and(!OPEN, Ordering::Relaxed);
        let mut spins = SPINS;
        while self.0.state.load(Ordering::Acquire) & INSIDE != 0 {
            if spins == 0 {
                thread::park();
            } else {
                spins -= 1;
                std::hint::spin_loop();
            }
        }
    }
}

impl RoundOwner {
    pub fn new() -> RoundOwner {
        RoundOwner(Arc::new(Shared { state: AtomicU64::new(0), task: UnsafeCell::new(None) }))
    }

    /// # Panics
    /// With more helpers than the state can count.
    pub fn helper(&mut self) -> RoundHelper {
        assert!((Arc::strong_count(&self.0) as u64) < INSIDE);
        RoundHelper { shared: self.0.clone(), last_round: 0 }
    }

    /// Runs `task` on this thread, and once on each helper that arrives meanwhile. `wake` is called when helpers can
    /// enter. The task must catch its panics on helpers, or this call never returns.
    pub fn run(&mut self, task: &Task<'_>, wake: impl FnOnce()) {
        // SAFETY: only the lifetime changes. `OpenRound` ends all uses of the pointer before this function is left.
        let lent = unsafe { std::mem::transmute::<*const Task<'_>, *const Task<'static>>(task) };
        // SAFETY: the previous round is closed and empty, and `&mut self` excludes other writers.
        self.0.task.with_mut(|slot| unsafe { *slot = Some((lent, thread::current())) });

        self.0.state.fetch_add(ROUND | OPEN, Ordering::Release);
        let _round = OpenRound(&self.0);
        wake();
        task();
    }
}

impl RoundHelper {
    /// Runs the task if a round is open that this helper has not entered yet.
    pub fn help(&mut self) {
        let Shared { state, task } = &*self.shared;
        let enter = |now: u64| (now & OPEN != 0 && now / ROUND != self.last_round).then_some(now + 1);
        let Ok(entered) = state.try_update(Ordering::Acquire, Ordering::Relaxed, enter) else { return };
        self.last_round = entered / ROUND;

        // SAFETY: this helper is counted, so the owner does not write the slot.
        let (task, owner) = task.with(|slot| unsafe { (*slot).clone() }).expect("an open round has a task");
        // SAFETY: this helper is counted, so the owner is still in `run`, which borrows the task.
        unsafe { (*task)() };

        let was_awaited = state.fetch_sub(1, Ordering::Release) & (OPEN | INSIDE) == 1;
        if was_awaited {
            owner.unpark();
        }
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use super::*;

    /// Waking a thread orders memory too, so only this case depends on the orderings at the start of a round.
    #[test]
    fn a_helper_that_was_not_woken_sees_the_whole_task() {
        loom::model(|| {
            let mut owner = RoundOwner::new();
            let mut helper = owner.helper();
            thread::spawn(move || helper.help());
            let runs = AtomicU64::new(0);
            owner.run(&|| _ = runs.fetch_add(1, Ordering::Relaxed), thread::yield_now);
            assert!(matches!(runs.load(Ordering::Relaxed), 1 | 2));
        });
    }
}
