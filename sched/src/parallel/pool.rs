//! Threads that work through a list together. They start with the first list that is worth it, and sleep between lists.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, PoisonError};

use crate::parallel::rounds::{RoundHelper, RoundOwner};
use crate::sync::{AtomicBool, AtomicUsize, Ordering, thread};

/// Largest number of workers. A higher number is reduced to it.
pub const MAX_WORKERS: usize = 64;
/// Work for which one more thread is woken, in examined nodes. It takes about 0.1 ms.
const WORK_PER_HELPER: usize = 4096;

/// The calling thread is one of the workers. The others are its helpers.
#[derive(Debug)]
pub(crate) struct WorkerPool {
    workers: usize,
    pub work_per_helper: usize,
    /// Number of items that were offered to several workers.
    pub shared_items: u64,
    rounds: RoundOwner,
    helpers: Vec<thread::JoinHandle<()>>,
    is_stopped: Arc<AtomicBool>,
}

/// Gives each item of a slice to one of the threads that ask.
struct SharedItems<'a, T> {
    first: *mut T,
    len: usize,
    next: AtomicUsize,
    borrow: std::marker::PhantomData<&'a mut [T]>,
}

// SAFETY: each item is reached by one thread only.
unsafe impl<T: Send> Sync for SharedItems<'_, T> {}

impl<'a, T> SharedItems<'a, T> {
    fn new(items: &'a mut [T]) -> SharedItems<'a, T> {
        let len = items.len();
        SharedItems { first: items.as_mut_ptr(), len, next: AtomicUsize::new(0), borrow: std::marker::PhantomData }
    }

    fn take(&self) -> Option<&'a mut T> {
        let at = self.next.fetch_add(1, Ordering::Relaxed);
        // SAFETY: `at` is within the borrowed slice, and the counter returns each index once.
        (at < self.len).then(|| unsafe { &mut *self.first.add(at) })
    }
}

impl WorkerPool {
    pub fn new(workers: usize) -> WorkerPool {
        WorkerPool {
            workers: workers.clamp(1, MAX_WORKERS),
            work_per_helper: WORK_PER_HELPER,
            shared_items: 0,
            rounds: RoundOwner::new(),
            helpers: Vec::new(),
            is_stopped: Arc::new(AtomicBool::new(false)),
        }
    }

    pub fn workers(&self) -> usize {
        self.workers
    }

    /// Returns the number of helpers that are worth waking, from the work of each item in examined nodes.
    pub fn helpers_for(&self, work: impl ExactSizeIterator<Item = usize> + Clone) -> usize {
        let most = self.workers.min(work.len()).saturating_sub(1);
        // An item is not divided, so helpers can save only the time of those beside the largest.
        let shared = work.clone().sum::<usize>() - work.max().unwrap_or(0);
        shared.checked_div(self.work_per_helper).unwrap_or(most).min(most)
    }

    /// Calls `work` once for each item, on this thread and on helpers. A panic continues on this thread.
    pub fn for_each<T: Send>(&mut self, helpers: usize, items: &mut [T], work: impl Fn(&mut T) + Sync) {
        if helpers == 0 {
            return items.iter_mut().for_each(work);
        }
        self.start(helpers);
        self.shared_items += items.len() as u64;

        let items = SharedItems::new(items);
        let failure = Mutex::new(None);
        let task = || {
            let drain = || std::iter::from_fn(|| items.take()).for_each(&work);
            if let Err(panic) = catch_unwind(AssertUnwindSafe(drain)) {
                *failure.lock().unwrap_or_else(PoisonError::into_inner) = Some(panic);
            }
        };
        self.rounds.run(&task, || self.helpers.iter().take(helpers).for_each(|helper| helper.thread().unpark()));
        if let Some(panic) = failure.into_inner().unwrap_or_else(PoisonError::into_inner) {
            resume_unwind(panic);
        }
    }

    /// Starts missing threads. If the system refuses one, the others do its work, and the next list asks again.
    fn start(&mut self, helpers: usize) {
        while self.helpers.len() < helpers {
            let helper = self.rounds.helper();
            let is_stopped = self.is_stopped.clone();
            let builder = thread::Builder::new().name("sched-worker".to_owned());
            let Ok(started) = builder.spawn(move || serve(helper, &is_stopped)) else { return };
            self.helpers.push(started);
        }
    }
}

fn serve(mut helper: RoundHelper, is_stopped: &AtomicBool) {
    while !is_stopped.load(Ordering::Acquire) {
        helper.help();
        thread::park();
    }
}

impl Drop for WorkerPool {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Release);
        // Helpers hold no borrowed data, so they are not joined.
        self.helpers.iter().for_each(|helper| helper.thread().unpark());
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::sync::Barrier;
    use std::time::{Duration, Instant};

    use super::*;

    fn wait_until(what: &str, is_done: impl Fn() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !is_done() {
            assert!(Instant::now() < deadline, "{what}");
            thread::yield_now();
        }
    }

    #[test]
    fn helpers_follow_the_work_that_can_be_shared() {
        let pool = WorkerPool::new(4);
        let helpers = |work: &[usize]| pool.helpers_for(work.iter().copied());
        assert_eq!(helpers(&[]), 0);
        assert_eq!(helpers(&[10; 100]), 0);
        assert_eq!(helpers(&[1_000_000, 10]), 0);
        assert_eq!(helpers(&[1_000_000; 2]), 1);
        assert_eq!(helpers(&[5000; 32]), 3);
    }

    #[test]
    fn the_panic_of_a_helper_reaches_the_caller_and_the_helper_goes_on() {
        let mut pool = WorkerPool::new(2);
        let caller = thread::current().id();
        let both = Barrier::new(2);
        for _ in 0..2 {
            let work = |_: &mut u8| {
                both.wait();
                assert!(thread::current().id() == caller, "on the helper");
            };
            let panic = catch_unwind(AssertUnwindSafe(|| pool.for_each(1, &mut [0; 2], work))).unwrap_err();
            assert_eq!(panic.downcast_ref::<&str>(), Some(&"on the helper"));
        }
    }

    #[test]
    fn helpers_sleep_between_lists_and_end_with_the_pool() {
        let mut pool = WorkerPool::new(3);
        let own_status = || std::fs::canonicalize("/proc/thread-self/status").unwrap();
        let all = Barrier::new(3);
        let mut statuses = vec![own_status(); 3];
        pool.for_each(2, &mut statuses, |status| {
            all.wait();
            *status = own_status();
        });
        statuses.retain(|status| *status != own_status());
        assert_eq!(statuses.len(), 2);

        let sleeps = |status| std::fs::read_to_string(status).unwrap().contains("(sleeping)");
        wait_until("helpers sleep", || statuses.iter().all(sleeps));
        drop(pool);
        wait_until("helpers end", || statuses.iter().all(|status| !status.exists()));
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use loom::cell::Cell;

    use super::*;

    /// Stands for the cluster state. Loom fails if a write is not ordered with all reads.
    struct State(Cell<usize>);

    // SAFETY: loom runs one thread at a time, and reports unordered accesses.
    unsafe impl Sync for State {}

    fn evaluate_and_commit(helpers: usize, windows: usize) {
        let mut model = loom::model::Builder::new();
        model.preemption_bound = Some(3);
        model.check(move || {
            let mut pool = WorkerPool::new(helpers + 1);
            pool.start(helpers);
            let state = &State(Cell::new(0));
            let read = |state: &State| state.0.get();
            for window in 1..=windows {
                state.0.set(window);
                let mut results = [Cell::new(0), Cell::new(0)];
                pool.for_each(helpers, &mut results, |result| result.set(result.get() + read(state)));
                assert_eq!(results.each_ref().map(Cell::get), [window; 2], "each item is evaluated once");
                state.0.set(0);
            }
        });
    }

    #[test]
    fn a_helper_sees_all_earlier_commits_and_overlaps_with_none() {
        evaluate_and_commit(1, 2);
    }

    #[test]
    fn the_last_of_several_helpers_wakes_the_caller() {
        evaluate_and_commit(2, 1);
    }
}
