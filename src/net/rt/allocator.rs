//! Control of the system allocator.

/// The allocator of the C library.
#[derive(Clone, Copy, Debug)]
pub struct Allocator;

impl Allocator {
    /// Does nothing: the system allocator needs no hint.
    pub fn expect_many() {}

    /// Returns free pages to the kernel. glibc keeps all pages below a live block, so the memory of one burst would
    /// stay resident permanently.
    pub fn trim() {
        #[cfg(target_env = "gnu")]
        #[expect(unsafe_code, reason = "no crate wraps malloc_trim")]
        // SAFETY: it touches only free blocks, under the allocator's locks.
        unsafe {
            nix::libc::malloc_trim(0);
        }
    }
}
