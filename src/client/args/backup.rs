//! `aurora backup`.

use argh::{ArgsInfo, FromArgs};
use std::path::PathBuf;

/// Save, verify and restore backups of the cluster state.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "backup",
    example = "aurora backup save cluster.backup"
)]
pub(crate) struct Backup {
    /// the subcommand
    #[argh(subcommand)]
    pub verb: BackupVerb,
}

/// The verbs of `aurora backup`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum BackupVerb {
    Save(BackupSave),
    Verify(BackupVerify),
    VerifyKey(BackupVerifyKey),
    Restore(BackupRestore),
    Setup(BackupSetup),
    Now(BackupNow),
    Status(BackupStatus),
    Off(BackupOff),
}

/// Download a new backup. It includes uploaded Files, but no Data directories or keys.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "save",
    example = "aurora backup save cluster.backup"
)]
pub(crate) struct BackupSave {
    /// the file to create or replace
    #[argh(positional, arg_name = "file")]
    pub file: PathBuf,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "cluster")]
    pub cluster: Option<String>,
}

/// Verify the integrity of a backup file. Requires no cluster.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "verify",
    example = "aurora backup verify cluster.backup"
)]
pub(crate) struct BackupVerify {
    /// the backup file
    #[argh(positional, arg_name = "file")]
    pub file: PathBuf,
}

/// Check that a copy of replica.key decrypts the secrets in new backups.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "verify-key",
    example = "aurora backup verify-key replica.key"
)]
pub(crate) struct BackupVerifyKey {
    /// the copy; only its fingerprint is sent
    #[argh(positional, arg_name = "file")]
    pub file: PathBuf,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}

/// Replace the cluster state with a backup file, or bring back a lost cluster on this host.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "restore",
    example = "aurora backup restore cluster.backup",
    example = "aurora backup restore --from s3:s3.example.com/cluster"
)]
pub(crate) struct BackupRestore {
    /// the backup file
    #[argh(positional, arg_name = "file", default = "PathBuf::new()")]
    pub file: PathBuf,
    /// restore state, keys and configuration from this restic repository, as root on a fresh host
    #[argh(option, arg_name = "repository")]
    pub from: Option<String>,
    /// a .env file with restic's variables, in place of the environment
    #[argh(option, arg_name = "file")]
    pub env_file: Option<String>,
    /// the restic snapshot to restore (default: the newest)
    #[argh(option, arg_name = "id")]
    pub snapshot: Option<String>,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "cluster")]
    pub cluster: Option<String>,
    /// restore a trial copy, which has its jobs stopped and leaves the original cluster alone
    #[argh(switch)]
    pub rehearse: bool,
    /// do not prompt for confirmation; this confirms that unreachable former schedulers are lost
    #[argh(switch, short = 'y')]
    pub yes: bool,
}

impl BackupRestore {
    pub(crate) fn is_from_file(&self) -> bool {
        let options = [&self.from, &self.env_file, &self.snapshot];
        !self.file.as_os_str().is_empty() && options.iter().all(|it| it.is_none())
    }
}

/// Back up the cluster's state, keys and configuration to a restic repository, now and hourly.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "setup",
    example = "aurora backup setup s3:s3.example.com/cluster"
)]
pub(crate) struct BackupSetup {
    /// the repository's address; it is created if necessary
    #[argh(positional, arg_name = "repository")]
    pub repository: String,
    /// a .env file with restic's variables, in place of the environment
    #[argh(option, arg_name = "file")]
    pub env_file: Option<String>,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "cluster")]
    pub cluster: Option<String>,
}

/// Back up the cluster to its repository, and wait for the result.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "now", example = "aurora backup now")]
pub(crate) struct BackupNow {
    /// the cluster, if several are configured
    #[argh(option, arg_name = "cluster")]
    pub cluster: Option<String>,
}

/// Show the cluster's repository and its last backup.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "status", example = "aurora backup status")]
pub(crate) struct BackupStatus {
    /// the cluster, if several are configured
    #[argh(option, arg_name = "cluster")]
    pub cluster: Option<String>,
}

/// Stop the backups to the repository, which keeps the existing ones.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "off", example = "aurora backup off")]
pub(crate) struct BackupOff {
    /// the cluster, if several are configured
    #[argh(option, arg_name = "cluster")]
    pub cluster: Option<String>,
}
