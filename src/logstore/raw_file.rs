//! A file that is written in place.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// The bytes of a file, or of a simulated one.
pub trait RawFile: Send + Sync {
    /// Reads what is there, from `offset` on, but at most this many bytes.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    fn read(&self, offset: usize, most: usize) -> io::Result<Vec<u8>>;

    /// Writes `bytes` at `offset`. They are durable only once synced.
    ///
    /// # Errors
    ///
    /// If writing fails. What is there is unknown then.
    fn write(&self, bytes: &[u8], offset: usize) -> io::Result<()>;

    /// Makes what was written durable.
    ///
    /// # Errors
    ///
    /// If syncing fails. What is durable is unknown then, and syncing again proves nothing.
    fn sync(&self) -> io::Result<()>;
}

impl RawFile for File {
    fn read(&self, offset: usize, most: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; most];
        let mut read = 0;
        while read < bytes.len() {
            // The position is given with each read, since the file may be read more than once.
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
        // DURABILITY: the system syncs the length with the data if it has changed, and no other metadata matters.
        self.sync_data()
    }
}
