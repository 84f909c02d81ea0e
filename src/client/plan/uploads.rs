//! The part of a plan that concerns uploaded files.

use super::current::current_version;
use super::step::Step;
use crate::exit::{CommandError, Outcome};
use crate::files;
use crate::session::Session;
use crate::task::job_runtime;
use aurora_thrift::api::JobConfiguration;
use serde_json::{Value, json};

/// Adds the warnings that no earlier job has, or rejects the uploads.
pub(crate) fn check(session: &mut Session<'_, '_>, mut step: Step) -> Outcome<Step> {
    session.archives.is_planned = true;
    // Also for an unchanged job, which may already have such an upload.
    files::check_selection(&step.job)?;
    if step.action.is_change() {
        step.warnings.extend(files::review(session, &step.job)?);
        step.warnings.extend(newly_ignored_warning(session, &step));
    }
    Ok(step)
}

/// Warns about files that leave the upload, where the user may not expect the job to lose them.
fn newly_ignored_warning(session: &mut Session<'_, '_>, step: &Step) -> Option<String> {
    let current = step.versions.as_ref().and_then(current_version)?;
    // A version without a clean working directory may have been uploaded with the files that Git ignores.
    let remedy = if !job_runtime(current).has_clean_workdir {
        "If the job needs one that Git ignores, name it or its directory, as in files=['.', 'dist']."
    } else if step.runtime.kept_workdir()?.of.is_none() {
        "The deploy deletes them from the working directory, unless the program has changed them. To keep them, first \
         read kept-directory.md in the manual."
    } else {
        return None;
    };
    let names = files::newly_ignored(session, &step.job, &digests(Some(current)))?;
    Some(format!(
        "these deployed files are no longer uploaded: {names}. {remedy}"
    ))
}

/// Prints the files that differ from each job's current version. Jobs with the same change share one list.
pub(crate) fn list(session: &mut Session<'_, '_>, steps: &[Step]) -> Outcome<()> {
    let mut groups: Vec<(_, Vec<&Step>)> = Vec::new();
    for step in steps.iter().filter(|it| it.action.is_change()) {
        let current = step.versions.as_ref().and_then(current_version);
        let executor = current.and_then(|it| it.task_config.as_ref()?.executor_config.as_ref());
        if executor.is_some_and(|it| it.data.is_none()) {
            let message = format!(
                "--list-files needs the permission to read the configuration of {}",
                step.key
            );
            return Err(CommandError::api(message));
        }
        let change = [current, Some(&step.job.config)].map(digests);
        match groups.iter_mut().find(|it| it.0 == change) {
            Some((_, steps)) => steps.push(step),
            None => groups.push((change, vec![step])),
        }
    }
    let mut report = Vec::new();
    for ([old, _], steps) in groups.iter().filter(|([old, new], _)| old != new) {
        let jobs = Vec::from_iter(steps.iter().map(|it| it.key.to_string()));
        let mut lines = vec![format!("Files of {}:", jobs.join(", "))];
        let mut group = json!({"jobs": jobs});
        for (kind, paths) in files::changes(session, &steps[0].job, old)? {
            lines.extend(paths.iter().map(|it| format!("  {kind:7}  {it}")));
            group[kind] = paths.into();
        }
        if lines.len() == 1 {
            lines.push(
                "  no file differs, only directories or the division into uploads".to_owned(),
            );
        }
        session.ctx.print_lines(lines);
        report.push(group);
    }
    if report.is_empty() {
        session.ctx.print("No files have changed.");
    }
    session.ctx.report("files", Value::from(report));
    Ok(())
}

pub(super) fn digests(job: Option<&JobConfiguration>) -> Vec<String> {
    let runtime = job.map(job_runtime).unwrap_or_default();
    runtime.bundles().map(|it| it.digest.clone()).collect()
}

/// Warns about jobs that would share their build steps, but for their isolation or a `--rebuild` of only some.
pub(crate) fn warn_about_split_builds(steps: &mut [Step]) {
    for at in 0..steps.len() {
        let own = &steps[at].runtime;
        let shares_build =
            |it: &&Step| own.has_build_steps() && it.runtime.build_steps == own.build_steps;
        let Some(first) = steps[..at].iter().find(shares_build) else {
            continue;
        };
        if first.completed.rebuild_id != steps[at].completed.rebuild_id {
            let warning = format!(
                "it does not share the build of {}, because they differ in their last --rebuild. Deploy both with \
                 --rebuild to give them one result.",
                first.key.job.name()
            );
            steps[at].warnings.push(warning);
        } else if first.runtime.isolation != own.isolation {
            let hint = format!(
                "it has a build of its own, because `isolate` or `paths` differ from those of {}",
                first.key.job.name()
            );
            steps[at].hints.push(hint);
        }
    }
}
