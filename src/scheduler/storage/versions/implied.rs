//! Records for jobs that were last changed below feature level 3, derived from their tasks and updates.

use super::{JobRecord, JobVersion, VersionOutcome};
use crate::{Tables, UpdateRecord};
use aurora_base::clock::Timestamp;
use aurora_model::{JobConfiguration, JobKey, ScheduleStatus, ScheduledTask, TaskConfig};
use aurora_policy::update::is_same_config;
use std::collections::BTreeMap;
use std::sync::Arc;

impl JobRecord {
    /// Returns the record that the other tables imply, or `None` if they do not contain the job.
    pub(crate) fn implied(tables: &Tables, key: &JobKey) -> Option<Self> {
        if let Some(cron) = tables.cron_job(key) {
            let job = JobConfiguration::clone(&cron.job);
            let created = cron.runs.first().map_or(cron.cursor, |run| run.at);
            return Some(first(job, created, VersionOutcome::Deployed));
        }
        let latest = tables.active_tasks_of_job(key).next().or_else(|| {
            let (_, id) = tables.job(key)?.ended().next_back()?;
            tables.task(id)
        });
        let latest = latest.filter(|it| it.config.runtime.temporary.is_none());
        let updates = tables.updates().of_job(key);
        let update = updates.max_by_key(|it| (it.status().is_active(), it.created()));
        let updated = update.and_then(|update| of_update(tables, update, latest));
        updated.or_else(|| latest.map(|task| of_tasks(tables, task)))
    }
}

impl JobVersion {
    /// Returns the configuration of a job without a schedule.
    pub fn configuration(task: &Arc<TaskConfig>, instance_count: u32) -> JobConfiguration {
        JobConfiguration {
            key: task.job.clone(),
            owner: task.owner.clone(),
            cron_schedule: None,
            cron_collision_policy: Default::default(),
            task: Arc::clone(task),
            instance_count,
            cron_timezone: None,
        }
    }
}

fn first(job: JobConfiguration, created: Timestamp, outcome: VersionOutcome) -> JobRecord {
    let user = job.owner.clone().unwrap_or_default();
    JobRecord::new(Arc::new(JobVersion {
        number: 1,
        ..JobVersion::new(job, &user, created, outcome)
    }))
}

/// Returns the versions before and after an update, or `None` if the job runs neither.
fn of_update(
    tables: &Tables,
    record: &UpdateRecord,
    latest: Option<&Arc<ScheduledTask>>,
) -> Option<JobRecord> {
    let (update, status) = (record.update(), record.status());
    let desired = update.desired.as_ref()?;
    let runs = |config| latest.is_some_and(|task| is_same_config(config, &task.config));
    let mut initial = update.initial.iter();
    let old = initial.find(|old| !is_same_config(&old.config, &desired.config));
    let outcome = VersionOutcome::of_update(status);
    let is_current = match outcome {
        VersionOutcome::InProgress => true,
        VersionOutcome::RolledBack if status.is_active() => old.is_none(),
        _ => runs(&desired.config),
    };
    if !is_current && !status.is_active() && !old.is_some_and(|old| runs(&old.config)) {
        return None;
    }
    let count = tables.active_instances(&update.key.job).len() as u32;
    let job = JobVersion::configuration(&desired.config, count.max(desired.count()));
    let replaces = u32::from(old.is_some());
    let new = Arc::new(JobVersion {
        number: replaces + 1,
        settings: Some(update.settings.clone()),
        update: Some(Arc::clone(&update.key.id)),
        replaces,
        ..JobVersion::new(job, &update.user, record.created(), outcome)
    });
    let Some(old) = old else {
        return Some(JobRecord::new(new));
    };
    let job = JobVersion::configuration(&old.config, old.count());
    let mut implied = first(job, record.created(), VersionOutcome::Deployed);
    implied.versions.push(new);
    implied.current += u32::from(is_current);
    Some(implied)
}

/// Returns a single version with the configuration of `latest`.
fn of_tasks(tables: &Tables, latest: &ScheduledTask) -> JobRecord {
    let key = latest.job();
    let ended = tables.job(key).into_iter().flat_map(|job| job.ended());
    let ended = ended.filter_map(|(_, id)| tables.task(id));
    let tasks = ended.chain(tables.active_tasks_of_job(key));
    let mut last = BTreeMap::new();
    let mut created = latest.last_event_at().unwrap_or_default();
    for task in tasks
        .filter(|task| Arc::ptr_eq(&task.config, &latest.config) || task.config == latest.config)
    {
        last.insert(task.instance, task.status);
        created = task.events.first().map_or(created, |it| it.at.min(created));
    }
    let outcome = if latest.config.is_service {
        VersionOutcome::Deployed
    } else if last.values().any(|it| *it == ScheduleStatus::Failed) {
        VersionOutcome::Failed
    } else if last
        .values()
        .any(|it| it.is_terminal() && *it != ScheduleStatus::Finished)
    {
        VersionOutcome::Aborted
    } else if latest.status.is_active() {
        VersionOutcome::InProgress
    } else {
        VersionOutcome::Succeeded
    };
    let job = JobVersion::configuration(&latest.config, last.len() as u32);
    first(job, created, outcome)
}
