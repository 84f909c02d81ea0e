//! Reports the state in which the scheduler finds a service after its deploy.

use super::failure::output;
use crate::exit::{CommandError, Outcome};
use crate::key::ClusterJob;
use crate::names;
use crate::session::Session;
use crate::task::{id_of, label};
use aurora_base::terminal::escape_line;
use aurora_model::JobCondition;
use aurora_thrift::api::JobProblemKind;

/// Warns about the failures of a service whose tasks are running. Returns its state if it is failing.
///
/// This is not an error, because the cause may just have been fixed, and a daemon may be meant to exit and run again.
///
/// # Errors
///
/// Fails if the tasks cannot be fetched.
pub(crate) fn check(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<Option<String>> {
    use JobProblemKind as K;
    let Ok(status) = names::status(session, key) else {
        return Ok(None);
    };
    for problem in &status.problems {
        let hint = match problem.kind {
            Some(K::Restarted) => "; it may be in a crash loop",
            Some(K::CrashLoop | K::Unreachable) => "",
            Some(K::Unready | K::Pending) if status.is_failing => "",
            _ => continue,
        };
        let message = escape_line(problem.message.as_deref().unwrap_or_default());
        let mut text = format!("{message}{hint}");
        if let Some(id) = &problem.task_id {
            let tasks = session.all_tasks(key)?;
            if let Some(task) = tasks.iter().find(|it| id_of(it) == id) {
                let output = output(session, key, task, problem.process.as_deref());
                text = format!("{}: {text}{output}", label(task));
            }
        }
        session
            .ctx
            .warn_block(&format!("{}: {text}", key.job.name()));
    }
    Ok(status.health.filter(|_| status.is_failing))
}

/// Fails unless a service is healthy. Not failing is too little: it may have been stopped, and a process that crashes
/// on every start takes several runs to count as a crash loop.
pub(crate) fn require_healthy(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<()> {
    let status = names::status(session, key)?;
    if status.health.as_deref() == Some(JobCondition::Healthy.name()) {
        return Ok(());
    }
    Err(CommandError::failure(format!(
        "{key} is in state {}. --prune removes jobs only if all services of the deploy are healthy.",
        status.health.unwrap_or_default()
    )))
}
