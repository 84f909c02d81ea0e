//! Detects an edit of `update_config` that arrives without a new version. Restarts and reverts use the stored settings.

use super::current::{current_settings, versions};
use super::step::{Action, Kind, Step};
use crate::exit::Outcome;
use crate::render::fields::{self, Difference};
use crate::session::{Session, configuration_error};
use crate::timeouts;
use aurora_model::{UpdateSettings, UpdateStrategy};
use aurora_policy::update::check_settings;
use aurora_thrift::api::JobUpdateSettings;
use aurora_thrift::convert::{task_config, update_settings};
use serde_json::{Value, json};

/// Adds the file's settings to a step if they differ from those of the version that stays current.
pub(crate) fn plan(session: &Session<'_, '_>, step: &mut Step) -> Outcome<()> {
    if step.kind != Kind::Service || !keeps_version(step) {
        return Ok(());
    }
    // A hook may have edited the stored settings, and it runs only for an update.
    if session.hooks.apply_to(&step.job) {
        return Ok(());
    }
    let Some((wanted, mut changes)) = changed(step) else {
        return Ok(());
    };
    check(step, &wanted)?;
    step.new_settings = Some(wanted);
    // The default batch size follows the instance count, which the plan already shows.
    let resized = Difference {
        field: "batch_size".to_owned(),
        old: Some(step.current_count.into()),
        new: Some(step.count().into()),
    };
    changes.retain(|it| *it != resized);
    if !changes.is_empty() {
        step.hints.push(format!(
            "update_config has changed ({}). No task restarts for that; it is stored with the running version",
            fields::text(&changes).join(", ")
        ));
    }
    Ok(())
}

/// Returns whether the scheduler has the file's settings by now.
pub(super) fn are_stored(session: &mut Session<'_, '_>, step: &Step) -> Outcome<bool> {
    let mut present = step.clone();
    present.versions = versions(session, &step.key)?;
    Ok(changed(&present).is_none())
}

/// Applies the scheduler's rules, because an unchanged job gets no dry run. Only the scheduler knows its failure limit.
fn check(step: &Step, settings: &JobUpdateSettings) -> Outcome<()> {
    let config = step.job.config.task_config.as_ref().map(task_config);
    let (Some(Ok(config)), Ok(settings)) = (config, update_settings(settings)) else {
        return Ok(());
    };
    check_settings(&settings, &config, step.count(), i64::MAX)
        .map_err(|reason| configuration_error(&format!("update_config of {}: {reason}", step.key)))
}

fn keeps_version(step: &Step) -> bool {
    match step.action {
        Action::Unchanged | Action::Scale | Action::AwaitUpdate(_) => true,
        // A deploy that ends the watch of an earlier one is an update, even if it only scales.
        Action::Update => step.fields.is_empty() && step.rollback.is_none(),
        Action::Create | Action::Start | Action::Run | Action::Schedule | Action::AwaitRun(_) => {
            false
        }
    }
}

/// Returns the settings to store and their differences from the stored ones, if there are any.
fn changed(step: &Step) -> Option<(JobUpdateSettings, Vec<Difference>)> {
    let mut stored = current_settings(step.versions.as_ref()?)?.clone();
    let mut wanted = step.job.update.clone().ok()?;
    // A deadline that is not in the file comes from `--timeout`. Keep a long one, which the version may need to start.
    if wanted.progress_deadline_secs.is_none() {
        let is_long = |secs: &i32| u64::from(secs.unsigned_abs()) > timeouts::ROLLOUT.as_secs();
        stored.progress_deadline_secs = stored.progress_deadline_secs.filter(is_long);
        wanted.progress_deadline_secs = stored.progress_deadline_secs;
    }
    // The scheduler has limited this to the number of hosts.
    if step.per_host_count.is_some() {
        stored.max_failed_instances = stored.max_failed_instances.max(wanted.max_failed_instances);
    }
    let old = file_fields(update_settings(&stored).ok()?);
    let new = file_fields(update_settings(&wanted).ok()?);
    let changes = fields::compare(&old, &new);
    (!changes.is_empty()).then_some((wanted, changes))
}

/// Returns the settings that a restart or revert uses, under their names in a job file.
fn file_fields(settings: UpdateSettings) -> Value {
    let UpdateSettings {
        strategy,
        max_per_instance_failures,
        max_failed_instances,
        min_wait_in_running_ms,
        rollback_on_failure,
        sla_aware,
        guarded,
        progress_deadline_secs,
        overlap,
        switch,
        ignores_traffic,
        // Each restart or revert overrides these.
        only: _,
        block_if_no_pulses_after_ms: _,
        // These repeat the strategy.
        group_size: _,
        wait_for_batch_completion: _,
    } = settings;
    let (batch_size, autopause) = match strategy {
        UpdateStrategy::Queue { group_size } => (json!(group_size), None),
        UpdateStrategy::Batch {
            group_size,
            autopause,
        } => (json!(group_size), Some(autopause)),
        UpdateStrategy::VariableBatch {
            group_sizes,
            autopause,
        } => (json!(group_sizes), Some(autopause)),
    };
    let mut fields = json!({
        "autopause_after_batch": autopause == Some(true),
        "batch_size": batch_size,
        "guarded": guarded != Some(false),
        "max_per_shard_failures": max_per_instance_failures,
        "max_total_failures": max_failed_instances,
        "overlap": overlap,
        "rollback_on_failure": rollback_on_failure,
        "sla_aware": sla_aware,
        "switch": switch,
        "wait_for_batch_completion": autopause.is_some(),
        "watch_secs": min_wait_in_running_ms / 1000,
        "watch_traffic": !ignores_traffic,
    });
    if let Some(secs) = progress_deadline_secs {
        fields["progress_deadline_secs"] = secs.into();
    }
    fields
}
