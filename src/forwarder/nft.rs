//! Runs `nft`, the command-line tool of nftables.

use std::io::{self, Write};
use std::process::{Command, ExitStatus, Stdio};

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
/// `nft` is not installed, or has failed. [`io::ErrorKind::Unsupported`] means that the kernel lacks something that
/// the script uses.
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
        return Err(failure(output.status, &message));
    }
    written.transpose()?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Distinguishes a defect of `nft` from a missing kernel feature, because their remedies differ.
fn failure(status: ExitStatus, stderr: &str) -> io::Error {
    if status.code().is_none() {
        return io::Error::other(format!(
            "nft crashed with {status}; upgrade the package nftables"
        ));
    }
    let Some(line) = stderr.lines().next() else {
        return io::Error::other(format!("nft failed with {status}"));
    };
    let message = format!("nft failed: {line}");
    if line.contains("syntax error") {
        return io::Error::other(format!("{message}; upgrade the package nftables"));
    }
    // The kernel returns ENOENT for an expression whose module is missing.
    if line.contains("Could not process rule: No such file") || line.ends_with("not supported") {
        return io::Error::new(io::ErrorKind::Unsupported, message);
    }
    io::Error::other(message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::ErrorKind::{Other, Unsupported};
    use std::os::unix::process::ExitStatusExt;

    #[test]
    fn only_missing_features_are_attributed_to_the_kernel() {
        let (crashed, failed) = (ExitStatus::from_raw(11), ExitStatus::from_raw(1 << 8));
        for (status, stderr, expected) in [
            (crashed, "", "SIGSEGV"),
            (failed, "", "exit status: 1"),
            (failed, "Error: syntax error, unexpected string", "upgrade"),
        ] {
            let error = failure(status, stderr);
            assert_eq!(error.kind(), Other);
            assert!(error.to_string().contains(expected), "{error}");
        }
        for (reason, kind) in [
            ("No such file or directory", Unsupported),
            ("Operation not supported", Unsupported),
            ("Operation not permitted", Other),
        ] {
            let stderr = format!("Error: Could not process rule: {reason}\n^^^\n");
            assert_eq!(failure(failed, &stderr).kind(), kind, "{reason}");
        }
    }
}
