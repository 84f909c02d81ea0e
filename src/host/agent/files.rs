//! File operations that several parts of the agent share.

use aurora_base::missing::MissingOk;
use smol::Async;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

/// A listening socket that only its owner can connect to. Dropping it removes its file.
pub(crate) struct PrivateSocket {
    pub(crate) listener: Async<UnixListener>,
    pub(crate) path: PathBuf,
}

impl PrivateSocket {
    pub(crate) fn bind(directory: &Path, name: &str) -> io::Result<Self> {
        let path = directory.join(name);
        // A previous agent may have left it.
        fs::remove_file(&path).missing_ok()?;
        let listener = with_short_path(directory, name, |it| Async::<UnixListener>::bind(it))?;
        fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        Ok(Self { listener, path })
    }
}

impl Drop for PrivateSocket {
    fn drop(&mut self) {
        // If this fails, the socket is removed with the task directory.
        fs::remove_file(&self.path).unwrap_or_default();
    }
}

/// Opens a socket in a directory whose path may exceed the limit for socket addresses.
pub(crate) fn with_short_path<T>(
    directory: &Path,
    name: &str,
    open: fn(&Path) -> io::Result<T>,
) -> io::Result<T> {
    let anchor = File::open(directory)?;
    let path = format!("/proc/self/fd/{}/{name}", anchor.as_raw_fd());
    open(Path::new(&path))
}

/// Opens a private file for reading and writing, and creates it if it is missing.
pub(crate) fn open_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    options.mode(0o600).open(path)
}

/// Opens a private file for appending, and creates it if it is missing.
pub(crate) fn append_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.append(true).create(true).mode(0o600).open(path)
}

pub(crate) fn subdirectories(path: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let entries = entries.filter(|entry| entry.file_type().is_ok_and(|it| it.is_dir()));
    entries.map(|entry| entry.path())
}
