//! Decides whether an upload fits into its role's share of the disk. Does no I/O.

use super::{BundleError, BundleId, References};
use aurora_base::format;
use aurora_base::share::Capacity;

/// An unreferenced bundle counts as at least this large, which bounds their number.
const BUNDLE_BYTES_MIN: u64 = 256 << 10;

/// A snapshot of the store.
#[derive(Debug)]
pub(super) struct DiskUse {
    /// Bytes that bundles occupy or may still occupy.
    pub(super) space: u64,
    pub(super) stored: Vec<(BundleId, u64)>,
    /// Writes in progress, with their final sizes.
    pub(super) partial: Vec<(BundleId, u64)>,
}

impl DiskUse {
    /// Admits an upload of `size` bytes. `is_shared` is whether other roles have jobs.
    pub(super) fn admit(
        &self,
        (id, size): (&BundleId, u64),
        references: &References,
        is_shared: bool,
    ) -> Result<(), BundleError> {
        // Uploading a bundle that a job references restores lost content, so it is exempt from the share. Parallel
        // uploads of that bundle are not, or they could fill the disk.
        if references.contains_key(id) && self.partial.iter().all(|it| it.0 != *id) {
            return Ok(());
        }
        let role = id.role();
        let sum = |bundles: &[&(BundleId, u64)], min: u64| {
            let own = bundles.iter().filter(|it| it.0.role() == role);
            let size = |it: &&(BundleId, u64)| it.1.max(min);
            (own.map(size).sum::<u64>(), bundles.iter().map(size).sum())
        };
        let is_kept = |it: &&(BundleId, u64)| references.contains_key(&it.0);
        let (kept, mut unused): (Vec<_>, Vec<_>) = self.stored.iter().partition(is_kept);
        unused.extend(&self.partial);
        let ((own_kept, all_kept), (held, used)) = (sum(&kept, 0), sum(&unused, BUNDLE_BYTES_MIN));
        let space = self.space.saturating_sub(all_kept);
        let (common, reserve) = (space - space / 4, space / 4);
        let capacity = Capacity { common, reserve };
        // A role's first unreferenced upload does not count, so it may be as large as the disk allows.
        let added = if held == 0 { 0 } else { size };
        if !capacity.allows(role, held + added, used + added) {
            let [held, used, share] = [held, used, capacity.share()].map(format::bytes);
            return Err(BundleError::OverShare(format!(
                "too many uploads that no job uses: role {role} has {held} of {used}, and its share is {share}; \
                 free disk space on the leader, or retry once they expire after -files_grace_period"
            )));
        }
        // Limit referenced bundles too, or a role could fill the disk by using its uploads in jobs.
        let share = (space + own_kept) / 8 * 7;
        if is_shared && own_kept + held + size > share {
            let [needed, share] = [own_kept + held + size, share].map(format::bytes);
            return Err(BundleError::OverShare(format!(
                "the Files of role {role} would take {needed}, and its share is {share}; free disk space on the \
                 leader, or remove unused jobs with 'aurora job remove'"
            )));
        }
        Ok(())
    }
}
