//! Stores and checks the identity and generation of a data directory.
//!
//! They are an extended attribute of the directory, which follows snapshots and `cp -a` and adds no entry to it. A
//! [`Record`] beside the directory covers file systems and copies without extended attributes.
//!
//! Writing the attribute changes the directory's ctime, which makes `tar` fail. While a task uses the directory, only
//! the record therefore advances, and names the attribute that it continues. The attribute catches up afterwards.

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

/// An identity and a generation.
pub(super) type Stamp = (u64, u64);

/// The state of a directory when a task last opened it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) id: u64,
    pub(super) generation: u64,
    /// Whether the scheduler has reported that another host has the current copy.
    #[serde(default)]
    pub(super) is_superseded: bool,
    /// Whether it is the previous content of a directory, which users can list and remove.
    #[serde(default)]
    pub(super) is_replaced: bool,
    /// Whether the directory got an attribute in the format of release 0.6.0.
    has_attribute: bool,
    /// The attribute that it got in the current format.
    #[serde(default)]
    anchor: Option<Anchor>,
    was_mounted: bool,
    /// The inode of its parent. If that differs, this record was copied along with the directory.
    parent: u64,
}

/// Ties a record to the directory that it describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Anchor {
    /// The generation in the attribute.
    generation: u64,
    inode: u64,
}

/// The value of the attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
enum Attribute {
    /// The identity and generation, as release 0.6.0 writes them.
    Old(u64, u64),
    /// The record's generation may be ahead of this one.
    Current { id: u64, generation: u64 },
}

/// Tasks cannot read a trusted attribute, so they cannot copy it to another directory either.
fn attribute() -> &'static str {
    if Uid::effective().is_root() {
        "trusted.aurora.data"
    } else {
        "user.aurora.data"
    }
}

fn read_attribute(path: &Path) -> Option<Attribute> {
    let mut bytes = [0_u8; 64];
    let length = lgetxattr(path, attribute(), &mut bytes[..]).ok()?;
    serde_json::from_slice(bytes.get(..length)?).ok()
}

fn inode(path: &Path) -> u64 {
    path.symlink_metadata().map_or(0, |it| it.ino())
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
    /// Whether the directory is a copy of the one that this was written for.
    pub(super) fn is_copied(&self, path: &Path) -> bool {
        self.parent != parent_inode(path)
            || self.was_mounted != is_mounted(path)
            || self.anchor.is_some_and(|it| it.inode != inode(path))
    }

    /// Whether only the empty mount point of this directory is left.
    pub(super) fn is_unmounted(&self, path: &Path) -> bool {
        self.was_mounted && !is_mounted(path) && is_empty(path)
    }

    /// Whether this describes a directory that lacks the attribute.
    fn applies_to(&self, path: &Path) -> bool {
        let is_mounted = is_mounted(path);
        // The record was copied along with the directory, by a tool that drops attributes.
        if self.parent != parent_inode(path) {
            return !self.is_unmounted(path);
        }
        // A disk was mounted here since. If it has files, they were moved to it.
        if is_mounted && !self.was_mounted {
            return !is_empty(path);
        }
        // The disk is gone, and this is only its mount point.
        if self.was_mounted && !is_mounted {
            return false;
        }
        // If the recorded directory had an attribute, this is another one. Otherwise the file system supports none.
        !self.has_attribute && self.anchor.is_none()
    }

    /// Returns the anchor if the directory is the one that this record continues, or was copied along with it.
    fn anchor_in(&self, path: &Path) -> Option<Anchor> {
        let anchor = self.anchor?;
        let expected = Attribute::Current {
            id: self.id,
            generation: anchor.generation,
        };
        // Only the directory was replaced, as by an earlier `cp -a` of it, which may have the same attribute.
        if self.parent == parent_inode(path) && anchor.inode != inode(path) {
            return None;
        }
        if read_attribute(path) != Some(expected) {
            return None;
        }
        Some(anchor)
    }

    /// Whether the attribute should be written again, although the generation stays.
    pub(super) fn needs_refresh(&self, path: &Path, is_in_use: bool) -> bool {
        // A new record would lose the mark that a move has left this copy behind.
        if self.is_superseded {
            return false;
        }
        // A record cannot advance past an attribute in the old format. Replace that right after the upgrade, or the
        // write could disturb a later backup.
        if self.has_attribute {
            return matches!(read_attribute(path), Some(Attribute::Old(..)));
        }
        // Writing the attribute would make a running `tar` fail.
        if is_in_use {
            return false;
        }
        self.anchor_in(path)
            .is_some_and(|anchor| anchor.generation < self.generation)
    }

    /// `marked` is the generation in the attribute, if there is one.
    fn new(path: &Path, id: u64, generation: u64, marked: Option<u64>) -> Self {
        Self {
            id,
            generation,
            is_superseded: false,
            is_replaced: false,
            has_attribute: false,
            anchor: marked.map(|generation| Anchor {
                generation,
                inode: inode(path),
            }),
            was_mounted: is_mounted(path),
            parent: parent_inode(path),
        }
    }
}

/// Returns the identity and generation of a directory, if it has them.
pub(super) fn read(path: &Path, record: Option<&Record>) -> Option<Stamp> {
    let Some(attribute) = read_attribute(path) else {
        let record = record.filter(|it| it.applies_to(path))?;
        return Some((record.id, record.generation));
    };
    // The record is ahead of the attribute if the generation advanced while a task used the directory.
    if let Some(record) = record
        && record.anchor_in(path).is_some()
    {
        return Some((record.id, record.generation));
    }
    let (Attribute::Old(id, generation) | Attribute::Current { id, generation }) = attribute;
    Some((id, generation))
}

/// Like [`write()`], for a directory that a task may be reading. Leaves the attribute alone if `old` can be continued.
pub(super) fn write_in_use(
    path: &Path,
    id: u64,
    generation: u64,
    old: &Record,
) -> io::Result<Record> {
    if old.id == id
        && let Some(anchor) = old.anchor_in(path)
    {
        return Ok(Record::new(path, id, generation, Some(anchor.generation)));
    }
    write(path, id, generation)
}

/// Gives a directory an identity and generation. Returns the record to store beside it.
pub(super) fn write(path: &Path, id: u64, generation: u64) -> io::Result<Record> {
    let value = serde_json::to_vec(&Attribute::Current { id, generation })?;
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
    let marked = match (written, read_attribute(path)) {
        (Ok(()), _) => Some(generation),
        // The record alone is enough, unless an old attribute remains and would contradict it.
        (Err(error), None) if is_denied(&error) => None,
        (Err(error), _) => return Err(error),
    };
    Ok(Record::new(path, id, generation, marked))
}
