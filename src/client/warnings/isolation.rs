//! Paths that undo the isolation, and hidden ones that no deploy would reveal.

use super::Job;
use aurora_model::failure_text::MAIL_REMEDY;
use aurora_model::{Isolation, workdir};
use std::collections::BTreeSet;
use std::path::Path;

/// The directories that an isolated task has of its own.
const OWN_PATHS: [&str; 6] = [
    "/aurora-sandbox",
    workdir::HOST_MOUNT,
    "/dev",
    "/proc",
    "/sys",
    "/tmp",
];

/// Returns what the tasks of an isolated job see.
pub(super) fn effective_isolation(job: &Job<'_>) -> Option<Isolation> {
    let mut view = job.runtime.isolation.clone()?;
    view.paths.extend(OWN_PATHS.map(str::to_owned));
    Some(view)
}

pub(super) fn personal_paths(job: &Job<'_>) -> Vec<String> {
    let mut messages = Vec::new();
    for path in job.runtime.host_paths() {
        if Isolation::is_personal(Path::new(path)) {
            messages.push(format!(
                "with the path {path}, a task can act as its user, as through ~/.ssh. List a smaller directory"
            ));
        }
    }
    messages
}

pub(super) fn mail_queue(job: &Job<'_>) -> Option<String> {
    let mut paths = job.runtime.host_paths().iter();
    let queue = paths.find(|path| Isolation::is_mail_queue(Path::new(path)))?;
    let remedy = MAIL_REMEDY.trim_end_matches('.');
    Some(format!(
        "the path {queue} does not let a task send mail. {remedy}"
    ))
}

pub(super) fn hidden_programs(job: &Job<'_>) -> Vec<String> {
    let mut messages = Vec::new();
    let Some(view) = effective_isolation(job) else {
        return messages;
    };
    let mut search_paths = Vec::from_iter(job.runtime.env.get("PATH"));
    search_paths.extend(
        job.runtime
            .builds()
            .filter_map(|build| build.env.get("PATH")),
    );
    let directories = search_paths.iter().flat_map(|list| list.split(':'));
    for directory in BTreeSet::from_iter(directories) {
        if directory.starts_with('/') && !view.shows(Path::new(directory)) {
            messages.push(format!(
                "PATH has {directory}, which an isolated task does not see. Add its installation to `paths`"
            ));
        }
    }
    messages
}
