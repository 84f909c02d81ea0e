//! The tags of a directory's snapshots.
//!
//! They are set when a snapshot is created and never changed, so no crash can make a bad copy look good. Files are
//! copied at least twice, and each later pass names the tree of the one before. It is consistent if its own tree is the
//! same. A first pass never counts.

use super::Subject;
use aurora_restic::{DATA_TAG, SavedCopy, Snapshot};

pub(super) const DUMP_TAG: &str = "dump";
pub(super) const PREVIOUS_TREE: &str = "after";
const IDENTITY: &str = "identity";

fn identity_tag(id: u64) -> String {
    format!("{IDENTITY}={id:016x}")
}

impl Subject {
    /// Only copies with the same identity expire each other. So neither a job of the same name in another cluster
    /// nor a directory that has started empty can displace them.
    pub(super) fn identity_tag(&self) -> String {
        identity_tag(self.claim.id)
    }

    pub(super) fn is_own(&self, snapshot: &Snapshot) -> bool {
        snapshot.hostname == self.key && snapshot.has_tag(&self.identity_tag())
    }

    /// A restored directory continues the history of the one that was backed up, up to that backup.
    fn is_ancestor(&self, snapshot: &Snapshot) -> bool {
        self.claim.origin.is_some_and(|origin| {
            snapshot.has_tag(&identity_tag(origin.id)) && snapshot.time() <= origin.time
        })
    }

    pub(super) fn describe(&self, snapshot: &Snapshot) -> Option<SavedCopy> {
        if snapshot.hostname != self.key || !snapshot.has_tag(DATA_TAG) {
            return None;
        }
        let is_dump = snapshot.has_tag(DUMP_TAG);
        Some(SavedCopy {
            id: snapshot.id.clone(),
            series: snapshot.value(IDENTITY).map(str::to_owned),
            time_ms: snapshot.time().as_ms(),
            is_dump,
            is_consistent: is_dump || snapshot.value(PREVIOUS_TREE)? == snapshot.tree,
            is_of_pinned: self.is_own(snapshot) || self.is_ancestor(snapshot),
            size: snapshot.recorded_size(),
        })
    }
}
