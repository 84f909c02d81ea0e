//! `aurora status`: one row per job, with its problems below it.

use crate::args::Overview;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::{ClusterJob, glob};
use crate::names;
use crate::render::history::time;
use crate::render::layout::wrap;
use crate::session::Session;
use crate::temporary::TemporaryTask;
use aurora_base::terminal::escape_line;
use aurora_base::{argv, format};
use aurora_thrift::api::{
    FailedRequest, GetJobStatuses, JobKind, JobRequests, JobState, JobStatus, JobUsage,
};
use jiff::tz::TimeZone;
use serde_json::{Value, json};

const HEADER: [&str; 7] = [
    "STATE", "UP", "VERSION", "RESTARTS", "CPU", "MEMORY", "PORT",
];
/// A longer list of ports goes below the row.
const PORTS_WIDTH: usize = 9;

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
        let namesake = others.iter().find(|(key, _)| key.job.name() == name);
        let hint = match (namesake, argv::nearest(name, names)) {
            (Some((key, _)), _) => argv::did_you_mean(Some(&key.job.to_string())),
            (None, None) => "; omit the argument to list all jobs".to_owned(),
            (None, near) => argv::did_you_mean(near),
        };
        let message = format!("No job in cluster {cluster} matches '{filter}'{hint}");
        return Err(CommandError::parameter(message));
    }
    let zone = session.ctx.settings.zone.clone();
    let columns = session.ctx.settings.columns;
    if session.ctx.json {
        let jobs = jobs.iter().map(|(key, status)| to_json(key, status, &zone));
        session.ctx.print_pretty(&Value::from_iter(jobs));
    } else if jobs.is_empty() {
        session
            .ctx
            .print(&format!("Cluster {cluster} has no jobs."));
    } else {
        session.ctx.print_lines(table(&jobs, &zone, columns));
        if args.filter.is_some() {
            print_failed_requests(session, &jobs);
        }
        print_builds_and_runs(session, &jobs);
    }
    if !problems.is_empty() && !session.ctx.json {
        session.ctx.print("");
        for headline in problems.iter().map(super::doctor::headline) {
            session.ctx.print_lines(wrap(&headline, "", columns));
        }
        session.ctx.print("Run 'aurora doctor' for remedies.");
    }
    Ok(Exit::Ok)
}

fn most_failed(requests: &JobRequests) -> &[FailedRequest] {
    requests.most_failed.as_ref().map_or(&[], |it| &it.examples)
}

fn print_failed_requests(session: &mut Session<'_, '_>, jobs: &[(ClusterJob, JobStatus)]) {
    for (key, status) in jobs {
        let failed = status.requests.as_ref().map_or(&[][..], most_failed);
        if failed.is_empty() {
            continue;
        }
        session.ctx.print("");
        session
            .ctx
            .print(&format!("Requests to {} that fail most:", key.job));
        for request in failed {
            let line = escape_line(request.request.as_deref().unwrap_or_default());
            let count = request.count.unwrap_or(1);
            session
                .ctx
                .print(&format!("  {count:>5}  {line} ({})", request.result()));
        }
    }
}

fn print_builds_and_runs(session: &mut Session<'_, '_>, jobs: &[(ClusterJob, JobStatus)]) {
    let (now, mut lines) = (session.ctx.time().wall(), Vec::new());
    for (key, status) in jobs {
        for task in TemporaryTask::among(key, &status.temporary_tasks) {
            let text = format!("{} of {}: {}", task.kind, key.job, task.summary(now));
            lines.extend(wrap(&text, "", session.ctx.settings.columns));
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

/// Returns the job's state.
pub(crate) fn health(status: &JobStatus) -> &str {
    status.health.as_deref().unwrap_or("unknown")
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

/// Formats the jobs. A name that leaves no room for its row gets a line of its own, as in `df`.
fn table(jobs: &[(ClusterJob, JobStatus)], zone: &TimeZone, columns: usize) -> Vec<String> {
    let mut rows = vec![HEADER.map(str::to_owned)];
    rows.extend(jobs.iter().map(|(_, status)| row(status)));
    let rows = format::table(&rows);
    let room = columns.saturating_sub(rows.iter().map(|it| it.len() + 2).max().unwrap_or(0));
    let lengths = jobs.iter().map(|(key, _)| key.job.to_string().len());
    let width = lengths
        .filter(|it| *it <= room)
        .fold("JOB".len(), usize::max);
    let mut lines = vec![format!("{:width$}  {}", "JOB", rows[0])];
    for ((key, status), row) in jobs.iter().zip(&rows[1..]) {
        let mut name = key.job.to_string();
        if name.len() > width {
            lines.extend(wrap(&name, "", columns));
            name.clear();
        }
        lines.push(format!("{name:width$}  {row}"));
        for detail in details(status, zone) {
            lines.extend(wrap(&detail, "  ", columns));
        }
    }
    lines
}

fn row(status: &JobStatus) -> [String; 7] {
    let usage = |cell: fn(&JobUsage) -> String| status.usage.as_ref().map_or("-".to_owned(), cell);
    let ports = ports(status);
    [
        health(status).to_owned(),
        format!("{}/{}", status.running, status.desired),
        status.version.to_string(),
        status.restarts.to_string(),
        usage(cpu),
        usage(memory),
        match status.exposed_ports.first() {
            None => "-".to_owned(),
            Some(first) if ports.len() > PORTS_WIDTH => format!("{first},..."),
            Some(_) => ports,
        },
    ]
}

/// Returns what is too long for a column.
fn details(status: &JobStatus, zone: &TimeZone) -> Vec<String> {
    let mut all = Vec::from_iter(status.problems.iter().filter_map(|it| it.message.clone()));
    all.extend(
        status
            .requests
            .as_ref()
            .filter(|it| it.count > 0)
            .map(describe_requests),
    );
    if let Some(at) = status.next_cron_run_ms {
        all.push(format!(
            "next run: {}",
            time(at, zone).strftime("%Y-%m-%d %H:%M %Z")
        ));
    }
    let ports = ports(status);
    if ports.len() > PORTS_WIDTH {
        all.push(format!("ports: {}", ports.replace(',', ", ")));
    }
    all
}

fn describe_requests(requests: &JobRequests) -> String {
    let share = |count: i64| format::percent(count.unsigned_abs(), requests.count.unsigned_abs());
    let rate = format::rate(requests.count as f64 / requests.period_secs);
    let mut text = format!("requests: {rate}");
    // "0% failed" would contradict the problem of a service that hangs.
    if requests.failed > 0 || requests.timed_out == 0 {
        text += &format!(", {} failed", share(requests.failed));
    }
    if requests.timed_out > 0 {
        text += &format!(", {} timed out", share(requests.timed_out));
    }
    text
}

fn ports(status: &JobStatus) -> String {
    Vec::from_iter(status.exposed_ports.iter().map(i32::to_string)).join(",")
}

fn cpu(usage: &JobUsage) -> String {
    if usage.is_cpu_limited != Some(true) {
        return format!("{:.2}", usage.cpus);
    }
    format!("{:.2}/{}", usage.cpus, format::decimal(usage.reserved_cpus))
}

/// Formats memory usage without spaces, so that scripts can split the columns.
fn memory(usage: &JobUsage) -> String {
    let size = |bytes: i64| format::bytes(bytes.unsigned_abs()).replace(' ', "");
    let used = size(usage.memory_bytes);
    if usage.is_memory_limited != Some(true) {
        return used;
    }
    format!("{used}/{}", size(usage.reserved_memory_bytes))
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
            "cpu_limited": it.is_cpu_limited,
            "memory_limited": it.is_memory_limited,
        })),
        "requests": status.requests.as_ref().map(|it| json!({
            "period_secs": it.period_secs,
            "count": it.count,
            "failed": it.failed,
            "timed_out": it.timed_out,
            "most_failed": Value::from_iter(most_failed(it).iter().map(failed_request_json)),
        })),
        "ports": status.exposed_ports,
        "next_run": next_run,
        "problems": Value::from_iter(problems),
        "builds_and_runs": temporary.iter().map(TemporaryTask::json).collect::<Value>(),
    })
}

fn failed_request_json(failed: &FailedRequest) -> Value {
    json!({
        "request": failed.request,
        "status": failed.status,
        "truncated": failed.is_truncated == Some(true),
        "count": failed.count,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_fits_and_shows_only_enforced_limits() {
        let job = |name: &str, is_limited| {
            let status = JobStatus {
                health: Some("crash_loop".into()),
                exposed_ports: [80, 443, 8443].into(),
                next_cron_run_ms: Some(0),
                problems: vec![aurora_thrift::api::JobProblem {
                    message: Some("failed ".repeat(30)),
                    ..Default::default()
                }],
                usage: Some(JobUsage {
                    cpus: 0.25,
                    reserved_cpus: 0.5,
                    memory_bytes: 50 << 20,
                    reserved_memory_bytes: 64 << 20,
                    is_cpu_limited: Some(is_limited),
                    is_memory_limited: Some(is_limited),
                }),
                ..JobStatus::default()
            };
            (format!("local/shop/prod/{name}").parse().unwrap(), status)
        };
        let jobs = [job("web", false), job(&"long".repeat(20), true)];
        let lines = table(&jobs, &TimeZone::UTC, 80);
        assert!(lines.iter().all(|it| it.len() <= 80), "{lines:#?}");
        let words = Vec::from_iter(lines.iter().flat_map(|it| it.split_whitespace())).join(" ");
        for part in [
            "shop/prod/web crash_loop 0/0 0 0 0.25 50MB 80,... failed",
            "0.25/0.5 50MB/64MB",
            "next run: 1970-01-01 00:00 UTC ports: 80, 443, 8443",
        ] {
            assert!(words.contains(part), "{lines:#?}");
        }
        assert_eq!(words.matches("failed").count(), 60);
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
