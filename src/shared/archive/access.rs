//! Opens files after checking their type, without a race between the two.
//!
//! That needs Linux. Other systems run only the client, which opens the files of its own user.

#[cfg(target_os = "linux")]
use rustix::fs::{AtFlags, CWD, linkat, openat};
use rustix::fs::{Mode, OFlags, major, minor, open};
use std::fs::{File, Metadata};
use std::io;
#[cfg(target_os = "linux")]
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

/// Which devices a copy may write to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Devices {
    /// Any device that the user may open.
    All,
    /// Only `/dev/null`. An image can contain any device node, and the helper is outside the container's device cgroup.
    Null,
}

/// File access that keeps working after `chroot`.
#[derive(Debug)]
pub struct FileAccess {
    /// `/proc/self/fd`
    #[cfg(target_os = "linux")]
    descriptors: File,
    devices: Devices,
}

impl FileAccess {
    /// Must be called while the host's `/proc` is visible.
    pub fn new(devices: Devices) -> io::Result<Self> {
        Ok(Self {
            #[cfg(target_os = "linux")]
            descriptors: File::open("/proc/self/fd")
                .map_err(crate::at(Path::new("/proc/self/fd")))?,
            devices,
        })
    }

    /// Opens a regular file for reading.
    pub(crate) fn read(&self, path: &Path) -> io::Result<File> {
        let check = |found: &Metadata| found.is_file();
        self.open(path, OFlags::RDONLY, check, "not a regular file")
    }

    /// Opens and truncates an existing file, or opens a pipe or device.
    pub(crate) fn write(&self, path: &Path) -> io::Result<File> {
        let check = |found: &Metadata| {
            let (kind, device) = (found.file_type(), found.rdev() as _);
            let is_null = kind.is_char_device() && (major(device), minor(device)) == (1, 3);
            kind.is_file() || kind.is_fifo() || is_null || self.devices == Devices::All
        };
        let message = "cannot write to a device or socket in a container; use `aurora task exec`";
        self.open(path, OFlags::WRONLY | OFlags::TRUNC, check, message)
    }
}

#[cfg(target_os = "linux")]
impl FileAccess {
    fn open(
        &self,
        path: &Path,
        flags: OFlags,
        check: impl FnOnce(&Metadata) -> bool,
        message: &str,
    ) -> io::Result<File> {
        // Opening a device can have side effects, and opening a FIFO blocks. O_PATH does neither.
        let handle = File::from(open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?);
        if !check(&handle.metadata()?) {
            return Err(io::Error::other(message));
        }
        let flags = flags | OFlags::CLOEXEC | OFlags::NOCTTY;
        let number = handle.as_raw_fd().to_string();
        Ok(openat(&self.descriptors, number, flags, Mode::empty())?.into())
    }

    /// Creates a file without a name, if the file system supports that.
    pub(crate) fn create_unnamed(directory: &Path, mode: u32) -> Option<File> {
        let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
        open(directory, flags, Mode::from_raw_mode(mode))
            .ok()
            .map(File::from)
    }

    /// Gives such a file a name.
    pub(crate) fn link(&self, file: &File, path: &Path) -> io::Result<()> {
        let number = file.as_raw_fd().to_string();
        let flags = AtFlags::SYMLINK_FOLLOW;
        Ok(linkat(&self.descriptors, number, CWD, path, flags)?)
    }
}

#[cfg(not(target_os = "linux"))]
impl FileAccess {
    fn open(
        &self,
        path: &Path,
        flags: OFlags,
        check: impl FnOnce(&Metadata) -> bool,
        message: &str,
    ) -> io::Result<File> {
        if !check(&path.metadata()?) {
            return Err(io::Error::other(message));
        }
        Ok(open(
            path,
            flags | OFlags::CLOEXEC | OFlags::NOCTTY,
            Mode::empty(),
        )?
        .into())
    }

    pub(crate) fn create_unnamed(_directory: &Path, _mode: u32) -> Option<File> {
        None
    }

    pub(crate) fn link(&self, _file: &File, _path: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
