//! `aurora doctor`: reports the problems known to the leader, and those that only a client can detect.

mod configuration;
mod daemons;
mod quotes;

use super::host::cluster;
use crate::args::Doctor;
use crate::context::Settings;
use crate::exit::{Exit, Outcome};
use crate::render::history::time;
use crate::session::Session;
use crate::timeouts;
use crate::transport::local;
use crate::transport::scheduler;
use crate::transport::scheduler::{Scheduler, TransportError};
use aurora_base::clock::Timestamp;
use aurora_base::format;
use aurora_base::secret::hide;
use aurora_model::{ProblemKind, Severity};
use aurora_thrift::api::{GetProblemsResult, Problem, ResponseCode, ResponseResult};
use aurora_thrift::service::{GetProblems, Request};
use jiff::tz::TimeZone;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The exit status for a critical problem, and for every failure of the command itself.
pub(crate) const CRITICAL: Exit = Exit::Child(2);
pub(crate) const WARNING: Exit = Exit::Child(1);

const DAEMON_DOWN: &str = "daemon_down";
const UNREACHABLE: &str = "scheduler_unreachable";

pub(crate) fn doctor(session: &mut Session<'_, '_>, args: &Doctor) -> Outcome {
    let cluster = cluster(session, args.cluster.as_ref());
    let configs = session.ctx.inspect_host.map_or_else(Vec::new, |it| it());
    let fetched = cluster.clone().and_then(|cluster| {
        let found = fetch(session, &cluster, None)?;
        let url = configs.iter().find_map(|it| it.url.as_deref());
        let retry = |url| configuration::fetch_from_other_port(session, &cluster, url, &found.0);
        Ok(url.and_then(retry).unwrap_or(found))
    });
    let (mut found, mut notes) = fetched.unwrap_or_else(|error| {
        let remedy = "Fix clusters.json, or specify a cluster with --cluster.";
        let problem = critical(
            UNREACHABLE,
            "the cluster cannot be checked",
            &error.message,
            remedy,
        );
        (vec![problem], Vec::new())
    });
    let mut problems = daemons::stopped();
    let is_stopped = |name| {
        problems
            .iter()
            .any(|it| it.subject.as_deref() == Some(name))
    };
    if is_stopped(daemons::SCHEDULER) {
        found.retain(|it| it.kind.as_deref() != Some(DAEMON_DOWN));
    }
    let no_agent = Some(ProblemKind::NoAgent.name());
    if notes.iter().any(|it| it.kind.as_deref() == no_agent) && !is_stopped(daemons::AGENT) {
        problems.extend(daemons::stopped_agent());
    }
    problems.extend(found);
    problems.extend(configs.iter().flat_map(configuration::problems));
    notes.extend(configs.iter().flat_map(configuration::notes));
    if !configs.is_empty() {
        notes.extend(configuration::outdated_restic());
    }
    notes.retain(|note| {
        !problems
            .iter()
            .any(|it| it.kind == note.kind && it.subject == note.subject)
    });
    notes
        .iter_mut()
        .for_each(|it| it.severity = Some("note".to_owned()));
    let is_warning = |it: &Problem| it.severity.as_deref() == Some(Severity::Warning.name());
    let (status, exit) = match problems.iter().all(is_warning) {
        _ if problems.is_empty() => ("ok", Exit::Ok),
        true => (Severity::Warning.name(), WARNING),
        false => (Severity::Critical.name(), CRITICAL),
    };
    if session.ctx.json {
        let problems = Value::from_iter(problems.iter().map(to_json));
        let notes = Value::from_iter(notes.iter().map(to_json));
        let report = json!({"cluster": cluster.ok(), "status": status, "problems": problems, "notes": notes});
        session.ctx.print_pretty(&report);
    } else {
        print(
            session,
            args,
            &cluster.unwrap_or_default(),
            &problems,
            &notes,
        );
    }
    Ok(exit)
}

fn print(
    session: &mut Session<'_, '_>,
    args: &Doctor,
    cluster: &str,
    problems: &[Problem],
    notes: &[Problem],
) {
    // Quote no task logs under monit, which runs this as root and mails the output.
    let quotes = if args.no_logs || is_run_by_monit() {
        BTreeMap::new()
    } else {
        quotes::fetch(session, cluster, problems)
    };
    let (now, mut texts) = (session.ctx.time().wall(), Vec::new());
    if problems.is_empty() {
        texts.push(vec![format!("OK: cluster {cluster} has no problems.")]);
    }
    for (index, problem) in problems.iter().chain(notes).enumerate() {
        texts.push(describe(
            problem,
            quotes.get(&index).map_or("", String::as_str),
            now,
        ));
    }
    session.ctx.print_lines(texts.join(&String::new()));
}

fn is_run_by_monit() -> bool {
    std::env::var_os("MONIT_SERVICE").is_some()
}

fn critical(kind: &str, summary: &str, detail: &str, remedy: &str) -> Problem {
    Problem {
        kind: Some(kind.to_owned()),
        severity: Some(Severity::Critical.name().to_owned()),
        subject_type: Some("cluster".to_owned()),
        subject: Some(String::new()),
        summary: Some(summary.to_owned()),
        detail: Some(detail.to_owned()).filter(|it| !it.is_empty()),
        remedy: Some(remedy.to_owned()),
        since_ms: 0,
    }
}

/// Fetches the problems and the notes. Unlike other commands, this waits only briefly for a scheduler, because its
/// absence is itself the diagnosis. `url` replaces the cluster's address.
fn fetch(
    session: &mut Session<'_, '_>,
    cluster: &str,
    url: Option<&str>,
) -> Outcome<(Vec<Problem>, Vec<Problem>)> {
    let (uri, settings) = session.address(cluster)?;
    let uri = url.map_or(uri, str::to_owned);
    let mut report = query(session, cluster, &uri, &settings);
    let is_last = |it: &&str| report.last_url.starts_with(it);
    let (last, others): (Vec<_>, Vec<_>) = uri.split(',').partition(is_last);
    let Some(last) = last.first().filter(|_| report.is_one_sided) else {
        return Ok((report.problems, report.notes));
    };
    if local::is_local(last) && is_hung(session, last, &settings) {
        report.problems = vec![daemons::hung(&hide(last))];
    }
    if !others.is_empty() {
        let rest = query(session, cluster, &others.join(","), &settings);
        if rest.has_leader {
            for summary in report.problems.iter_mut().flat_map(|it| &mut it.summary) {
                summary.push_str("; the other schedulers have a leader");
            }
            report.problems.extend(rest.problems);
            report.notes = rest.notes;
        }
    }
    Ok((report.problems, report.notes))
}

/// The result of querying a list of schedulers.
#[derive(Default)]
struct Report {
    problems: Vec<Problem>,
    notes: Vec<Problem>,
    has_leader: bool,
    /// Whether the scheduler at `last_url` ended the search without a leader. It may only be hung or cut off.
    is_one_sided: bool,
    last_url: String,
}

fn query(session: &mut Session<'_, '_>, cluster: &str, uri: &str, settings: &Settings) -> Report {
    let mut scheduler = session.connect_to(uri.to_owned(), settings);
    let time = session.ctx.time();
    let deadline = time.now() + timeouts::DOCTOR_RETRY;
    loop {
        let started = time.now();
        // Inspecting tasks only yields notes. Skip it for monit, which runs this in every cycle and ignores them.
        let args = GetProblems {
            inspect: Some(!is_run_by_monit()),
            ..GetProblems::default()
        };
        let result = get_problems(&mut scheduler, args, timeouts::DOCTOR_RESPONSE);
        let last_url = scheduler.last_url().unwrap_or_default().to_owned();
        let mut report = Report {
            last_url,
            ..Report::default()
        };
        match result {
            Ok(found) => {
                let no_leader = Some(ProblemKind::NoLeader.name());
                report.has_leader = found
                    .problems
                    .iter()
                    .all(|it| it.kind.as_deref() != no_leader);
                report.is_one_sided = !report.has_leader;
                (report.problems, report.notes) = (found.problems, found.notes);
            }
            Err(error) => {
                // After a broken call, name only that scheduler, because the transport has not gone on to the others.
                let is_broken = matches!(error, TransportError::Broken(_));
                let last = uri
                    .split(',')
                    .find(|it| is_broken && report.last_url.starts_with(it));
                report.problems.push(diagnose(last.unwrap_or(uri), &error));
                if error.is_permanent() || error == TransportError::UnknownMethod {
                    return report;
                }
                // A slow failure to connect may also mean a hung scheduler, whose listen backlog is full.
                report.is_one_sided = is_broken
                    || !uri.contains(',') && time.now() >= started + timeouts::DOCTOR_PROBE;
            }
        }
        if report.has_leader || time.now() >= deadline {
            session.set_connection(cluster, scheduler.without_retries(timeouts::DOCTOR_QUOTE));
            return report;
        }
        time.sleep(timeouts::DOCTOR_RETRY_INTERVAL);
    }
}

fn get_problems(
    scheduler: &mut Scheduler,
    args: GetProblems,
    timeout: Duration,
) -> Result<GetProblemsResult, TransportError> {
    let response = scheduler.call_once(&Request::GetProblems(Box::new(args)), timeout)?;
    match response.result {
        Some(ResponseResult::GetProblemsResult(it)) => Ok(it),
        _ if response.response_code == Some(ResponseCode::ErrorTransient) => {
            Err(TransportError::Unavailable(scheduler::details(&response)))
        }
        _ => Err(TransportError::Denied(scheduler::details(&response))),
    }
}

/// Whether a request to a scheduler times out even though it need not wait for a leader.
fn is_hung(session: &mut Session<'_, '_>, uri: &str, settings: &Settings) -> bool {
    let settings = Settings {
        bypass_leader_redirect: true,
        ..settings.clone()
    };
    let mut scheduler = session.connect_to(uri.to_owned(), &settings);
    let time = session.ctx.time();
    let started = time.now();
    // A slow failure counts as a timeout. Compare with half of the limit, because a timer may fire slightly early.
    get_problems(
        &mut scheduler,
        GetProblems::default(),
        timeouts::DOCTOR_PROBE,
    )
    .is_err()
        && time.now() >= started + timeouts::DOCTOR_PROBE / 2
}

fn diagnose(uri: &str, error: &TransportError) -> Problem {
    let (shown, detail) = (hide(uri), error.to_string());
    match error {
        TransportError::NotSent(_) if uri.split(',').all(local::is_local) => {
            let mut down = daemons::down(daemons::SCHEDULER, &format!("{shown}: {detail}"));
            let remedy = down.remedy.get_or_insert_default();
            remedy.push_str(" If it runs on another port, correct its address in clusters.json.");
            if !local::is_installed() {
                remedy.push_str(" If it is not installed, install the package aurora.");
            }
            down
        }
        TransportError::Unavailable(_) => critical(
            ProblemKind::NoLeader.name(),
            &format!("the scheduler at {shown} has no leader or is not ready"),
            &detail,
            "'aurora host list' shows which members are reachable. Check 'systemctl status aurora-scheduler' on \
             the schedulers.",
        ),
        TransportError::UnknownMethod => Problem {
            severity: Some(Severity::Warning.name().to_owned()),
            ..critical(
                ProblemKind::VersionSkew.name(),
                "the leader is too old to report problems",
                "",
                "Upgrade the schedulers.",
            )
        },
        TransportError::Denied(_) => critical(
            UNREACHABLE,
            &format!("the scheduler at {shown} rejected the request"),
            &detail,
            "Run the command on a scheduler's host, or add credentials to ~/.netrc.",
        ),
        _ => critical(
            UNREACHABLE,
            &format!("no scheduler responds at {shown}"),
            &detail,
            "Run 'aurora doctor' on the scheduler's host. If that is healthy, check the network and scheduler_uri \
             in clusters.json.",
        ),
    }
}

/// Formats the severity and summary of a problem.
pub(super) fn headline(problem: &Problem) -> String {
    let severity = problem
        .severity
        .as_deref()
        .unwrap_or_default()
        .to_uppercase();
    format!(
        "{severity}: {}",
        problem.summary.as_deref().unwrap_or_default()
    )
}

fn describe(problem: &Problem, quote: &str, now: Timestamp) -> Vec<String> {
    let age = format::duration(now.since(Timestamp(problem.since_ms)));
    let age = if problem.since_ms > 0 {
        format!(", for {age}")
    } else {
        String::new()
    };
    let kind = problem.kind.as_deref().unwrap_or_default();
    let remedy = problem.remedy.as_deref().unwrap_or_default();
    let mut lines = vec![format!("{} [{kind}{age}]", headline(problem))];
    lines.extend(problem.detail.iter().map(|it| format!("  Cause: {it}")));
    lines.extend(quote.trim_start().lines().map(|it| format!("  {it}")));
    lines.push(format!("  Remedy: {remedy}"));
    lines
}

fn to_json(problem: &Problem) -> Value {
    let since = time(problem.since_ms / 1_000 * 1_000, &TimeZone::UTC).timestamp();
    json!({
        "kind": problem.kind,
        "severity": problem.severity,
        "subject_type": problem.subject_type,
        "subject": problem.subject,
        "summary": problem.summary,
        "detail": problem.detail,
        "remedy": problem.remedy,
        "since": (problem.since_ms > 0).then(|| since.to_string()),
    })
}
