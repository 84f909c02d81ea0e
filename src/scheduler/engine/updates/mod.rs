//! Execution of job updates.
//!
//! The tables hold all updates and their events. [`ActiveUpdates`] holds only derived state: an updater for each
//! rolling update, the instances to reevaluate, and scheduled work. Every change to a job's tasks marks instances.
//! Before placement, the updater of each marked job runs in its own step, so that events, kills, new tasks and the
//! update's next state form one atomic change.

mod active;
mod builds;
mod change;
pub(crate) mod overlap;
mod ports;
mod probes;
pub(crate) mod processes;
mod prune;
mod start;
pub(crate) mod summary;
mod superseded;
mod takeover;
mod traffic;
mod turn;
mod view;
mod waits;

pub(super) use active::ActiveUpdates;
pub(super) use overlap::is_switching;
pub(super) use probes::ProbeResults;
pub(super) use start::update_diff;
pub use takeover::replaced_update;
pub(super) use traffic::is_working_old_task;

use super::step::{Outgoing, Step};
use super::tasks::readiness::ReadinessUpdate;
use super::versions;
use crate::command::UpdateCommand;
use aurora_base::clock::{Instant, Now};
use aurora_model::{JobUpdate, UpdateAction, UpdateEvent, UpdateFailure, UpdateKey, UpdateStatus};
use aurora_storage::Reply;
use aurora_storage::{Op, UpdateOp};
use std::collections::BTreeMap;
use std::time::Duration;

/// Time of each update's last pulse. Kept only in memory; see [`assumed_pulse`] for what a new leader assumes.
pub(super) type Pulses = BTreeMap<UpdateKey, Instant>;

/// Executes an update command.
pub(super) fn run(step: &mut Step<'_>, command: &UpdateCommand) -> Result<Reply, Reply> {
    match command {
        UpdateCommand::Change {
            key,
            change: to,
            message,
            user,
        } => change::change(step, key, *to, message.as_deref(), user),
        UpdateCommand::Pulse { key } => Ok(change::pulse(step, key)),
        UpdateCommand::Start {
            request,
            message,
            user,
        } => start::start(step, request, message.as_deref(), user),
    }
}

/// Returns the pulse timeout, or `None` if the update does not require pulses.
fn pulse_timeout(update: &JobUpdate) -> Option<Duration> {
    let ms = u64::try_from(update.settings.block_if_no_pulses_after_ms).unwrap_or(0);
    if ms == 0 {
        return None;
    }
    Some(Duration::from_millis(ms))
}

/// Returns the time at which the last pulse expires, or `None` if the update does not require pulses.
fn pulse_expiry(update: &JobUpdate, pulses: &Pulses) -> Option<Instant> {
    let timeout = pulse_timeout(update)?;
    let last = pulses.get(&update.key);
    Some(last.map_or(Instant::ZERO, |last| *last + timeout))
}

/// Whether an update requires pulses and the last one has expired.
fn lacks_pulse(update: &JobUpdate, pulses: &Pulses, now: Now) -> bool {
    pulse_expiry(update, pulses).is_some_and(|ends| ends <= now.mono)
}

/// Returns the pulse time that a new leader assumes. The update's last event counts as a pulse, unless it records a
/// missing one.
fn assumed_pulse(event: &UpdateEvent, now: Now) -> Option<Instant> {
    if event.status.is_awaiting_pulse() {
        return None;
    }
    // If the previous leader's clock was ahead, the event counts as a pulse now.
    let ago = u64::try_from(now.wall.since(event.at).as_nanos()).unwrap_or(u64::MAX);
    let at = Instant::from_nanos(now.mono.as_nanos().saturating_sub(ago));
    Some(at)
}

/// Transitions an update. The new event is later than all previous ones.
fn set_status(
    step: &mut Step<'_>,
    key: &UpdateKey,
    status: UpdateStatus,
    user: Option<&str>,
    message: Option<&str>,
) {
    set_status_after(step, key, status, user, message, None);
}

/// Like [`set_status`], and records the failure that caused the transition.
fn set_status_after(
    step: &mut Step<'_>,
    key: &UpdateKey,
    status: UpdateStatus,
    user: Option<&str>,
    message: Option<&str>,
    failure: Option<UpdateFailure>,
) {
    let mut event = next_event(step, key, status, user, message);
    event.failure = failure;
    add_event(step, key, event);
}

/// Creates an event that is later than all others of the update.
fn next_event(
    step: &Step<'_>,
    key: &UpdateKey,
    status: UpdateStatus,
    user: Option<&str>,
    message: Option<&str>,
) -> UpdateEvent {
    let record = step.tables.updates().get(key);
    let last = record.map(|record| record.modified()).unwrap_or_default();
    UpdateEvent {
        at: step.now.wall.max(last + Duration::from_millis(1)),
        status,
        user: user.map(Into::into),
        message: message.map(Into::into),
        failure: None,
        waits_for_build: false,
    }
}

fn add_event(step: &mut Step<'_>, key: &UpdateKey, event: UpdateEvent) {
    let status = event.status;
    store_event(step, key, event);
    overlap::kill_unused(step, &key.job);
    versions::follow_update(step, key, status);
}

fn store_event(step: &mut Step<'_>, key: &UpdateKey, event: UpdateEvent) {
    if is_switching(&step.tables, &key.job) {
        // Forwarders report requests only while a switch rolls forward, so they must learn of a pause or an end.
        step.outbox
            .push(Outgoing::Readiness(ReadinessUpdate::Ports));
    }
    step.context.count(transition_counter(event.status), 1);
    step.apply(Op::Update(UpdateOp::Event {
        key: key.clone(),
        event,
    }));
}

/// Returns the counter for update transitions into `status`.
pub(super) fn transition_counter(status: UpdateStatus) -> &'static str {
    match status {
        UpdateStatus::RollingForward => "update_transition_ROLLING_FORWARD",
        UpdateStatus::RollingBack => "update_transition_ROLLING_BACK",
        UpdateStatus::RollForwardPaused => "update_transition_ROLL_FORWARD_PAUSED",
        UpdateStatus::RollBackPaused => "update_transition_ROLL_BACK_PAUSED",
        UpdateStatus::RolledForward => "update_transition_ROLLED_FORWARD",
        UpdateStatus::RolledBack => "update_transition_ROLLED_BACK",
        UpdateStatus::Aborted => "update_transition_ABORTED",
        UpdateStatus::Error => "update_transition_ERROR",
        UpdateStatus::Failed => "update_transition_FAILED",
        UpdateStatus::RollForwardAwaitingPulse => "update_transition_ROLL_FORWARD_AWAITING_PULSE",
        UpdateStatus::RollBackAwaitingPulse => "update_transition_ROLL_BACK_AWAITING_PULSE",
    }
}

/// Returns the counter for instance events of this kind.
pub(super) fn instance_counter(action: UpdateAction) -> &'static str {
    match action {
        UpdateAction::Updated => "update_instance_transition_INSTANCE_UPDATED",
        UpdateAction::RolledBack => "update_instance_transition_INSTANCE_ROLLED_BACK",
        UpdateAction::Updating => "update_instance_transition_INSTANCE_UPDATING",
        UpdateAction::RollingBack => "update_instance_transition_INSTANCE_ROLLING_BACK",
        UpdateAction::UpdateFailed => "update_instance_transition_INSTANCE_UPDATE_FAILED",
        UpdateAction::RollbackFailed => "update_instance_transition_INSTANCE_ROLLBACK_FAILED",
    }
}

/// Returns the counters that are exported from startup.
pub(super) fn initial_counters() -> impl Iterator<Item = &'static str> {
    let states = UpdateStatus::ALL.into_iter().map(transition_counter);
    let actions = UpdateAction::ALL.into_iter().map(instance_counter);
    states.chain(actions).chain(["job_updates_pruned"])
}
