//! Places the tasks that work on new directories, and pins those once they are installed.
//!
//! Until then the pin and the old directories do not change, so the work can be abandoned at any time.

use super::commands::{check_one_per_host, check_unused};
use super::{matches_pin, pinned_among, store};
use crate::command::IncomingTask;
use crate::commands::check_not_updating;
use crate::jobs::per_host::Connections;
use crate::step::Step;
use crate::tasks::temporary::{connected, first_suitable};
use aurora_model::{
    DataClaim, Incoming, IncomingStep, InstanceId, JobKey, ScheduledTask, SiblingInstance,
    TaskConfig,
};
use aurora_policy::placement::AgentHost;
use aurora_storage::{DataPin, DataState, Reply, Tables};
use std::sync::Arc;

fn owner_of(config: &TaskConfig) -> Option<JobKey> {
    config.job.sibling(config.runtime.incoming_owner()?)
}

/// Checks a request, and returns the host for its task, which has `config`.
pub(crate) fn place<'c>(
    step: &Step<'_>,
    connections: &'c Connections,
    task: &IncomingTask,
    config: &TaskConfig,
) -> Result<&'c AgentHost, Reply> {
    let (tables, instance) = (&step.tables, task.instance);
    let no_data = || Reply::invalid(format!("Job {} has no data.", task.config.job));
    if config.runtime.data.is_empty() {
        return Err(no_data());
    }
    let owner = owner_of(config).ok_or_else(no_data)?;
    let failed = |reason: String| rejection(&owner, instance, &reason);
    let pin = tables.data().get(&owner, instance);
    let pinned = pin.and_then(|pin| pinned_among(pin, tables, |it| connections.get(it)));
    let mut hosts = Vec::from_iter(connected(connections));
    if let Some(name) = &task.host {
        hosts.retain(|it| *it.host == **name);
        if hosts.len() != 1 {
            return Err(failed(format!(
                "{} connected hosts are named {name:?}; see 'aurora host list'",
                hosts.len()
            )));
        }
    } else if let Some(pinned) = pinned {
        hosts = vec![pinned];
    }
    hosts.sort_by_key(|it| (pins_on(tables, &owner, it), &it.host));
    let host = first_for_data(hosts, &task.config, config).map_err(failed)?;
    check_one_per_host(tables, &owner, instance, &host.agent, &host.host)?;
    if let Some(name) = &task.incoming.returning {
        let is_here = pinned.is_some_and(|it| it.agent == host.agent);
        let is_kept = |pin: &Arc<DataPin>| {
            pin.has_state(name, &DataState::Exists) && super::moves::is_set_aside(tables, pin, name)
        };
        if !is_here || task.incoming.filled.len() != 1 || !pin.is_some_and(is_kept) {
            return Err(failed(format!(
                "{} has no replaced directory {name:?}",
                host.host
            )));
        }
    }
    if let Some(source) = &task.incoming.copy_of {
        check_source(step, &owner, source, task, host)?;
    }
    if let Some(pin) = pin {
        let leaves_live_host = pinned.is_some_and(|it| it.agent != host.agent);
        check_pin(step, pin, task, leaves_live_host)?;
    }
    Ok(host)
}

/// Checks that the directories to copy exist on `host`, and that no task uses them.
fn check_source(
    step: &Step<'_>,
    owner: &JobKey,
    source: &SiblingInstance,
    task: &IncomingTask,
    host: &AgentHost,
) -> Result<(), Reply> {
    let incoming = &task.incoming;
    if incoming.step != IncomingStep::Install || incoming.returning.is_some() {
        return Err(Reply::invalid(
            "Only a plain installation can copy directories.",
        ));
    }
    let job = owner.sibling(&source.job);
    let pin = job.and_then(|it| step.tables.data().get(&it, source.instance));
    for name in &incoming.filled {
        match pin {
            Some(pin) if matches_pin(host, pin) && pin.has_state(name, &DataState::Exists) => {
                check_unused(step, pin, name, false)?;
            }
            _ => {
                let SiblingInstance { job, instance } = source;
                let reason = format!(
                    "{} has no directory {name:?} of {job:?}, instance {instance}",
                    host.host
                );
                return Err(rejection(owner, task.instance, &reason));
            }
        }
    }
    Ok(())
}

fn rejection(owner: &JobKey, instance: InstanceId, reason: &str) -> Reply {
    Reply::invalid(format!(
        "Cannot place the data of {owner}/{instance}: {reason}."
    ))
}

/// Counts a job's pins on a host. A pin is permanent, so a new one avoids the hosts of the job's other instances.
pub(crate) fn pins_on(tables: &Tables, job: &JobKey, host: &AgentHost) -> usize {
    tables
        .data()
        .of_job(job)
        .filter(|it| it.agent == host.agent)
        .count()
}

/// Returns the first host that suits `job`, or else the first that suits `config`, the task that brings the data. The
/// job's constraints may still name the host that the data leaves, but only they can admit it to a dedicated host.
pub(super) fn first_for_data<'c>(
    hosts: Vec<&'c AgentHost>,
    job: &TaskConfig,
    config: &TaskConfig,
) -> Result<&'c AgentHost, String> {
    first_suitable(hosts.clone(), job, config).or_else(|_| first_suitable(hosts, config, config))
}

fn check_pin(
    step: &Step<'_>,
    pin: &DataPin,
    task: &IncomingTask,
    leaves_live_host: bool,
) -> Result<(), Reply> {
    let (owner, instance) = (&pin.job, pin.instance);
    let failed = |reason: String| rejection(owner, instance, &reason);
    let installs = task.incoming.step == IncomingStep::Install;
    let names = if installs {
        &task.incoming.filled
    } else {
        &task.names
    };
    for (name, state) in &pin.directories {
        let forget = format!("'aurora data remove --forget {owner}/{instance} {name}'");
        // An instance has one pin, so restoring only some directories on another host would strand the rest.
        if leaves_live_host && !names.contains(name) && is_declared(&step.tables, pin, name) {
            return Err(failed(format!(
                "'{name}' would stay behind on {}. Run 'aurora data move' first, or give it up with {forget}",
                pin.host
            )));
        }
        if *state == DataState::Removing && names.contains(name) {
            return Err(failed(format!(
                "'{name}' is being removed. Wait for its host, or run {forget}"
            )));
        }
        if installs {
            check_not_updating(step, owner)?;
            check_unused(step, pin, name, false)?;
        }
    }
    Ok(())
}

/// Whether the job still declares a directory. Without a record of the job, any directory may be needed.
fn is_declared(tables: &Tables, pin: &DataPin, name: &String) -> bool {
    let Some(record) = tables.job_record(&pin.job) else {
        return true;
    };
    let runtime = &record.current().job.task.runtime;
    runtime.own_data().any(|it| it == name)
}

/// Whether a task is about to replace directories that an instance with `config` uses.
pub(crate) fn is_installing(tables: &Tables, config: &TaskConfig, instance: InstanceId) -> bool {
    let own = config.runtime.data_owner(config.job.name());
    let owners = config
        .runtime
        .data
        .iter()
        .map(|it| it.of.as_deref().unwrap_or(own));
    owners.filter_map(|it| config.job.sibling(it)).any(|owner| {
        let mut tasks = tables.temporary_tasks_of(&owner);
        tasks.any(|it| {
            it.instance == instance && it.status.is_active() && installation(it).is_some()
        })
    })
}

pub(crate) fn installation(task: &ScheduledTask) -> Option<&Incoming> {
    let runtime = &task.config.runtime;
    runtime.incoming().filter(|_| runtime.kind().installs())
}

/// Pins the directories that a finished task has installed.
pub(crate) fn follow_finished(step: &mut Step<'_>, task: &ScheduledTask) {
    let (Some(incoming), Some(job), Some(agent), Some(host)) = (
        installation(task),
        owner_of(&task.config),
        &task.agent,
        &task.host,
    ) else {
        return;
    };
    // A move keeps the identities of the directories, whereas a restore assigns new ones.
    if incoming.source().is_some() {
        if let Some(old) = step.tables.data().get(&job, task.instance).cloned() {
            super::moves::finish(step, &old, &incoming.filled, agent, host);
        }
        return;
    }
    let mut pin = DataPin::new(job, task.instance, agent.clone(), host.to_string());
    if let Some(old) = step.tables.data().get(&pin.job, pin.instance) {
        pin.claims.clone_from(&old.claims);
        pin.directories.clone_from(&old.directories);
        // After a restore on another host, a declared directory without a backup is missing there. It stays in the
        // pin, so that the job waits until a person decides to start it empty.
        if old.agent != pin.agent {
            pin.directories
                .retain(|name, _| is_declared(&step.tables, old, name));
        }
    }
    pin.directories
        .retain(|name, _| incoming.returning.as_ref() != Some(name));
    for (name, id) in incoming.identities() {
        pin.directories.insert(name.clone(), DataState::Exists);
        let claim = pin.claims.entry(name.clone()).or_default();
        *claim = DataClaim {
            id,
            confirmed: Incoming::GENERATION,
            issued: Incoming::GENERATION,
            is_accepted: false,
            backup: claim.backup,
            origin: incoming.origins.get(name).copied(),
        };
    }
    let job = pin.job.clone();
    store(step, pin);
    if let Some(oldest) = incoming.origins.values().map(|it| it.time).min() {
        crate::versions::mark_data_replaced(step, &job, Some(oldest));
    }
}
