//! The allocator, and the pages that it takes from the system.

use std::time::Duration;

use libmimalloc_sys::{
    mi_manage_os_memory_ex, mi_option_large_os_pages, mi_option_set, mi_option_set_enabled_default, mi_option_t,
    mi_option_use_numa_nodes,
};

// The C library's allocator is measurably slower here and keeps more memory.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Before anything is allocated, since what the allocator has reserved by then stays as it is.
#[used]
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = reserve;

/// Memory that the allocator uses first, in bytes, the least that it accepts. It has small pages: a small store would
/// touch a part of many huge ones, and take up to three times the memory. Growing on small pages halves the throughput
/// of puts, because each page is cleared at its first use.
const SMALL_PAGES: usize = (32 << 20) + ALIGNMENT;
/// Boundary at which that memory begins, in bytes: what is before it is lost.
const ALIGNMENT: usize = 64 << 10;

/// Asks the system for huge pages beyond [`SMALL_PAGES`]. Reads of an index of millions of keys are spread over all of
/// its memory, and with small pages most of the time of a write is TLB misses. `MIMALLOC_ALLOW_LARGE_OS_PAGES=0` in the
/// environment turns it off.
extern "C" fn reserve() {
    // SAFETY: the functions write the allocator's own options and list of arenas, which are initialized statically; no
    // other thread exists before `main`. The memory is fresh, zero, and never unmapped.
    unsafe {
        mi_option_set_enabled_default(mi_option_large_os_pages, true);
        let (access, kind) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
        let start = libc::mmap(std::ptr::null_mut(), SMALL_PAGES, access, kind | libc::MAP_NORESERVE, -1, 0);
        // Without this memory, or where the system has no huge pages, the allocator does as always.
        if start != libc::MAP_FAILED {
            libc::madvise(start, SMALL_PAGES, libc::MADV_NOHUGEPAGE);
            mi_manage_os_memory_ex(start, SMALL_PAGES, true, false, true, -1, false, std::ptr::null_mut());
        }
    }
}

/// Makes the system use small pages for memory that is touched from now on. For processes that start often and hold
/// little: clearing huge pages would be half of the start's CPU time, and they take three times the memory.
pub fn use_small_pages() {
    // SAFETY: prctl(2) with this option takes numbers only. Older systems refuse it, and keep the huge pages.
    unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, 1, 0, 0, 0) };
}

/// Memory of a process without mapped files, in bytes, up to which it counts as small.
const SMALL_PROCESS: u64 = 48 << 20;
/// Time between two looks at the size of a small process.
const LOOK: Duration = Duration::from_millis(200);

/// [`use_small_pages`] until the process has outgrown [`SMALL_PROCESS`]. Huge pages double the memory of a small
/// process, and give a busy store a quarter more throughput. Children that start meanwhile inherit the small pages.
pub fn use_small_pages_while_small() {
    // SAFETY: prctl(2) with this option takes numbers only.
    if unsafe { libc::prctl(libc::PR_GET_THP_DISABLE, 0, 0, 0, 0) } != 0 {
        // The user has turned huge pages off.
        return;
    }
    use_small_pages();
    // SAFETY: as above.
    let allow_huge_pages = || _ = unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, 0, 0, 0, 0) };
    let watch = move || {
        while anonymous_bytes().is_some_and(|bytes| bytes <= SMALL_PROCESS) {
            std::thread::sleep(LOOK);
        }
        allow_huge_pages();
    };
    if std::thread::Builder::new().name("kelson-memory".into()).spawn(watch).is_err() {
        allow_huge_pages();
    }
}

/// Resident memory of this process without mapped files.
fn anonymous_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = text.split(' ').skip(1).map(str::parse::<u64>);
    let (resident, mapped) = (pages.next()?.ok()?, pages.next()?.ok()?);
    // SAFETY: sysconf(3) takes a number only.
    let page_size = u64::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).ok()?;
    Some(resident.saturating_sub(mapped) * page_size)
}

/// The bindings leave it out: it stands before the number of NUMA nodes.
const PURGE_DELAY: mi_option_t = mi_option_use_numa_nodes - 1;

/// Keeps freed memory from now on and does not return it to the system. For measurements: page faults on fresh memory
/// may be half of a run's time, and vary from run to run.
pub fn keep_what_is_freed() {
    // SAFETY: the function writes one of the allocator's own options, which any thread reads at any time.
    unsafe { mi_option_set(PURGE_DELAY, -1) }
}
