//! The global allocator, and the pages that it takes from the system. A program that links this crate uses it.
//!
//! Every allocation of every crate calls the code that is compiled here. It is a crate of its own so that it is
//! optimised for speed, which the program's crate is not.

#[cfg(all(target_arch = "x86_64", target_env = "gnu", any(test, not(debug_assertions))))]
mod compare;
#[cfg(any(test, not(debug_assertions)))]
mod thread_cache;

use libmimalloc_sys::{
    mi_arena_min_alignment, mi_manage_os_memory_ex, mi_option_allow_large_os_pages, mi_option_page_reclaim_on_free,
    mi_option_purge_delay, mi_option_set, mi_option_set_default, mi_option_set_enabled_default,
};

// The C library's allocator is measurably slower here and keeps more memory.
#[cfg(any(test, not(debug_assertions)))]
#[global_allocator]
static ALLOCATOR: thread_cache::ThreadCache = thread_cache::ThreadCache;

// Without optimisation the lists are slower than mimalloc, which is always optimised.
#[cfg(all(debug_assertions, not(test)))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Before mimalloc's own constructor, which has the priority 101 and copies the option into its heap.
#[used]
#[unsafe(link_section = ".init_array.00100")]
static BEFORE_MIMALLOC: extern "C" fn() = share_pages;

/// By default a thread takes back each full page of its own in which it frees a block. Tasks move between threads, so
/// each thread would come to keep nearly empty pages that no other one can fill.
extern "C" fn share_pages() {
    // SAFETY: the function writes one of the allocator's own options, which are initialized statically.
    unsafe { mi_option_set_default(mi_option_page_reclaim_on_free, -1) }
}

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
const SMALL_PAGES: usize = 160 << 20;

/// Asks the system for huge pages beyond [`SMALL_PAGES`]. Reads of an index of millions of keys are spread over all of
/// its memory, and with small pages most of the time of a write is TLB misses. `MIMALLOC_ALLOW_THP=0` in the
/// environment turns it off.
extern "C" fn reserve() {
    // SAFETY: the functions write the allocator's own options and list of arenas, which are initialized statically; no
    // other thread exists before `main`. The memory is fresh, zero, and never unmapped.
    unsafe {
        mi_option_set_enabled_default(mi_option_allow_large_os_pages, true);
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let kind = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // An arena begins at such a boundary. The addresses around it are never touched, and so take no memory.
        let alignment = mi_arena_min_alignment();
        let mapped =
            libc::mmap(std::ptr::null_mut(), SMALL_PAGES + alignment, access, kind | libc::MAP_NORESERVE, -1, 0);
        // Without this memory, or where the system has no huge pages, the allocator does as always.
        if mapped != libc::MAP_FAILED {
            let start = mapped.map_addr(|address| address.next_multiple_of(alignment));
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

/// Keeps freed memory from now on and does not return it to the system. For measurements: page faults on fresh memory
/// may be half of a run's time, and vary from run to run.
pub fn keep_what_is_freed() {
    // SAFETY: the function writes one of the allocator's own options, which any thread reads at any time.
    unsafe { mi_option_set(mi_option_purge_delay, -1) }
}

#[cfg(all(test, target_env = "gnu"))]
mod tests {
    use std::collections::HashSet;
    use std::sync::Barrier;

    #[test]
    fn other_threads_fill_the_gaps_that_a_thread_leaves_in_its_full_pages() {
        const BLOCKS: usize = 16_000;
        // SAFETY: the function takes a size only. The blocks are never read, and most stay until the process ends.
        let allocate = |count| Vec::from_iter((0..count).map(|_| unsafe { libmimalloc_sys::mi_malloc(600) }));
        let mut freed = HashSet::new();
        for block in allocate(BLOCKS).chunks(8).flat_map(|blocks| &blocks[1..]) {
            freed.insert(block.addr());
            // SAFETY: the block is from `mi_malloc`, and is freed once.
            unsafe { libmimalloc_sys::mi_free(*block) };
        }

        let count_reused = || allocate(BLOCKS / 2).iter().filter(|block| freed.contains(&block.addr())).count();
        let reused = std::thread::scope(|scope| scope.spawn(count_reused).join().unwrap());
        assert!(reused > BLOCKS / 4, "only {reused} of {} blocks are in the gaps", BLOCKS / 2);
    }

    /// mimalloc refuses an arena without a word if it is not aligned as its version needs.
    #[test]
    fn the_first_arena_has_small_pages() {
        let block = std::hint::black_box(Box::new([1_u8; 64]));
        let address = block.as_ptr().addr();
        let maps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let has_block = |line: &str| {
            let (start, end) = line.split_once(' ')?.0.split_once('-')?;
            let range = usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?;
            range.contains(&address).then_some(())
        };
        let mut lines = maps.lines().skip_while(|line| has_block(line).is_none());
        let flags = lines.find(|line| line.starts_with("VmFlags:")).unwrap();
        // A kernel without huge pages has no flag for them.
        let has_huge_pages = std::fs::exists("/sys/kernel/mm/transparent_hugepage").unwrap();
        assert_eq!(flags.contains(" nh"), has_huge_pages, "{flags}");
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
