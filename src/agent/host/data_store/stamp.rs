//! Stores and checks the identity and generation of a data directory.
//!
//! They are an extended attribute of the directory, which follows snapshots and `cp -a` and adds no entry to it. A
//! [`Record`] beside the directory covers file systems and copies without extended attributes.

use aurora_executor::os::is_mount_point;
use nix::unistd::Uid;
use rustix::fs::{Mode, OFlags, XattrFlags, fsetxattr, lgetxattr, open};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// `mkfs` creates it at the root of a file system, and `fsck` creates it again when it is needed.
pub(super) const LOST_AND_FOUND: &str = "lost+found";

/// The state of a directory when a task last opened it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) id: u64,
    pub(super) generation: u64,
    /// Whether the scheduler has reported that another host has the current copy.
    #[serde(default)]
    pub(super) is_superseded: bool,
    has_attribute: bool,
    was_mounted: bool,
    /// The inode of its parent. If that differs, this record was copied along with the directory.
    parent: u64,
}

/// Tasks cannot read a trusted attribute, so they cannot copy it to another directory either.
fn attribute() -> &'static str {
    if Uid::effective().is_root() {
        "trusted.aurora.data"
    } else {
        "user.aurora.data"
    }
}

fn read_attribute(path: &Path) -> Option<(u64, u64)> {
    let mut bytes = [0_u8; 64];
    let length = lgetxattr(path, attribute(), &mut bytes[..]).ok()?;
    serde_json::from_slice(bytes.get(..length)?).ok()
}

fn parent_inode(path: &Path) -> u64 {
    path.parent()
        .and_then(|it| it.metadata().ok())
        .map_or(0, |it| it.ino())
}

pub(super) fn is_mounted(path: &Path) -> bool {
    let open =
        |path: &Path, flags| open(path, flags | OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok();
    let parent = path.parent().and_then(|it| open(it, OFlags::empty()));
    parent
        .zip(open(path, OFlags::NOFOLLOW))
        .is_some_and(|(parent, child)| is_mount_point(parent, child))
}

pub(super) fn is_empty(path: &Path) -> bool {
    fs::read_dir(path).is_ok_and(|mut entries| {
        entries.all(|it| it.is_ok_and(|it| it.file_name() == LOST_AND_FOUND))
    })
}

impl Record {
    /// Whether only the empty mount point of this directory is left.
    pub(super) fn is_unmounted(&self, path: &Path) -> bool {
        self.was_mounted && !is_mounted(path) && is_empty(path)
    }

    /// Whether this describes a directory that lacks the attribute.
    fn applies_to(&self, path: &Path) -> bool {
        let is_mounted = is_mounted(path);
        let is_unmounted = self.was_mounted && !is_mounted;
        if self.parent != parent_inode(path) {
            !self.is_unmounted(path)
        } else if is_mounted && !self.was_mounted {
            // Its files were moved to a disk of their own.
            !is_empty(path)
        } else {
            !self.has_attribute && !is_unmounted
        }
    }
}

/// Returns the identity and generation of a directory, if it has them.
pub(super) fn read(path: &Path, record: Option<&Record>) -> Option<(u64, u64)> {
    let recorded = || {
        record
            .filter(|it| it.applies_to(path))
            .map(|it| (it.id, it.generation))
    };
    read_attribute(path).or_else(recorded)
}

/// Durably marks a directory. Returns the record to store beside it.
pub(super) fn write(path: &Path, id: u64, generation: u64) -> io::Result<Record> {
    let value = serde_json::to_vec(&(id, generation))?;
    let written = File::open(path).and_then(|directory| {
        fsetxattr(&directory, attribute(), &value, XattrFlags::empty())?;
        directory.sync_all()
    });
    // NFS may deny root any access.
    let is_denied = |error: &io::Error| {
        let code = Errno::from_io_error(error);
        matches!(
            code,
            Some(Errno::NOTSUP | Errno::PERM | Errno::ACCESS | Errno::ROFS)
        )
    };
    let has_attribute = match (written, read_attribute(path)) {
        (Ok(()), _) => true,
        (Err(error), None) if is_denied(&error) => false,
        (Err(error), _) => return Err(error),
    };
    Ok(Record {
        id,
        generation,
        is_superseded: false,
        has_attribute,
        was_mounted: is_mounted(path),
        parent: parent_inode(path),
    })
}
