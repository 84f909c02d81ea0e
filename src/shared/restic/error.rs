//! The failures of restic.

use aurora_model::BackupFault;
use std::io;

/// A failure of restic, with restic's own error message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}. {}\n{detail}", fault.cause(), fault.remedy())]
pub struct Error {
    pub fault: BackupFault,
    /// Restic's message. It may name the repository and files, so show it only to callers who may read them.
    pub detail: String,
}

/// Error phrases by fault. Restic has no exit codes for these faults before 0.17, and none for backend errors. The
/// first match counts.
const FAULT_PHRASES: [(BackupFault, &[&str]); 5] = [
    (
        BackupFault::WrongPassword,
        &["wrong password or no key found"],
    ),
    (BackupFault::Locked, &["repository is already locked"]),
    (
        BackupFault::Full,
        &[
            "no space left",
            "quota",
            "insufficient storage",
            "ssh_fx_failure",
            "minimum free",
            "cap exceeded",
        ],
    ),
    (
        BackupFault::Denied,
        &[
            "access denied",
            "access key",
            "signature we calculated",
            "permission denied",
            "host key verification failed",
            "unauthorized",
            "forbidden",
            "read-only file system",
        ],
    ),
    (
        BackupFault::Unreachable,
        &[
            "dial tcp",
            "connection refused",
            "connection reset",
            "connection lost",
            "timed out",
            "service unavailable",
            "bad gateway",
            "gateway timeout",
            "x509:",
            "unable to start the sftp session",
            "ssh command exited",
        ],
    ),
];

/// The phrases with which backends report that a repository's `config` file is absent. Restic prints "Is there a
/// repository at the following location?" after any other error too.
const NOT_FOUND_PHRASES: [&str; 8] = [
    "no such file or directory",
    "does not exist",
    "doesn't exist",
    "object not found",
    "nosuchbucket",
    ": 404",
    "error 404",
    "statuscode=404",
];

/// The phrases with which restic reports data that it has downloaded, but cannot use.
const CORRUPTION_PHRASES: [&str; 8] = [
    "ID does not match",
    "ciphertext verification failed",
    "invalid data returned",
    "not found in index",
    "not found in repository",
    "size does not match",
    "unexpected file size",
    "unexpected pack id",
];

/// Whether a line of restic's output proves damage. Restic's summary does not: a check prints "repository contains
/// errors" after a failed download too.
pub(crate) fn proves_damage(line: &str) -> bool {
    let is_missing_pack = line.starts_with("pack ") && line.ends_with(": does not exist");
    is_missing_pack || CORRUPTION_PHRASES.iter().any(|it| line.contains(it))
}

impl Error {
    /// Refines the fault of a failure to read a snapshot that the repository lists, which may indicate damage.
    pub(crate) fn or_damage(mut self) -> Self {
        let is_corrupt = self.fault == BackupFault::Other && self.detail.lines().any(proves_damage);
        if is_corrupt || self.reports_absence() {
            self.fault = BackupFault::Damaged;
        }
        self
    }

    /// Whether an error of no other known kind says that a file is absent.
    pub(crate) fn reports_absence(&self) -> bool {
        let text = self.detail.to_lowercase();
        self.fault == BackupFault::Other && NOT_FOUND_PHRASES.iter().any(|it| text.contains(it))
    }

    pub fn new(fault: BackupFault, detail: impl Into<String>) -> Self {
        Self {
            fault,
            detail: detail.into(),
        }
    }

    pub(crate) fn from_output(stderr: String, default: BackupFault) -> Self {
        // Ignore paths and URLs, whose words the user has chosen and could match a phrase.
        let words = stderr.split_whitespace().filter(|it| !it.contains('/'));
        let text = Vec::from_iter(words).join(" ").to_lowercase();
        let found = FAULT_PHRASES
            .iter()
            .find(|(_, phrases)| phrases.iter().any(|it| text.contains(it)));
        Self::new(found.map_or(default, |(fault, _)| *fault), stderr)
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::new(BackupFault::Other, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_absent_file_means_that_there_is_no_repository() {
        for (cause, is_absent) in [
            ("stat /a/config: no such file or directory", true),
            ("Stat: The specified key does not exist.", true),
            (
                "stat /srv/quotations/config: no such file or directory",
                true,
            ),
            ("Lstat: file does not exist", true),
            ("Stat: 503 Service Unavailable", false),
            ("Stat: We encountered an internal error.", false),
            ("stat /a/config: input/output error", false),
        ] {
            let text = format!(
                "Fatal: unable to open config file: {cause}\nIs there a repository at the following location?"
            );
            let error = Error::from_output(text, BackupFault::Other);
            assert_eq!(error.reports_absence(), is_absent, "{cause}");
        }
    }
}
