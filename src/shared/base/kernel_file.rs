//! Reads the files of `/proc` and of cgroups.
//!
//! They report a size of zero, so the standard library starts with 32 bytes and takes about ten system calls for each.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Enough for most of these files.
const INITIAL_BYTES: usize = 2 << 10;

/// Like [`std::fs::read`].
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(INITIAL_BYTES);
    // `take` avoids the system calls with which `File::read_to_end` first queries the size and position.
    File::open(path)?.take(u64::MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads a file as text. Invalid UTF-8 is replaced, because the kernel cuts the names of processes at any byte.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&read(path)?).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_file_with_a_cut_character_is_read_completely() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let rest = "x".repeat(3 * INITIAL_BYTES);
        std::fs::write(&file, [b"Name:\t\xc3\n", rest.as_bytes()].concat()).unwrap();
        assert_eq!(
            read_text(&file).unwrap(),
            format!("Name:\t\u{fffd}\n{rest}")
        );
    }
}
