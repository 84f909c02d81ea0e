//! What changes for a deployed job's program when the job gets the defaults of aurora's kind.

use super::current::{current_job, current_settings, current_version};
use super::step::Step;
use super::uploads::digests;
use crate::exit::{CommandError, Outcome};
use crate::files;
use crate::jobfile::{LoadedJob, has_image};
use crate::key::ClusterJob;
use crate::session::Session;
use crate::task::job_runtime;
use aurora_model::{DataDirectory, RuntimeConfig, workdir};
use aurora_thrift::api::JobConfiguration;
use aurora_thrift::convert::task_config;

/// Fails if a default would take something from the deployed job that its program may need, and the file has not
/// chosen. The program would start without it, so no check of the update could notice the loss.
pub(crate) fn check(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    job: &LoadedJob,
) -> Outcome<()> {
    let (new, omitted) = (job_runtime(&job.config), &job.source.omitted);
    let isolates = omitted.isolate && new.is_isolated();
    // Data with a path is in both places. Nothing shows how the program reaches any other.
    let moved = new
        .data
        .iter()
        .filter(|_| omitted.clean_workdir && moves_home(&new));
    let mut pathless = moved.filter(|it| it.given_path().is_none()).peekable();
    if !isolates && pathless.peek().is_none() && job.archives.is_empty() {
        return Ok(());
    }
    let versions = super::current::versions(session, key)?.unwrap_or_default();
    let Some(current) = current_version(&versions) else {
        return Ok(());
    };
    let old = job_runtime(current);
    let mut choices = Vec::new();
    if isolates && sees_host(current) {
        choices.push(
            "It is not isolated. With isolation, it no longer sees its files in /var/tmp, its home or /srv, and what \
             it writes to /var/tmp is deleted with each task. Add isolate=True, with paths=[...] for the directories \
             that it needs, or isolate=False."
                .to_owned(),
        );
    }
    // A clean working directory shows that Git's rules were applied, unless the file has asked for it.
    let is_clean = old.has_clean_workdir && omitted.clean_workdir;
    if !is_clean && digests(Some(current)) != digests(Some(&job.config)) {
        let found = match files::newly_ignored_by_git(session, job, &old) {
            Ok(names) => names.map(|it| format!("It has files that Git ignores: {it}")),
            Err(error) => error
                .message
                .lines()
                .next()
                .map(|it| format!("It may have files that Git ignores. {it}")),
        };
        let remedy = "Name those that it needs, as in files=['.', 'dist'], and leave out the others with \
                      Files('.', gitignore=True).";
        choices.extend(found.map(|it| format!("{it}. {remedy}")));
    }
    // A removed job keeps only its versions and its data.
    let is_recorded = versions.application.is_some() || versions.is_stopped;
    if !choices.is_empty() && !is_recorded && current_job(session, key)?.is_none() {
        choices.clear();
    }
    if !old.has_clean_workdir
        && let Some(DataDirectory { name, .. }) =
            pathless.find(|new| old.data.iter().any(|it| it.name == new.name))
    {
        choices.push(format!(
            "HOME is no longer its working directory, so a link to data '{name}' in one is missing in the other. If \
             the job creates such a link, let Data('{name}', 'PATH') create it instead. Otherwise add \
             clean_workdir=True. Or keep the old layout with clean_workdir=False."
        ));
    }
    if choices.is_empty() {
        return Ok(());
    }
    Err(CommandError::failure(format!(
        "The defaults would change the deployed job {key} in a way that its file must choose:\n  - {}",
        choices.join("\n  - ")
    )))
}

/// The command of an image keeps the image's HOME, unless it has a build.
fn moves_home(runtime: &RuntimeConfig) -> bool {
    runtime.has_clean_workdir && (runtime.image_process.is_none() || runtime.has_build_steps())
}

fn sees_host(job: &JobConfiguration) -> bool {
    let task = job.task_config.as_ref().and_then(|it| task_config(it).ok());
    !job_runtime(job).is_isolated() && !task.is_some_and(|it| it.container.has_image())
}

/// Returns the plan's notes on the change from `old` to the step's job.
pub(super) fn notes(old: &RuntimeConfig, step: &Step) -> Vec<String> {
    let (new, job) = (&step.completed, &step.job.job);
    // Only a job of aurora's kind sets `clean_workdir`. One that already has it changes only by the user's edits.
    if job["clean_workdir"].is_null() || old.has_clean_workdir {
        return Vec::new();
    }
    let mut notes = port_notes(old, new);
    if new.has_clean_workdir {
        notes.extend(layout_notes(old, new, has_image(job)));
    }
    let mut add = |is_changed: bool, text: &str| notes.extend(is_changed.then(|| text.to_owned()));
    let mut files = job["files"].as_array().into_iter().flatten();
    add(
        new.has_clean_workdir && files.any(|it| it["gitignore"] == true),
        "uploads leave out the job file and what Git ignores; --list-files shows the difference",
    );
    add(
        old.build.is_some() && new.has_build_steps(),
        "the build runs once for all hosts, among the uploaded files. build_once=False runs it on each host",
    );
    add(
        old.has_private_network() && old.blocked.is_empty() && !new.blocked.is_empty(),
        "the job can no longer connect to its host or to cloud metadata, unless network_allow lists them",
    );
    let settings = step.versions.as_ref().and_then(current_settings);
    add(
        job["update_config"]["switch"] == true
            && settings.is_some_and(|it| it.switch != Some(true)),
        "old and new tasks run side by side during the watch, and failed requests roll a release back. \
         UpdateConfig(overlap=False) stops the old tasks first",
    );
    notes
}

fn port_notes(old: &RuntimeConfig, new: &RuntimeConfig) -> Vec<String> {
    let mut notes = Vec::new();
    for after in &new.expose {
        let Some(before) = old.expose.iter().find(|it| it.name == after.name) else {
            continue;
        };
        let (name, port) = (&after.name, after.port);
        if after.is_http && !before.speaks_http() {
            notes.push(format!(
                "port {port} must now speak HTTP. For another protocol, write Expose('{name}', {port}, http=False)"
            ));
        } else if before.target.is_none() && after.target == Some(port) {
            notes.push(format!(
                "the task now listens on port {port} itself. To keep an assigned port, pass it \
                 {{{{thermos.ports[{name}]}}}}"
            ));
        }
    }
    notes
}

fn layout_notes(old: &RuntimeConfig, new: &RuntimeConfig, has_image: bool) -> Vec<String> {
    let mut notes = Vec::new();
    if !moves_home(new) {
        notes.push(
            "the logs leave the sandbox directory; clean_workdir=False keeps them there".to_owned(),
        );
    } else {
        notes.push(
            "the logs and HOME leave the working directory, so ~ no longer has uploads or secret files. Data stays \
             at its paths in both. clean_workdir=False keeps the old layout"
                .to_owned(),
        );
    }
    if !has_image && (new.is_isolated() || new.has_build_steps()) {
        let path = format!("{}/{}", workdir::HOST_MOUNT, workdir::name(false));
        notes.push(format!("the working directory is now always {path}"));
    }
    let may_be_layered = (has_image || new.is_isolated()) && new.build.is_none();
    if may_be_layered && !new.files.is_empty() && !old.has_build_steps() {
        notes.push(
            "tasks share their uploads as in an image, so renaming an uploaded directory fails"
                .to_owned(),
        );
    }
    notes
}
