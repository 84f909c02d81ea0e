//! Path resolution that cannot leave a directory.

use super::entry::Entry;
use crate::os::is_mount_point;
use rustix::fs::{FileType, Mode, OFlags, ResolveFlags, fstat, open, openat, openat2, readlinkat};
use rustix::io::Errno;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// The kernel's limit on symlinks in one path.
const SYMLINKS_MAX: u32 = 40;
/// Depth limit of a walk, which holds one descriptor per level.
const DEPTH_MAX: usize = 512;
const DIRECTORY: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);
/// Read access that does not block on a FIFO or acquire a terminal.
pub(super) const READ: OFlags = OFlags::RDONLY.union(OFlags::NONBLOCK).union(OFlags::NOCTTY);

/// A directory that confines the paths resolved in it. An escape fails with [`ErrorKind::CrossesDevices`]. The magic
/// links of `/proc` grant no access.
#[derive(Debug)]
pub struct Root {
    pub(super) directory: OwnedFd,
    rules: ResolveFlags,
}

/// How a walk handles a missing component.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Missing {
    Create,
    Fail,
}

impl Root {
    /// Opens a trusted directory. Absolute paths, absolute symlinks and `..` above it are errors.
    pub fn beneath(path: &Path) -> io::Result<Self> {
        Self::new(path, ResolveFlags::BENEATH)
    }

    /// Opens a trusted directory, in which paths resolve as if it were `/`.
    pub fn chroot(path: &Path) -> io::Result<Self> {
        Self::new(path, ResolveFlags::IN_ROOT)
    }

    /// The whole file system, for use with [`as_user`](super::as_user).
    pub fn system() -> io::Result<Self> {
        Self::chroot(Path::new("/"))
    }

    fn new(path: &Path, rules: ResolveFlags) -> io::Result<Self> {
        Ok(Self {
            directory: open(path, DIRECTORY | OFlags::NOFOLLOW, Mode::empty())?,
            rules: rules | ResolveFlags::NO_MAGICLINKS,
        })
    }

    /// Also treats entering another file system as an escape.
    #[must_use]
    pub fn one_file_system(mut self) -> Self {
        self.rules |= ResolveFlags::NO_XDEV;
        self
    }

    /// Follows no symlink at all, and fails with `ELOOP` instead.
    #[must_use]
    pub fn without_symlinks(mut self) -> Self {
        self.rules |= ResolveFlags::NO_SYMLINKS;
        self
    }

    /// Confines paths to a directory in this one, which must not be a symlink.
    pub fn subdirectory(&self, path: &Path) -> io::Result<Self> {
        Ok(Self {
            directory: self.open(path, DIRECTORY | OFlags::NOFOLLOW)?,
            rules: self.rules,
        })
    }

    /// Opens an existing path. The empty path is the root itself.
    pub fn open(&self, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
        let (path, flags) = (Path::new(".").join(path), flags | OFlags::CLOEXEC);
        match openat2(&self.directory, &path, flags, Mode::empty(), self.rules) {
            // Seccomp profiles return either of the first two. Any concurrent rename on the host can cause EAGAIN.
            Err(Errno::NOSYS | Errno::PERM | Errno::AGAIN) => {
                self.walk(&path, flags, Missing::Fail)
            }
            opened => Ok(opened?),
        }
    }

    /// Opens a regular file for reading.
    pub fn open_file(&self, path: &Path) -> io::Result<File> {
        let file = File::from(self.open(path, READ)?);
        if !file.metadata()?.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        Ok(file)
    }

    /// Opens a directory with `O_PATH`. Creates missing directories, including the targets of dangling symlinks.
    pub(crate) fn create_directories(&self, path: &Path) -> io::Result<OwnedFd> {
        match self.open(path, DIRECTORY) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.walk(path, DIRECTORY, Missing::Create)
            }
            opened => opened,
        }
    }

    /// Resolves all but the last component of a path.
    pub fn entry(&self, path: &Path) -> io::Result<Entry> {
        let (parent, name) = split(path)?;
        Entry::new(self.open(parent, DIRECTORY)?, name)
    }

    /// Like [`Root::entry`], but creates missing parents.
    pub fn entry_with_parents(&self, path: &Path) -> io::Result<Entry> {
        let (parent, name) = split(path)?;
        Entry::new(self.create_directories(parent)?, name)
    }

    /// Resolves one component at a time. The kernel never follows a symlink or `..`, so no race can redirect it.
    pub(super) fn walk(&self, path: &Path, flags: OFlags, missing: Missing) -> io::Result<OwnedFd> {
        let is_chroot = self.rules.contains(ResolveFlags::IN_ROOT);
        let open = |parent: &OwnedFd, name: &OsStr, flags: OFlags| {
            openat(
                parent,
                name,
                flags | OFlags::NOFOLLOW | OFlags::CLOEXEC,
                Mode::empty(),
            )
        };
        let (mut pending, mut levels, mut symlinks) = (Vec::new(), Vec::new(), 0);
        push_components(&mut pending, path.as_os_str().as_bytes());
        while let Some(name) = pending.pop() {
            if name == "/" || name == ".." {
                let is_escape = name == "/" || levels.pop().is_none();
                if is_escape && !is_chroot {
                    return Err(Errno::XDEV.into());
                } else if is_escape {
                    levels.clear();
                }
                continue;
            } else if name.is_empty() || name == "." {
                continue;
            } else if levels.len() >= DEPTH_MAX {
                return Err(Errno::NAMETOOLONG.into());
            }
            let parent = levels.last().unwrap_or(&self.directory);
            let next = match open(parent, &name, OFlags::PATH) {
                Err(Errno::NOENT) if missing == Missing::Create => {
                    Entry::new(parent.try_clone()?, &name)?
                        .create_directory()?
                        .into()
                }
                opened => opened?,
            };
            let stat = fstat(&next)?;
            let kind = FileType::from_raw_mode(stat.st_mode);
            if kind.is_symlink() {
                symlinks += 1;
                if symlinks > SYMLINKS_MAX || self.rules.contains(ResolveFlags::NO_SYMLINKS) {
                    return Err(Errno::LOOP.into());
                }
                push_components(&mut pending, readlinkat(&next, "", Vec::new())?.as_bytes());
            } else if kind.is_dir() {
                if self.rules.contains(ResolveFlags::NO_XDEV) && is_mount_point(parent, &next) {
                    return Err(Errno::XDEV.into());
                }
                levels.push(next);
            } else if pending.is_empty() {
                return Ok(open(parent, &name, flags)?);
            } else {
                return Err(Errno::NOTDIR.into());
            }
        }
        Ok(open(
            levels.last().unwrap_or(&self.directory),
            OsStr::new("."),
            flags,
        )?)
    }
}

fn push_components(pending: &mut Vec<OsString>, path: &[u8]) {
    let names = path.rsplit(|byte| *byte == b'/');
    pending.extend(names.map(|name| OsStr::from_bytes(name).to_owned()));
    if path.starts_with(b"/") {
        pending.push("/".into());
    }
}

pub(super) fn split(path: &Path) -> io::Result<(&Path, &OsStr)> {
    let invalid = || {
        io::Error::new(
            ErrorKind::InvalidInput,
            "the path does not end in a file name",
        )
    };
    path.parent().zip(path.file_name()).ok_or_else(invalid)
}
