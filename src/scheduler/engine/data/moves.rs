//! Starts the task that copies the data of an instance to another host, and moves the pin once it has finished.

use super::commands::{move_to, moved, plan_move};
use super::{pinned_among, store};
use crate::step::{Reason, Step};
use crate::tasks::temporary::launch;
use aurora_model::{
    AgentId, Capability, Incoming, IncomingStep, InstanceId, JobKey, ScheduleStatus,
};
use aurora_policy::placement::AgentHost;
use aurora_policy::temporary::move_config;
use aurora_storage::{DataPin, DataState, Reply, Tables};
use std::sync::Arc;

/// Starts a task under `key`, unless one is already at work. If the hosts cannot copy, only moves the pin.
pub(crate) fn start(
    step: &mut Step<'_>,
    key: &JobKey,
    (job, instance): (&JobKey, InstanceId),
    host: &str,
    reason: Reason,
) -> Result<Reply, Reply> {
    let mut moves = step.tables.moves_of(job, instance);
    if moves.any(|it| it.status.is_active() && it.host.as_deref() == Some(host)) {
        return Ok(Reply::ok());
    }
    drop(moves);
    let (pin, _) = plan_move(step, job, instance, host, false)?;
    let (tables, connections) = (&step.tables, step.context.connections.clone());
    let can_copy = |it: &AgentHost| it.supports(Capability::Recovery);
    let old = tables.data().get(job, instance);
    let source = old.and_then(|it| pinned_among(it, tables, |it| connections.get(it)));
    let target = connections.get(&pin.agent).filter(|it| it.connected);
    let Some(source) = source else {
        // The old host is not connected, so the user must have brought the data, as by moving its disk.
        check_no_incomplete_copy(tables, job, instance, host)?;
        return move_to(step, job, instance, host, false);
    };
    // The data is already on the requested host.
    if source.agent == pin.agent {
        return move_to(step, job, instance, host, false);
    }
    // If either host lacks the isolation that the copy needs, the user copies the files.
    let can_both_copy = can_copy(source) && target.is_none_or(can_copy);
    if !can_both_copy {
        return move_to(step, job, instance, host, false);
    }
    let failed = |reason: String| {
        Reply::invalid(format!(
            "Cannot copy the data of {job}/{instance}: {reason}."
        ))
    };
    let target = target.ok_or_else(|| failed(format!("host {host} is not connected")))?;
    let incoming = Incoming {
        // The ID changes only when a task uses the data, so a repeated command resumes an interrupted copy.
        id: pin
            .claims
            .values()
            .fold(0, |id, it| id ^ it.id.wrapping_add(it.issued)),
        step: IncomingStep::Move(source.agent.clone()),
        filled: names_to_copy(tables, &pin),
        origins: Default::default(),
        returning: None,
        copy_of: None,
    };
    let config = Arc::new(move_config(job, key, incoming));
    let record = tables.job_record(job);
    let constrained = record.as_ref().map_or(&config, |it| &it.current().job.task);
    super::incoming::first_for_data(vec![target], constrained, &config).map_err(failed)?;
    launch(step, &config, instance, target, reason)?;
    Ok(Reply::ok())
}

/// Rejects a move of only the pin if the last attempt to copy the data to `host` did not finish.
fn check_no_incomplete_copy(
    tables: &Tables,
    job: &JobKey,
    instance: InstanceId,
    host: &str,
) -> Result<(), Reply> {
    let moves = tables.moves_of(job, instance);
    let Some(last) = moves.max_by_key(|it| it.last_event_at()) else {
        return Ok(());
    };
    if last.status == ScheduleStatus::Finished || last.host.as_deref() != Some(host) {
        return Ok(());
    }
    Err(Reply::invalid(format!(
        "The copy of {job}/{instance} is incomplete, and the old host is not connected. Repeat the command \
         once it is, or use 'aurora data restore --host' or --accept."
    )))
}

/// Whether `name` holds the earlier content of another directory, which a restore or a move has set aside.
pub(super) fn is_set_aside(tables: &Tables, pin: &DataPin, name: &str) -> bool {
    let Some((current, _)) = name.rsplit_once(Incoming::REPLACED_INFIX) else {
        return false;
    };
    if !pin.directories.contains_key(current) {
        return false;
    }
    let Some(record) = tables.stored_record(&pin.job) else {
        return true;
    };
    // A job that declares this very name uses the directory like any other.
    let runtime = &record.current().job.task.runtime;
    runtime.own_data().all(|it| it != name)
}

/// Omits the directories that were set aside, which would otherwise multiply with every move.
fn names_to_copy(tables: &Tables, pin: &DataPin) -> Vec<String> {
    pin.directories
        .keys()
        .filter(|name| !is_set_aside(tables, pin, name))
        .cloned()
        .collect()
}

/// Pins the directories with these names to the host that has received them.
pub(super) fn finish(
    step: &mut Step<'_>,
    old: &DataPin,
    names: &[String],
    agent: &AgentId,
    host: &str,
) {
    let mut pin = moved(old, agent, host);
    pin.directories = names
        .iter()
        .map(|it| (it.clone(), DataState::Exists))
        .collect();
    store(step, pin);
}
