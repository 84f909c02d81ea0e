//! Prints the scheduler's notes on a job as warnings of the command that they concern.

use crate::convert;
use crate::exit::{Exit, Outcome};
use crate::key::ClusterJob;
use crate::session::Session;
use aurora_protocol::inspection::{DATABASE_NOTE, FILES_NOTE};
use aurora_thrift::api::GetProblemsResult;
use aurora_thrift::service::{GetProblems, Request};

/// Warns if stopping these instances of a job would leave a database or other files behind. An empty list means all.
pub(crate) fn warn_about_files(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    instances: Vec<i32>,
) -> Outcome<()> {
    inspect(session, key, instances, &[DATABASE_NOTE, FILES_NOTE])
}

/// Warns if a service that has just started has a database that it would lose. Its other files are not from users yet.
pub(crate) fn warn_about_database(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<()> {
    inspect(session, key, Vec::new(), &[DATABASE_NOTE])
}

fn inspect(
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
            let [summary, cause, remedy] =
                [note.summary, note.detail, note.remedy].map(Option::unwrap_or_default);
            session
                .ctx
                .print_error(&format!("Warning: {summary}: {cause}. {remedy}"));
        }
    }
    Ok(())
}
