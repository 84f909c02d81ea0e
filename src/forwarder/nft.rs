//! Runs `nft`, the command-line tool of nftables.

use std::io::{self, Write};
use std::process::{Command, Stdio};

/// A supervisor's `PATH` may lack the directories of system programs.
pub const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Formats the elements of a set.
pub fn list(elements: impl IntoIterator<Item = impl ToString>) -> String {
    Vec::from_iter(elements.into_iter().map(|it| it.to_string())).join(", ")
}

/// Runs a script as one transaction in this thread's network, and returns its output. Blocks.
///
/// # Errors
///
/// `nft` is not installed, or has failed.
pub fn run(script: &str) -> io::Result<String> {
    let mut command = Command::new("nft");
    command
        .args(["-f", "-"])
        .env_clear()
        .env("PATH", SYSTEM_PATH);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| {
        io::Error::other(format!(
            "cannot run nft: {error}; install the package nftables"
        ))
    })?;
    // It reads all input before it writes. If it has exited early, its message explains more than the broken pipe.
    let written = child
        .stdin
        .take()
        .map(|mut it| it.write_all(script.as_bytes()));
    let output = child.wait_with_output()?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stderr);
        let message = message.lines().next().unwrap_or_default();
        return Err(io::Error::other(format!("nft failed: {message}")));
    }
    written.transpose()?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
