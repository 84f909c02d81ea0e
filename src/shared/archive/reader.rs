//! Reads untrusted tar archives in bounded memory.

use std::cell::Cell;
use std::io::{self, Read};
use tar::{Archive, Entry};

/// Limit on the headers of one member. The `tar` crate reads long names and PAX records into memory.
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// A member of an archive.
pub type TarMember<'a, 'b> = Entry<'a, &'b mut dyn Read>;

/// Calls `visit` for each member, until the first error.
pub fn read_tar<E: From<io::Error>>(
    reader: impl Read,
    mut visit: impl FnMut(&mut TarMember<'_, '_>) -> Result<(), E>,
) -> Result<(), E> {
    let remaining = &Cell::new(HEADER_BYTES_MAX);
    let reader: &mut dyn Read = &mut LimitedReader { reader, remaining };
    for member in Archive::new(reader).entries()? {
        let mut member = member?;
        remaining.set(u64::MAX);
        visit(&mut member)?;
        // Content that `visit` has not read counts toward the next header.
        remaining.set(HEADER_BYTES_MAX);
    }
    Ok(())
}

struct LimitedReader<'a, R> {
    reader: R,
    remaining: &'a Cell<u64>,
}

impl<R: Read> Read for LimitedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(buffer)?;
        let remaining = self.remaining.get().checked_sub(count as u64);
        let too_long = || io::Error::other("a tar header is too long: the limit is 1 MiB");
        self.remaining.set(remaining.ok_or_else(too_long)?);
        Ok(count)
    }
}
