//! A buffer that occupies memory only while it is in use.

use nix::libc;
use std::io;

/// An anonymous mapping. The allocator would keep the pages of a freed `Vec` resident.
#[derive(Debug)]
pub(crate) struct MappedBuffer {
    start: *mut libc::c_void,
    length: usize,
}

impl MappedBuffer {
    pub(crate) fn new(length: usize) -> io::Result<Self> {
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: a new mapping at an address that the kernel chooses overlaps nothing.
        let start = unsafe { libc::mmap(std::ptr::null_mut(), length, access, flags, -1, 0) };
        if start == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        Ok(Self { start, length })
    }

    pub(crate) fn bytes(&mut self) -> &mut [u8] {
        // SAFETY: the mapping is initialized, has this length, and is borrowed exclusively with `self`.
        unsafe { std::slice::from_raw_parts_mut(self.start.cast(), self.length) }
    }

    /// Returns the pages to the kernel. They read as zeros afterwards.
    pub(crate) fn release(&mut self) {
        // SAFETY: the range is this mapping, and nothing borrows it.
        unsafe { libc::madvise(self.start, self.length, libc::MADV_DONTNEED) };
    }
}

impl Drop for MappedBuffer {
    fn drop(&mut self) {
        // SAFETY: the range is this mapping, and nothing borrows it.
        unsafe { libc::munmap(self.start, self.length) };
    }
}
