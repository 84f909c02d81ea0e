//! Pipes for the standard streams of a task's processes.

use rustix::fs::{Mode, fchmod};
use std::io::{self, PipeReader, PipeWriter};

/// Creates a pipe that its holders can reopen by name (`/dev/stdout`, `/proc/self/fd/1`), under any user.
///
/// Reopening checks the permissions of the pipe, which by default allow only its creator. Wider permissions expose
/// nothing: the only path to a pipe is `/proc/PID/fd`, which requires permission to trace that process.
pub fn reopenable_pipe() -> io::Result<(PipeReader, PipeWriter)> {
    let (reader, writer) = io::pipe()?;
    // A sandboxed kernel may not support this; the descriptors work regardless.
    fchmod(&reader, Mode::from_raw_mode(0o666)).unwrap_or_default();
    Ok((reader, writer))
}
