//! `aurora remove`: removes jobs by name, or the jobs of a file.

use super::deploy::{confirm, is_interactive};
use super::versions::{arguments, remove_job};
use crate::admin::cluster::quoted;
use crate::args::{JobRemove, default_file};
use crate::defaults::KeyDefaults;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::{ClusterJob, KeyError};
use crate::names::{self, JobName};
use crate::plan::application::Application;
use crate::session::{JobSource, Session};
use aurora_thrift::api::GetJobVersionsResult;
use aurora_thrift::service::Request;
use std::collections::BTreeSet;

pub(crate) fn remove(session: &mut Session<'_, '_>, args: &JobRemove) -> Outcome {
    let file = match args.jobs.as_slice() {
        [] => Some(default_file::find(
            "Specify the jobs to remove, or a job file.",
        )?),
        [file] if args.read_json || default_file::is_job_file(file) => Some(file.clone()),
        _ => None,
    };
    // All jobs are resolved first: a mistyped name must not leave the removal half done.
    let keys = match &file {
        Some(path) => {
            let source = JobSource::new(path.as_ref(), &args.bind, args.read_json);
            jobs_of_file(session, &source, args.environment.as_deref())?
        }
        None => named_jobs(session, args)?,
    };
    let listed = Vec::from_iter(keys.iter().map(ToString::to_string)).join(", ");
    // `aurora remove --yes $JOB` with an unset variable must not remove a whole application.
    let is_deliberate = if args.yes {
        !args.jobs.is_empty()
    } else {
        is_interactive(session)
    };
    if let Some(file) = file.filter(|_| !is_deliberate) {
        return Err(CommandError::usage(format!(
            "This would remove {listed}.\nNothing was changed. To confirm without a prompt, pass both --yes and the \
             file: --yes {}",
            quoted(&file)
        )));
    }
    if !args.yes {
        confirm(session, &format!("Remove {listed}?"))?;
    }
    let mut removed = Vec::new();
    for key in &keys {
        remove_job(session, key, None)?;
        removed.push(key.to_string());
        session.ctx.report("removed", removed.clone());
    }
    Ok(Exit::Ok)
}

fn is_selected(environment: Option<&str>, key: &ClusterJob) -> bool {
    environment.is_none_or(|it| it == key.job.environment())
}

fn named_jobs(session: &mut Session<'_, '_>, args: &JobRemove) -> Outcome<Vec<ClusterJob>> {
    let mut keys = BTreeSet::new();
    for text in &args.jobs {
        let name: JobName = text
            .parse()
            .map_err(|it: KeyError| CommandError::usage(it.to_string()))?;
        // A killed job that `aurora status` still lists must match too, or its name could select a healthy job in
        // another environment.
        let key =
            name.resolve_preferring(session, args.environment.as_deref(), names::is_listed)?;
        if !is_selected(args.environment.as_deref(), &key) {
            return Err(CommandError::parameter(format!(
                "{key} does not match --environment. Nothing was changed."
            )));
        }
        names::status(session, &key)?;
        keys.insert(key);
    }
    Ok(Vec::from_iter(keys))
}

/// Returns the deployed jobs of a file in reverse order, so that a database outlives its clients.
pub(super) fn jobs_of_file(
    session: &mut Session<'_, '_>,
    source: &JobSource<'_>,
    environment: Option<&str>,
) -> Outcome<Vec<ClusterJob>> {
    let path = source.file.display();
    let request = session.load_request(source, None);
    let given = KeyDefaults {
        environment,
        ..KeyDefaults::default()
    };
    let file = session.read_file_with(&request, given)?;
    let rejected =
        |reason: String| CommandError::parameter(format!("{reason}\nNothing was changed."));
    let mut keys = names::valid_keys(&file);
    if keys.len() != file.keys().len() {
        return Err(rejected(format!(
            "{path} has a job without a valid key. Pass the --bind options of its deploy."
        )));
    }
    keys.retain(|key| is_selected(environment, key));
    let environments = BTreeSet::from_iter(keys.iter().map(|it| it.job.environment()));
    if environments.len() > 1 {
        let all = Vec::from_iter(environments).join(", ");
        return Err(rejected(format!(
            "{path} has several environments ({all}). Select one with --environment."
        )));
    }
    let application = Application::new(&file, &keys, false)?.name;
    let mut deployed = Vec::new();
    for key in keys.into_iter().rev() {
        if names::find_status(session, &key)?.is_none() {
            continue;
        }
        let request = Request::GetJobVersions(arguments(&key));
        let versions: Option<GetJobVersionsResult> = session.query(&key.cluster, &request)?;
        // Check the application, because an unrelated project may have deployed a job with the same name.
        if let Some(owner) = versions
            .and_then(|it| it.application?.name)
            .filter(|it| *it != application)
        {
            return Err(rejected(format!(
                "{key} belongs to the application '{owner}', but {path} is '{application}'. Name the jobs instead."
            )));
        }
        deployed.push(key);
    }
    if deployed.is_empty() {
        return Err(rejected(format!(
            "No job of {path} is deployed in this environment; \"aurora status\" lists the jobs."
        )));
    }
    Ok(deployed)
}
