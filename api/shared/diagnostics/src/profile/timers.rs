//! One timer on the CPU clock of each thread. An idle thread gets no signal, and `fork` and `exec` keep no timer.

use std::collections::{HashMap, HashSet};
use std::{fs, io, ptr};

use super::PERIOD;

/// The timers of all threads but the calling one. They end when this is dropped.
#[derive(Default)]
pub(super) struct ThreadTimers(HashMap<libc::pid_t, Timer>);

impl ThreadTimers {
    /// Starts timers for new threads, and deletes those of ended ones.
    ///
    /// # Errors
    /// If the threads cannot be listed, or none has a timer.
    pub(super) fn scan(&mut self) -> io::Result<()> {
        let entries = fs::read_dir("/proc/self/task")?.flatten();
        let threads: HashSet<libc::pid_t> =
            entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
        self.0.retain(|thread, _| threads.contains(thread));

        // SAFETY: gettid(2) takes no arguments and cannot fail.
        let own = unsafe { libc::syscall(libc::SYS_gettid) } as libc::pid_t;
        let mut failure = None;
        for thread in threads {
            if thread == own || self.0.contains_key(&thread) {
                continue;
            }
            match Timer::start(thread) {
                Ok(timer) => drop(self.0.insert(thread, timer)),
                // The thread may have ended meanwhile.
                Err(error) => failure = Some(error),
            }
        }
        failure.filter(|_| self.0.is_empty()).map_or(Ok(()), Err)
    }

    pub(super) fn name(&self, thread: libc::pid_t) -> &str {
        self.0.get(&thread).map_or("", |timer| &timer.thread_name)
    }
}

struct Timer {
    id: libc::timer_t,
    thread_name: String,
}

impl Timer {
    /// The signals of the timer have the ID of the thread as their value.
    fn start(thread: libc::pid_t) -> io::Result<Timer> {
        let thread_name = fs::read_to_string(format!("/proc/self/task/{thread}/comm"))?.trim_end().to_owned();

        // SAFETY: all fields are integers or raw pointers, for which zero is valid.
        let mut event: libc::sigevent = unsafe { std::mem::zeroed() };
        event.sigev_notify = libc::SIGEV_THREAD_ID;
        event.sigev_signo = libc::SIGPROF;
        event.sigev_notify_thread_id = thread;
        event.sigev_value.sival_ptr = ptr::without_provenance_mut(thread as usize);
        let mut id = ptr::null_mut();
        // SAFETY: both pointers are to local values. The kernel refuses a thread that is not of this process.
        if unsafe { libc::timer_create(cpu_clock(thread), &raw mut event, &raw mut id) } != 0 {
            return Err(io::Error::last_os_error());
        }
        let timer = Timer { id, thread_name };

        let period = libc::timespec { tv_sec: 0, tv_nsec: PERIOD.subsec_nanos().into() };
        let schedule = libc::itimerspec { it_interval: period, it_value: period };
        // SAFETY: the timer exists, the schedule is a local value, and the last pointer may be null.
        if unsafe { libc::timer_settime(timer.id, 0, &raw const schedule, ptr::null_mut()) } != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(timer)
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        // SAFETY: the timer exists, and only this call deletes it.
        unsafe { libc::timer_delete(self.id) };
    }
}

/// Linux's ID for the CPU clock of a thread. `pthread_getcpuclockid` needs a handle, which other libraries keep.
fn cpu_clock(thread: libc::pid_t) -> libc::clockid_t {
    const PER_THREAD: libc::clockid_t = 4;
    const SCHEDULER_TIME: libc::clockid_t = 2;
    (!thread << 3) | PER_THREAD | SCHEDULER_TIME
}
