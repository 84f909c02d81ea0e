//! Operations on one name in an open directory.

use super::resolve::split;
use rustix::fs::{self, AtFlags, Dir, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid};
use rustix::io::Errno;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A directory entry, which need not exist. No method follows it if it is a symlink. Those that create it replace
/// anything but a directory, so they never write through a hard link either.
#[derive(Debug)]
pub struct Entry {
    parent: OwnedFd,
    /// Invariant: a single component other than `.` and `..`.
    name: OsString,
}

impl Entry {
    pub(super) fn new(parent: OwnedFd, name: &OsStr) -> io::Result<Self> {
        if Path::new(name).file_name() != Some(name) {
            let message = format!("'{}' is not a valid file name", name.display());
            return Err(io::Error::new(ErrorKind::InvalidInput, message));
        }
        let name = name.to_owned();
        Ok(Self { parent, name })
    }

    /// Returns another entry of the same directory.
    pub fn sibling(&self, name: &OsStr) -> io::Result<Self> {
        Self::new(self.parent.try_clone()?, name)
    }

    /// Opens the parent directory.
    pub fn open_parent(&self) -> io::Result<File> {
        open_directory(&self.parent, OsStr::new("."))
    }

    /// Returns the metadata, if the entry exists.
    pub fn stat(&self) -> Option<fs::Stat> {
        fs::statat(&self.parent, &self.name, AtFlags::SYMLINK_NOFOLLOW).ok()
    }

    /// Returns the file type, if the entry exists.
    pub fn file_type(&self) -> Option<FileType> {
        Some(FileType::from_raw_mode(self.stat()?.st_mode))
    }

    /// Returns the target of a symlink.
    pub fn read_link(&self) -> io::Result<PathBuf> {
        let target = fs::readlinkat(&self.parent, &self.name, Vec::new())?;
        Ok(OsStr::from_bytes(target.as_bytes()).into())
    }

    fn unlink(&self) -> io::Result<()> {
        match fs::unlinkat(&self.parent, &self.name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Creates an empty file with exactly this mode, open for reading and writing.
    pub fn create_file(&self, mode: u32) -> io::Result<File> {
        self.unlink()?;
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = fs::openat(&self.parent, &self.name, flags, Mode::RUSR | Mode::WUSR)?;
        fs::fchmod(&file, Mode::from_raw_mode(mode))?;
        Ok(file.into())
    }

    /// Opens the entry as a directory, creating it with mode 0755 if necessary.
    pub fn create_directory(&self) -> io::Result<File> {
        let mode = Mode::from_raw_mode(0o755);
        if self.file_type().is_some_and(|kind| !kind.is_dir()) {
            self.unlink()?;
        }
        match fs::mkdirat(&self.parent, &self.name, mode) {
            Err(Errno::EXIST) => return open_directory(&self.parent, &self.name),
            created => created?,
        }
        let directory = open_directory(&self.parent, &self.name)?;
        // The umask may have cleared bits.
        fs::fchmod(&directory, mode)?;
        Ok(directory)
    }

    pub fn create_symlink(&self, target: &Path) -> io::Result<()> {
        self.unlink()?;
        Ok(fs::symlinkat(target, &self.parent, &self.name)?)
    }

    /// Creates a hard link to `target` itself, even if that is a symlink.
    pub fn create_hard_link(&self, target: &Self) -> io::Result<()> {
        let id = |entry: &Self| entry.stat().map(|stat| (stat.st_dev, stat.st_ino));
        if id(self).is_some_and(|own| id(target) == Some(own)) {
            return Ok(());
        }
        self.unlink()?;
        let flags = AtFlags::empty();
        Ok(fs::linkat(
            &target.parent,
            &target.name,
            &self.parent,
            &self.name,
            flags,
        )?)
    }

    /// Renames the entry, and replaces `target` with it.
    pub fn rename_to(&self, target: &Self) -> io::Result<()> {
        Ok(fs::renameat(
            &self.parent,
            &self.name,
            &target.parent,
            &target.name,
        )?)
    }

    /// Creates an overlayfs whiteout, which hides this name in lower layers.
    pub fn create_whiteout(&self) -> io::Result<()> {
        self.unlink()?;
        let kind = FileType::CharacterDevice;
        Ok(fs::mknodat(
            &self.parent,
            &self.name,
            kind,
            Mode::empty(),
            0,
        )?)
    }

    /// Changes the owner and group.
    pub fn set_owner(&self, uid: u32, gid: u32) -> io::Result<()> {
        let (uid, gid) = (Uid::from_raw_unchecked(uid), Gid::from_raw_unchecked(gid));
        let flags = AtFlags::SYMLINK_NOFOLLOW;
        Ok(fs::chownat(
            &self.parent,
            &self.name,
            Some(uid),
            Some(gid),
            flags,
        )?)
    }

    /// Sets the access and modification times, in seconds since the epoch.
    pub fn set_times(&self, seconds: i64) -> io::Result<()> {
        self.set_exact_times((seconds, 0))
    }

    /// Like [`Self::set_times`], with nanoseconds.
    pub fn set_exact_times(&self, (seconds, nanoseconds): (i64, i64)) -> io::Result<()> {
        let time = Timespec {
            tv_sec: seconds,
            tv_nsec: nanoseconds,
        };
        let times = Timestamps {
            last_access: time,
            last_modification: time,
        };
        Ok(fs::utimensat(
            &self.parent,
            &self.name,
            &times,
            AtFlags::SYMLINK_NOFOLLOW,
        )?)
    }

    /// Removes the entry, unless it is a directory with contents.
    pub fn remove_leaf(&self) -> io::Result<()> {
        remove_leaf(&self.parent, &self.name).map(drop)
    }

    /// Removes the entry recursively, if it exists. Fails at a mount point without entering it.
    ///
    /// The job controls the depth of the tree, so this uses neither recursion nor a file descriptor per level.
    pub fn remove(&self) -> io::Result<()> {
        let id = |directory: &File| directory.metadata().map(|it| (it.dev(), it.ino()));
        let mut current = File::from(self.parent.try_clone()?);
        let mut pending = vec![self.name.clone()];
        let mut ancestors = Vec::new();
        loop {
            if let Some(name) = pending.pop() {
                if !remove_leaf(&current, &name)? {
                    if !rustix::process::geteuid().is_root() {
                        // The directory's mode may deny even its owner access.
                        // If chmod fails, the removal reports the error.
                        fs::chmodat(&current, &name, Mode::RWXU, AtFlags::empty())
                            .unwrap_or_default();
                    }
                    let child = open_directory(&current, &name)?;
                    ancestors.push((id(&current)?, name, pending));
                    pending = remove_leaves(&child)?;
                    current = child;
                }
            } else if let Some((expected, name, siblings)) = ancestors.pop() {
                let flags = OFlags::PATH | OFlags::CLOEXEC;
                current = fs::openat(&current, "..", flags, Mode::empty())?.into();
                if id(&current)? != expected || !remove_leaf(&current, &name)? {
                    return Err(io::Error::other("the directory changed during its removal"));
                }
                pending = siblings;
            } else {
                return Ok(());
            }
        }
    }
}

/// Applies [`Entry::remove`] to a path whose parent is trusted.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let (parent, name) = split(path)?;
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    match fs::open(Path::new(".").join(parent), flags, Mode::empty()) {
        Err(Errno::NOENT) => Ok(()),
        parent => Entry::new(parent?, name)?.remove(),
    }
}

fn open_directory(parent: impl AsFd, name: &OsStr) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(fs::openat(parent, name, flags, Mode::empty())?.into())
}

/// Removes a file or an empty directory. Returns false for a directory with contents.
fn remove_leaf(parent: &impl AsFd, name: &OsStr) -> io::Result<bool> {
    let removed = match fs::unlinkat(parent, name, AtFlags::empty()) {
        Err(Errno::ISDIR) => fs::unlinkat(parent, name, AtFlags::REMOVEDIR),
        removed => removed,
    };
    match removed {
        Ok(()) | Err(Errno::NOENT) => Ok(true),
        Err(Errno::NOTEMPTY | Errno::EXIST) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Removes all leaves of a directory, and returns the remaining names.
fn remove_leaves(directory: &File) -> io::Result<Vec<OsString>> {
    let mut remaining = Vec::new();
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        if name != "." && name != ".." && !remove_leaf(directory, name)? {
            remaining.push(name.to_owned());
        }
    }
    Ok(remaining)
}
