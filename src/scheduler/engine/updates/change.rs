//! Commands for active updates.

use super::super::step::Step;
use super::{lacks_pulse, pulse_timeout, set_status};
use crate::command::UpdateChange;
use aurora_model::{PulseStatus, UpdateKey, UpdateStatus};
use aurora_policy::update::{awaiting, can_transition, paused, resumed};
use aurora_storage::Reply;
use aurora_storage::ReplyResult;

/// Pauses, resumes, aborts or rolls back an update. Succeeds if it is already in the target state.
pub(super) fn change(
    step: &mut Step<'_>,
    key: &UpdateKey,
    change: UpdateChange,
    message: Option<&str>,
    user: &str,
) -> Result<Reply, Reply> {
    let Some(record) = step.tables.updates().get(key) else {
        // Upstream's message has a colon only for a resume.
        let colon = match change {
            UpdateChange::Resume => ":",
            UpdateChange::Abort | UpdateChange::Pause | UpdateChange::Rollback => "",
        };
        return Err(Reply::invalid(format!(
            "Update does not exist{colon} {key}"
        )));
    };
    let from = record.status();
    let needs_pulse = lacks_pulse(record.update(), &step.context.pulses, step.now);
    let to = match change {
        UpdateChange::Abort => UpdateStatus::Aborted,
        UpdateChange::Pause => paused(from),
        UpdateChange::Resume if needs_pulse && !from.is_rolling() => awaiting(from),
        UpdateChange::Resume => resumed(from),
        UpdateChange::Rollback => UpdateStatus::RollingBack,
    };
    if from == to {
        return Ok(Reply::ok());
    }
    if !can_transition(from, to) {
        let message = format!("Cannot transition update from {from} to {to}");
        return Err(Reply::invalid(message));
    }
    set_status(step, key, to, Some(user), message);
    Ok(Reply::ok())
}

/// Records a pulse, and resumes an update that was waiting for one.
pub(super) fn pulse(step: &mut Step<'_>, key: &UpdateKey) -> Reply {
    let finished = || Reply::ok().with_result(ReplyResult::Pulse(PulseStatus::Finished));
    let Some(record) = step.tables.updates().get(key) else {
        return finished();
    };
    let status = record.status();
    // The sender can stop if the update has ended, or never needed pulses.
    if !status.is_active() || pulse_timeout(record.update()).is_none() {
        return finished();
    }
    step.context.pulses.insert(key.clone(), step.now.mono);
    if status.is_awaiting_pulse() {
        set_status(step, key, resumed(status), None, None);
    }
    Reply::ok().with_result(ReplyResult::Pulse(PulseStatus::Ok))
}
