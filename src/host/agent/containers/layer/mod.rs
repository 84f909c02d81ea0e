//! Unpacks a layer of an image into a directory, in the form that overlayfs expects.
//!
//! Symlinks resolve as they would for the image's own programs, so none leads out of the directory.

mod members;
#[cfg(test)]
mod tests;

use aurora_executor::confined::{Entry, Root};
use members::{Member, MemberReader};
use rustix::fs::{
    AtFlags, FileType, Mode, OFlags, XattrFlags, chmodat, fsetxattr, getxattr, mknodat,
};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::{File, Permissions};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use tar::EntryType;

/// Prefix that hides the rest of the name in lower layers.
const WHITEOUT: &[u8] = b".wh.";
/// Hides everything that lower layers have in its directory.
const OPAQUE_WHITEOUT: &[u8] = b".wh..wh..opq";
const OPAQUE_XATTR: &str = "trusted.overlay.opaque";
const MEMBERS_MAX: u64 = 2_000_000;
/// The estimated size of a member without its content.
const MEMBER_BYTES: u64 = 512;
/// Limit on the paths of directories that are kept in memory to restore their times.
const DIRECTORY_BYTES_MAX: usize = 16 << 20;

/// Unpacks a tar archive into the empty directory `root`, and returns its size without holes. Calls `reserve` with
/// the size so far before it writes each member.
pub(super) fn unpack(
    archive: impl Read,
    root: &Path,
    reserve: &mut dyn FnMut(u64) -> io::Result<()>,
) -> io::Result<u64> {
    let root = Root::chroot(root)?;
    let mut reader = MemberReader::new(archive);
    let (mut bytes, mut count) = (0_u64, 0);
    let (mut directories, mut directory_bytes) = (Vec::<(PathBuf, i64)>::new(), 0);
    while let Some(member) = reader.next_member()? {
        count += 1;
        if count > MEMBERS_MAX {
            return Err(io::Error::other(format!(
                "the layer has more than {MEMBERS_MAX} files"
            )));
        }
        let lengths = member.extents.iter().map(|it| it.length);
        bytes = lengths.fold(bytes.saturating_add(MEMBER_BYTES), u64::saturating_add);
        reserve(bytes)?;
        unpack_member(&member, reader.content(), &root).map_err(|error| {
            let path = member.path.to_string_lossy();
            io::Error::new(error.kind(), format!("'{path:.200}': {error}"))
        })?;
        if member.kind.is_dir() && directory_bytes < DIRECTORY_BYTES_MAX {
            directory_bytes += member.path.as_os_str().len();
            directories.push((member.path, member.mtime));
        }
    }
    // ORDER: creating a file changes the time of its directory.
    for (path, mtime) in directories {
        // A later member may have replaced the directory.
        if let Ok(entry) = root.entry(&path)
            && entry.file_type() == Some(FileType::Directory)
        {
            entry.set_times(mtime)?;
        }
    }
    Ok(bytes)
}

/// Whether an unpacked layer hides all layers below it.
pub(super) fn is_opaque(root: &Path) -> bool {
    getxattr(root, OPAQUE_XATTR, &mut [0_u8; 1][..]).is_ok()
}

fn set_opaque(directory: &File) -> io::Result<()> {
    Ok(fsetxattr(
        directory,
        OPAQUE_XATTR,
        b"y",
        XattrFlags::empty(),
    )?)
}

fn unpack_member(member: &Member, content: &mut impl Read, root: &Root) -> io::Result<()> {
    let path = &member.path;
    if path.iter().all(|name| name == "." || name == "/") {
        return set_attributes(&root.open(path, OFlags::DIRECTORY)?.into(), member);
    }
    let entry = root.entry_with_parents(path)?;
    let name = path.file_name().unwrap_or_default();
    if name.as_bytes() == OPAQUE_WHITEOUT {
        return set_opaque(&entry.open_parent()?);
    }
    if let Some(hidden) = name.as_bytes().strip_prefix(WHITEOUT) {
        return hide(&entry.sibling(OsStr::from_bytes(hidden))?);
    }
    let existing = entry.file_type();
    if member.kind.is_dir() {
        let directory = entry.create_directory()?;
        // Devices are never unpacked, so this was a whiteout.
        if existing == Some(FileType::CharacterDevice) {
            set_opaque(&directory)?;
        }
        return set_attributes(&directory, member);
    }
    if existing == Some(FileType::Directory) {
        entry.remove()?;
    }
    match member.kind {
        EntryType::Link => return entry.create_hard_link(&root.entry(&member.link)?),
        EntryType::Symlink => {
            entry.create_symlink(&member.link)?;
            entry.set_owner(member.uid, member.gid)?;
        }
        EntryType::Fifo => {
            entry.remove()?;
            let parent = entry.open_parent()?;
            mknodat(&parent, name, FileType::Fifo, Mode::empty(), 0)?;
            entry.set_owner(member.uid, member.gid)?;
            // Only this thread writes to the layer, so the name cannot have become a symlink.
            chmodat(
                &parent,
                name,
                Mode::from_raw_mode(member.mode),
                AtFlags::empty(),
            )?;
        }
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
            let mut file = entry.create_file(0o600)?;
            write_content(&mut file, member, content)?;
            set_attributes(&file, member)?;
        }
        // Images are mounted `nodev`, and `/dev` is provided.
        _ => return Ok(()),
    }
    entry.set_times(member.mtime)
}

/// A whiteout applies only to lower layers, never to what this layer has under the same name.
fn hide(entry: &Entry) -> io::Result<()> {
    match entry.file_type() {
        None => entry.create_whiteout(),
        Some(FileType::Directory) => set_opaque(&entry.create_directory()?),
        Some(_) => Ok(()),
    }
}

fn write_content(file: &mut File, member: &Member, content: &mut impl Read) -> io::Result<()> {
    let mut end = 0;
    for extent in member.extents.iter().filter(|it| it.length > 0) {
        if extent.offset != end {
            file.seek(SeekFrom::Start(extent.offset))?;
        }
        if io::copy(&mut content.take(extent.length), file)? != extent.length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        end = extent.offset + extent.length;
    }
    if end < member.size {
        file.set_len(member.size)?;
    }
    Ok(())
}

/// Whether an image may set an extended attribute. The others configure overlayfs or the host's security modules.
fn is_allowed_xattr(name: &str) -> bool {
    name == "security.capability"
        || name.starts_with("system.posix_acl_")
        || name.starts_with("user.") && !name.starts_with("user.overlay.")
}

fn set_attributes(file: &File, member: &Member) -> io::Result<()> {
    // ORDER: chown clears file capabilities and the setuid and setgid bits.
    fchown(file, Some(member.uid), Some(member.gid))?;
    file.set_permissions(Permissions::from_mode(member.mode))?;
    for (name, value) in member.xattrs().filter(|(name, _)| is_allowed_xattr(name)) {
        match fsetxattr(file, name, value, XattrFlags::empty()) {
            Ok(()) => {}
            // As in Docker, the image still runs on a file system without extended attributes.
            Err(Errno::NOTSUP) => log::debug!("the image store does not support {name:?}"),
            Err(error) => {
                return Err(io::Error::other(format!("cannot set {name:.100}: {error}")));
            }
        }
    }
    Ok(())
}
