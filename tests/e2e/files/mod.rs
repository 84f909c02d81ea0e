//! Uploaded files and data directories.

mod backup_rounds;
pub(crate) mod bundles;
pub(crate) mod data;
pub(crate) mod data_backups;
pub(crate) mod data_links;
pub(crate) mod data_move;
pub(crate) mod data_restores;
pub(crate) mod kept_workdir;
pub(crate) mod restic_repository;
mod sqlite_backups;
pub(crate) mod task_files;
pub(crate) mod uploads;
