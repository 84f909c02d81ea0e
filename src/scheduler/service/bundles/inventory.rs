//! The leader's knowledge of missing bundles, for the health checks.

use super::{BundleId, Bundles};
use aurora_backup::{FilesByJob, needed_files};
use aurora_replog::{ReplicaId, Role};
use aurora_storage::Tables;
use std::collections::{BTreeMap, BTreeSet};

impl Bundles {
    /// Returns the bundles that could not be repaired and have not been uploaded since. Blocks.
    pub(super) fn lost(&self) -> BTreeSet<BundleId> {
        let mut lost = self.0.lost.lock().clone();
        lost.retain(|id| !self.0.store.has(id));
        lost
    }

    /// Returns the jobs that cannot start because their content is lost. Blocks.
    pub fn lost_files(&self, tables: &Tables) -> FilesByJob {
        let lost = self.lost();
        if lost.is_empty() {
            return FilesByJob::new();
        }
        needed_files(tables, |id| lost.contains(id))
    }

    /// Records the result of a replica's sync, which is `None` if it failed. The previous one then stands.
    pub(super) fn record_missing(&self, replica: ReplicaId, count: Option<u64>) {
        if let Some(counts) = &mut *self.0.missing_copies.lock() {
            counts.extend(count.map(|count| (replica, count)));
        }
    }

    /// Describes the connected voters that are not known to have all copies, by address. Empty on a follower.
    pub fn incomplete_members(&self) -> BTreeMap<String, String> {
        let Some(counts) = self.0.missing_copies.lock().clone() else {
            return BTreeMap::new();
        };
        let members = self.0.log.ensemble().members.into_iter();
        let voters = members.filter(|it| it.is_connected && it.role != Role::Learner);
        let problems = voters.filter_map(|it| match counts.get(&it.member.id) {
            Some(0) => None,
            Some(count) => Some((it.address, format!("lacks {count} Files upload(s)"))),
            None => Some((it.address, "Files not checked yet".to_owned())),
        });
        problems.collect()
    }
}
