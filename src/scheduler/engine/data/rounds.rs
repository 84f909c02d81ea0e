//! Backup rounds: the backups of an application that start together.
//!
//! A round is not stored. It consists of the cron runs that have the same time. Its databases are saved before its
//! other directories, so that every file that a restored row refers to is also restored.

use crate::jobs::cron_runs;
use crate::step::Step;
use aurora_base::clock::Timestamp;
use aurora_model::{CronJob, CronOutcome, CronRun, CronTrigger, JobKey, ScheduledTask};
use aurora_storage::{Reply, Tables};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the backup jobs in the application of `job`, including `job`.
fn application_backup_jobs<'t>(tables: &'t Tables, job: &JobKey) -> Vec<&'t CronJob> {
    let application = |key: &JobKey| Some(&tables.stored_record(key)?.application()?.name);
    let mut jobs = Vec::new();
    for cron in tables.cron_jobs() {
        let key = &cron.job.key;
        if cron.job.task.runtime.backup.is_some()
            && (key.role(), key.environment()) == (job.role(), job.environment())
            && application(key) == application(job)
        {
            jobs.push(&**cron);
        }
    }
    jobs
}

/// Returns the runs of the round with the time `at`.
fn runs_in_round<'t>(
    tables: &'t Tables,
    job: &JobKey,
    at: Timestamp,
) -> Vec<(&'t CronJob, &'t CronRun)> {
    let mut runs = Vec::new();
    for cron in application_backup_jobs(tables, job) {
        let own = cron.runs.iter().filter(|it| it.at == at);
        runs.extend(own.map(|it| (cron, it)));
    }
    runs
}

/// Returns when the round of a backup job's active run began. A run that a user has started like any other cron job has
/// no round, so that backups which a script starts in a row are still restored together.
pub(crate) fn round_start_time(tables: &Tables, job: &JobKey) -> Option<Timestamp> {
    let cron = tables.cron_job(job)?;
    cron.job.task.runtime.backup.as_ref()?;
    let run = cron.open_runs().next()?;
    if run.trigger != CronTrigger::Schedule && !run.is_of_round {
        return None;
    }
    let runs = runs_in_round(tables, job, run.at);
    runs.iter().map(|(_, it)| it.decided).min()
}

/// What a backup job saves. A round runs its backups in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum BackupContent {
    Dump,
    /// Files among which the job's last run found an SQLite database.
    Sqlite,
    Files,
}

fn backup_content(tables: &Tables, cron: &CronJob) -> BackupContent {
    let runtime = &cron.job.task.runtime;
    if runtime.backup.iter().any(|it| it.makes_dump()) {
        return BackupContent::Dump;
    }
    if let Some((owner, name)) = runtime.backed_up()
        && let Some(owner) = cron.job.key.sibling(owner)
        && tables
            .data()
            .of_job(&owner)
            .any(|pin| pin.claims.get(name).is_some_and(|it| it.backup.has_sqlite))
    {
        return BackupContent::Sqlite;
    }
    BackupContent::Files
}

/// Returns the active tasks that must run before the tasks of `job` in its backup round.
pub(super) fn preceding_tasks<'t>(tables: &'t Tables, job: &JobKey) -> Vec<&'t Arc<ScheduledTask>> {
    let mut tasks = Vec::new();
    if let Some(own) = tables.cron_job(job)
        && own.job.task.runtime.backup.is_some()
        && let Some(run) = own.open_runs().next()
    {
        for (cron, other) in runs_in_round(tables, job, run.at) {
            if other.outcome.is_open() && backup_content(tables, cron) < backup_content(tables, own)
            {
                tasks.extend(tables.active_tasks_of_job(&cron.job.key));
            }
        }
    }
    tasks
}

/// Once the last run of a round has ended, saves the directories again that were saved out of order. That happens if a
/// database was not known to be one, or if its backup had to be retried.
pub(crate) fn handle_run_end(step: &mut Step<'_>, job: &JobKey, at: Timestamp) {
    let tables = step.tables.clone();
    let runs = runs_in_round(&tables, job, at);
    if runs.iter().any(|(_, it)| it.outcome.is_open()) {
        return;
    }
    let mut saved = Vec::new();
    for (cron, run) in &runs {
        if let CronOutcome::Ended {
            ended, failed: 0, ..
        } = run.outcome
        {
            saved.push((backup_content(&tables, cron), ended));
        }
    }
    for (cron, run) in &runs {
        let key = &cron.job.key;
        let content = backup_content(&tables, cron);
        let is_first_run = runs.iter().filter(|it| it.0.job.key == *key).count() == 1;
        if is_first_run
            && cron.runs.last() == Some(run)
            && let Some(began) = cron_runs::first_success_start(step, key, run)
            && saved
                .iter()
                .any(|(other, ended)| *other < content && *ended > began)
        {
            cron_runs::trigger_in_round(step, key, run.trigger.clone(), at);
        }
    }
}

/// Starts backup jobs as one round. If any job cannot start, none does.
pub(super) fn start(
    step: &mut Step<'_>,
    jobs: &BTreeSet<JobKey>,
    user: &str,
) -> Result<Reply, Reply> {
    for job in jobs {
        let cron = cron_runs::check_startable(step, job)?;
        if cron.job.task.runtime.backup.is_none() {
            return Err(Reply::invalid(format!("Job {job} is not a backup job.")));
        }
        let mut tasks = step.tables.active_tasks_of_job(job);
        if tasks.any(|it| it.status.is_assigned()) {
            return Err(Reply::invalid(format!(
                "Job {job} is running. Try again when it has finished."
            )));
        }
    }
    for job in jobs {
        let by = CronTrigger::User(user.to_owned());
        let at = step.now.wall;
        cron_runs::trigger_in_round(step, job, by, at);
    }
    Ok(Reply::ok())
}
