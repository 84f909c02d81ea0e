//! Restricts a directory to its owner and one other user.

use rustix::fs::{XattrFlags, removexattr, setxattr};
use rustix::io::Errno;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const ATTRIBUTE: &str = "system.posix_acl_access";

/// What an admitted user may do with the directory itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Reach entries by name.
    Search = 0o1,
    /// List them too.
    Read = 0o5,
}

/// Atomically replaces the permissions of a trusted path with the ACL `u::rwx,u:UID:ACCESS,g::-,m::ACCESS,o::-`.
/// Returns `false` if the file system has no POSIX ACLs.
pub fn admit_only(directory: &Path, uid: u32, access: Access) -> io::Result<bool> {
    let access = access as u16;
    // The format of `linux/posix_acl_xattr.h`.
    let mut acl = 2_u32.to_le_bytes().to_vec();
    for (tag, permissions) in [
        (0x01_u16, 7),
        (0x02, access),
        (0x04, 0),
        (0x10, access),
        (0x20, 0),
    ] {
        acl.extend(tag.to_le_bytes());
        acl.extend(permissions.to_le_bytes());
        acl.extend(uid.to_le_bytes());
    }
    match setxattr(directory, ATTRIBUTE, &acl, XattrFlags::empty()) {
        Err(Errno::NOTSUP) => return Ok(false),
        written => written?,
    }
    // A FUSE file system may store the attribute without applying it.
    Ok(directory.metadata()?.mode() & 0o077 == u32::from(access) << 3)
}

/// Removes the ACL of a trusted path, if it has one. The caller must set the mode afterwards.
pub fn remove(directory: &Path) -> io::Result<()> {
    match removexattr(directory, ATTRIBUTE) {
        Err(Errno::NOTSUP | Errno::NODATA) => Ok(()),
        removed => Ok(removed?),
    }
}
