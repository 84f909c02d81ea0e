//! Makes terminals for commands.

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::libc;
use nix::pty::{OpenptyResult, Winsize, openpty};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

/// The agent's side of a terminal.
#[derive(Debug)]
pub(crate) struct Terminal(File);

fn size(rows: u16, columns: u16) -> Winsize {
    Winsize {
        ws_row: rows,
        ws_col: columns,
        ws_xpixel: 0,
        ws_ypixel: 0,
    }
}

impl Terminal {
    /// Makes a terminal and returns both sides of it.
    ///
    /// # Errors
    ///
    /// The machine has no more of them.
    pub(crate) fn open(rows: u16, columns: u16) -> io::Result<(Self, OwnedFd)> {
        let OpenptyResult { master, slave } = openpty(&size(rows, columns), None)?;
        // Programs that are started at this moment close what they do not know.
        for side in [&master, &slave] {
            fcntl(side, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))?;
        }
        Ok((Self(File::from(master)), slave))
    }

    /// Changes its size. The programs in it are told.
    ///
    /// # Errors
    ///
    /// An error of the operating system.
    pub(crate) fn resize(&self, rows: u16, columns: u16) -> io::Result<()> {
        let size = size(rows, columns);
        // SAFETY: the call reads one structure of this type, which lives until it returns.
        let set = unsafe { libc::ioctl(self.0.as_raw_fd(), libc::TIOCSWINSZ, &raw const size) };
        Errno::result(set)?;
        Ok(())
    }

    /// A further descriptor of the same side, to read and write.
    ///
    /// # Errors
    ///
    /// There are too many open files.
    pub(crate) fn file(&self) -> io::Result<File> {
        self.0.try_clone()
    }
}
