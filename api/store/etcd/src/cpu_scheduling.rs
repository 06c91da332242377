//! Thread priorities and time slices of the Linux scheduler. Where the kernel ignores them, only latency suffers.
//!
//! A thread that wakes up on a busy core waits until the running thread has used its time slice, up to 4 ms, unless it
//! requested a shorter slice than that thread. Linux before 6.12 has one slice length for all threads. A thread also
//! waits after it used more than its share, which happens soon to a thread that writes to the disk often. Threads with
//! much work therefore yield explicitly.

use std::cell::{Cell, RefCell};
use std::sync::Weak;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Niceness of threads with much work. It leaves them a quarter of a core beside one normal thread. With a higher value
/// the kernel considers them so light that it moves them to busy cores.
const NICENESS: i32 = 5;
/// Shortest time slice that Linux grants, in nanoseconds. A thread that yields loses the rest of its slice.
const TIME_SLICE_NS: u64 = 100_000;
/// Number of yields after a small request, which cover about 10 ms.
const YIELDS_PER_REQUEST: usize = 100;

/// Number of small requests that were answered.
static SMALL_REQUESTS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    /// Value of [`SMALL_REQUESTS`] at this thread's last yield, and the number of yields that are left.
    static YIELD_STATE: Cell<(usize, usize)> = const { Cell::new((0, 0)) };
    /// On a connection thread: has one strong reference for the thread and one for each of its connections.
    static CONNECTIONS: RefCell<Weak<()>> = const { RefCell::new(Weak::new()) };
}

/// Marks the calling thread as one that serves these connections and nothing else.
pub(crate) fn share_thread_with(connections: Weak<()>) {
    CONNECTIONS.set(connections);
}

/// Whether the calling thread serves exactly one connection, so that blocking it delays no other client.
pub(crate) fn is_exclusive_thread() -> bool {
    CONNECTIONS.with_borrow(|connections| connections.strong_count() == 2)
}

/// Records a small request. More may follow, so busy threads yield for a while.
pub(crate) fn note_small_request() {
    SMALL_REQUESTS.fetch_add(1, Ordering::Relaxed);
}

/// Yields the core if small requests were answered recently. Without that condition a large list would be a fifth
/// slower. Threads with much work call it every 100 us.
pub(crate) fn yield_core() {
    let small = SMALL_REQUESTS.load(Ordering::Relaxed);
    let (before, left) = YIELD_STATE.get();
    let left = if small == before { left } else { YIELDS_PER_REQUEST };
    YIELD_STATE.set((small, left.saturating_sub(1)));
    if left > 0 {
        std::thread::yield_now();
    }
}

/// Lowers the priority of the calling thread, which has much work that no request waits for. The thread must yield or
/// block every 100 us.
pub fn lower_thread_priority() {
    // Relative to the niceness of the process, which may have been started with `nice`.
    if let Ok(niceness) = rustix::process::nice(NICENESS) {
        set_attributes(niceness);
    }
}

/// Shortens the time slice of the calling thread, which has little work per request, so that it runs soon after it
/// wakes up.
pub(crate) fn shorten_time_slice() {
    if let Ok(niceness) = rustix::process::getpriority_process(None) {
        set_attributes(niceness);
    }
}

/// Sets the niceness and the shortest time slice of the calling thread.
fn set_attributes(niceness: i32) {
    let wish = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: libc::SCHED_OTHER as u32,
        // New threads start with the default attributes.
        sched_flags: libc::SCHED_FLAG_RESET_ON_FORK as u64,
        sched_nice: niceness,
        sched_priority: 0,
        sched_runtime: TIME_SLICE_NS,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: sched_setattr(2) reads as many bytes as the first field of the structure says. Thread 0 is the caller.
    unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const wish, 0) };
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Niceness and time slice of the calling thread; the slice is 0 where all threads share one length.
    pub(crate) fn thread_attributes() -> (i32, u64) {
        // SAFETY: all fields are integers, and sched_getattr(2) writes at most `size` bytes.
        let attributes = unsafe {
            let mut attributes: libc::sched_attr = std::mem::zeroed();
            let size = size_of::<libc::sched_attr>();
            assert_eq!(libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size, 0), 0);
            attributes
        };
        (attributes.sched_nice, attributes.sched_runtime)
    }

    #[test]
    fn attributes_are_applied_and_not_inherited() {
        let (usual, length) = thread_attributes();
        shorten_time_slice();
        assert_eq!(std::thread::spawn(thread_attributes).join().unwrap(), (usual, length));
        let (niceness, turn) = thread_attributes();
        assert!(niceness == usual && [0, TIME_SLICE_NS].contains(&turn), "{niceness} {turn}");
        lower_thread_priority();
        let (niceness, turn) = thread_attributes();
        assert!(niceness == (usual + NICENESS).min(19) && [0, TIME_SLICE_NS].contains(&turn), "{niceness} {turn}");
    }

    #[test]
    fn threads_yield_for_a_while_after_a_small_request() {
        note_small_request();
        let given = || {
            let (_, before) = YIELD_STATE.get();
            yield_core();
            before
        };
        given();
        assert_eq!(given(), YIELDS_PER_REQUEST - 1);
        // Tests that run in parallel also record small requests.
        let quiet = (0..1_000_000).any(|_| given() == 0);
        assert!(quiet);
        note_small_request();
        given();
        assert_ne!(given(), 0);
    }
}
