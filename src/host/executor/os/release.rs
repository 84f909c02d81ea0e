//! Releases memory that was only needed during startup. A host runs hundreds of executors.

use nix::libc;
use nix::unistd::{SysconfVar, sysconf};

/// Less than the gap that the kernel keeps free below the stack, so the range covers no other mapping.
const STACK_BYTES: usize = 256 << 10;
/// Covers the rest of this frame, the red zone and the call of `madvise`.
const STACK_MARGIN: usize = 1 << 10;

/// Releases the free pages of the heap, and the stack pages below the caller.
#[inline(never)]
pub(crate) fn release_unused_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: it touches only free blocks.
    unsafe {
        libc::malloc_trim(0);
    }
    let page = sysconf(SysconfVar::PAGE_SIZE).ok().flatten();
    let Some(page) = page.and_then(|it| usize::try_from(it).ok()) else {
        return;
    };
    let marker = 0_u8;
    let end = (std::hint::black_box(&raw const marker).addr() - STACK_MARGIN) / page * page;
    let start = std::ptr::without_provenance_mut(end - STACK_BYTES);
    // SAFETY: the range is below every live frame. Its unmapped part only makes the call return an error.
    unsafe { libc::madvise(start, STACK_BYTES, libc::MADV_DONTNEED) };
}
