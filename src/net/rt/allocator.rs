//! Control of the system allocator.

/// Returns free pages to the kernel. glibc keeps all pages below a live block, so the memory of one burst would stay
/// resident permanently.
pub fn trim_heap() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "nix does not wrap malloc_trim")]
    // SAFETY: it touches only free blocks, under the allocator's locks.
    unsafe {
        nix::libc::malloc_trim(0);
    }
}

/// Chooses whether new heaps are mapped whole. By default, glibc extends the heap of a thread with one system call per
/// page, which also blocks the page faults of other threads.
///
/// Untouched pages cost nothing, but each arena then keeps up to 64 MiB of freed memory, so this suits only a process
/// that is large anyway.
pub fn map_whole_heaps(is_enabled: bool) {
    const HEAP_BYTES: i32 = 64 << 20;
    const DEFAULT_PADDING_BYTES: i32 = 128 << 10;
    #[cfg_attr(
        not(target_env = "gnu"),
        expect(unused_variables, reason = "only glibc has this parameter")
    )]
    let padding = if is_enabled {
        HEAP_BYTES
    } else {
        DEFAULT_PADDING_BYTES
    };
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "nix does not wrap mallopt")]
    // SAFETY: it sets one parameter, and a concurrent allocation is correct with either value.
    unsafe {
        nix::libc::mallopt(nix::libc::M_TOP_PAD, padding);
    }
}

/// Makes all threads share one heap. Each additional arena keeps memory resident, which only pays off for threads that
/// allocate heavily at the same time. Call this before starting threads.
pub fn limit_arenas() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "nix does not wrap mallopt")]
    // SAFETY: it sets one parameter, under the allocator's lock.
    unsafe {
        nix::libc::mallopt(nix::libc::M_ARENA_MAX, 1);
    }
}
