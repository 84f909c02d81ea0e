//! Backup files and restores.
//!
//! `directory` manages the backup files, and `content` the bundles in them. `service` decides when a backup is due,
//! holds the staged backup, and runs the blocking work in a dedicated fiber. `transfer` streams backups to and from
//! clients.
//!
//! A backup is taken from the committed tables, which are cheap to clone, so it never blocks the scheduler. It appears
//! under its final name only after it has been synced and read back.

mod content;
mod directory;
mod service;
#[cfg(test)]
mod tests;
mod transfer;

pub use aurora_backup::LoadError;
pub use directory::{BackupDirectory, SaveError};
pub use service::{BackupOptions, BackupStatus, Backups, RecoveryError};
pub use transfer::{Export, IncompleteError, UploadError};
