//! Pseudoterminals for commands.

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::libc;
use nix::pty::{OpenptyResult, Winsize, openpty};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

/// The master side of a pseudoterminal.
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
    /// Opens a pseudoterminal and returns both sides.
    ///
    /// # Errors
    ///
    /// The host has no free pseudoterminals.
    pub(crate) fn open(rows: u16, columns: u16) -> io::Result<(Self, OwnedFd)> {
        let OpenptyResult { master, slave } = openpty(&size(rows, columns), None)?;
        // A child spawned before the flag is set closes unknown descriptors itself.
        for side in [&master, &slave] {
            fcntl(side, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))?;
        }
        Ok((Self(File::from(master)), slave))
    }

    /// Sets the window size, which sends SIGWINCH to the foreground processes.
    ///
    /// # Errors
    ///
    /// The ioctl failed.
    pub(crate) fn resize(&self, rows: u16, columns: u16) -> io::Result<()> {
        let size = size(rows, columns);
        // SAFETY: the call reads one `Winsize`, which outlives it.
        let set = unsafe { libc::ioctl(self.0.as_raw_fd(), libc::TIOCSWINSZ, &raw const size) };
        Errno::result(set)?;
        Ok(())
    }

    /// Duplicates the master descriptor.
    ///
    /// # Errors
    ///
    /// There are too many open files.
    pub(crate) fn file(&self) -> io::Result<File> {
        self.0.try_clone()
    }
}
