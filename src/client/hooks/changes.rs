//! Applies the changes that `pre_` hooks make to a job before it is submitted.

use crate::exit::{CommandError, Outcome};
use crate::files;
use crate::jobfile::{EvaluatedJob, LoadedJob};
use crate::session::Session;
use aurora_thrift::api::{JobUpdateRequest, JobUpdateSettings, Metadata};
use aurora_thrift::service::Request;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;

/// Changes made by hooks.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct HookChanges {
    /// The job after `update_job()` or `bind()`.
    job: Option<EvaluatedJob>,
    /// The pairs from `add_metadata()`.
    metadata: Vec<(String, String)>,
    /// The `metadata` argument of `start_job_update`.
    update_metadata: BTreeMap<String, String>,
}

impl HookChanges {
    /// Applies the changes to a request that submits `original`, a job from `file`. Other requests are left unchanged.
    ///
    /// # Errors
    ///
    /// Fails if the changed job is invalid or has a different key.
    pub(crate) fn apply(
        self,
        session: &mut Session<'_, '_>,
        (original, file): (&LoadedJob, &Path),
        request: &mut Request,
    ) -> Outcome<()> {
        let reload = |job| reload(session, job, original, file);
        let task = match request {
            Request::CreateJob(create) => {
                if let Some(job) = self.job.map(reload).transpose()? {
                    create.description = Some(job.config);
                }
                &mut create.description.get_or_insert_default().task_config
            }
            Request::StartJobUpdate(start) => {
                let update = start.request.get_or_insert_default();
                if let Some(job) = self.job.map(reload).transpose()? {
                    replace_job(update, job, original)?;
                }
                add_metadata(&mut update.metadata, self.update_metadata);
                &mut update.task_config
            }
            _ => return Ok(()),
        };
        add_metadata(&mut task.get_or_insert_default().metadata, self.metadata);
        Ok(())
    }
}

fn invalid(reason: &str) -> CommandError {
    let message = format!("The job is invalid after being modified by a hook: {reason}");
    CommandError::configuration(message)
}

/// Validates and completes a changed job in the same way as a job loaded from the file.
fn reload(
    session: &mut Session<'_, '_>,
    changed: EvaluatedJob,
    original: &LoadedJob,
    file: &Path,
) -> Outcome<LoadedJob> {
    let file = changed.into_file(&file.to_string_lossy());
    let mut file = file.map_err(|error| invalid(&error.to_string()))?;
    if file.keys().first() != Some(&original.key) {
        return Err(invalid(&format!("its key must remain {}", original.key)));
    }
    let owner = original
        .config
        .owner
        .as_ref()
        .and_then(|it| it.user.as_deref());
    let loaded = session.load_from(&mut file, None, owner.unwrap_or_default());
    let job = loaded
        .map_err(|error| invalid(&error.message))?
        .jobs
        .remove(0);
    let job = session.with_tiers(&original.key.cluster, job)?;
    files::upload(session, &job)?;
    Ok(job)
}

fn replace_job(update: &mut JobUpdateRequest, job: LoadedJob, original: &LoadedJob) -> Outcome<()> {
    if job.update != original.update {
        let previous = update.settings.take().unwrap_or_default();
        update.settings = Some(JobUpdateSettings {
            update_only_these_instances: previous.update_only_these_instances,
            ..job.update.map_err(|reason| invalid(&reason.to_string()))?
        });
    }
    if job.config.instance_count != original.config.instance_count {
        update.instance_count = job.config.instance_count;
    }
    update.task_config = job.config.task_config;
    Ok(())
}

/// Keeps the set sorted, as the metadata of a job file is.
fn add_metadata(set: &mut Vec<Metadata>, pairs: impl IntoIterator<Item = (String, String)>) {
    set.extend(pairs.into_iter().map(|(key, value)| Metadata {
        key: Some(key),
        value: Some(value),
    }));
    set.sort_by(|a, b| (&a.key, &a.value).cmp(&(&b.key, &b.value)));
    set.dedup();
}
