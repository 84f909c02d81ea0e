//! Builds the command that starts an executor on this host.

use super::directory::TaskDirectory;
use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns the agent's environment variables that executors and tasks inherit: `PATH` and the locale.
pub(super) fn inherited() -> impl Iterator<Item = (OsString, OsString)> {
    let is_wanted = |name: &OsString| {
        let name = name.to_string_lossy();
        ["PATH", "LANG", "LANGUAGE"].contains(&name.as_ref()) || name.starts_with("LC_")
    };
    std::env::vars_os().filter(move |(name, _)| is_wanted(name))
}

/// Adds the program name to an error from starting `command`.
pub(super) fn with_program(command: &Command, error: &io::Error) -> io::Error {
    let program = command.get_program().display();
    io::Error::new(error.kind(), format!("{program}: {error}"))
}

/// Returns the command that starts `executor` and exits with status 0 once that has accepted the task. `words` are the
/// executor's own flags.
///
/// # Errors
///
/// The executor's log cannot be opened.
pub(super) fn starter(
    executor: &Path,
    directory: &TaskDirectory,
    words: Vec<String>,
) -> io::Result<Command> {
    let journal = directory.open_journal()?;
    let mut command = Command::new(executor);
    command
        .args(words)
        .arg(format!("--task-dir={}", directory.path().display()))
        .env_clear()
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(journal);
    command.envs(inherited());
    Ok(command)
}
