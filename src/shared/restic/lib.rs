//! Runs restic 0.14 or later, for the backups of data and of the cluster. Every function blocks.

mod comparison;
mod error;
mod maintenance;
mod program;
mod repository;
mod snapshot;

pub use error::Error;
pub use maintenance::RetentionClass;
pub use program::{Restic, Restored, outdated};
pub use repository::Repository;
pub use snapshot::{CLUSTER_TAG, DATA_TAG, ROUND_TAG, SIZE_TAG, SavedCopy, Snapshot};
