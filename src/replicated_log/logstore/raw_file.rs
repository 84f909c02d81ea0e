//! A file that is written in place.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// A real or simulated file.
pub trait RawFile: Send + Sync {
    /// Reads up to `limit` bytes at `offset`.
    ///
    /// # Errors
    ///
    /// If reading fails.
    fn read(&self, offset: usize, limit: usize) -> io::Result<Vec<u8>>;

    /// Writes `bytes` at `offset`. They are durable only once synced.
    ///
    /// # Errors
    ///
    /// If writing fails. The contents are then unknown.
    fn write(&self, bytes: &[u8], offset: usize) -> io::Result<()>;

    /// Makes all earlier writes durable.
    ///
    /// # Errors
    ///
    /// If syncing fails. The durable contents are then unknown, even if a later sync succeeds.
    fn sync(&self) -> io::Result<()>;
}

impl RawFile for File {
    fn read(&self, offset: usize, limit: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; limit];
        let mut read = 0;
        while read < bytes.len() {
            // Use positional reads, since the file may be read more than once.
            match self.read_at(&mut bytes[read..], (offset + read) as u64) {
                Ok(0) => break,
                Ok(more) => read += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        bytes.truncate(read);
        Ok(bytes)
    }

    fn write(&self, bytes: &[u8], offset: usize) -> io::Result<()> {
        self.write_all_at(bytes, offset as u64)
    }

    fn sync(&self) -> io::Result<()> {
        // DURABILITY: fdatasync also syncs a changed file length, and no other metadata matters.
        self.sync_data()
    }
}
