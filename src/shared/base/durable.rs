//! Atomic file writes that survive a power failure.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Atomically replaces a file. After a power failure it has either the old or the new content; once this returns, the
/// new content is durable.
///
/// # Errors
///
/// The file cannot be written, synced or renamed. It may then have either content.
pub fn write(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let temporary = directory.join(format!("{name}.new"));
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, directory.join(name))?;
    sync_directory(directory)
}

/// Syncs a directory, so that created, renamed and removed entries survive a power failure.
///
/// # Errors
///
/// The directory cannot be opened or synced.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::missing::MissingOk;
    use std::os::unix::fs::symlink;

    #[test]
    fn failed_write_or_sync_preserves_old_file() {
        let scratch = tempfile::tempdir().unwrap();
        write(scratch.path(), "it", b"old").unwrap();
        // Writes to /dev/full fail; /dev/null accepts writes but cannot be synced.
        for device in ["/dev/full", "/dev/null"] {
            let temporary = scratch.path().join("it.new");
            symlink(device, &temporary).unwrap();
            assert!(write(scratch.path(), "it", b"new").is_err(), "{device}");
            let there = fs::read(scratch.path().join("it")).missing_ok().unwrap();
            assert_eq!(there.as_deref(), Some(&b"old"[..]), "{device}");
            fs::remove_file(temporary).unwrap();
        }
        write(scratch.path(), "it", b"new").unwrap();
        let there = fs::read(scratch.path().join("it")).missing_ok().unwrap();
        assert_eq!(there.as_deref(), Some(&b"new"[..]));
        let temporary = fs::read(scratch.path().join("it.new"));
        assert_eq!(temporary.missing_ok().unwrap(), None);
    }
}
