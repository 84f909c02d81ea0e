//! Records how a job was written, before its short form is expanded.

use super::convert::{items, text};
use super::kind::JobKind;
use crate::jobfile::Source;
use crate::jobfile::source::OmittedFields;
use serde_json::Value;

/// Reads a job before it gets its defaults.
pub(super) fn omitted_fields(job: &Value) -> OmittedFields {
    let uploads = items(&job["files"]).chain([&job["files"]]);
    let stated = uploads.filter(|it| !it["gitignore"].is_null());
    OmittedFields {
        isolate: job["isolate"].is_null(),
        clean_workdir: job["clean_workdir"].is_null(),
        network_allow: job["network_allow"].is_null(),
        gitignore_except: stated.filter_map(|it| text(&it["path"])).collect(),
    }
}

/// Returns the facts that need only the rendered job.
pub(super) fn read(job: &Value, kind: JobKind) -> Source {
    let has_empty_data = job["data"].as_array().is_some_and(Vec::is_empty);
    let destinations = items(&job["files"]).filter_map(|upload| text(&upload["to"]));
    Source {
        warns_about_mistakes: kind == JobKind::Aurora,
        image: text(&job["image"]),
        has_string_command: job["command"].is_string(),
        has_files: !job["files"].is_null() || !job["build"].is_null(),
        has_paths: items(&job["paths"]).next().is_some(),
        has_expose: !job["expose"].is_null(),
        has_timeout: !job["timeout_secs"].is_null(),
        has_tier: !job["tier"].is_null(),
        accepts_data_loss: has_empty_data || !job["disposable"].is_null(),
        upload_destinations: destinations.collect(),
        has_unread_templates: items(&job["files"]).any(|upload| upload["render"] == true),
        backups: super::backup::commands(job),
        ..Source::default()
    }
}
