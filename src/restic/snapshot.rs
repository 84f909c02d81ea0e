//! The entries of `restic snapshots --json`.

use aurora_base::clock::Timestamp;
use serde::{Deserialize, Serialize};

/// The tag of the cluster's own backups.
pub const CLUSTER_TAG: &str = "aurora-cluster";
/// The tag of the backups of data directories.
pub const DATA_TAG: &str = "aurora-data";
/// Restic 0.18 stores a snapshot with this tree if its input fails.
const EMPTY_TREE: &str = "ac08ce34ba4f8123618661bef2425f7028ffb9ac740578a3ee88684d2523fee8";

/// One copy in a repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Snapshot {
    pub id: String,
    /// The hash of all names, attributes and contents.
    pub tree: String,
    #[serde(default)]
    pub tags: Vec<String>,
    #[serde(default)]
    pub hostname: String,
    pub(crate) time: String,
    /// Since restic 0.17.
    #[serde(default)]
    pub(crate) summary: Summary,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub(crate) struct Summary {
    total_bytes_processed: Option<u64>,
}

impl Snapshot {
    /// When the copy began.
    pub fn time(&self) -> Timestamp {
        Timestamp(self.time.parse().map_or(0, jiff::Timestamp::as_millisecond))
    }

    /// The day on which it began, in the time zone of its host.
    pub(crate) fn date(&self) -> jiff::civil::Date {
        let date = self.time.split('T').next().unwrap_or_default();
        date.parse().unwrap_or_default()
    }

    /// Without it, [`Restic::size`](crate::Restic::size) has to read the snapshot's directories.
    pub fn recorded_size(&self) -> Option<u64> {
        self.summary.total_bytes_processed
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tree == EMPTY_TREE
    }

    pub fn has_tag(&self, tag: &str) -> bool {
        self.tags.iter().any(|it| it == tag)
    }

    /// Returns the value of the tag `NAME=VALUE`.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.tags
            .iter()
            .find_map(|it| it.strip_prefix(name)?.strip_prefix('='))
    }
}

/// A snapshot from which a data directory can be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedCopy {
    pub id: String,
    /// The identity of the directory that it was made of.
    pub series: Option<String>,
    pub time_ms: i64,
    pub is_dump: bool,
    pub is_consistent: bool,
    /// Whether it was made of the pinned directory or of its origin, and not of another one or in another cluster.
    pub is_of_pinned: bool,
    /// The size of its files or its dump, if the snapshot records it.
    #[serde(default)]
    pub size: Option<u64>,
}
