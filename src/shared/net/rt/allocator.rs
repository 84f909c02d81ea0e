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
    #[expect(unsafe_code, reason = "nix does not wrap mallopt")]
    // SAFETY: it sets one parameter, under the allocator's lock.
    unsafe {
        nix::libc::mallopt(nix::libc::M_ARENA_MAX, 1);
    }
}
