//! Runs `nft`, the command-line tool of nftables.

use std::io::{self, Write};
use std::process::{Command, ExitStatus, Stdio};

/// A supervisor's `PATH` may lack the directories of system programs.
pub const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Why a script was not applied.
#[derive(Debug, thiserror::Error)]
pub enum NftError {
    #[error("cannot run nft: {0}; install the package nftables")]
    Spawn(io::Error),
    #[error("nft crashed with {0}; upgrade the package nftables")]
    Crashed(ExitStatus),
    #[error("nft failed with {0}")]
    Status(ExitStatus),
    #[error("nft failed: {0}; upgrade the package nftables")]
    Syntax(String),
    /// The kernel lacks something that the script uses.
    #[error("nft failed: {0}")]
    Unsupported(String),
    #[error("nft failed: {0}")]
    Rejected(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<NftError> for io::Error {
    fn from(error: NftError) -> Self {
        Self::other(error)
    }
}

/// Formats the elements of a set.
pub fn list(elements: impl IntoIterator<Item = impl ToString>) -> String {
    Vec::from_iter(elements.into_iter().map(|it| it.to_string())).join(", ")
}

/// Runs a script as one transaction in this thread's network, and returns its output. Blocks.
///
/// # Errors
///
/// `nft` is not installed, or has failed.
pub fn run(script: &str) -> Result<String, NftError> {
    let mut command = Command::new("nft");
    command
        .args(["-f", "-"])
        .env_clear()
        .env("PATH", SYSTEM_PATH);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().map_err(NftError::Spawn)?;
    // `nft` reads all input before it writes, so this cannot deadlock.
    // If it exits early, report its message instead of the broken pipe.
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
fn failure(status: ExitStatus, stderr: &str) -> NftError {
    if status.code().is_none() {
        return NftError::Crashed(status);
    }
    let Some(line) = stderr.lines().next().map(str::to_owned) else {
        return NftError::Status(status);
    };
    if line.contains("syntax error") {
        return NftError::Syntax(line);
    }
    // The kernel returns ENOENT for an expression whose module is missing.
    if line.contains("Could not process rule: No such file") || line.ends_with("not supported") {
        return NftError::Unsupported(line);
    }
    NftError::Rejected(line)
}

#[cfg(test)]
mod tests {
    use super::*;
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
            assert!(!matches!(error, NftError::Unsupported(_)));
            assert!(error.to_string().contains(expected), "{error}");
        }
        for (reason, expected) in [
            ("No such file or directory", true),
            ("Operation not supported", true),
            ("Operation not permitted", false),
        ] {
            let stderr = format!("Error: Could not process rule: {reason}\n^^^\n");
            let is_unsupported = matches!(failure(failed, &stderr), NftError::Unsupported(_));
            assert_eq!(is_unsupported, expected, "{reason}");
        }
    }
}
