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

/// Replace the cluster state with a backup file.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "restore",
    example = "aurora backup restore cluster.backup"
)]
pub(crate) struct BackupRestore {
    /// the backup file
    #[argh(positional, arg_name = "file")]
    pub file: PathBuf,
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
