//! Files that other users can read because a task runs as root.

use super::Job;

/// The agent cannot close the parent directory of root's data.
pub(super) fn root_data(job: &Job<'_>) -> Option<String> {
    let role = job.task.job.as_ref()?.role.as_deref()?;
    if role != "root" || job.runtime.data.is_empty() || job.runs_as_built() {
        return None;
    }
    let message = "only their own modes protect the data directories of root from other users, and unpacking an \
                   archive there can open them. Use another role if you can.";
    Some(message.to_owned())
}

pub(super) fn readable_secret_files(job: &Job<'_>) -> Option<String> {
    let process = job.runtime.image_process.as_ref()?;
    // Without a `user`, the image chooses it.
    let user = process
        .user
        .as_deref()
        .unwrap_or_default()
        .split(':')
        .next()?;
    if !["", "0", "root"].contains(&user) || job.runtime.secret_files.is_empty() {
        return None;
    }
    let message = "if the image starts as root, all its users can read the secret files. If a program rejects that, \
                   as ssh does, run chmod 600 on the file first";
    Some(message.to_owned())
}
