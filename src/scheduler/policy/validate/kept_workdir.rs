//! Validates a job that keeps its working directory, with `Data(NAME, '.')`.

use super::{Invalid, reject};
use aurora_model::TaskConfig;

/// Rejects a job with a kept working directory and more than one instance.
///
/// # Errors
///
/// Gives the reason and the remedy.
pub fn check_instances(config: &TaskConfig, instances: u32) -> Result<(), Invalid> {
    let Some(data) = config.runtime.kept_workdir() else {
        return Ok(());
    };
    if instances > 1 || config.runtime.is_per_host {
        return reject(format!(
            "Data('{}', '.') is for one instance, because each would have files of its own. For several instances, \
             remove it, and keep the data in a database server.",
            data.name
        ));
    }
    Ok(())
}

/// Rejects a job that works in the directory of another one, unless it is a cron job.
///
/// # Errors
///
/// Gives the reason and the remedy.
pub fn check_sharer(config: &TaskConfig, is_cron: bool) -> Result<(), Invalid> {
    match config.runtime.kept_workdir() {
        Some(data) if data.of.is_some() && !is_cron => reject(format!(
            "Only a cron job can share Data('{}', '.'), because the code in it changes when its service starts. With \
             a separate migration or worker, give each path that the program writes a Data of its own.",
            data.name
        )),
        Some(_) | None => Ok(()),
    }
}

/// Rejects the settings that rule out a kept working directory.
///
/// # Errors
///
/// Gives the reason and the remedy.
pub fn check(config: &TaskConfig) -> Result<(), Invalid> {
    let runtime = &config.runtime;
    let Some(data) = runtime.kept_workdir() else {
        return Ok(());
    };
    let mut templates = runtime.files.iter().filter(|it| it.is_rendered);
    let has_task_files = templates.clone().next().is_some() || !runtime.secret_files.is_empty();
    let problem = if !runtime.has_clean_workdir {
        "needs clean_workdir=True"
    } else if !config.container.is_plain() {
        "cannot be used with an image or volumes. Give each path that the program writes a Data of its own"
    } else if data.of.is_none() && !config.is_service {
        "is for a service. A cron job can work in the directory of one, with of='SERVICE'"
    } else if runtime.data.iter().filter(|it| it.link.is_some()).count() > 1 {
        "keeps the whole working directory, so no other Data of the job can have a path. Remove one or the other"
    } else if runtime.build.is_some() || !config.fetcher_uris.is_empty() {
        "needs a release that consists of files and build steps. Remove build_once=False and any fetcher URIs"
    } else if templates.any(|it| it.path == ".") {
        "never stores templates, so render=True must name single files or a directory of their own"
    } else if has_task_files && !config.needs_namespaces() {
        "never stores templates or secret files, and needs isolation to provide them. Remove isolate=False"
    } else {
        return Ok(());
    };
    reject(format!("Data('{}', '.') {problem}.", data.name))
}
