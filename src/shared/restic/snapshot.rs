//! The entries of `restic snapshots --json`.

use aurora_base::clock::Timestamp;
use aurora_model::DataOrigin;
use jiff::SignedDuration;
use jiff::civil::{Date, DateTime};
use serde::{Deserialize, Serialize};

/// The tag of the cluster's own backups.
pub const CLUSTER_TAG: &str = "aurora-cluster";
/// The tag of the backups of data directories.
pub const DATA_TAG: &str = "aurora-data";
/// The tag with the start of a snapshot's round, in milliseconds since 1970.
pub const ROUND_TAG: &str = "round";
/// The tag with the size of a snapshot's files, which restic records only since 0.17.
pub const SIZE_TAG: &str = "size";
/// The tag of a confirmation, with the ID of the snapshot that it [confirms](crate::Restic::confirm).
pub(crate) const CONFIRMS_TAG: &str = "confirms";
/// Restic 0.18 stores a snapshot with this tree if its input fails.
const EMPTY_TREE: &str = "ac08ce34ba4f8123618661bef2425f7028ffb9ac740578a3ee88684d2523fee8";

/// One snapshot in a restic repository.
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
    /// Present since restic 0.17.
    #[serde(default)]
    pub(crate) summary: Summary,
    /// Whether the repository has a [confirmation](crate::Restic::confirm) of this snapshot.
    #[serde(skip)]
    pub is_confirmed: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub(crate) struct Summary {
    total_bytes_processed: Option<u64>,
}

impl Snapshot {
    /// When the snapshot was started.
    pub fn time(&self) -> Timestamp {
        Timestamp(self.time.parse().map_or(0, jiff::Timestamp::as_millisecond))
    }

    /// When the snapshot's backup round began, if the snapshot is part of a round.
    pub fn round(&self) -> Option<Timestamp> {
        Some(Timestamp(self.value(ROUND_TAG)?.parse().ok()?))
    }

    /// The time that the retention policy uses, which is the same for all snapshots of a round.
    pub(crate) fn retention_time(&self) -> Timestamp {
        self.round().unwrap_or_else(|| self.time())
    }

    /// When the snapshot was started, in the time zone of its host.
    pub(crate) fn local_time(&self) -> DateTime {
        let without_zone = self.time.get(.."2030-01-31T12:00:00".len());
        without_zone
            .and_then(|it| it.parse().ok())
            .unwrap_or_default()
    }

    /// The date of [`Self::retention_time`], in the time zone of the snapshot's host.
    pub(crate) fn date(&self) -> Date {
        let delay_secs = self.time().as_ms() / 1_000 - self.retention_time().as_ms() / 1_000;
        let began = self
            .local_time()
            .saturating_sub(SignedDuration::from_secs(delay_secs));
        began.date()
    }

    /// Returns the size that the snapshot records. Without a recorded size, [`Restic::size`](crate::Restic::size) has
    /// to read the snapshot's directories.
    pub fn recorded_size(&self) -> Option<u64> {
        let tagged = || self.value(SIZE_TAG)?.parse().ok();
        self.summary.total_bytes_processed.or_else(tagged)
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedCopy {
    pub id: String,
    /// The identity of the directory that was backed up.
    pub series: Option<String>,
    pub time_ms: i64,
    pub is_dump: bool,
    pub is_consistent: bool,
    /// Whether this is a backup of the pinned directory or of its origin, rather than of another directory or cluster.
    pub is_of_pinned: bool,
    /// The size of the files or the dump, if the snapshot records it.
    #[serde(default)]
    pub size: Option<u64>,
    /// When the backup's round began. `None` if the backup was started alone, or made before 0.9.0.
    #[serde(default)]
    pub round_ms: Option<i64>,
}

impl SavedCopy {
    /// The series of the copies of a directory with this identity.
    pub fn series_of(identity: u64) -> String {
        format!("{identity:016x}")
    }

    /// Whether this backup is in the history of a directory. A restored directory continues the history of its
    /// `origin`, up to the backup that was restored.
    pub fn belongs_to(&self, series: &str, origin: Option<DataOrigin>) -> bool {
        let is_ancestor = |origin: DataOrigin| {
            self.series == Some(Self::series_of(origin.id)) && self.time_ms <= origin.time.as_ms()
        };
        self.series.as_deref() == Some(series) || origin.is_some_and(is_ancestor)
    }
}
