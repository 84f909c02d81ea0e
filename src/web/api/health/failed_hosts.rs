//! Names the hosts on which a job fails while it works elsewhere. That the host is at fault is a guess, so this is
//! never a problem.

use super::cluster::list;
use super::state::{CauseKind, JobCause};
use aurora_base::clock::Timestamp;
use aurora_engine::view::{FailedHost, FailedHosts, drain_rejection};
use aurora_policy::update::is_same_config;
use aurora_protocol::usage::{FAILURE_WINDOW, LOOP_FAILURES};
use aurora_storage::{JobKind, JobRecord, JobState, Tables};
use aurora_thrift::api;

pub(super) fn cause(now: Timestamp, tables: &Tables, record: &JobRecord) -> Option<JobCause> {
    let (job, current) = (record.key(), &record.current().job.task);
    tables.hosts().nth(1)?;
    let last = || tables.task(&tables.job(job)?.ended().next_back()?.1);
    let latest = tables.active_tasks_of_job(job).next().or_else(last);
    let config = &latest
        .filter(|it| is_same_config(current, &it.config))?
        .config;
    let FailedHosts { mut hosts, working } = FailedHosts::of(tables, config, &|at| now.since(at));
    // A single failure may have had any cause. Between the runs of a rare job, nobody would see it within the hour.
    let last_runs = tables.job(job)?.ended().rev().take(LOOP_FAILURES);
    let last_runs = Vec::from_iter(last_runs.filter(|_| !config.is_service).map(|(_, id)| id));
    hosts.retain(
        |FailedHost {
             task,
             count,
             is_avoided,
         }| {
            let is_recent = now.since(task.last_event_at().unwrap_or_default()) < FAILURE_WINDOW;
            let is_known = task
                .host
                .as_ref()
                .is_some_and(|it| tables.host(it).is_some());
            is_known && (*is_avoided && *count > 1 || is_recent || last_runs.contains(&&task.id))
        },
    );
    let failed = hosts.first()?.task;
    let summary = format!(
        "failed on host {}, but works on {}",
        list(
            hosts
                .iter()
                .map(|it| it.task.host.as_deref().unwrap_or_default())
        ),
        working?.host.as_deref()?
    );
    let cause = JobCause::new(CauseKind::FailsOnHost, &summary).with_task(failed);
    // The last event of a task that a drain has rejected only confirms the kill.
    Some(match drain_rejection(failed) {
        Some(rejection) => cause.with_detail(rejection.message.as_deref()),
        None => cause,
    })
}

pub(crate) fn notes(now: Timestamp, tables: &Tables) -> Vec<api::Problem> {
    let note = |record: &JobRecord| {
        let (job, cause) = (record.key(), cause(now, tables, record)?);
        let retry = match record.current().kind() {
            JobKind::Service => format!(" Then run 'aurora restart {job}'."),
            _ => String::new(),
        };
        let remedy = format!(
            "Read 'aurora logs --history {job}'. If the host lacks something, install that, or exclude \
             the host with a constraint.{retry}"
        );
        let detail = "new tasks prefer the other hosts".to_owned();
        Some(crate::inspection::note(
            "fails_on_host",
            job,
            &cause.summary,
            detail,
            remedy,
        ))
    };
    let records = tables.stored_records().filter(|it| {
        let is_running = tables.active_tasks_of_job(it.key()).next().is_some();
        *it.state() == JobState::Active && (is_running || it.current().kind() == JobKind::Cron)
    });
    records.filter_map(|it| note(it)).collect()
}
