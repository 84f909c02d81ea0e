//! Quotes the output of failing processes.
//!
//! The client reads it as a failed deploy does: with the user's permissions, and with secrets masked. It is never part
//! of a problem, which is stored and sent to receivers.

use crate::key::ClusterJob;
use crate::names;
use crate::session::Session;
use crate::task::id_of;
use crate::timeouts;
use crate::wait::rollout::failure::output;
use aurora_model::ProblemKind;
use aurora_thrift::api::{JobProblemKind, Problem};
use std::collections::BTreeMap;

/// More would bury the other problems.
const QUOTES_MAX: usize = 5;

/// The problems that a task's output may explain, each with the causes that name that task.
const EXPLAINED: [(ProblemKind, &[JobProblemKind]); 6] = [
    (ProblemKind::CrashLoop, &[JobProblemKind::CrashLoop]),
    (
        ProblemKind::InstancesMissing,
        &[JobProblemKind::CrashLoop, JobProblemKind::Unready],
    ),
    (ProblemKind::CronFailed, &[JobProblemKind::RunFailed]),
    (ProblemKind::RunFailed, &[JobProblemKind::RunFailed]),
    (ProblemKind::DataBackup, &[JobProblemKind::RunFailed]),
    (ProblemKind::Rollback, &[JobProblemKind::UpdateFailed]),
];

/// Returns the quotes by the index of their problem.
pub(super) fn fetch(
    session: &mut Session<'_, '_>,
    cluster: &str,
    problems: &[Problem],
) -> BTreeMap<usize, String> {
    let time = session.ctx.time();
    let deadline = time.now() + timeouts::DOCTOR_QUOTE;
    let in_time = problems
        .iter()
        .enumerate()
        .take_while(|_| time.now() < deadline);
    let quotes = in_time.filter_map(|(index, it)| Some((index, quote(session, cluster, it)?)));
    quotes.take(QUOTES_MAX).collect()
}

fn quote(session: &mut Session<'_, '_>, cluster: &str, problem: &Problem) -> Option<String> {
    let name = problem.kind.as_deref()?;
    let (_, kinds) = EXPLAINED.iter().find(|(kind, _)| kind.name() == name)?;
    let key: ClusterJob = format!("{cluster}/{}", problem.subject.as_ref()?)
        .parse()
        .ok()?;
    let mut causes = names::status(session, &key).ok()?.problems.into_iter();
    let cause =
        causes.find(|it| it.task_id.is_some() && it.kind.is_some_and(|it| kinds.contains(&it)))?;
    let tasks = session.all_tasks(&key).ok()?;
    let task = tasks
        .iter()
        .find(|it| Some(id_of(it)) == cause.task_id.as_deref())?;
    let last = task.task_events.last()?;
    // If both texts are missing, the read policy has hidden them, and would deny a request for the output too.
    if problem.detail.is_none() && last.message.is_none() {
        return None;
    }
    let process = cause.process.as_deref().or(last.failed_process.as_deref());
    Some(output(session, &key, task, process)).filter(|it| !it.is_empty())
}
