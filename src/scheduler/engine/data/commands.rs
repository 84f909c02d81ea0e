//! Removes and moves data directories.

use super::store;
use crate::command::DataCommand;
use crate::commands::{check_not_updating, restart_shards};
use crate::jobs::per_host::is_per_host;
use crate::step::{Outgoing, Step};
use aurora_model::{AgentId, DataClaim, InstanceId, JobKey, ScheduleStatus};
use aurora_policy::placement::AgentHost;
use aurora_policy::update::InjectedBug;
use aurora_storage::{DataPin, DataState, Reply, Tables};
use std::collections::BTreeSet;

/// Generations that a move skips. A lost task may still advance the old copy, which must not overtake the new one.
const MOVE_GENERATIONS: u64 = 10;

pub(crate) fn run(step: &mut Step<'_>, command: &DataCommand) -> Result<Reply, Reply> {
    match command {
        DataCommand::Move {
            job,
            instance,
            host,
            accept,
        } => move_to(step, job, *instance, host, *accept),
        DataCommand::Remove {
            job,
            instances,
            names,
            forget,
        } => remove(step, job, instances, names, *forget),
        DataCommand::BackUp { jobs, user } => super::rounds::start(step, jobs, user),
    }
}

fn not_found(job: &JobKey) -> Reply {
    Reply::invalid(format!(
        "Job {job} has no such data. Run 'aurora data list' to see its data directories."
    ))
}

/// Rejects a directory that an active task declares, even a pending one: it expects the content. That does not apply to
/// the instance's own task if it `is_restarted`.
pub(super) fn check_unused(
    step: &Step<'_>,
    pin: &DataPin,
    name: &str,
    is_restarted: bool,
) -> Result<(), Reply> {
    if InjectedBug::MoveDataInUse.is_on() {
        return Ok(());
    }
    check_not_shared(step, pin, name)?;
    if is_restarted {
        return Ok(());
    }
    check_owner_stopped(step, pin, name)
}

/// Rejects a directory that a task of another job uses, such as a backup or `aurora run`.
fn check_not_shared(step: &Step<'_>, pin: &DataPin, name: &str) -> Result<(), Reply> {
    let is_sibling =
        |it: &&JobKey| (it.role(), it.environment()) == (pin.job.role(), pin.job.environment());
    let jobs = step
        .tables
        .jobs_from(None)
        .map(|it| it.0)
        .filter(is_sibling);
    let tasks = jobs.filter_map(|job| step.tables.active_instance(job, pin.instance));
    for task in tasks {
        if task
            .shared_data_in_use()
            .any(|(owner, it)| owner == pin.job.name() && it == name)
        {
            let is_temporary = task.config.runtime.temporary.is_some();
            let verb = if is_temporary { "killall" } else { "stop" };
            return Err(Reply::invalid(format!(
                "Data '{name}' of {}/{} is in use by {}. Wait for that job, or stop it with 'aurora job {verb}'.",
                pin.job,
                pin.instance,
                task.job()
            )));
        }
    }
    Ok(())
}

fn check_owner_stopped(step: &Step<'_>, pin: &DataPin, name: &str) -> Result<(), Reply> {
    let Some(task) = step.tables.active_instance(&pin.job, pin.instance) else {
        return Ok(());
    };
    // An update has dropped the directory from the job.
    if !task.config.runtime.own_data().any(|it| it == name) {
        return Ok(());
    }
    if task.status == ScheduleStatus::Killing {
        return Err(Reply::invalid(format!(
            "Data '{name}' of {}/{} is in use by a KILLING task. Wait until it has stopped, or until 'aurora host \
             list' reports its host as dead. If only the agent is down, start it.",
            pin.job, pin.instance
        )));
    }
    let command = if task.config.runtime.is_per_host {
        "host drain"
    } else {
        "job kill"
    };
    Err(Reply::invalid(format!(
        "Data '{name}' of {}/{} is in use by a {} task. Stop it first with 'aurora job stop' or 'aurora {command}'.",
        pin.job, pin.instance, task.status
    )))
}

fn remove(
    step: &mut Step<'_>,
    job: &JobKey,
    instances: &BTreeSet<InstanceId>,
    names: &BTreeSet<String>,
    forget: bool,
) -> Result<Reply, Reply> {
    check_not_updating(step, job)?;
    let pins = step.tables.data().of_job(job);
    let pins = pins.filter(|pin| instances.is_empty() || instances.contains(&pin.instance));
    let mut is_found = false;
    for old in pins.cloned().collect::<Vec<_>>() {
        let mut pin = DataPin::clone(&old);
        let selected = old.directories.keys();
        for name in selected.filter(|name| names.is_empty() || names.contains(*name)) {
            check_unused(step, &old, name, false)?;
            is_found = true;
            crate::versions::handle_data_removal(step, &old, name);
            if forget {
                pin.directories.remove(name);
            } else {
                pin.directories.insert(name.clone(), DataState::Removing);
            }
        }
        step.outbox.push(Outgoing::RemoveData(pin.key()));
        store(step, pin);
    }
    if !is_found {
        return Err(not_found(job));
    }
    Ok(Reply::ok())
}

/// Whether the instance has a task that can be restarted on the copy that `agent` has.
fn is_waiting(step: &Step<'_>, pin: &DataPin, agent: &AgentId) -> bool {
    let Some(task) = step.tables.active_instance(&pin.job, pin.instance) else {
        return false;
    };
    match task.status {
        // The task has no host yet, and can follow its data, unless it belongs to a per-host job.
        ScheduleStatus::Pending | ScheduleStatus::Throttled => {
            pin.agent == *agent || !is_per_host(&step.tables, &pin.job)
        }
        // The task has not opened its directories yet, but could at any moment, so they must stay on its host.
        ScheduleStatus::Assigned | ScheduleStatus::Starting => {
            pin.agent == *agent && pin.opener.as_ref() == Some(&task.id)
        }
        _ => false,
    }
}

/// Returns the pin as it is after a move to `agent`.
pub(super) fn moved(old: &DataPin, agent: &AgentId, host: &str) -> DataPin {
    let mut pin = old.clone();
    (pin.agent, pin.host) = (agent.clone(), host.to_owned());
    if old.agent != *agent {
        for claim in pin.claims.values_mut() {
            claim.issued = claim.issued.saturating_add(MOVE_GENERATIONS);
        }
    }
    pin
}

/// Forgets the directories of a lost agent that nobody will restore: those with `backup=False`, and those that were
/// replaced.
pub(crate) fn forget_unrestorable(step: &mut Step<'_>, agent: &AgentId) {
    for old in Vec::from_iter(step.tables.data().on_agent(agent).cloned()) {
        let record = step.tables.job_record(&old.job);
        let is_expendable = |name: &String| {
            record
                .iter()
                .any(|it| it.current().job.task.runtime.expendable_data.contains(name))
                || super::moves::is_set_aside(&step.tables, &old, name)
        };
        let mut pin = DataPin::clone(&old);
        pin.directories.retain(|name, _| !is_expendable(name));
        for name in old
            .directories
            .keys()
            .filter(|it| !pin.directories.contains_key(*it))
        {
            crate::versions::mark_data_users(step, &old.job, name);
        }
        store(step, pin);
    }
}

/// Moves all pins of an agent to the host that replaces it.
pub(crate) fn move_pins(step: &mut Step<'_>, from: &AgentId, to: &AgentHost) {
    for old in Vec::from_iter(step.tables.data().on_agent(from).cloned()) {
        let mut pin = moved(&old, &to.agent, &to.host);
        for state in pin.directories.values_mut() {
            // The new agent cannot report whether the old one's task created the directory, so assume that it did.
            if matches!(state, DataState::Unconfirmed(_)) {
                *state = DataState::Exists;
            }
        }
        store(step, pin);
    }
}

pub(crate) fn check_one_per_host(
    tables: &Tables,
    job: &JobKey,
    instance: InstanceId,
    agent: &AgentId,
    host: &str,
) -> Result<(), Reply> {
    if !is_per_host(tables, job) {
        return Ok(());
    }
    let other = tables
        .data()
        .of_job(job)
        .find(|it| it.instance != instance && (it.agent == *agent || it.host == host));
    if let Some(other) = other {
        return Err(Reply::invalid(format!(
            "Job {job} has one instance per host, and {host} already has the data of instance {0}, so one of the two \
             would stay unused. To replace it, stop the job, copy what you need, and delete it with \
             'aurora data remove {job}/{0}'.",
            other.instance
        )));
    }
    Ok(())
}

/// Moves a pin without copying anything.
pub(super) fn move_to(
    step: &mut Step<'_>,
    job: &JobKey,
    instance: InstanceId,
    host: &str,
    accept: bool,
) -> Result<Reply, Reply> {
    let (pin, is_waiting) = plan_move(step, job, instance, host, accept)?;
    store(step, pin);
    if is_waiting {
        return restart_shards(step, job, &BTreeSet::from([instance]), "aurora data move");
    }
    Ok(Reply::ok())
}

/// Checks a move. Returns the new pin, and whether a task waits for it.
pub(super) fn plan_move(
    step: &Step<'_>,
    job: &JobKey,
    instance: InstanceId,
    host: &str,
    accept: bool,
) -> Result<(DataPin, bool), Reply> {
    check_not_updating(step, job)?;
    let old = step.tables.data().get(job, instance);
    let old = old.ok_or_else(|| not_found(job))?;
    let Some(target) = step.tables.host(host) else {
        return Err(Reply::invalid(format!(
            "Host {host:?} is unknown. Start its agent first, and use the agent's host name."
        )));
    };
    // An original and its clone may share the name, and only the last one to connect is recorded.
    let namesakes = step
        .context
        .connections
        .hosts
        .values()
        .filter(|it| it.connected && *it.host == *host);
    let agent = match Vec::from_iter(namesakes)[..] {
        [] => target.agent.clone(),
        [only] => only.agent.clone(),
        _ => {
            return Err(Reply::invalid(format!(
                "Several connected hosts are named {host}. Stop or rename all but one."
            )));
        }
    };
    check_one_per_host(&step.tables, job, instance, &agent, host)?;
    let is_waiting = accept && is_waiting(step, old, &agent);
    let mut pin = moved(old, &agent, host);
    for (name, state) in &mut pin.directories {
        check_unused(step, old, name, is_waiting)?;
        if *state == DataState::Removing {
            return Err(Reply::invalid(format!(
                "Data '{name}' of {job}/{instance} is being removed. Wait for its host, or run \
                 'aurora data remove --forget'."
            )));
        }
        *state = DataState::Exists;
        if accept {
            // Without an ID, the accepted copy gets a new one at its next launch, which invalidates all other copies.
            let DataClaim { issued, backup, .. } =
                pin.claims.get(name).copied().unwrap_or_default();
            let claim = DataClaim {
                issued,
                backup,
                is_accepted: true,
                ..DataClaim::default()
            };
            pin.claims.insert(name.clone(), claim);
            pin.opener = None;
        }
    }
    Ok((pin, is_waiting))
}
