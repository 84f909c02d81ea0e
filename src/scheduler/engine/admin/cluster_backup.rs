//! Stores the state of the cluster's backups.

use crate::hosts::keys;
use crate::step::Step;
use aurora_storage::{ClusterBackup, Op, Reply, ReplyCode};
use std::sync::Arc;

pub(super) fn replace(
    step: &mut Step<'_>,
    old: &ClusterBackup,
    new: &ClusterBackup,
) -> Result<(), Reply> {
    let current = step.tables.cluster_backup();
    if current.series != old.series
        || current.settings != old.settings
        || current.requested != old.requested
    {
        let message = "The state of the backups changed concurrently; run the command again.";
        return Err(Reply::with(ReplyCode::Error, message));
    }
    let mut next = new.clone();
    // The result of a scheduled backup may have arrived since the request read the state.
    let keeps_result =
        new.record == old.record && new.failure == old.failure && new.omitted == old.omitted;
    if new.series == old.series && keeps_result {
        next.record = current.record;
        next.failure.clone_from(&current.failure);
        next.omitted.clone_from(&current.omitted);
        next.other_writer.clone_from(&current.other_writer);
    }
    keys::store_cluster_backup(step, next);
    Ok(())
}

/// A restore keeps the current settings, because those in the backup may be outdated.
pub(super) fn restore(current: &Arc<ClusterBackup>) -> Option<Op> {
    current.record.saved_at.and(current.to_op())
}
