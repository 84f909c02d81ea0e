//! Plans a revert as the deploy of a stored version.

use super::current::versions;
use super::step::{Action, Kind, Step};
use crate::convert;
use crate::exit::{CommandError, Outcome};
use crate::jobfile::{LoadedJob, LoadedKey, Source};
use crate::key::ClusterJob;
use crate::session::Session;
use aurora_thrift::api::{PlanRevertResult, RevertJob};
use aurora_thrift::service::Request;

/// Returns the step to version `number`, or to the default one. Without what the scheduler has `planned`, it requests
/// that.
///
/// # Errors
///
/// Fails if the versions cannot be read, or the scheduler would reject the revert.
pub(crate) fn plan(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    number: Option<i32>,
    planned: Option<PlanRevertResult>,
) -> Outcome<Step> {
    let found = versions(session, key)?.unwrap_or_default();
    let job = Some(convert::job_key(&key.job));
    let request = Request::PlanRevert(Box::new(RevertJob {
        job,
        version: number,
    }));
    let planned = match planned {
        Some(planned) => planned,
        None => session.query(&key.cluster, &request)?.unwrap_or_default(),
    };
    let chosen = planned
        .version
        .as_ref()
        .map(|it| it.reverts_to.unwrap_or(it.number));
    let number = number.or(chosen).or(found.previous_good_version);
    let Some(stored) = found.versions.iter().find(|it| Some(it.number) == number) else {
        return Err(CommandError::api(format!("{key} has no such version.")));
    };
    let version = planned.version.unwrap_or_else(|| stored.clone());
    let mut config = version.configuration.unwrap_or_default();
    let wanted = config.task_config.clone().unwrap_or_default();
    config.instance_count = found.instance_count;
    let job = LoadedJob {
        key: LoadedKey::default(),
        job: serde_json::Value::Null,
        config,
        archives: Vec::new(),
        source: Source::default(),
        update: Ok(version.settings.unwrap_or_default()),
        hooks: Vec::new(),
        at: 0,
    };
    let mut step = Step::new(key.clone(), job);
    step.action = if step.kind == Kind::Cron {
        Action::Schedule
    } else {
        Action::Update
    };
    step.current_count = step.count() as usize;
    step.fields = step.changes_from(&found, &wanted);
    let message = stored.message.as_ref().map(|it| format!(" ({it})"));
    step.note = Some(format!(
        "back to version {}{}",
        stored.number,
        message.unwrap_or_default()
    ));
    step.warnings = planned.warnings;
    step.versions = Some(found);
    step.collect_update_consequences();
    step.add_job_warnings(&wanted);
    Ok(step)
}
