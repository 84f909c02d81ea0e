//! Programs that no one here wrote.

use std::process::{Child, Command, Stdio};

/// A program that ends with the test.
pub(crate) struct Program(pub Child);

impl Program {
    pub(crate) fn start(command: &mut Command) -> Self {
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
