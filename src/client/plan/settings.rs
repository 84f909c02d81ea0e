//! Detects an edit of `update_config` that arrives without a new version. Restarts and reverts use the stored settings.

use super::current::current_settings;
use super::step::{Action, Kind, Step};
use crate::session::Session;
use crate::timeouts;
use aurora_thrift::api::JobUpdateSettings;
use aurora_thrift::convert::update_settings;

/// Adds the file's settings to a step if they differ from those of the version that stays current.
pub(crate) fn plan(session: &Session<'_, '_>, step: &mut Step) {
    let keeps_version = matches!(
        step.action,
        Action::Unchanged | Action::Scale | Action::AwaitUpdate(_)
    );
    // A cluster that records no applications does not store these settings either.
    if step.kind != Kind::Service || !keeps_version || step.application.is_none() {
        return;
    }
    // A hook may have edited the stored settings, and it runs only for an update.
    if session.hooks.apply_to(&step.job) {
        return;
    }
    step.new_settings = changed(step);
    // The default batch size follows the instance count, which the plan already shows.
    if step.new_settings.is_some() && step.action != Action::Scale {
        let hint = "update_config has changed, which affects only later restarts and reverts";
        step.hints.push(hint.to_owned());
    }
}

fn changed(step: &Step) -> Option<JobUpdateSettings> {
    let mut stored = current_settings(step.versions.as_ref()?)?.clone();
    let mut wanted = step.job.update.clone().ok()?;
    // A deadline that is not in the file comes from `--timeout`. Keep a long one, which the version may need to start.
    if wanted.progress_deadline_secs.is_none() {
        let is_long = |secs: &i32| u64::from(secs.unsigned_abs()) > timeouts::ROLLOUT.as_secs();
        stored.progress_deadline_secs = stored.progress_deadline_secs.filter(is_long);
        wanted.progress_deadline_secs = stored.progress_deadline_secs;
    }
    // Each restart or revert fills in or overrides these, so a difference in them is not an edit.
    for settings in [&mut stored, &mut wanted] {
        settings.guarded.get_or_insert(true);
        settings.update_only_these_instances.clear();
        settings.block_if_no_pulses_after_ms = 0;
    }
    // The scheduler has limited this to the number of hosts.
    if step.per_host_count.is_some() {
        stored.max_failed_instances = stored.max_failed_instances.max(wanted.max_failed_instances);
    }
    (update_settings(&stored).ok()? != update_settings(&wanted).ok()?).then_some(wanted)
}
