//! Detects programs that need an interpreter or libraries.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Start of a little-endian 64-bit ELF file.
const ELF_64: &[u8] = b"\x7fELF\x02\x01";
const PT_INTERP: &[u8] = &3_u32.to_le_bytes();

/// Whether a program is known to be a statically linked executable.
pub(super) fn is_static(program: &Path) -> bool {
    let mut head = Vec::new();
    let read = File::open(program).and_then(|file| file.take(4096).read_to_end(&mut head));
    read.is_ok() && head.starts_with(ELF_64) && has_interpreter(&head) == Some(false)
}

/// The host's files that a dynamically linked program needs, each with the name that it is loaded by.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Libraries {
    pub(super) loader: PathBuf,
    pub(super) named: Vec<(String, PathBuf)>,
}

impl Libraries {
    /// Returns `None` for a static binary, or if `ldd` fails. Only development builds are dynamically linked.
    pub(super) fn of(program: &Path) -> Option<Self> {
        if is_static(program) {
            return None;
        }
        let output = Command::new("ldd").arg(program).output().ok()?;
        Self::parse(&String::from_utf8_lossy(&output.stdout))
    }

    fn parse(listing: &str) -> Option<Self> {
        let (mut loader, mut named) = (None, Vec::new());
        for line in listing.lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                [path, ..] if path.starts_with('/') => loader = Some(path.into()),
                [name, "=>", path, _] if path.starts_with('/') => {
                    named.push((name.to_owned(), path.into()))
                }
                _ => {}
            }
        }
        Some(Self {
            loader: loader?,
            named,
        })
    }
}

fn has_interpreter(head: &[u8]) -> Option<bool> {
    let offset = u64::from_le_bytes(*head.get(32..)?.first_chunk()?);
    let count = u16::from_le_bytes(*head.get(56..)?.first_chunk()?);
    let headers = head.get(usize::try_from(offset).ok()?..)?.chunks(56);
    Some(
        headers
            .take(count.into())
            .any(|it| it.starts_with(PT_INTERP)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_and_dynamic_executables_are_not_static() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let check = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            is_static(file.path())
        };
        let mut shell = std::fs::read("/bin/sh").unwrap();
        assert!(!check(b"#!/bin/sh\n") && !check(&shell) && !check(&shell[..40]));
        // Keeps only the first program header, which precedes the interpreter's.
        shell[56] = 1;
        assert!(check(&shell));
    }
}
