//! Finds the data directories that lack a recent backup.

use super::{Facts, Finding};
use crate::timeouts;
use aurora_base::clock::Timestamp;
use aurora_model::{Backup, BackupFault, BackupRecord, CronJob, CronOutcome, JobKey, ProblemKind};
use aurora_policy::cron::{Schedule, Zone};
use aurora_storage::secrets::{SecretId, StoredSecret};
use aurora_storage::{ClusterBackup, DataPin, JobState, Tables};
use std::collections::BTreeMap;

/// The backup jobs, including stopped ones, by the owner and the name of their directory.
#[derive(Debug)]
pub struct BackupJobs<'t>(BTreeMap<(JobKey, &'t str), &'t CronJob>);

impl<'t> BackupJobs<'t> {
    pub fn of(tables: &'t Tables) -> Self {
        let mut found = BTreeMap::new();
        for record in tables.stored_records() {
            let key = record.key();
            if let Some((owner, name)) = record.current().job.task.runtime.backed_up()
                && let Some(owner) = key.sibling(owner)
                && let Some(cron) = tables
                    .cron_job(key)
                    .or_else(|| tables.stopped_cron_job(key))
            {
                found.insert((owner, name.as_str()), &**cron);
            }
        }
        Self(found)
    }

    pub fn get(&self, pin: &DataPin, name: &'t str) -> Option<&'t JobKey> {
        Some(&self.0.get(&(pin.job.clone(), name))?.job.key)
    }
}

pub fn record_of(pin: &DataPin, name: &str) -> BackupRecord {
    pin.claims.get(name).map(|it| it.backup).unwrap_or_default()
}

/// Whether a backup job was changed after its last good backup, which may thus be in another repository.
pub(crate) fn is_changed_since(tables: &Tables, job: &JobKey, record: &BackupRecord) -> bool {
    let deployed = tables.stored_record(job).map(|it| it.current().created);
    // Release 0.9.0 has stored versions whose secret is newer than they are.
    let changed = deployed.max(repository_secret(tables, job).map(|(_, it)| it.at));
    record.saved_at.is_some() && (record.saved_at < changed || has_old_secret(tables, job))
}

/// Returns the version of the repository's secret that a backup job has, and the current secret, which a restore uses.
fn repository_secret<'t>(tables: &'t Tables, job: &JobKey) -> Option<(u64, &'t StoredSecret)> {
    let runtime = &tables.stored_record(job)?.current().job.task.runtime;
    let used = runtime.secrets.get(Backup::VARIABLE)?;
    Some((
        used.version,
        tables.secrets().current(&SecretId::of(job, &used.name))?,
    ))
}

fn has_old_secret(tables: &Tables, job: &JobKey) -> bool {
    repository_secret(tables, job).is_some_and(|(used, current)| used != current.version)
}

/// A repository that denies deletions may be append-only on purpose, which gets a note instead.
pub(super) fn maintenance_problem(record: &BackupRecord) -> Option<BackupFault> {
    record
        .maintenance_fault
        .filter(|_| !denies_deletions(record))
}

fn denies_deletions(record: &BackupRecord) -> bool {
    record.maintenance_fault == Some(BackupFault::Denied)
}

/// Whether a job that exists declares the directory, and not with `backup=False`.
pub(crate) fn needs_backup(tables: &Tables, pin: &DataPin, name: &String) -> bool {
    let record = tables
        .job_record(&pin.job)
        .filter(|it| *it.state() != JobState::Killed);
    record.is_some_and(|it| it.current().job.task.runtime.needs_data(name))
}

/// Returns when the backup that follows one at `last` is overdue.
fn deadline(schedule: &str, zone: &str, last: Timestamp) -> Option<Timestamp> {
    let (schedule, zone) = (Schedule::parse(schedule).ok()?, Zone::named(zone).ok()?);
    let due = schedule.next_after(&zone, last)?;
    Some(
        schedule
            .next_after(&zone, due)?
            .min(due + timeouts::DATA_BACKUP_GRACE_MAX),
    )
}

fn is_overdue(facts: &Facts<'_>, cron: &CronJob, record: &BackupRecord) -> Option<bool> {
    // A directory without a backup did not exist at the last successful run, so its deadline counts from that run.
    let complete = cron
        .runs
        .iter()
        .rfind(|it| matches!(it.outcome, CronOutcome::Ended { failed: 0, .. }));
    let deployed = facts.tables.stored_record(&cron.job.key)?.current().created;
    let last = record
        .saved_at
        .or(complete.map(|it| it.at))
        .unwrap_or(deployed);
    Some(facts.now > deadline(cron.job.cron_schedule.as_ref()?, &cron.zone, last)?)
}

/// Returns at most one finding for each backup job.
pub(super) fn findings(facts: &Facts<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for ((owner, name), cron) in BackupJobs::of(facts.tables).0 {
        let instances = aurora_engine::cron_instances(facts.tables, &cron.job).into_iter();
        let mut pins = instances.filter_map(|it| facts.tables.data().get(&owner, it));
        findings.extend(pins.find_map(|pin| finding(facts, cron, pin, name)));
    }
    findings
}

fn finding(facts: &Facts<'_>, cron: &CronJob, pin: &DataPin, name: &str) -> Option<Finding> {
    let key = &cron.job.key;
    let owner = &pin.job;
    let record = record_of(pin, name);
    let is_overdue = is_overdue(facts, cron, &record) == Some(true);
    let mut summary = format!(
        "the backup of '{name}' of {}/{} on {}",
        pin.job, pin.instance, pin.host
    );
    let fault = record.fault.or(maintenance_problem(&record));
    summary.push_str(if is_overdue {
        " is overdue"
    } else if record.fault.is_some() {
        " has a problem"
    } else {
        " is saved, but its repository is not maintained"
    });
    if let Some(fault) = fault {
        summary = format!("{summary}: {}", fault.cause());
    }
    let remedy = match fault {
        None if !is_overdue => return None,
        _ if facts.tables.cron_job(key).is_none() => stopped_remedy(key),
        None => {
            format!("See 'aurora status {key}', or run it now with 'aurora data backup {owner}'.")
        }
        Some(fault) => {
            let logs = match facts.tables.job(key) {
                Some(job) if job.ended_count() > 0 => format!(" See 'aurora logs {key}'."),
                _ => String::new(),
            };
            format!(
                "{}{logs} Deploy any change, and retry with 'aurora data backup {owner}'.",
                fault.remedy()
            )
        }
    };
    Some(Finding::of_job(
        ProblemKind::DataBackup,
        key,
        &summary,
        remedy,
    ))
}

fn stopped_remedy(key: &JobKey) -> String {
    format!("Its backup job is stopped. Run 'aurora start {key}'.")
}

/// Returns a note for each directory that has never been backed up or no longer is, once for all instances.
pub(crate) fn notes(tables: &Tables) -> Vec<Finding> {
    let (jobs, mut notes) = (BackupJobs::of(tables), BTreeMap::new());
    for pin in tables.data().iter() {
        for name in pin
            .directories
            .keys()
            .filter(|it| needs_backup(tables, pin, it))
        {
            let owner = &pin.job;
            let mut what = "has no backup";
            let (subject, remedy) = match jobs.get(pin, name) {
                Some(_) if tables.is_rehearsal() => continue,
                Some(key) if tables.cron_job(key).is_none() => {
                    what = "is not being backed up";
                    (key, stopped_remedy(key))
                }
                Some(key) if has_old_secret(tables, key) => {
                    what =
                        "is backed up with an earlier value of its secret than a restore would use";
                    (
                        key,
                        format!(
                            "Run 'aurora restart --new-secrets {key}', and then 'aurora data backup {owner}'."
                        ),
                    )
                }
                Some(key) if is_changed_since(tables, key, &record_of(pin, name)) => {
                    what = "has no backup with its present repository and settings";
                    (
                        key,
                        format!("Make one now with 'aurora data backup {owner}'."),
                    )
                }
                Some(key) if denies_deletions(&record_of(pin, name)) => {
                    what = "keeps all its backups, because the repository denies their deletion";
                    let remedy = "If it is append-only, set keep_daily, keep_weekly and keep_monthly to 0, and expire \
                                  them on its server. Otherwise, correct its permissions.";
                    (key, remedy.to_owned())
                }
                Some(key) if record_of(pin, name).has_unsafe_sqlite => {
                    what = "has an SQLite database that its backup reads like any other file";
                    (
                        key,
                        format!(
                            "That is safe only while nothing writes to it. 'aurora logs {key}' has the reason."
                        ),
                    )
                }
                Some(_) if record_of(pin, name).saved_at.is_some() => continue,
                Some(key) => (
                    key,
                    format!("Make the first one now with 'aurora data backup {owner}'."),
                ),
                None => (
                    &pin.job,
                    "Give its Data backup=Backup(to=Secret('backups')), or backup=False."
                        .to_owned(),
                ),
            };
            let summary = format!("data '{name}' of {} {what}", pin.job);
            notes.insert(
                (&pin.job, name),
                Finding::of_job(ProblemKind::DataBackup, subject, &summary, remedy),
            );
        }
    }
    let of_cluster = cluster_note(tables.cluster_backup(), !jobs.0.is_empty());
    notes.into_values().chain(of_cluster).collect()
}

fn cluster_note(state: &ClusterBackup, has_data_backups: bool) -> Option<Finding> {
    let (summary, remedy) = match state.settings {
        None if has_data_backups => (
            "data has backups, but the cluster with their passwords has no repository",
            "Run 'sudo aurora backup setup REPOSITORY'.",
        ),
        Some(_) if denies_deletions(&state.record) => (
            "the cluster keeps all its backups, because the repository denies their deletion",
            "If it is append-only, expire them on its server. Otherwise, correct its permissions.",
        ),
        _ => return None,
    };
    Some(Finding::of_cluster(
        ProblemKind::ClusterBackup,
        summary,
        remedy,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grace_is_one_period_up_to_six_hours() {
        let hour = |count: i64| Timestamp(count * 3_600_000);
        assert_eq!(deadline("0 3 * * *", "UTC", hour(4)), Some(hour(33)));
        assert_eq!(deadline("0 * * * *", "UTC", hour(4)), Some(hour(6)));
    }
}
