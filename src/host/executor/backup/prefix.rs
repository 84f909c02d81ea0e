//! Recognizes a file that has only grown during a pass of a backup, such as a log.
//!
//! If no other file has changed, the pass has the state in which the directory was when that file was read, except that
//! it may lack files that were added meanwhile.

use super::survey::open;
use crc32c::Crc32cWriter;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The length and the checksum of the beginning of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Prefix {
    pub(super) path: PathBuf,
    bytes: u64,
    checksum: u32,
}

impl Prefix {
    /// Reads all that a file has now.
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        Self::read(path, path.symlink_metadata()?.len())
    }

    fn read(path: &Path, bytes_max: u64) -> io::Result<Self> {
        let mut writer = Crc32cWriter::new(io::sink());
        let bytes = io::copy(&mut open(path)?.take(bytes_max), &mut writer)?;
        Ok(Self {
            path: path.to_owned(),
            bytes,
            checksum: writer.crc32c(),
        })
    }

    /// Whether the file still begins with this content. `old` and `new` are its sizes in the passes before and after
    /// the prefix was read.
    pub(super) fn has_only_grown(&self, [old, new]: [u64; 2]) -> bool {
        // A file that was empty or has shrunk may have been read while the program was rewriting it.
        let has_not_shrunk = (old.max(1)..=new).contains(&self.bytes);
        has_not_shrunk && Self::read(&self.path, self.bytes).is_ok_and(|it| it == *self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn only_appending_counts_as_growth() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        for (before, after, sizes, expected) in [
            ("[1]", "[1]", [3, 3], true),
            ("[1]", "[1][2]", [0, 4], true),
            ("[1]", "[1][2]", [1, 2], false),
            ("[1]", "[1][2]", [5, 6], false),
            ("[1]", "[1,2]", [3, 5], false),
            ("[1]", "[1", [3, 3], false),
            ("", "[1]", [0, 3], false),
        ] {
            fs::write(&path, before).unwrap();
            let prefix = Prefix::of(&path).unwrap();
            fs::write(&path, after).unwrap();
            assert_eq!(prefix.has_only_grown(sizes), expected, "{after} {sizes:?}");
        }
    }
}
