//! Third-party programs started by tests.

use std::process::{Child, Command, Stdio};

/// A child process that is killed on drop.
pub struct Program(pub Child);

impl Program {
    pub fn start(command: &mut Command) -> Self {
        let command = command.stdin(Stdio::null()).stdout(Stdio::null());
        Self(command.spawn().unwrap())
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}
