//! Checks the cluster's backups to a restic repository.

use super::{Facts, Finding};
use crate::timeouts;
use aurora_base::format;
use aurora_model::ProblemKind;
use aurora_storage::ClusterBackup;

const FIX_CAUSE_REMEDY: &str = "Correct the cause, which 'sudo aurora backup status' explains.";

pub(super) fn finding(facts: &Facts<'_>) -> Option<Finding> {
    let state = facts.tables.cluster_backup();
    if state.settings.is_none() || facts.tables.is_rehearsal() {
        return None;
    }
    let finding = |summary: &str, remedy: &str| {
        let remedy = format!("{remedy} Then run 'sudo aurora backup now'.");
        Finding::of_cluster(ProblemKind::ClusterBackup, summary, remedy)
    };
    if let Some(fault) = state.record.fault {
        let summary = format!("the cluster's backup failed: {}", fault.cause());
        return Some(finding(&summary, FIX_CAUSE_REMEDY));
    }
    let age = facts.now.since(state.record.saved_at?);
    if age > 2 * ClusterBackup::INTERVAL {
        let summary = format!("the cluster's last backup is {} old", format::duration(age));
        return Some(
            finding(
                &summary,
                "Check for a hanging restic process on the leader.",
            )
            .after(timeouts::CLUSTER_BACKUP_GRACE),
        );
    }
    if let Some(fault) = super::data_backups::maintenance_problem(&state.record) {
        let summary = format!(
            "the cluster's backup is saved, but its repository is not maintained: {}",
            fault.cause()
        );
        return Some(finding(&summary, FIX_CAUSE_REMEDY));
    }
    let remedy = "Let the group aurora read those files, or move unused ones out of /etc/aurora.";
    let incomplete = finding(
        "the cluster's backup lacks some of the leader's configuration",
        remedy,
    );
    (!state.omitted.is_empty()).then(|| incomplete.with_detail(Some(&state.omitted.join("; "))))
}
