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

/// Makes all threads share one heap. Each additional arena keeps memory resident, which only pays off for threads that
/// allocate heavily at the same time. Call this before starting threads.
pub fn limit_arenas() {
    #[cfg(target_env = "gnu")]
    set_parameter(nix::libc::M_ARENA_MAX, 1);
}

/// Makes further heaps usable at their full size at once. Otherwise a thread's heap grows by one system call per page.
/// In exchange, up to that size stays resident at the end of a heap after it is freed.
pub fn expect_large_heap() {
    #[cfg(target_env = "gnu")]
    {
        const HEAP_BYTES: i32 = 64 << 20;
        /// Above the usual log entry. Setting any size stops glibc from adapting this threshold.
        const MAPPED_BYTES_MIN: i32 = 4 << 20;
        set_parameter(nix::libc::M_TOP_PAD, HEAP_BYTES);
        set_parameter(nix::libc::M_MMAP_THRESHOLD, MAPPED_BYTES_MIN);
    }
}

#[cfg(target_env = "gnu")]
#[expect(unsafe_code, reason = "nix does not wrap mallopt")]
fn set_parameter(parameter: i32, value: i32) {
    // SAFETY: it sets one parameter, under the allocator's lock.
    unsafe { nix::libc::mallopt(parameter, value) };
}
