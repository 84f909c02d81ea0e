//! Methods that summarize tasks by job and by role.

use super::query::non_blank;
use super::respond::{self, ReadResult};
use super::{Api, redact};
use aurora_access::Caller;
use aurora_base::clock;
use aurora_model::InstanceRange;
use aurora_model::{JobKey, ScheduleStatus, ScheduledTask};
use aurora_policy::cron;
use aurora_policy::update::group_by_config;
use aurora_storage::Tables;
use aurora_thrift::api::*;
use aurora_thrift::convert;
use aurora_thrift::service::{GetConfigSummary, GetJobSummary, GetJobs};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Api {
    pub(super) async fn get_jobs(&self, caller: &Caller, args: &GetJobs) -> ReadResult {
        let tables = self.scheduler.read().await?;
        let role = non_blank(args.owner_role.as_deref());
        let mut configs = BTreeMap::new();
        for job in jobs(&tables, role) {
            let active: Vec<_> = tables.active_tasks_of_job(job).collect();
            if let Some(config) = synthesized(job, &active) {
                configs.insert(job.clone(), config);
            }
        }
        for cron in cron_jobs(&tables, role) {
            let config = convert::job_configuration_to_wire(&cron.job);
            configs.insert(cron.job.key.clone(), config);
        }
        for job in self.hidden(caller, configs.keys()).await? {
            configs.entry(job).and_modify(redact::job);
        }
        Ok(respond::found(GetJobsResult {
            configs: configs.into_values().collect(),
        }))
    }

    pub(super) async fn get_job_summary(
        &self,
        caller: &Caller,
        args: &GetJobSummary,
    ) -> ReadResult {
        let tables = self.scheduler.read().await?;
        let role = non_blank(args.role.as_deref());
        let now = clock::wall();
        let mut summaries = BTreeMap::new();
        for job in jobs(&tables, role) {
            let tasks: Vec<_> = tables.tasks_of_job(job).collect();
            let summary = JobSummary {
                job: synthesized(job, &tasks),
                stats: Some(stats(&tasks)),
                next_cron_run_ms: None,
            };
            summaries.insert(job.clone(), summary);
        }
        for cron in cron_jobs(&tables, role) {
            let summary = summaries
                .entry(cron.job.key.clone())
                .or_insert_with(|| JobSummary {
                    stats: Some(JobStats::default()),
                    ..JobSummary::default()
                });
            summary.job = Some(convert::job_configuration_to_wire(&cron.job));
            summary.next_cron_run_ms = cron::next_run(cron, now).map(|at| at.as_ms());
        }
        for job in self.hidden(caller, summaries.keys()).await? {
            let summary = summaries.get_mut(&job).and_then(|it| it.job.as_mut());
            summary.into_iter().for_each(redact::job);
        }
        Ok(respond::found(JobSummaryResult {
            summaries: summaries.into_values().collect(),
        }))
    }

    pub(super) async fn get_role_summary(&self) -> ReadResult {
        let tables = self.scheduler.read().await?;
        let mut roles: BTreeMap<&str, (i32, i32)> = BTreeMap::new();
        for job in tables.jobs() {
            roles.entry(job.role()).or_default().0 += 1;
        }
        for cron in tables.cron_jobs() {
            roles.entry(cron.job.key.role()).or_default().1 += 1;
        }
        let summary = |(role, (jobs, crons)): (&str, (i32, i32))| RoleSummary {
            role: Some(role.to_owned()),
            job_count: jobs,
            cron_job_count: crons,
        };
        Ok(respond::found(RoleSummaryResult {
            summaries: roles.into_iter().map(summary).collect(),
        }))
    }

    pub(super) async fn get_config_summary(&self, args: &GetConfigSummary) -> ReadResult {
        let job = respond::asserted_key(args.job.as_ref())?;
        let tables = self.scheduler.read().await?;
        let tasks = tables.active_tasks_of_job(&job);
        let groups = group_by_config(tasks.map(|task| (task.instance, &task.config)));
        let groups = groups.into_iter().map(|(config, instances)| ConfigGroup {
            config: Some(convert::task_config_to_wire(&config)),
            instances: convert::ranges_to_wire(&InstanceRange::of(instances)),
        });
        Ok(respond::found(ConfigSummaryResult {
            summary: Some(ConfigSummary {
                key: Some(convert::job_key_to_wire(&job)),
                groups: groups.collect(),
            }),
        }))
    }
}

fn jobs<'a>(
    tables: &'a Tables,
    role: Option<&'a str>,
) -> Box<dyn Iterator<Item = &'a JobKey> + 'a> {
    match role {
        Some(role) => Box::new(tables.jobs_of_role(role)),
        None => Box::new(tables.jobs()),
    }
}

fn cron_jobs<'a>(
    tables: &'a Tables,
    role: Option<&'a str>,
) -> impl Iterator<Item = &'a Arc<aurora_model::CronJob>> {
    let wanted = move |key: &JobKey| role.is_none_or(|role| role == key.role());
    tables.cron_jobs().filter(move |cron| wanted(&cron.job.key))
}

/// Synthesizes a job configuration from the latest task, preferring active ones. Returns `None` if there are no tasks.
fn synthesized(key: &JobKey, tasks: &[&Arc<ScheduledTask>]) -> Option<JobConfiguration> {
    let rank = |task: &&&Arc<ScheduledTask>| (task.status.is_active(), task.last_event_at());
    let latest = tasks.iter().max_by_key(rank)?;
    let config = convert::task_config_to_wire(&latest.config);
    Some(JobConfiguration {
        key: Some(convert::job_key_to_wire(key)),
        owner: config.owner.clone(),
        task_config: Some(config),
        instance_count: i32::try_from(tasks.len()).unwrap_or(i32::MAX),
        ..JobConfiguration::default()
    })
}

fn stats(tasks: &[&Arc<ScheduledTask>]) -> JobStats {
    let mut stats = JobStats::default();
    for task in tasks {
        let count = match task.status {
            ScheduleStatus::Init | ScheduleStatus::Pending | ScheduleStatus::Throttled => {
                &mut stats.pending_task_count
            }
            ScheduleStatus::Assigned
            | ScheduleStatus::Starting
            | ScheduleStatus::Restarting
            | ScheduleStatus::Running
            | ScheduleStatus::Killing
            | ScheduleStatus::Draining
            | ScheduleStatus::Partitioned
            | ScheduleStatus::Preempting => &mut stats.active_task_count,
            ScheduleStatus::Killed | ScheduleStatus::Finished => &mut stats.finished_task_count,
            ScheduleStatus::Lost | ScheduleStatus::Failed => &mut stats.failed_task_count,
        };
        *count += 1;
    }
    stats
}
