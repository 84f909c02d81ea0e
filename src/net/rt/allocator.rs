//! The allocator: the system's while a process is small, and mimalloc for the small objects of a large one.
//!
//! Large tables are millions of small objects. mimalloc keeps them side by side in huge pages, which saves the
//! engine a third of its time (`cargo bench --bench million`). But it takes megabytes from its first use on, and most
//! schedulers and all agents never hold enough to gain by it. Buffers always come from the system.
//!
//! An allocator cannot be written without unsafe code. What calls mimalloc is `#[inline]`, so that only programs that
//! choose [`Allocator`] link it: the executor does not.
#![expect(unsafe_code, reason = "an allocator hands out raw memory")]

use libmimalloc_sys::{mi_free, mi_is_in_heap_region, mi_malloc};
use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicBool, Ordering};

/// The size of the largest small object.
const SMALL_BYTES: usize = 8 << 10;

/// Never reset. Whoever frees an object has got it from the thread that made it, and so sees at least what that
/// thread saw here.
static IS_LARGE: AtomicBool = AtomicBool::new(false);

/// For `#[global_allocator]`.
#[derive(Clone, Copy, Debug)]
pub struct Allocator;

impl Allocator {
    /// Takes small objects from mimalloc from now on. Those that exist stay where they are.
    pub fn expect_many() {
        // A store would take the flag out of the other processors' caches each time.
        if !IS_LARGE.load(Ordering::Relaxed) {
            IS_LARGE.store(true, Ordering::Relaxed);
        }
    }

    /// Gives free pages back to the system. The GNU C library by itself keeps all that lie below a live block, so one
    /// burst would stay resident for good.
    pub fn trim() {
        #[cfg(target_env = "gnu")]
        // SAFETY: it touches free blocks only, under the library's locks.
        unsafe {
            nix::libc::malloc_trim(0);
        }
    }
}

#[inline]
fn is_for_mimalloc(size: usize, align: usize) -> bool {
    IS_LARGE.load(Ordering::Relaxed) && size <= SMALL_BYTES && align <= align_of::<usize>()
}

#[inline]
fn is_of_mimalloc(block: *mut u8, layout: Layout) -> bool {
    // SAFETY: the call takes any address, and does not read from it.
    is_for_mimalloc(layout.size(), layout.align()) && unsafe { mi_is_in_heap_region(block.cast()) }
}

// SAFETY: each block comes from one of two sound allocators, and goes back to the one that made it.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if is_for_mimalloc(layout.size(), layout.align()) {
            // SAFETY: any size is allowed, and every block is aligned to a word.
            return unsafe { mi_malloc(layout.size()) }.cast();
        }
        // SAFETY: the caller's promises are passed on.
        unsafe { System.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are passed on.
        unsafe { System.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if is_of_mimalloc(block, layout) {
            // SAFETY: mimalloc has made it, and the caller gives it up.
            return unsafe { mi_free(block.cast()) };
        }
        // SAFETY: the system has made it with this layout.
        unsafe { System.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        if !is_of_mimalloc(block, layout) {
            // SAFETY: the system has made it with this layout.
            return unsafe { System.realloc(block, layout, size) };
        }
        // SAFETY: the caller promises a size that is valid with this alignment.
        let resized = unsafe { Layout::from_size_align_unchecked(size, layout.align()) };
        // SAFETY: the caller promises a size above zero.
        let moved = unsafe { self.alloc(resized) };
        if !moved.is_null() {
            // SAFETY: two live blocks, neither shorter than what is copied.
            unsafe { moved.copy_from_nonoverlapping(block, size.min(layout.size())) };
            // SAFETY: mimalloc has made it, and the caller gives it up.
            unsafe { mi_free(block.cast()) };
        }
        moved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All unit tests run on it: some before the switch, some across it, the others after.
    #[global_allocator]
    static ALLOCATOR: Allocator = Allocator;

    fn is_mimallocs<T>(items: &[T]) -> bool {
        // SAFETY: the call takes any address.
        unsafe { mi_is_in_heap_region(items.as_ptr().cast()) }
    }

    #[test]
    fn objects_keep_their_content_between_both_allocators() {
        let mut older = vec![0_u8; 100];
        Allocator::expect_many();
        let mut newer: Vec<u8> = (0..100).collect();
        assert!(is_mimallocs(&newer) && !is_mimallocs(&older));
        older.copy_from_slice(&newer);
        for bytes in [&mut older, &mut newer] {
            for more in [50, 4 * SMALL_BYTES] {
                bytes.reserve_exact(more);
                assert!(bytes.iter().copied().eq(0..100));
            }
            assert!(!is_mimallocs(bytes), "buffers are the system's");
        }
        let mut shrunk: Vec<u8> = (0..200).collect();
        shrunk.truncate(3);
        shrunk.shrink_to_fit();
        assert_eq!(shrunk, [0, 1, 2]);
    }

    #[test]
    fn a_wide_alignment_is_kept() {
        #[repr(align(4096))]
        struct Page(u8);
        Allocator::expect_many();
        let pages = Vec::from([Page(7)]);
        assert!(!is_mimallocs(&pages));
        assert_eq!((pages.as_ptr().addr() % 4096, pages[0].0), (0, 7));
    }
}
