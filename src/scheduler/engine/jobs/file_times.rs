//! Chooses the modification time of uploaded files.
//!
//! Web servers derive `Last-Modified` and `ETag` from it, so it is equal on all instances, and increases whenever the
//! content changes, even back to an earlier one.

use crate::step::Step;
use aurora_model::{Bundle, RuntimeConfig, ScheduleStatus, TaskConfig};
use aurora_policy::update::is_same_config;
use std::path::Path;
use std::sync::Arc;

/// Sets the times of a configuration that is about to be deployed, replacing any that it has.
pub(crate) fn assign(step: &Step<'_>, config: &mut Arc<TaskConfig>) {
    // A temporary task has the times of its job.
    if config.runtime.files.is_empty() || config.runtime.temporary.is_some() {
        return;
    }
    let times = times(step, config);
    for (bundle, secs) in Arc::make_mut(config).runtime.files.iter_mut().zip(times) {
        bundle.modified_secs = secs;
    }
}

fn times(step: &Step<'_>, config: &Arc<TaskConfig>) -> Vec<u64> {
    let files = &config.runtime.files;
    // An update does not replace tasks that already have this configuration, so new tasks must get their file times.
    let tasks = step.tables.active_tasks_of_job(&config.job);
    let staying = tasks.filter(|it| it.config.is_service && it.status != ScheduleStatus::Killing);
    let mut running = Vec::from_iter(staying.map(|it| &it.config));
    running.dedup_by(|a, b| Arc::ptr_eq(a, b));
    if let Some(same) = running.iter().find(|it| is_same_config(it, config)) {
        return same
            .runtime
            .files
            .iter()
            .map(|it| it.modified_secs)
            .collect();
    }
    let record = step.tables.job_record(&config.job);
    let versions = record.iter().flat_map(|it| it.versions());
    let earlier = versions.flat_map(|it| &it.job.task.runtime.files);
    let now = u64::try_from(step.now.wall.as_ms() / 1_000).unwrap_or(0);
    let next = earlier
        .map(|it| it.modified_secs.saturating_add(1))
        .fold(now, u64::max);
    let kept = |new: &Bundle| {
        let current = &record.as_ref()?.current().job.task;
        let mut old_files = current.runtime.files.iter();
        let old = old_files.find(|it| is_same_content(it, new))?;
        // Rendered content also depends on other fields, such as the versions of secrets.
        let is_unchanged = overlapping_uploads(&current.runtime, new)
            == overlapping_uploads(&config.runtime, new)
            && (!new.is_rendered || is_same_config(current, config));
        Some(old.modified_secs).filter(|it| is_unchanged && *it != 0)
    };
    files.iter().map(|it| kept(it).unwrap_or(next)).collect()
}

fn is_same_content(a: &Bundle, b: &Bundle) -> bool {
    a.path == b.path && a.digest == b.digest
}

/// The uploads that determine the content of the files in `bundle`. Removing an upload can uncover a file of another
/// upload.
fn overlapping_uploads<'a>(runtime: &'a RuntimeConfig, bundle: &Bundle) -> Vec<(&'a str, bool)> {
    let contains =
        |a: &Bundle, b: &Bundle| a.path == "." || Path::new(&b.path).starts_with(&a.path);
    let mut layers = Vec::new();
    for parts in Bundle::uploads(&runtime.files) {
        let other = &parts[0];
        if !contains(other, bundle) && !contains(bundle, other) {
            continue;
        }
        // Hosts unpack a shared upload again whenever its timestamp changes. An edit in `dist` must not make them
        // unpack all of `.` again, so only the presence of the other upload counts.
        let identity = if runtime.has_clean_workdir {
            &other.path
        } else {
            &other.digest
        };
        layers.push((identity.as_str(), other.is_rendered));
    }
    layers
}
