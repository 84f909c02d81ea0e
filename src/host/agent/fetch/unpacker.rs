//! Runs the system's decompressors, as the task's user, for formats without built-in support.

use aurora_protocol::order::Identity;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdout, Command, Stdio};

/// A decompressor process, read through its stdout. It is killed on drop.
#[derive(Debug)]
pub(super) struct Unpacker {
    program: &'static str,
    child: Child,
    output: ChildStdout,
}

impl Unpacker {
    /// Starts `program` on a compressed file.
    ///
    /// # Errors
    ///
    /// The program is not installed, or cannot run as the user.
    pub(super) fn start(
        program: &'static str,
        packed: File,
        identity: &Identity,
    ) -> io::Result<Self> {
        let mut command = Command::new(program);
        command
            .arg("-dc")
            .current_dir("/")
            .stdin(packed)
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        if identity.is_switched {
            command.gid(identity.gid).uid(identity.uid);
        }
        let mut child = command.spawn().map_err(|error| {
            let text = format!("cannot run '{program}' to decompress the archive: {error}");
            io::Error::new(error.kind(), text)
        })?;
        let output = child.stdout.take();
        let output =
            output.ok_or_else(|| io::Error::other("the decompressor has no stdout pipe"))?;
        Ok(Self {
            program,
            child,
            output,
        })
    }
}

impl Read for Unpacker {
    /// Reports EOF only if the program has succeeded.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.output.read(buffer)?;
        if count == 0 && !buffer.is_empty() {
            let status = self.child.wait()?;
            if !status.success() {
                let text = format!(
                    "{} failed to decompress the archive: {status}",
                    self.program
                );
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
        }
        Ok(count)
    }
}

impl Drop for Unpacker {
    fn drop(&mut self) {
        // Harmless if it has already exited.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}
