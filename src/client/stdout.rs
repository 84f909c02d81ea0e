//! Standard output of all commands. It records write errors, so that no command can exit with 0 after losing output.

use crate::exit::Exit;
use crate::tty;
use nix::errno::Errno;
use std::io::{self, LineWriter, Write};
use std::process::ExitCode;

/// Behavior when the reader of the output exits, as `head` does. This is never reported as an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClosedPipe {
    /// Writes succeed, so the program finishes its work.
    Discard,
    /// Writes fail, so the program can stop a stream.
    Fail,
}

/// Runs the program `name` with stdout and stderr. Returns its exit status, or a failure if output was lost.
pub fn run(
    name: &str,
    closed_pipe: ClosedPipe,
    program: impl FnOnce(&mut dyn Write, &mut dyn Write) -> u8,
) -> ExitCode {
    let mut out = LineWriter::new(Stdout {
        closed_pipe,
        error: None,
    });
    let mut err = io::stderr();
    let status = program(&mut out, &mut err);
    // A failure is not lost: `Stdout` stores it in `error`.
    out.flush().unwrap_or_default();
    let Some(error) = out.get_ref().error.map(io::Error::from) else {
        return ExitCode::from(status);
    };
    writeln!(err, "{name}: cannot write to standard output: {error}").unwrap_or_default();
    ExitCode::from(status.max(Exit::Failure.code()))
}

/// Unbuffered stdout. Bypasses [`io::Stdout`], which hides `EBADF`.
#[derive(Debug)]
struct Stdout {
    closed_pipe: ClosedPipe,
    /// The first write error other than a closed pipe.
    error: Option<Errno>,
}

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let stdout = io::stdout();
        loop {
            match nix::unistd::write(&stdout, bytes) {
                Ok(count) => return Ok(count),
                Err(Errno::EINTR) => {}
                // Another process has made the shared pipe or terminal non-blocking.
                Err(Errno::EAGAIN) => tty::wait_for_stdout(),
                Err(Errno::EPIPE) if self.closed_pipe == ClosedPipe::Discard => {
                    return Ok(bytes.len());
                }
                Err(Errno::EPIPE) => return Err(Errno::EPIPE.into()),
                Err(error) => {
                    self.error.get_or_insert(error);
                    return Err(error.into());
                }
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
