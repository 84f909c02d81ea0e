//! The tags of a directory's snapshots.
//!
//! They are set when a snapshot is created and never changed, so no crash can make a bad copy look good. Files are
//! copied at least twice, and each later pass names the tree of the previous pass. A pass is consistent if its own tree
//! is the same, or if it was confirmed after a comparison. A first pass never counts.

use super::Subject;
use aurora_model::BackupFault;
use aurora_restic::{CLUSTER_TAG, DATA_TAG, Error, Restic, SavedCopy, Snapshot};

pub(super) const DUMP_TAG: &str = "dump";
pub(super) const PREVIOUS_TREE: &str = "after";
const IDENTITY: &str = "identity";

impl Subject {
    /// Retention applies only among snapshots with the same identity. Neither a job of the same name in another cluster
    /// nor a directory that has started empty can therefore cause these snapshots to expire.
    pub(super) fn identity_tag(&self) -> String {
        format!("{IDENTITY}={}", SavedCopy::series_of(self.claim.id))
    }

    pub(super) fn is_own(&self, snapshot: &Snapshot) -> bool {
        snapshot.hostname == self.key && snapshot.has_tag(&self.identity_tag())
    }

    /// Lists the snapshots of this directory, oldest first. Rejects the repository of a cluster.
    pub(super) fn own_snapshots(&self, restic: &Restic) -> Result<Vec<Snapshot>, Error> {
        let mut all = restic.snapshots()?;
        if all.iter().any(|it| it.has_tag(CLUSTER_TAG)) {
            return Err(Error::new(BackupFault::Shared, ""));
        }
        all.retain(|it| self.is_own(it));
        Ok(all)
    }

    pub(super) fn describe(&self, snapshot: &Snapshot) -> Option<SavedCopy> {
        if snapshot.hostname != self.key || !snapshot.has_tag(DATA_TAG) {
            return None;
        }
        let is_dump = snapshot.has_tag(DUMP_TAG);
        let mut copy = SavedCopy {
            id: snapshot.id.clone(),
            series: snapshot.value(IDENTITY).map(str::to_owned),
            time_ms: snapshot.time().as_ms(),
            round_ms: snapshot.round().map(|it| it.as_ms()),
            is_dump,
            is_consistent: is_dump
                || snapshot.value(PREVIOUS_TREE)? == snapshot.tree
                || snapshot.is_confirmed,
            is_of_pinned: false,
            size: snapshot.recorded_size(),
        };
        copy.is_of_pinned =
            copy.belongs_to(&SavedCopy::series_of(self.claim.id), self.claim.origin);
        Some(copy)
    }
}
