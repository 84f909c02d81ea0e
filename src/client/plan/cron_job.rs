//! The deployed state of a cron job, and its differences from a job file.

use super::current::{self, current_job, current_version, is_equivalent, versions};
use crate::exit::Outcome;
use crate::key::ClusterJob;
use crate::render::fields::Difference;
use crate::render::history::Decision;
use crate::session::Session;
use aurora_thrift::api::{JobConfiguration, TaskConfig};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// The template of a scheduled or stopped cron job.
pub(crate) struct CronJob {
    pub(crate) config: JobConfiguration,
    pub(crate) is_stopped: bool,
}

impl CronJob {
    /// Returns the job if it is scheduled.
    pub(crate) fn scheduled(
        session: &mut Session<'_, '_>,
        key: &ClusterJob,
    ) -> Outcome<Option<Self>> {
        Ok(current_job(session, key)?.and_then(|config| Self::new(config, false)))
    }

    /// Returns the job if it is scheduled or stopped.
    pub(crate) fn find(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<Option<Self>> {
        if let Some(job) = Self::scheduled(session, key)? {
            return Ok(Some(job));
        }
        let stopped = versions(session, key)?.filter(|it| it.is_stopped);
        Ok(stopped.and_then(|it| Self::new(current_version(&it)?.clone(), true)))
    }

    fn new(config: JobConfiguration, is_stopped: bool) -> Option<Self> {
        let is_cron = config.cron_schedule.is_some();
        is_cron.then_some(Self { config, is_stopped })
    }
}

/// A job's entry in the scheduler's `/cron` response. Upstream has none.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct CronStatus {
    /// The effective time zone.
    pub(crate) timezone: Option<String>,
    /// The value of `-cron_timezone`.
    pub(crate) scheduler_timezone: Option<String>,
    pub(crate) next_run_ms: Option<i64>,
    pub(crate) runs: Vec<Decision>,
}

impl CronStatus {
    pub(crate) fn read(session: &mut Session<'_, '_>, key: &ClusterJob) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Page {
            #[serde(default)]
            jobs: BTreeMap<String, CronStatus>,
        }
        let job = key.job.to_string();
        let page = session.read_page(&key.cluster, &format!("cron?job={job}"));
        let page = page.map_err(|error| error.to_string())?;
        let page = serde_json::from_slice::<Page>(&page);
        let mut page = page.map_err(|error| format!("invalid /cron response: {error}"))?;
        Ok(page.jobs.remove(&job).unwrap_or_default())
    }

    /// Returns the scheduler's time zone if the job uses a different one.
    pub(crate) fn other_default_zone(&self) -> Option<&str> {
        let default = self.scheduler_timezone.as_deref();
        default.filter(|_| self.timezone != self.scheduler_timezone)
    }

    /// Returns the warning for a job without `cron_timezone` that has not picked up a change of `-cron_timezone`.
    pub(crate) fn zone_warning(&self, key: &ClusterJob) -> Option<String> {
        let (zone, default) = (self.timezone.as_deref()?, self.other_default_zone()?);
        Some(format!(
            "{key} keeps the time zone {zone} in which it was first scheduled, but the scheduler's \
             -cron_timezone is {default}. To change it, set cron_timezone in the job file, or run \
             \"aurora cron deschedule {key}\" and schedule it again."
        ))
    }
}

/// Warns if `wanted` specifies no time zone but would not get the scheduler's.
pub(crate) fn warn_about_time_zone(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    wanted: &JobConfiguration,
) {
    if wanted.cron_timezone.is_some() {
        return;
    }
    let status = CronStatus::read(session, key).unwrap_or_default();
    // Removing cron_timezone from a job moves it to the scheduler's zone.
    let keeps_zone = |job: CronJob| job.config.cron_timezone.is_none();
    if let Some(warning) = status.zone_warning(key)
        && CronJob::find(session, key).is_ok_and(|job| job.is_some_and(keeps_zone))
    {
        session.ctx.warn(&warning);
    }
}

/// Returns the schedule differences. `old` is `None` if the cluster has no such cron job.
pub(crate) fn schedule_changes(
    old: Option<&JobConfiguration>,
    new: &JobConfiguration,
) -> Vec<Difference> {
    let values = |job: Option<&JobConfiguration>| {
        let Some(job) = job.filter(|it| it.cron_schedule.is_some()) else {
            return [None, None, None];
        };
        let policy = job.cron_collision_policy.map(|it| it.name());
        let (schedule, zone) = (job.cron_schedule.as_deref(), job.cron_timezone.as_deref());
        [schedule, zone, policy].map(|it| it.map(Value::from))
    };
    let names = ["cron_schedule", "cron_timezone", "cron_collision_policy"];
    let fields = names.into_iter().zip(values(old)).zip(values(Some(new)));
    let all = fields.map(|((name, old), new)| Difference {
        field: name.to_owned(),
        old,
        new,
    });
    all.filter(|it| it.old != it.new).collect()
}

/// Returns all differences between two templates, or `None` if they are equivalent. `wanted` is the task of `new` as
/// populated by the scheduler.
pub(crate) fn changes(
    old: &JobConfiguration,
    new: &JobConfiguration,
    wanted: &TaskConfig,
) -> Option<Vec<Difference>> {
    let task = old.task_config.as_ref();
    let is_same_task = task.is_some_and(|it| is_equivalent(it, wanted));
    let changed = task.filter(|_| !is_same_task);
    let mut fields = changed.map_or_else(Vec::new, |it| current::changes(it, wanted));
    let instances = Difference {
        field: "instances".to_owned(),
        old: Some(old.instance_count.into()),
        new: Some(new.instance_count.into()),
    };
    for change in schedule_changes(Some(old), new)
        .into_iter()
        .chain([instances])
    {
        // The executor data duplicates some of these fields.
        if change.old != change.new && !fields.iter().any(|it| it.field == change.field) {
            fields.push(change);
        }
    }
    (!is_same_task || !fields.is_empty()).then_some(fields)
}
