//! Detects programs that need an image's interpreter or libraries.

use std::fs::File;
use std::io::Read;
use std::path::Path;

/// Start of a little-endian 64-bit ELF file.
const ELF_64: &[u8] = b"\x7fELF\x02\x01";
const PT_INTERP: &[u8] = &3_u32.to_le_bytes();

/// Whether a program is known to be a statically linked executable.
pub(super) fn is_static(program: &Path) -> bool {
    let mut head = Vec::new();
    let read = File::open(program).and_then(|file| file.take(4096).read_to_end(&mut head));
    read.is_ok() && head.starts_with(ELF_64) && has_interpreter(&head) == Some(false)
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
