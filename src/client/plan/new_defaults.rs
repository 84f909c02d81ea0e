//! Describes what changes for a job's program when the job gets the defaults of a newer edition.

use crate::jobfile::has_image;
use aurora_model::{RuntimeConfig, workdir};
use serde_json::Value;

/// Returns the plan's notes on the change from `old` to `new`. `job` is the job file's form of `new`.
pub(super) fn notes(old: &RuntimeConfig, new: &RuntimeConfig, job: &Value) -> Vec<String> {
    let mut notes = Vec::new();
    if new.has_clean_workdir && !old.has_clean_workdir {
        notes.extend(layout_notes(old, new, has_image(job)));
        let mut files = job["files"].as_array().into_iter().flatten();
        if job["clean_upload"] == true && files.any(|it| it["gitignore"] == true) {
            let note = "uploads leave out the job file and what Git ignores; --list-files shows the difference";
            notes.push(note.to_owned());
        }
    }
    // Older editions do not set `clean_workdir`, and change a port only if the user has edited the port.
    if !job["clean_workdir"].is_null() && !old.has_clean_workdir {
        notes.extend(port_note(old, new));
    }
    notes
}

fn port_note(old: &RuntimeConfig, new: &RuntimeConfig) -> Option<String> {
    let [before, after] = [old, new].map(|it| it.expose.iter().find(|port| port.name == "http"));
    let (before, after) = before.zip(after)?;
    let port = after.port;
    if after.is_http && !before.speaks_http() {
        return Some(format!(
            "port {port} must now speak HTTP. For another protocol, add http=False to its Expose"
        ));
    }
    let is_now_fixed = before.target.is_none() && after.target == Some(port);
    is_now_fixed.then(|| format!("the task now listens on port {port} itself. To keep an assigned port, add http=False to its Expose"))
}

fn layout_notes(old: &RuntimeConfig, new: &RuntimeConfig, has_image: bool) -> Vec<String> {
    let mut notes = Vec::new();
    // The command of an image keeps the image's HOME, unless it has a build.
    if new.image_process.is_some() && !new.has_build_steps() {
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
