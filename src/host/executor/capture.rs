//! The output of a helper command, such as a health check, read without blocking.

use super::os::Spawned;
use aurora_model::mask::{CONTEXT_BYTES, Mask};
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};

/// Maximum number of output bytes returned.
const OUTPUT_BYTES_MAX: usize = 4 << 10;
/// Maximum consecutive reads, so that endless output cannot stall the event loop.
const READS_MAX: usize = 64;

/// A running command and the start of its output.
#[derive(Debug)]
pub(super) struct Capture {
    pub(super) pid: i32,
    pipe: File,
    output: Vec<u8>,
    /// Every writer has closed the pipe.
    is_drained: bool,
}

impl Capture {
    pub(super) fn new(spawned: Spawned) -> io::Result<Self> {
        let pipe = spawned.pipe.ok_or_else(|| io::Error::other("no pipe"))?;
        fcntl(&pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        Ok(Self {
            pid: spawned.pid,
            pipe: File::from(pipe),
            output: Vec::new(),
            is_drained: false,
        })
    }

    /// Returns the pipe to poll, unless it has reached EOF.
    pub(super) fn fd(&self) -> Option<BorrowedFd<'_>> {
        (!self.is_drained).then(|| self.pipe.as_fd())
    }

    /// Reads what is available, so that the command does not block.
    pub(super) fn read(&mut self) {
        let mut buffer = [0; 4096];
        for _ in 0..READS_MAX {
            match self.pipe.read(&mut buffer) {
                Ok(0) => {
                    self.is_drained = true;
                    return;
                }
                Ok(read) => {
                    let remaining = OUTPUT_BYTES_MAX + CONTEXT_BYTES - self.output.len();
                    self.output
                        .extend_from_slice(&buffer[..read.min(remaining)]);
                }
                Err(_) => return,
            }
        }
    }

    /// Returns the output of a command that has exited.
    pub(super) fn finish(&mut self, mask: &Mask) -> String {
        self.read();
        let quoted = 0..self.output.len().min(OUTPUT_BYTES_MAX);
        String::from_utf8_lossy(&mask.apply(&self.output, quoted)).into_owned()
    }
}
