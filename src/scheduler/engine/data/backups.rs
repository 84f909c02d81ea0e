//! The rules for the tasks of backup jobs.

use super::{pinned_among, store};
use crate::jobs::per_host::Connections;
use crate::step::Step;
use aurora_model::{
    BackupRecord, InstanceId, JobConfiguration, JobKey, ScheduledTask, TaskConfig, TaskReport,
};
use aurora_storage::{DataPin, DataState, Tables};

/// Returns the instances of a cron job's next run. A backup job runs one for each instance that has the directory,
/// since the owning job may have been scaled after the backup was scheduled.
pub fn cron_instances(tables: &Tables, job: &JobConfiguration) -> Vec<InstanceId> {
    let Some((owner, name)) = job.task.runtime.backed_up() else {
        return (0..job.instance_count).collect();
    };
    // A cluster that rehearses a restore has the real secrets, and would write to the real cluster's repository.
    if tables.is_rehearsal() {
        return Vec::new();
    }
    let Some(owner) = job.key.sibling(owner) else {
        return Vec::new();
    };
    let needs_task = job.task.runtime.backup.iter().any(|it| it.makes_dump());
    let running = tables.active_instances(&owner);
    let mut instances = Vec::new();
    for pin in tables.data().of_job(&owner) {
        // A dump needs a running task, so an instance that was scaled away keeps its last dump. If no instance runs,
        // the backup is attempted and fails, so that somebody notices.
        let is_scaled_away = !running.is_empty() && !running.contains(&pin.instance);
        if needs_task && is_scaled_away {
            continue;
        }
        match pin.directories.get(name) {
            None | Some(DataState::Removing) => {}
            Some(_) => instances.push(pin.instance),
        }
    }
    instances
}

/// Returns the job whose backup a task must wait for. Two at once could both create the repository, which corrupts
/// it, and would lock each other out while they expire copies.
pub(super) fn awaited_backup<'t>(tables: &'t Tables, config: &TaskConfig) -> Option<&'t JobKey> {
    let secret = config.runtime.repository_secret()?;
    let is_rival = |task: &ScheduledTask| {
        task.status.is_assigned() && task.config.runtime.repository_secret() == Some(secret)
    };
    let mut jobs = tables
        .cron_jobs()
        .map(|it| &it.job.key)
        .filter(|it| it.role() == config.job.role());
    jobs.find(|job| tables.active_tasks_of_job(job).any(|it| is_rival(it)))
}

/// Whether a job has backed-up data on a host that a restore of the cluster has left behind. A new instance of a
/// per-host job would start empty, and take the place that this data needs.
pub(crate) fn awaits_restore(tables: &Tables, connections: &Connections, job: &JobKey) -> bool {
    let mut pins = tables.data().of_job(job);
    pins.any(|pin| {
        predates_restore(tables, pin)
            && pinned_among(pin, tables, |it| connections.get(it)).is_none()
    })
}

/// Whether an instance needs a directory that was last backed up before the cluster was restored.
pub fn predates_restore(tables: &Tables, pin: &DataPin) -> bool {
    let (Some(restored_at), Some(record)) =
        (tables.restore().restored_at, tables.job_record(&pin.job))
    else {
        return false;
    };
    pin.claims.iter().any(|(name, claim)| {
        record.current().job.task.runtime.needs_data(name)
            && claim.backup.saved_at.is_some_and(|at| at < restored_at)
    })
}

/// Returns the latest record among the backups that share a repository with `config`.
pub(super) fn latest_in_repository(tables: &Tables, config: &TaskConfig) -> Option<BackupRecord> {
    let (secret, mut records) = (config.runtime.repository_secret()?, Vec::new());
    for job in tables.cron_jobs().map(|it| &it.job) {
        // Secrets belong to a role, so the same name in another role is another secret.
        if job.key.role() != config.job.role()
            || job.task.runtime.repository_secret() != Some(secret)
        {
            continue;
        }
        if let Some((owner, name)) = job.task.runtime.backed_up()
            && let Some(owner) = job.key.sibling(owner)
        {
            records.extend(
                tables
                    .data()
                    .of_job(&owner)
                    .filter_map(|it| Some(it.claims.get(name)?.backup)),
            );
        }
    }
    records.into_iter().max_by_key(|it| it.saved_at)
}

/// Records the result of a backup.
pub(super) fn handle_report(step: &mut Step<'_>, report: &TaskReport) {
    for (id, result) in &report.backups {
        let Some(task) = step.tables.task(&report.task) else {
            return;
        };
        let (Some((_, name)), Some(pin)) =
            (task.config.runtime.backed_up(), step.tables.pin_of(task))
        else {
            return;
        };
        let mut pin = DataPin::clone(pin);
        let Some(claim) = pin.claims.get_mut(name) else {
            continue;
        };
        // The directory was replaced since this backup, as by `aurora data restore`.
        if claim.id != *id {
            continue;
        }
        claim.backup = BackupRecord {
            saved_at: result.saved_at.or(claim.backup.saved_at),
            checked_at: result.checked_at.or(claim.backup.checked_at),
            ..*result
        };
        store(step, pin);
    }
}
