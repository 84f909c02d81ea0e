//! The failures of restic.

use aurora_model::BackupFault;
use std::io;

/// A failure, and restic's own words for it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}. {}\n{detail}", fault.cause(), fault.remedy())]
pub struct Error {
    pub fault: BackupFault,
    /// May name the repository and files, so it is only for those who may read them.
    pub detail: String,
}

/// Restic has no exit codes for these before 0.17, and none for the backends' errors. The first match counts.
const PHRASES: [(BackupFault, &[&str]); 5] = [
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
            "x509:",
            "unable to start the sftp session",
            "ssh command exited",
        ],
    ),
];

impl Error {
    pub fn new(fault: BackupFault, detail: impl Into<String>) -> Self {
        Self {
            fault,
            detail: detail.into(),
        }
    }

    pub(crate) fn from_output(stderr: String, default: BackupFault) -> Self {
        let text = stderr.to_lowercase();
        let found = PHRASES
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
