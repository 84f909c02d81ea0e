//! Starts the task that copies the data of an instance to another host, and moves the pin once it has finished.

use super::commands::{move_to, moved, plan_move};
use super::{pinned_among, store};
use crate::step::{Reason, Step};
use crate::tasks::temporary::launch;
use aurora_domain::placement::AgentHost;
use aurora_domain::temporary::move_config;
use aurora_model::{
    AgentId, Backup, Capability, Incoming, IncomingStep, InstanceId, JobKey, ScheduleStatus,
};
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
    let can_copy = |it: &AgentHost| {
        step.context.level >= Backup::LEVEL && it.profile.capabilities.has(Capability::Recovery)
    };
    let old = tables.data().get(job, instance);
    let source = old.and_then(|it| pinned_among(it, tables, |it| connections.get(it)));
    let target = connections.get(&pin.agent).filter(|it| it.connected);
    let Some(source) =
        source.filter(|it| it.agent != pin.agent && can_copy(it) && target.is_none_or(can_copy))
    else {
        let last = tables
            .moves_of(job, instance)
            .max_by_key(|it| it.last_event_at());
        if source.is_none()
            && last.is_some_and(|it| {
                it.status != ScheduleStatus::Finished && it.host.as_deref() == Some(host)
            })
        {
            return Err(Reply::invalid(format!(
                "The copy of {job}/{instance} is incomplete, and the old host is not connected. Repeat the command \
                 once it is, or use 'aurora data restore --host' or --accept."
            )));
        }
        return move_to(step, job, instance, host, false);
    };
    let failed = |reason: String| {
        Reply::invalid(format!(
            "Cannot copy the data of {job}/{instance}: {reason}."
        ))
    };
    let target = target.ok_or_else(|| failed(format!("host {host} is not connected")))?;
    let incoming = Incoming {
        // The same until a task uses the data, so that another attempt finds the files of this one.
        id: pin
            .claims
            .values()
            .fold(0, |id, it| id ^ it.id.wrapping_add(it.issued)),
        step: IncomingStep::Move(source.agent.clone()),
        filled: names_to_copy(tables, &pin),
    };
    let config = Arc::new(move_config(job, key, incoming));
    let record = tables.job_record(job);
    let constrained = record.as_ref().map_or(&config, |it| &it.current().job.task);
    super::incoming::first_for_data(vec![target], constrained, &config).map_err(failed)?;
    launch(step, &config, instance, target, reason)?;
    Ok(Reply::ok())
}

/// Omits the earlier content of directories, which would otherwise multiply with every move.
fn names_to_copy(tables: &Tables, pin: &DataPin) -> Vec<String> {
    let record = tables.stored_record(&pin.job);
    let is_replaced = |name: &String| {
        let current = name.rsplit_once(Incoming::REPLACED_INFIX);
        current.is_some_and(|(it, _)| pin.directories.contains_key(it))
            && record.is_none_or(|it| {
                it.current()
                    .job
                    .task
                    .runtime
                    .own_data()
                    .all(|it| it != name)
            })
    };
    pin.directories
        .keys()
        .filter(|it| !is_replaced(it))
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
