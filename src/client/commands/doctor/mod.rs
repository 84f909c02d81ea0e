//! `aurora doctor`: reports the problems known to the leader, and those that only a client can detect.

mod configuration;
mod daemons;

use super::host::cluster;
use crate::args::Doctor;
use crate::exit::{CommandError, Exit, Outcome};
use crate::render::history::time;
use crate::session::Session;
use crate::transport::local;
use crate::transport::scheduler;
use crate::transport::scheduler::TransportError;
use aurora_base::clock::Timestamp;
use aurora_base::format;
use aurora_base::secret::hide;
use aurora_model::{ProblemKind, Severity};
use aurora_thrift::api::{Problem, ResponseCode, ResponseResult};
use aurora_thrift::service::{NoArguments, Request};
use jiff::tz::TimeZone;
use serde_json::{Value, json};
use std::time::Duration;

/// The exit status for a critical problem, and for every failure of the command itself.
pub(crate) const CRITICAL: Exit = Exit::Child(2);
pub(crate) const WARNING: Exit = Exit::Child(1);

/// Must exceed the time that a follower waits for a leader.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// Covers an election, and a restart by systemd.
const RETRY_PERIOD: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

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
    if problems
        .iter()
        .any(|it| it.subject.as_deref() == Some(daemons::SCHEDULER))
    {
        found.retain(|it| it.kind.as_deref() != Some(DAEMON_DOWN));
    }
    problems.extend(found);
    problems.extend(configs.iter().flat_map(configuration::problems));
    notes.extend(configs.iter().flat_map(configuration::notes));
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
    let (cluster, ctx) = (cluster.ok(), &mut *session.ctx);
    if ctx.json {
        let problems = Value::from_iter(problems.iter().map(to_json));
        let notes = Value::from_iter(notes.iter().map(to_json));
        let report =
            json!({"cluster": cluster, "status": status, "problems": problems, "notes": notes});
        ctx.print_json(&format!("{report:#}"));
    } else {
        let (now, cluster) = (ctx.time().wall(), cluster.unwrap_or_default());
        let ok = problems
            .is_empty()
            .then(|| vec![format!("OK: cluster {cluster} has no problems.")]);
        let texts = problems.iter().chain(&notes).map(|it| describe(it, now));
        ctx.print_lines(Vec::from_iter(ok.into_iter().chain(texts)).join(&String::new()));
    }
    Ok(exit)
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
) -> Result<(Vec<Problem>, Vec<Problem>), CommandError> {
    let (uri, settings) = session.address(cluster)?;
    let uri = url.map_or(uri, str::to_owned);
    let (mut scheduler, ctx) = (session.connect_to(uri.clone(), &settings), &session.ctx);
    let (time, request) = (ctx.time(), Request::GetProblems(Box::new(NoArguments)));
    let deadline = time.now() + RETRY_PERIOD;
    let mut notes = Vec::new();
    loop {
        let (problems, is_final) = match scheduler.call_once(&request, RESPONSE_TIMEOUT) {
            Ok(response) => match response.result {
                Some(ResponseResult::GetProblemsResult(it)) => {
                    let no_leader = Some(ProblemKind::NoLeader.name());
                    let has_leader = it.problems.iter().all(|it| it.kind.as_deref() != no_leader);
                    notes = it.notes;
                    (it.problems, has_leader)
                }
                _ if response.response_code == Some(ResponseCode::ErrorTransient) => {
                    let error = TransportError::Unavailable(scheduler::details(&response));
                    (vec![diagnose(&uri, &error)], false)
                }
                _ => {
                    let error = TransportError::Denied(scheduler::details(&response));
                    (vec![diagnose(&uri, &error)], true)
                }
            },
            Err(error) => {
                let is_final = error.is_permanent() || error == TransportError::UnknownMethod;
                (vec![diagnose(&uri, &error)], is_final)
            }
        };
        if is_final || time.now() >= deadline {
            return Ok((problems, notes));
        }
        time.sleep(RETRY_INTERVAL);
    }
}

fn diagnose(uri: &str, error: &TransportError) -> Problem {
    let (shown, detail) = (hide(uri), error.to_string());
    match error {
        TransportError::NotSent(_) if uri.split(',').all(local::is_local) => {
            let mut down = daemons::down(daemons::SCHEDULER, &format!("{shown}: {detail}"));
            let remedy = down.remedy.get_or_insert_default();
            remedy.push_str(" If it runs on another port, correct its address in clusters.json.");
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
                "Upgrade the schedulers to 0.5.0 or later.",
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

fn describe(problem: &Problem, now: Timestamp) -> Vec<String> {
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
