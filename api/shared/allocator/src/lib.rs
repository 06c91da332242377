//! The global allocator, and the pages that it takes from the system. A program that links this crate uses it.
//!
//! Every allocation of every crate calls the code that is compiled here. It is a crate of its own so that it is
//! optimised for speed, which the program's crate is not.

#[cfg(all(target_arch = "x86_64", target_env = "gnu", any(test, not(debug_assertions))))]
mod compare;
#[cfg(any(test, not(debug_assertions)))]
mod thread_cache;

use libmimalloc_sys::{
    mi_manage_os_memory_ex, mi_option_large_os_pages, mi_option_set, mi_option_set_default,
    mi_option_set_enabled_default, mi_option_t, mi_option_use_numa_nodes,
};

// The C library's allocator is measurably slower here and keeps more memory.
#[cfg(any(test, not(debug_assertions)))]
#[global_allocator]
static ALLOCATOR: thread_cache::ThreadCache = thread_cache::ThreadCache;

// Without optimisation the lists are slower than mimalloc, which is always optimised.
#[cfg(all(debug_assertions, not(test)))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Before anything is allocated, since what the allocator has reserved by then stays as it is.
#[used]
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = reserve;

/// Before any thread starts, since glibc reads the limit only once.
#[cfg(target_env = "gnu")]
#[used]
#[unsafe(link_section = ".init_array")]
static LIMIT_ARENAS: extern "C" fn() = limit_arenas;

/// RocksDB allocates from glibc, whose default is eight arenas for each core. Each of them comes to keep about 8 MiB
/// that memtables have freed. With one for each core, threads that run at the same time still rarely share one.
#[cfg(target_env = "gnu")]
extern "C" fn limit_arenas() {
    // SAFETY: the functions read the environment and the number of cores, and write an option of glibc's allocator; no
    // other thread exists before `main`.
    unsafe {
        if libc::getenv(c"MALLOC_ARENA_MAX".as_ptr()).is_null() {
            let cores = libc::sysconf(libc::_SC_NPROCESSORS_ONLN);
            libc::mallopt(libc::M_ARENA_MAX, libc::c_int::try_from(cores).unwrap_or(0));
        }
    }
}

/// Memory that the allocator uses first, in bytes; a multiple of 32 MiB. It has small pages: a small store or cluster
/// touches about a third of it, and would take all of it in huge ones. Growing on small pages halves the throughput of
/// puts, because each page is cleared at its first use.
const SMALL_PAGES: usize = (160 << 20) + ALIGNMENT;
/// Boundary at which that memory begins, in bytes: what is before it is lost.
const ALIGNMENT: usize = 64 << 10;

/// The number of mimalloc's option `page_reclaim_on_free`, which the bindings leave out.
const RECLAIM_ON_FREE: mi_option_t = 35;

/// Asks the system for huge pages beyond [`SMALL_PAGES`]. Reads of an index of millions of keys are spread over all of
/// its memory, and with small pages most of the time of a write is TLB misses. `MIMALLOC_ALLOW_THP=0` in the
/// environment turns it off.
extern "C" fn reserve() {
    // SAFETY: the functions write the allocator's own options and list of arenas, which are initialized statically; no
    // other thread exists before `main`. The memory is fresh, zero, and never unmapped.
    unsafe {
        mi_option_set_enabled_default(mi_option_large_os_pages, true);
        // By default a thread takes back each full page of its own in which it frees a block. Tasks move between
        // threads, so each thread would come to keep nearly empty pages that no other one can fill.
        mi_option_set_default(RECLAIM_ON_FREE, -1);
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let kind = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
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

/// The bindings leave it out: it stands before the number of NUMA nodes.
const PURGE_DELAY: mi_option_t = mi_option_use_numa_nodes - 1;

/// Keeps freed memory from now on and does not return it to the system. For measurements: page faults on fresh memory
/// may be half of a run's time, and vary from run to run.
pub fn keep_what_is_freed() {
    // SAFETY: the function writes one of the allocator's own options, which any thread reads at any time.
    unsafe { mi_option_set(PURGE_DELAY, -1) }
}

#[cfg(all(test, target_env = "gnu"))]
mod tests {
    use std::sync::Barrier;

    /// The defaults of its neighbours show that a new release of mimalloc has not moved the option.
    #[test]
    fn pages_are_not_reclaimed_when_a_block_is_freed() {
        // SAFETY: the function reads one of the allocator's own options.
        let value = |offset| unsafe { libmimalloc_sys::mi_option_get(super::RECLAIM_ON_FREE + offset) };
        assert_eq!([-1, 0, 1].map(value), [10_000, -1, 2]);
    }

    #[test]
    fn threads_share_one_arena_of_glibc_for_each_core() {
        // SAFETY: the function takes a number only.
        let cores = usize::try_from(unsafe { libc::sysconf(libc::_SC_NPROCESSORS_ONLN) }).unwrap();
        let all_have_allocated = Barrier::new(3 * cores);
        std::thread::scope(|scope| {
            for _ in 0..3 * cores {
                scope.spawn(|| {
                    // SAFETY: the block is freed once.
                    unsafe { libc::free(std::hint::black_box(libc::malloc(64 << 10))) };
                    all_have_allocated.wait();
                });
            }
        });
        let mut report = vec![0_u8; (64 << 10) * cores];
        // SAFETY: the stream writes within the buffer, and is closed before that is read.
        unsafe {
            let stream = libc::fmemopen(report.as_mut_ptr().cast(), report.len(), c"w".as_ptr());
            libc::malloc_info(0, stream);
            libc::fclose(stream);
        }
        let arenas = String::from_utf8(report).unwrap().matches("<heap nr=").count();
        assert!((1..=cores).contains(&arenas), "{arenas} arenas on {cores} cores");
    }
}
