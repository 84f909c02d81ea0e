//! The executor's own log: its standard error, a file in the task's directory.

use super::paths;
use std::fmt::Arguments;
use std::fs::OpenOptions;
use std::io::{self, Write};

/// Opens the log, for an executor whose starter has not done it.
pub(super) fn open() -> io::Result<()> {
    let mut options = OpenOptions::new();
    let file = options.append(true).create(true).open(paths::JOURNAL)?;
    Ok(nix::unistd::dup2_stderr(file)?)
}

/// Writes a line. A log that cannot be written stops nothing.
pub(super) fn note(text: Arguments<'_>) {
    let line = format!("{} {text}\n", aurora_base::clock::wall());
    drop(io::stderr().write_all(line.as_bytes()));
}
