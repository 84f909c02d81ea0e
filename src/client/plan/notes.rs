//! Prints the scheduler's notes and problems as warnings of the command that they concern.

use super::step::Step;
use crate::convert;
use crate::exit::{Exit, Outcome};
use crate::key::ClusterJob;
use crate::session::Session;
use aurora_model::{ProblemKind, Severity};
use aurora_protocol::inspection::{
    CONFLICT_NOTE, DATABASE_NOTE, FILES_NOTE, INCOMPLETE_NOTE, PORTS_NOTE,
};
use aurora_protocol::routes::OUTDATED_ROUTES_NOTE;
use aurora_thrift::api::{GetProblemsResult, Problem};
use aurora_thrift::service::{GetProblems, Request};
use std::collections::BTreeSet;

/// Warns if stopping these instances of a job would leave a database or other files behind. An empty list means all.
pub(crate) fn warn_about_files(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    instances: Vec<i32>,
) -> Outcome<()> {
    fetch_inspected_problems(
        session,
        key,
        instances,
        &[DATABASE_NOTE, FILES_NOTE, INCOMPLETE_NOTE],
    )
}

/// Warns if a service that has just started has an open port, a database that it would lose, or files that conflict
/// with its release. Other files are not reported, because users have not written any yet.
pub(crate) fn warn_about_new_service(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
) -> Outcome<()> {
    fetch_inspected_problems(
        session,
        key,
        Vec::new(),
        &[CONFLICT_NOTE, DATABASE_NOTE, PORTS_NOTE],
    )
}

/// Names the files of a kept working directory that do not have the version of the release that was just applied.
pub(crate) fn warn_about_conflicts(session: &mut Session<'_, '_>, key: &ClusterJob) {
    // Ignore errors: the command has succeeded, and `aurora doctor` shows the same note.
    drop(fetch_inspected_problems(
        session,
        key,
        Vec::new(),
        &[CONFLICT_NOTE],
    ));
}

fn fetch_inspected_problems(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    instances: Vec<i32>,
    kinds: &[&str],
) -> Outcome<()> {
    let args = GetProblems {
        inspect: Some(true),
        job: Some(convert::job_key(&key.job)),
        instances,
    };
    match warn(session, key, kinds, args) {
        // A scheduler that lacks or rejects this call may still accept the command.
        Err(error) if matches!(error.exit, Exit::Api | Exit::Auth | Exit::Unknown) => Ok(()),
        result => result,
    }
}

pub(super) fn warn(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    kinds: &[&str],
    args: GetProblems,
) -> Outcome<()> {
    let request = Request::GetProblems(Box::new(args));
    let found: GetProblemsResult = session.query(&key.cluster, &request)?.unwrap_or_default();
    for note in found.notes {
        let is_wanted = note.kind.as_deref().is_some_and(|it| kinds.contains(&it));
        if is_wanted && note.subject == Some(key.job.to_string()) {
            print_problem(session, note);
        }
    }
    Ok(())
}

/// Warns if these steps would not reach part of a cluster: a second copy of the cluster, or a host without an agent.
pub(crate) fn warn_about_clusters(session: &mut Session<'_, '_>, steps: &[Step]) {
    let changes = Vec::from_iter(steps.iter().filter(|it| it.action.is_change()));
    let mut ports = changes.iter().flat_map(|it| &it.runtime.expose);
    let has_public_port = ports.any(|it| it.is_public);
    let mut clusters = BTreeSet::new();
    for Step { key, .. } in changes {
        if !clusters.insert(&key.cluster) {
            continue;
        }
        // Name a job, so that the hosts need not measure all their tasks.
        let request = Request::GetProblems(Box::new(GetProblems {
            job: Some(convert::job_key(&key.job)),
            ..GetProblems::default()
        }));
        // A warning must not fail the deploy.
        let found = session.query(&key.cluster, &request).ok().flatten();
        let found: GetProblemsResult = found.unwrap_or_default();
        for problem in found.problems.into_iter().chain(found.notes) {
            let kind = problem.kind.as_deref().unwrap_or_default();
            let is_critical = problem.severity.as_deref() == Some(Severity::Critical.name());
            let runs_twice = kind == ProblemKind::FormerScheduler.name() && is_critical;
            if runs_twice || kind == OUTDATED_ROUTES_NOTE && has_public_port {
                print_problem(session, problem);
            }
        }
    }
}

fn print_problem(session: &mut Session<'_, '_>, problem: Problem) {
    let summary = problem.summary.unwrap_or_default();
    let cause = problem
        .detail
        .map(|it| format!(": {it}"))
        .unwrap_or_default();
    let remedy = problem.remedy.unwrap_or_default();
    let is_conflict = problem.kind.as_deref() == Some(CONFLICT_NOTE);
    let label = if is_conflict { "Attention" } else { "Warning" };
    session
        .ctx
        .print_error(&format!("{label}: {summary}{cause}. {remedy}"));
}
