//! The handler of `SIGPROF`, and the buffers that it fills.
//!
//! The handler allocates nothing, waits for no lock, and reads the stack through the kernel. So it can interrupt any
//! code, and the end of a stack is a short read instead of a fault.

use std::ffi::{c_int, c_void};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Samples that can wait to be unwound. Further ones are counted as lost.
const SLOT_COUNT: usize = 64;
/// The part of a stack that is copied. The outer frames of a deeper stack are missing in the profile.
const STACK_BYTES: usize = 128 << 10;

/// The registers from which a stack is unwound.
#[derive(Clone, Copy)]
pub(super) struct Registers {
    pub(super) instruction: u64,
    pub(super) stack: u64,
    pub(super) frame: u64,
    #[cfg(target_arch = "aarch64")]
    pub(super) link: u64,
}

#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub(super) registers: Registers,
    pub(super) thread: libc::pid_t,
    /// The periods that it stands for: more than one if the signal was late.
    pub(super) periods: u64,
    stack_bytes: usize,
}

struct Slot {
    /// `/proc/self/mem`.
    memory: Arc<File>,
    stack: Vec<u8>,
    sample: Option<Sample>,
}

/// Empty between profiles. On Linux these locks are futexes, whose `try_lock` and unlock are safe in a signal handler.
static SLOTS: [Mutex<Option<Slot>>; SLOT_COUNT] = [const { Mutex::new(None) }; SLOT_COUNT];
static LOST_PERIODS: AtomicU64 = AtomicU64::new(0);

/// Takes samples until it is dropped. Its own thread must have no timer.
pub(super) struct Sampler(());

impl Sampler {
    pub(super) fn start() -> io::Result<Sampler> {
        let memory = Arc::new(File::open("/proc/self/mem")?);
        install_handler()?;

        LOST_PERIODS.store(0, Ordering::Relaxed);
        for slot in &SLOTS {
            *lock(slot) = Some(Slot { memory: memory.clone(), stack: vec![0; STACK_BYTES], sample: None });
        }
        Ok(Sampler(()))
    }

    /// Passes on each waiting sample with the copy of its stack, which begins at the stack pointer.
    pub(super) fn drain(&self, mut take: impl FnMut(Sample, &[u8])) {
        for slot in &SLOTS {
            if let Some(slot) = lock(slot).as_mut()
                && let Some(sample) = slot.sample.take()
            {
                take(sample, &slot.stack[..sample.stack_bytes]);
            }
        }
    }

    pub(super) fn lost_periods(&self) -> u64 {
        LOST_PERIODS.load(Ordering::Relaxed)
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        for slot in &SLOTS {
            *lock(slot) = None;
        }
    }
}

fn lock(slot: &Mutex<Option<Slot>>) -> MutexGuard<'_, Option<Slot>> {
    slot.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The handler stays after the profile: a signal can still be pending, and its default action ends the process.
fn install_handler() -> io::Result<()> {
    let handler: extern "C" fn(c_int, *const TimerSignal, *const c_void) = on_signal;
    // SAFETY: zero is valid for all fields, and an empty mask. The handler has the signature that SA_SIGINFO needs.
    let status = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = handler as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_RESTART;
        libc::sigaction(libc::SIGPROF, &raw const action, std::ptr::null_mut())
    };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// The beginning of `siginfo_t` for the signal of a timer, on 64-bit Linux.
#[repr(C)]
struct TimerSignal {
    _number_and_error: [c_int; 2],
    code: c_int,
    _padding_and_timer: [c_int; 2],
    overruns: c_int,
    value: usize,
}

extern "C" fn on_signal(_: c_int, signal: *const TimerSignal, context: *const c_void) {
    // SAFETY: the kernel passes a `siginfo_t`, which is larger than `TimerSignal` and valid during this call.
    let signal = unsafe { &*signal };
    if signal.code != libc::SI_TIMER {
        return;
    }
    let sample = Sample {
        // SAFETY: the third argument is the `ucontext_t` of the interrupted code.
        registers: unsafe { registers(context.cast()) },
        thread: signal.value as libc::pid_t,
        periods: 1 + u64::from(signal.overruns.unsigned_abs()),
        stack_bytes: 0,
    };

    // SAFETY: the pointer is to this thread's `errno`, which the interrupted code may be about to read.
    unsafe {
        let errno = libc::__errno_location();
        let saved = *errno;
        store(sample);
        *errno = saved;
    }
}

fn store(sample: Sample) {
    for slot in &SLOTS {
        let Ok(mut guard) = slot.try_lock() else { continue };
        let Some(slot) = guard.as_mut().filter(|slot| slot.sample.is_none()) else { continue };

        let stack_bytes = slot.memory.read_at(&mut slot.stack, sample.registers.stack).unwrap_or(0);
        slot.sample = Some(Sample { stack_bytes, ..sample });
        return;
    }
    LOST_PERIODS.fetch_add(sample.periods, Ordering::Relaxed);
}

/// # Safety
/// `context` must be the context that the kernel has passed to a running signal handler.
#[cfg(target_arch = "x86_64")]
unsafe fn registers(context: *const libc::ucontext_t) -> Registers {
    // SAFETY: the kernel has written the general registers.
    let saved = unsafe { (*context).uc_mcontext.gregs };
    let read = |register: c_int| saved[register as usize] as u64;
    Registers { instruction: read(libc::REG_RIP), stack: read(libc::REG_RSP), frame: read(libc::REG_RBP) }
}

/// # Safety
/// `context` must be the context that the kernel has passed to a running signal handler.
#[cfg(target_arch = "aarch64")]
unsafe fn registers(context: *const libc::ucontext_t) -> Registers {
    // SAFETY: the kernel has written the machine context.
    let saved = unsafe { &(*context).uc_mcontext };
    Registers { instruction: saved.pc, stack: saved.sp, frame: saved.regs[29], link: saved.regs[30] }
}
