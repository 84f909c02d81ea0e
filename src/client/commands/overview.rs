//! `aurora status`: one line per job.

use crate::args::Overview;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::{ClusterJob, glob};
use crate::names;
use crate::render::history::time;
use crate::session::Session;
use crate::temporary::TemporaryTask;
use aurora_base::{argv, format};
use aurora_thrift::api::{GetJobStatuses, JobKind, JobState, JobStatus, JobUsage};
use jiff::tz::TimeZone;
use serde_json::{Value, json};

pub(crate) fn status(session: &mut Session<'_, '_>, args: &Overview) -> Outcome {
    let filter = args.filter.as_deref().unwrap_or("*").trim_end_matches('/');
    let first = filter.split('/').next().unwrap_or_default();
    let cluster = match session.cluster(first) {
        Ok(cluster) => cluster.name.clone(),
        Err(_) => names::default_cluster(session)?,
    };
    let (mut jobs, problems) =
        names::statuses_and_problems(session, &cluster, GetJobStatuses::default())?;
    jobs.retain(|(_, status)| names::is_listed(status));
    let (jobs, others): (Vec<_>, Vec<_>) = jobs.into_iter().partition(|it| matches(filter, &it.0));
    if jobs.is_empty() && args.filter.is_some() && filter != cluster {
        let names = others.iter().map(|(key, _)| key.job.name());
        let name = filter.rsplit('/').next().unwrap_or_default();
        let hint = argv::did_you_mean(argv::nearest(name, names).filter(|it| *it != name));
        let message = format!("No job in cluster {cluster} matches '{filter}'{hint}");
        return Err(CommandError::parameter(message));
    }
    let zone = session.ctx.settings.zone.clone();
    if session.ctx.json {
        let jobs = jobs.iter().map(|(key, status)| to_json(key, status, &zone));
        session
            .ctx
            .print_json(&format!("{:#}", Value::from_iter(jobs)));
    } else if jobs.is_empty() {
        session
            .ctx
            .print(&format!("Cluster {cluster} has no jobs."));
    } else {
        let header = [
            "JOB", "STATE", "RUNNING", "VERSION", "RESTARTS", "CPU", "MEMORY", "PORT", "NEXT RUN",
            "PROBLEM",
        ];
        let mut rows = vec![header.map(str::to_owned)];
        rows.extend(jobs.iter().map(|(key, status)| row(key, status, &zone)));
        for line in format::table(&rows) {
            session.ctx.print(&line);
        }
        print_builds_and_runs(session, &jobs);
    }
    if !problems.is_empty() && !session.ctx.json {
        session.ctx.print("");
        session
            .ctx
            .print_lines(problems.iter().map(super::doctor::headline));
        session.ctx.print("Run 'aurora doctor' for remedies.");
    }
    Ok(Exit::Ok)
}

fn print_builds_and_runs(session: &mut Session<'_, '_>, jobs: &[(ClusterJob, JobStatus)]) {
    let (now, mut lines) = (session.ctx.time().wall(), Vec::new());
    for (key, status) in jobs {
        for task in TemporaryTask::among(key, &status.temporary_tasks) {
            lines.push(format!(
                "{} of {}: {}",
                task.kind,
                key.job,
                task.summary(now)
            ));
        }
    }
    if !lines.is_empty() {
        session.ctx.print("");
        session.ctx.print_lines(lines);
    }
}

/// Returns whether the parts of the filter match consecutive parts of the key.
fn matches(filter: &str, key: &ClusterJob) -> bool {
    let patterns: Vec<&str> = filter.split('/').collect();
    let job = &key.job;
    let parts = [&key.cluster, job.role(), job.environment(), job.name()];
    let mut windows = parts.windows(patterns.len());
    windows.any(|parts| {
        patterns
            .iter()
            .zip(parts)
            .all(|(pattern, part)| glob(pattern, part))
    })
}

/// Returns the job's state. Schedulers before 0.6.0 report only whether it is meant to run.
pub(crate) fn health(status: &JobStatus) -> &str {
    status.health.as_deref().unwrap_or(state(status))
}

/// Returns whether the job is meant to run.
pub(crate) fn state(status: &JobStatus) -> &'static str {
    match status.state {
        Some(JobState::Active) if status.kind == Some(JobKind::Cron) && status.active == 0 => {
            "scheduled"
        }
        Some(JobState::Active) => "active",
        Some(JobState::Stopped) => "stopped",
        Some(JobState::Succeeded) => "succeeded",
        Some(JobState::Failed) => "failed",
        Some(JobState::Killed) => "killed",
        None => "unknown",
    }
}

fn row(key: &ClusterJob, status: &JobStatus, zone: &TimeZone) -> [String; 10] {
    let or_dash = |text: String| {
        if text.is_empty() {
            "-".to_owned()
        } else {
            text
        }
    };
    let ports: Vec<String> = status.exposed_ports.iter().map(i32::to_string).collect();
    let next_run = status
        .next_cron_run_ms
        .map(|at| time(at, zone).strftime("%Y-%m-%d %H:%M %Z").to_string());
    let problems: Vec<&str> = status
        .problems
        .iter()
        .filter_map(|it| it.message.as_deref())
        .collect();
    [
        key.job.to_string(),
        health(status).to_owned(),
        format!("{}/{}", status.running, status.desired),
        status.version.to_string(),
        status.restarts.to_string(),
        or_dash(status.usage.as_ref().map(cpu).unwrap_or_default()),
        or_dash(status.usage.as_ref().map(memory).unwrap_or_default()),
        or_dash(ports.join(",")),
        or_dash(next_run.unwrap_or_default()),
        or_dash(join_causes(&problems)),
    ]
}

/// Joins causes, some of which end by quoting a sentence.
fn join_causes(causes: &[&str]) -> String {
    let causes = causes.iter().map(|it| (*it).to_owned());
    let joined = causes.reduce(|all, next| format!("{}; {next}", all.trim_end_matches('.')));
    joined.unwrap_or_default()
}

fn cpu(usage: &JobUsage) -> String {
    format!("{:.2}/{}", usage.cpus, format::decimal(usage.reserved_cpus))
}

/// Formats memory usage without spaces, so that scripts can split the columns.
fn memory(usage: &JobUsage) -> String {
    let size = |bytes: i64| format::bytes(bytes.unsigned_abs()).replace(' ', "");
    format!(
        "{}/{}",
        size(usage.memory_bytes),
        size(usage.reserved_memory_bytes)
    )
}

fn to_json(key: &ClusterJob, status: &JobStatus, zone: &TimeZone) -> Value {
    let problems = status.problems.iter().map(|problem| {
        let kind = problem.kind.map(|kind| kind.name().to_lowercase());
        json!({"kind": kind, "message": problem.message})
    });
    let next_run = status
        .next_cron_run_ms
        .map(|at| time(at, zone).timestamp().to_string());
    let temporary = TemporaryTask::among(key, &status.temporary_tasks);
    json!({
        "job": key.to_string(),
        "kind": status.kind.map(|kind| kind.name().to_lowercase()),
        "state": state(status),
        "health": health(status),
        "running": status.running,
        "desired": status.desired,
        "version": status.version,
        "restarts": status.restarts,
        "usage": status.usage.as_ref().map(|it| json!({
            "cpus": it.cpus,
            "reserved_cpus": it.reserved_cpus,
            "memory_bytes": it.memory_bytes,
            "reserved_memory_bytes": it.reserved_memory_bytes,
        })),
        "ports": status.exposed_ports,
        "next_run": next_run,
        "problems": Value::from_iter(problems),
        "builds_and_runs": temporary.iter().map(TemporaryTask::json).collect::<Value>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_are_joined_without_a_period() {
        assert_eq!(
            join_causes(&["failed with status 1.", "1 starting"]),
            "failed with status 1; 1 starting"
        );
    }

    #[test]
    fn filter_matches_consecutive_parts() {
        let key: ClusterJob = "local/shop/prod/web".parse().unwrap();
        for filter in ["*", "web", "shop", "shop/prod", "prod/w*", "local/*/*/web"] {
            assert!(matches(filter, &key), "{filter}");
        }
        for filter in ["", "we", "shop/web", "local/shop/prod/web/0"] {
            assert!(!matches(filter, &key), "{filter}");
        }
    }
}
