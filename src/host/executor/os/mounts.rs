//! Recursive bind mounts between descriptors.

use nix::errno::Errno;
use nix::libc;
use nix::mount::{MsFlags, mount};
use rustix::fs::{FileType, fstat};
use rustix::mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::Path;

/// Moves this process into a new mount namespace.
pub(crate) fn unshare_mounts() -> io::Result<()> {
    // SAFETY: a plain system call that does not affect memory or descriptors.
    Errno::result(unsafe { libc::unshare(libc::CLONE_NEWNS) })?;
    Ok(())
}

/// Changes the flags or the propagation of an existing mount.
pub(crate) fn change_mount(path: impl AsRef<Path>, flags: MsFlags) -> nix::Result<()> {
    const NONE: Option<&str> = None;
    mount(NONE, path.as_ref(), NONE, flags, NONE)
}

/// Mounts an empty tmpfs that only its owner can write to.
pub(crate) fn mount_tmpfs(path: &Path, flags: MsFlags) -> nix::Result<()> {
    mount(Some("tmpfs"), path, Some("tmpfs"), flags, Some("mode=755"))
}

/// A detached mount tree. It keeps referring to the same directory or file even if the path changes.
#[derive(Debug)]
pub(crate) struct Tree(OwnedFd);

impl Tree {
    /// Clones `opened` and all mounts below it.
    pub(crate) fn take(opened: impl AsFd) -> io::Result<Self> {
        Self::open(opened, OpenTreeFlags::AT_RECURSIVE)
    }

    /// Clones `opened` without the mounts below it.
    pub(crate) fn take_top(opened: impl AsFd) -> io::Result<Self> {
        Self::open(opened, OpenTreeFlags::empty())
    }

    fn open(opened: impl AsFd, flags: OpenTreeFlags) -> io::Result<Self> {
        let flags = flags
            | OpenTreeFlags::OPEN_TREE_CLONE
            | OpenTreeFlags::OPEN_TREE_CLOEXEC
            | OpenTreeFlags::AT_EMPTY_PATH;
        Ok(Self(open_tree(opened, "", flags)?))
    }

    /// Adds `nosuid`, `nodev` and optionally `ro` to every mount in the tree. Unlike a remount, this clears no flag.
    pub(crate) fn restrict(self, is_read_only: bool) -> io::Result<Self> {
        let read_only = if is_read_only {
            libc::MOUNT_ATTR_RDONLY
        } else {
            0
        };
        let flags = libc::MOUNT_ATTR_NOSUID | libc::MOUNT_ATTR_NODEV | read_only;
        self.set_attributes(flags, 0).map_err(|error| {
            io::Error::other(format!(
                "mount_setattr failed (it needs Linux 5.12): {error}"
            ))
        })?;
        Ok(self)
    }

    /// Translates the owners of its files by the ID maps of a user namespace: an ID inside the namespace is the one on
    /// disk, and the ID outside is the one that processes see. Changes nothing if a file system lacks support.
    pub(crate) fn map_ids(&self, namespace: impl AsFd) -> io::Result<()> {
        let namespace = namespace.as_fd().as_raw_fd().unsigned_abs().into();
        self.set_attributes(libc::MOUNT_ATTR_IDMAP, namespace)
    }

    fn set_attributes(&self, flags: u64, namespace: u64) -> io::Result<()> {
        // Make a read-only tree private: mounts that the host adds later would propagate into it as writable.
        let is_read_only = flags & libc::MOUNT_ATTR_RDONLY != 0;
        let propagation = if is_read_only { libc::MS_PRIVATE } else { 0 };
        // The fields of `struct mount_attr`: attr_set, attr_clr, propagation, userns_fd.
        let attributes = [flags, 0, propagation, namespace];
        // SAFETY: the path is a C string, and the kernel only reads `attributes`, whose size is passed.
        let result = unsafe {
            libc::syscall(
                libc::SYS_mount_setattr,
                self.0.as_raw_fd(),
                c"".as_ptr(),
                libc::AT_EMPTY_PATH | libc::AT_RECURSIVE,
                attributes.as_ptr(),
                size_of_val(&attributes),
            )
        };
        Ok(Errno::result(result).map(drop)?)
    }

    pub(crate) fn is_directory(&self) -> io::Result<bool> {
        Ok(FileType::from_raw_mode(fstat(&self.0)?.st_mode).is_dir())
    }

    /// Mounts the tree on `target`, and returns the root of the new mount.
    pub(crate) fn put(self, target: impl AsFd) -> io::Result<OwnedFd> {
        let flags =
            MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
        move_mount(&self.0, "", target, "", flags)?;
        Ok(self.0)
    }
}
