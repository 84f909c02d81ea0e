//! Recognizes files that have only grown during a pass of a backup, such as logs.
//!
//! The copy of such a file has everything that was written before the pass.

use super::survey::open;
use crc32c::Crc32cWriter;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The length and the checksum of the beginning of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Prefix {
    bytes: u64,
    checksum: u32,
}

impl Prefix {
    fn read(path: &Path, bytes_max: u64) -> io::Result<Self> {
        let file = open(path)?;
        // A fast writer must not keep this reading forever.
        let mut prefix = (&file).take(bytes_max.min(file.metadata()?.len()));
        let mut writer = Crc32cWriter::new(io::sink());
        let bytes = io::copy(&mut prefix, &mut writer)?;
        Ok(Self {
            bytes,
            checksum: writer.crc32c(),
        })
    }
}

/// What some files contained before a pass.
#[derive(Debug, Default)]
pub(super) struct Prefixes(BTreeMap<PathBuf, Prefix>);

impl Prefixes {
    pub(super) fn of<'p>(paths: impl Iterator<Item = &'p PathBuf>) -> Self {
        let read = |path: &PathBuf| Some((path.clone(), Prefix::read(path, u64::MAX).ok()?));
        Self(paths.filter_map(read).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a file still begins with its earlier content. `old` and `new` are its sizes in the previous pass and in
    /// this one.
    pub(super) fn has_only_grown(&self, path: &Path, [old, new]: [u64; 2]) -> bool {
        let Some(&before) = self.0.get(path) else {
            return false;
        };
        // A file that was empty or has shrunk may have been read while the program was rewriting it.
        let has_not_shrunk = (old.max(1)..=new).contains(&before.bytes);
        has_not_shrunk && Prefix::read(path, before.bytes).is_ok_and(|it| it == before)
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
        fs::write(&path, "[1]").unwrap();
        let prefixes = Prefixes::of([&path].into_iter());
        for (content, saved_bytes, expected) in [
            ("[1]", [3, 3], true),
            ("[1][2]", [0, 4], true),
            ("[1][2]", [1, 2], false),
            ("[1][2]", [5, 6], false),
            ("[1,2]", [3, 5], false),
            ("[1", [3, 3], false),
        ] {
            fs::write(&path, content).unwrap();
            let found = prefixes.has_only_grown(&path, saved_bytes);
            assert_eq!(found, expected, "{content} {saved_bytes:?}");
        }
        fs::write(&path, "").unwrap();
        assert!(!Prefixes::of([&path].into_iter()).has_only_grown(&path, [0, 9]));
    }
}
