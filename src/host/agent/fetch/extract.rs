//! Extracts archive members into a directory that they cannot escape.
//!
//! Names are interpreted as by `tar`: a leading `/` is dropped, and names with `..` are rejected. A symlink may point
//! anywhere, as those of a packed virtualenv point to the system's Python, but nothing is written through a symlink
//! that leads out of the directory.

use super::error::Cause;
use aurora_executor::confined::{Entry, Root};
use rustix::io::Errno;
use std::io::{ErrorKind, Read, Write};
use std::path::{Component, Path};

pub(super) const MEMBERS_MAX: usize = 200_000;
/// Minimum size charged for each member: one block.
pub(super) const MEMBER_BYTES: u64 = 512;

/// Enforces the limits of an extraction between units of work.
pub(super) trait Guard {
    /// Counts bytes that are about to be written.
    fn check(&mut self, bytes: u64) -> Result<(), Cause>;
}

pub(super) fn member(name: &Path, reason: &'static str) -> Cause {
    Cause::Member {
        name: name.display().to_string(),
        reason,
    }
}

/// Whether a path is relative and has no `..`.
pub(super) fn is_plain(name: &Path) -> bool {
    name.components()
        .all(|it| matches!(it, Component::CurDir | Component::Normal(_)))
}

/// Returns the path of a member in the sandbox. As in `tar`, an absolute name is made relative.
fn member_path(name: &Path) -> Option<&Path> {
    Some(name.strip_prefix("/").unwrap_or(name)).filter(|path| is_plain(path))
}

/// Returns the entry for a member, or `None` if its name is empty. Creates its parent directories.
pub(super) fn entry_for(root: &Root, name: &Path) -> Result<Option<Entry>, Cause> {
    let path = member_path(name).ok_or_else(|| member(name, "the path is outside the sandbox"))?;
    let entry = path.file_name().map(|_| root.entry_with_parents(path));
    entry
        .transpose()
        .map_err(|error| match Errno::from_io_error(&error) {
            Some(Errno::LOOP) => member(name, "too many levels of symbolic links"),
            Some(Errno::NOTDIR) => member(name, "a parent is not a directory"),
            Some(Errno::XDEV) => member(
                name,
                "the path follows a symlink that leads outside the sandbox",
            ),
            _ => error.into(),
        })
}

/// Creates a member that is a symbolic link. Its target need not exist.
pub(super) fn create_symlink(name: &Path, target: &Path, entry: &Entry) -> Result<(), Cause> {
    if target.as_os_str().is_empty() {
        return Err(member(name, "empty symlink target"));
    }
    Ok(entry.create_symlink(target)?)
}

/// Copies until EOF, checking each chunk with the guard.
pub(super) fn copy(
    from: &mut dyn Read,
    to: &mut dyn Write,
    guard: &mut dyn Guard,
) -> Result<(), Cause> {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let count = match from.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => count,
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return Err(error.into()),
        };
        guard.check(count as u64)?;
        to.write_all(&buffer[..count])?;
    }
}

/// Finds the file or link called `name` in the sandbox.
pub(super) fn find_file(root: &Root, name: &Path) -> Option<Entry> {
    let entry = root.entry(member_path(name)?).ok()?;
    let kind = entry.file_type()?;
    (kind.is_file() || kind.is_symlink()).then_some(entry)
}
