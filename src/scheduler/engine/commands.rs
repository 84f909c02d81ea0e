//! User commands.

use super::admin;
use super::data;
use super::hosts::strays;
use super::jobs::cron_runs;
use super::jobs::expose;
use super::jobs::per_host;
use super::jobs::role_storage;
use super::jobs::secrets;
use super::step::{Reason, Step};
use super::tasks::temporary;
use super::updates;
use super::versions;
use crate::command::Command;
use aurora_base::version;
use aurora_model::{
    Cause, InstanceId, JobConfiguration, JobKey, ScheduleStatus, ScheduledTask, TaskConfig,
};
use aurora_policy::lifecycle::Outcome;
use aurora_policy::quota;
use aurora_storage::stored;
use aurora_storage::{Reply, ReplyCode, Tables};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Like [`run`], but rejects a command whose changes need a higher feature level than the log has.
pub(super) fn run_at_level(step: &mut Step<'_>, command: &Command) -> Reply {
    let reply = run(step, command);
    if step.context.level >= version::feature_level() {
        return reply;
    }
    let needed = stored::required_level(&step.ops);
    let rejection = step.context.reject_above_level("This request", needed);
    rejection.unwrap_or(reply)
}

/// Executes a command. Unless the reply is [`ReplyCode::Ok`], the caller must discard the step.
pub(super) fn run(step: &mut Step<'_>, command: &Command) -> Reply {
    run_with_siblings(step, command, &[])
}

/// Like [`run`], for a command that may take over the domains of `siblings`.
pub(super) fn run_with_siblings(
    step: &mut Step<'_>,
    command: &Command,
    siblings: &[JobKey],
) -> Reply {
    if let Some(rejection) = temporary::reject_change(&step.tables, command) {
        return rejection;
    }
    let before = step.tables.clone();
    versions::prepare(step, command);
    let resolved = match secrets::resolve(step, command) {
        Ok(command) => command,
        Err(rejection) => return rejection,
    };
    let command = &*resolved;
    let done = match command {
        Command::Admin(command) => admin::run(step, command),
        Command::AddInstances {
            job,
            instance,
            count,
            user,
        } => add_instances(step, job, *instance, *count, user),
        Command::CreateJob { job, user } => create_job(step, job, user),
        Command::Data(command) => data::run(step, command),
        Command::Deploy(command) => return versions::deploy(step, command),
        Command::Undo(command) => return versions::undo(step, command).unwrap_or_else(|it| it),
        Command::DescheduleCronJob { job, user: _ } => cron_runs::deschedule(step, job),
        Command::KillTasks {
            job,
            instances,
            message,
            user,
        } => kill_tasks(step, job, instances, message.as_deref(), user),
        Command::RestartShards { job, shards, user } => restart_shards(step, job, shards, user),
        Command::Job(command) => versions::run(step, command),
        Command::Secret(command) => secrets::run(step, command),
        Command::Temporary(command) => temporary::run(step, command),
        Command::Update(command) => updates::run(step, command),
        Command::ScheduleCronJob {
            job,
            replace,
            user: _,
        } => cron_runs::schedule(step, job, *replace),
        Command::StartCronJob { job, user } => cron_runs::start_now(step, job, user),
    };
    let done = done.and_then(|reply| {
        check_ops(step, &before, 0, siblings)?;
        versions::record(step, command, &reply);
        role_storage::check(step, &before, command).map(|()| reply)
    });
    done.unwrap_or_else(|rejection| rejection)
}

/// Checks the configurations that a step has submitted, starting at the operation with index `first`, against the
/// tables `before` those operations.
pub(super) fn check_ops(
    step: &Step<'_>,
    before: &Tables,
    first: usize,
    siblings: &[JobKey],
) -> Result<(), Reply> {
    let ops = &step.ops[first..];
    expose::check_ops(before, ops, siblings)?;
    step.context.drain_holds.check_ops(before, ops)
}

/// Returns the reason for the first event of new tasks. It names the user if authentication is enabled.
fn creation_reason(cause: Cause, what: &str, user: &str) -> Reason {
    let mut reason = Reason::from(cause).by(user);
    reason.message = reason
        .actor
        .as_ref()
        .map(|user| format!("{what} by {user}").into());
    reason
}

fn create_job(step: &mut Step<'_>, job: &JobConfiguration, user: &str) -> Result<Reply, Reply> {
    if job.cron_schedule.is_some() {
        let message = "Cron jobs may only be created/updated by calling scheduleCronJob.";
        return Err(Reply::invalid(message));
    }
    if job.key != job.task.job {
        return Err(Reply::invalid(
            "The job key does not match the task's job key.",
        ));
    }
    check_not_updating(step, &job.key)?;
    let active = step.tables.active_tasks_of_job(&job.key).next().is_some();
    if active || step.tables.cron_job(&job.key).is_some() {
        return Err(Reply::invalid(format!("Job {} already exists", job.key)));
    }
    check_size(step, 0, job.instance_count)?;
    let instances = if job.task.runtime.is_per_host {
        per_host::instances(&step.tables, &step.context.connections, &job.task)
    } else {
        (0..job.instance_count).collect()
    };
    let (count, key) = (instances.len() as u32, &job.key);
    check_quota(step, &job.task, count)?;
    let reason = creation_reason(Cause::CreateJob, "Created", user);
    step.add_tasks(&job.task, instances.into_iter(), reason);
    step.context
        .count("thrift_workload_createJob", count.into());
    let message = format!("{count} new tasks pending for job {key}");
    Ok(Reply::with(ReplyCode::Ok, message))
}

fn add_instances(
    step: &mut Step<'_>,
    job: &JobKey,
    instance: InstanceId,
    count: i32,
    user: &str,
) -> Result<Reply, Reply> {
    let count = u32::try_from(count).unwrap_or(0);
    if count == 0 {
        return Err(Reply::invalid("Instance count must be positive."));
    }
    check_not_updating(step, job)?;
    if step.tables.cron_job(job).is_some() {
        return Err(Reply::invalid("Instances may not be added to cron jobs."));
    }
    if per_host::is_per_host(&step.tables, job) {
        return Err(per_host::fixed_count(job));
    }
    let Some(model) = step.tables.active_instance(job, instance).cloned() else {
        return Err(Reply::invalid(
            "No active task found for a given instance ID.",
        ));
    };
    let tasks = step.tables.job(job);
    let active = tasks.map_or(0, |tasks| tasks.active_count());
    let highest = tasks.and_then(|tasks| tasks.highest_active()).unwrap_or(0);
    check_size(step, active, count)?;
    check_kept_workdir(&model.config, count.saturating_add(1))?;
    check_quota(step, &model.config, count)?;
    let Some(end) = highest
        .checked_add(count)
        .and_then(|end| end.checked_add(1))
    else {
        return Err(Reply::invalid("Instance ID collision detected."));
    };
    step.add_tasks(
        &model.config,
        highest + 1..end,
        creation_reason(Cause::AddInstances, "Added", user),
    );
    step.context
        .count("thrift_workload_addInstances", count.into());
    Ok(Reply::ok())
}

fn kill_tasks(
    step: &mut Step<'_>,
    job: &JobKey,
    instances: &BTreeSet<InstanceId>,
    message: Option<&str>,
    user: &str,
) -> Result<Reply, Reply> {
    check_not_updating(step, job)?;
    // Reject killing only some instances of a per-host job: the scheduler would add them again for their hosts.
    if per_host::is_per_host(&step.tables, job)
        && !instances.is_empty()
        && !step.tables.active_instances(job).is_subset(instances)
    {
        return Err(per_host::fixed_count(job));
    }
    let mut text = format!("Killed by {user}");
    if let Some(message) = message {
        text = format!("{text}.\n{message}");
    }
    let reason = Reason::new(Cause::Kill, text).by(user);
    let mut killed = 0;
    for task in active(step, job, instances) {
        let outcome = step.transition(&task.id, ScheduleStatus::Killing, reason.clone());
        killed += u64::from(outcome == Outcome::Success);
    }
    if instances.is_empty() {
        killed += kill_temporary_tasks(step, job, &reason);
    }
    step.context.count("thrift_workload_killTasks", killed);
    Ok(match killed {
        0 => Reply::with(ReplyCode::Ok, "No tasks to kill."),
        _ => Reply::ok(),
    })
}

/// Ends the builds and runs of a job. Returns the number of their tasks.
pub(super) fn kill_temporary_tasks(step: &mut Step<'_>, job: &JobKey, reason: &Reason) -> u64 {
    let active = step
        .tables
        .temporary_tasks_of(job)
        .filter(|it| it.status.is_active());
    let ids: Vec<_> = active.map(|it| it.id.clone()).collect();
    for id in &ids {
        step.transition(id, ScheduleStatus::Killing, reason.clone());
    }
    ids.len() as u64
}

pub(super) fn restart_shards(
    step: &mut Step<'_>,
    job: &JobKey,
    shards: &BTreeSet<InstanceId>,
    user: &str,
) -> Result<Reply, Reply> {
    if shards.is_empty() {
        return Err(Reply::with(
            ReplyCode::Error,
            "At least one shard must be specified.",
        ));
    }
    check_not_updating(step, job)?;
    let tasks = active(step, job, shards);
    if tasks.len() != shards.len() {
        return Err(Reply::invalid("Not all requested shards are active."));
    }
    let holds = &step.context.drain_holds;
    if let Some(task) = tasks.iter().find(|it| holds.of(&step.tables, it).is_some()) {
        let (instance, host) = (task.instance, task.host.as_deref().unwrap_or_default());
        return Err(Reply::invalid(format!(
            "Instance {instance} might not start again: {host} is draining, and no other host is ready for it. Wait \
             for the drain, which restarts it, or see 'aurora doctor'."
        )));
    }
    for task in tasks {
        let reason = Reason::new(Cause::Restart, format!("Restarted by {user}")).by(user);
        if strays::yields_to_ancestor(&step.tables, &task) {
            // The event prevents the old process from being reinstated.
            step.note(&task, reason);
            continue;
        }
        // A restart usually follows a fix, so it skips the flapping penalty.
        let to = match task.status {
            ScheduleStatus::Throttled => ScheduleStatus::Pending,
            _ => ScheduleStatus::Restarting,
        };
        step.transition(&task.id, to, reason);
    }
    step.context
        .count("thrift_workload_restartShards", shards.len() as u64);
    Ok(Reply::ok())
}

/// Returns the active tasks of these instances, or of all instances if the set is empty.
fn active(
    step: &Step<'_>,
    job: &JobKey,
    instances: &BTreeSet<InstanceId>,
) -> Vec<Arc<ScheduledTask>> {
    if instances.is_empty() {
        return step.tables.active_tasks_of_job(job).cloned().collect();
    }
    let one = |i: &InstanceId| step.tables.active_instance(job, *i).cloned();
    instances.iter().filter_map(one).collect()
}

/// Rejects changes to a job while an update is active.
pub(super) fn check_not_updating(step: &Step<'_>, job: &JobKey) -> Result<(), Reply> {
    match step.tables.updates().active_of(job) {
        None => Ok(()),
        Some(_) => Err(Reply::with(
            ReplyCode::JobUpdatingError,
            "Job is currently updating",
        )),
    }
}

pub(super) fn check_kept_workdir(config: &TaskConfig, instances: u32) -> Result<(), Reply> {
    let checked = aurora_policy::validate::kept_workdir::check_instances(config, instances);
    checked.map_err(|it| Reply::invalid(it.message))
}

pub(super) fn check_size(step: &Step<'_>, have: usize, more: u32) -> Result<(), Reply> {
    let max = step.context.options.max_tasks_per_job;
    let sum = have.saturating_add(more as usize);
    if more >= 1 && sum <= max as usize {
        return Ok(());
    }
    let mut reply = Reply::invalid(format!(
        "Instance count must be between 1 and {max} inclusive."
    ));
    let remedy = format!("To allow it, run: sudo aurora setting set max_tasks_per_job {sum}");
    reply.messages.extend((more >= 1).then_some(remedy));
    Err(reply)
}

pub(super) fn check_quota(step: &Step<'_>, config: &TaskConfig, count: u32) -> Result<(), Reply> {
    if !config.production {
        return Ok(());
    }
    let role = config.job.role();
    let quota = step.tables.quota(role).unwrap_or_default();
    let used = step.tables.consumption(role);
    quota::check_addition(quota, &used, config, count).map_err(|details| over_quota(role, &details))
}

/// Returns upstream's quota error, with the remedy as a second message.
pub(super) fn over_quota(role: &str, details: &quota::QuotaError) -> Reply {
    let mut reply = Reply::invalid(format!("Insufficient resource quota: {details}"));
    reply.messages.push(format!(
        "Production jobs need quota. An operator grants it with 'aurora_admin set_quota CLUSTER {role} CPU RAM \
         DISK' or 'aurora_admin increase_quota'. Jobs with tier='preemptible' need none."
    ));
    reply
}
