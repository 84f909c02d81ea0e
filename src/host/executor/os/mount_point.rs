//! Recognizes mount points, including bind mounts within one file system.

use rustix::fs::{AtFlags, StatxAttributes, StatxFlags, fstat, statx};
use std::fs;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

/// Whether `child`, an entry of the directory `parent`, is the root of a mount.
pub fn is_mount_point(parent: impl AsFd, child: impl AsFd) -> bool {
    let (parent, child, root) = (parent.as_fd(), child.as_fd(), StatxAttributes::MOUNT_ROOT);
    if let Ok(found) = statx(child, "", AtFlags::EMPTY_PATH, StatxFlags::empty())
        && found.stx_attributes_mask.contains(root)
    {
        return found.stx_attributes.contains(root);
    }
    // The attribute needs Linux 5.8, and mount IDs need Linux 3.15.
    match (mount_id(parent), mount_id(child)) {
        (Some(outer), Some(inner)) => outer != inner,
        _ => fstat(parent).map(|it| it.st_dev) != fstat(child).map(|it| it.st_dev),
    }
}

fn mount_id(file: BorrowedFd<'_>) -> Option<u64> {
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{}", file.as_raw_fd())).ok()?;
    let id = info.lines().find_map(|it| it.strip_prefix("mnt_id:"))?;
    id.trim().parse().ok()
}
