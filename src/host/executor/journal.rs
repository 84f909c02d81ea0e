//! The executor's own log: stderr, redirected to a file in the task directory.

use super::paths;
use std::fmt::Arguments;
use std::fs::OpenOptions;
use std::io::{self, Write};

/// Redirects stderr to the log, if the parent process has not done so.
pub(super) fn open() -> io::Result<()> {
    let mut options = OpenOptions::new();
    let file = options.append(true).create(true).open(paths::JOURNAL)?;
    Ok(nix::unistd::dup2_stderr(file)?)
}

/// Writes a line. Write errors are ignored.
pub(super) fn note(text: Arguments<'_>) {
    let line = format!("{} {text}\n", aurora_base::clock::wall());
    drop(io::stderr().write_all(line.as_bytes()));
}
