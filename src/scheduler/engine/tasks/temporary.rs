//! Starts and prunes temporary tasks.
//!
//! The step that creates such a task also assigns it, and it is never rescheduled. It is therefore never pending, and
//! its agent ends it.

use crate::command::{Command, TemporaryCommand, TemporaryKind, UpdateCommand};
use crate::data::{self, check_shared, incoming, pinned_among};
use crate::hosts::strays::Strays;
use crate::jobs::per_host::Connections;
use crate::jobs::{abandoned_builds, builds, secrets};
use crate::placement::attempts::free_ports;
use crate::step::{Reason, Step};
use crate::{Engine, timeouts};
use aurora_base::clock::Now;
use aurora_model::{
    Cause, InstanceId, JobConfiguration, Resources, ScheduledTask, TaskConfig, TaskKind,
};
use aurora_policy::placement::{AgentHost, Demand, mismatch};
use aurora_policy::temporary::{EXECUTOR, build_config, incoming_config, run_config};
use aurora_storage::{JobState, Reply, ReplyCode, Tables};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of concurrent builds of a role, and separately of its runs.
const PER_ROLE_MAX: usize = 32;
/// Number of builds, and separately of runs, that stay beyond that time as the history of a job.
const HISTORY_PER_JOB: usize = 5;

pub(crate) fn run(step: &mut Step<'_>, command: &TemporaryCommand) -> Result<Reply, Reply> {
    let key = &command.key;
    if let TemporaryKind::AwaitBuild(job) = &command.kind {
        abandoned_builds::renew(step, key, job);
        return Ok(Reply::ok());
    }
    if step.tables.job(key).is_some() || step.tables.job_record(key).is_some() {
        let message = format!("Job {key} already exists; run the command again.");
        return Err(Reply::invalid(message));
    }
    let is_build = matches!(command.kind, TemporaryKind::Build(_));
    check_limit(step, key.role(), is_build)?;
    let reason = || Reason::from(Cause::CreateJob).by(&command.user);
    let connections = step.context.connections.clone();
    match &command.kind {
        TemporaryKind::Build(job) => {
            let config = Arc::new(build_config(&job.task, key));
            // A job file names no versions. A revert names those that its tasks will have.
            let config = secrets::with_versions_of(step, &config, &[&job.task])?;
            let hosts = build_hosts(&step.tables, &connections, &job.task, 0..job.instance_count);
            for (instance, host) in (0..).zip(hosts) {
                launch(step, &config, instance, host, reason())?;
            }
        }
        TemporaryKind::AwaitBuild(_) => {}
        TemporaryKind::Incoming(task) => {
            let config = Arc::new(incoming_config(&task.config, key, &task.incoming));
            let config = if config.runtime.backup.is_some() && !task.keeps_secret {
                // The user may just have corrected the repository's password.
                secrets::with_current_versions(step, &config)?
            } else {
                with_available_secrets(step, config)?
            };
            let host = incoming::place(step, &connections, task, &config)?;
            launch(step, &config, task.instance, host, reason())?;
        }
        TemporaryKind::Move {
            job,
            instance,
            host,
            ..
        } => return data::moves::start(step, key, (job, *instance), host, reason()),
        TemporaryKind::Run { job, instance } => {
            let record = step.tables.job_record(job);
            let missing = || Reply::invalid(format!("Job {job} does not exist."));
            let record = record.ok_or_else(missing)?;
            let current = &record.current().job;
            secrets::check_deployed_values(step, &current.task)?;
            let mut config = Arc::new(run_config(&current.task, key));
            let failed = |it| Reply::invalid(format!("Cannot run a command in job {job}: {it}."));
            let tables = &step.tables;
            let instance = choose_instance(tables, current, *instance).map_err(failed)?;
            if data::needs_creation(step, &current.task, instance) {
                Arc::make_mut(&mut config)
                    .runtime
                    .data
                    .clone_from(&current.task.runtime.data);
            }
            let host =
                run_host(tables, &connections, current, &config, instance).map_err(failed)?;
            if config.runtime.creates_data_of_parent() {
                data::check_one_per_host(tables, job, instance, &host.agent, &host.host)?;
            }
            launch(step, &config, instance, host, reason())?;
        }
    }
    Ok(Reply::ok())
}

/// Keeps the versions of the secrets, and fails if one is unavailable.
fn with_available_secrets(
    step: &mut Step<'_>,
    config: Arc<TaskConfig>,
) -> Result<Arc<TaskConfig>, Reply> {
    if secrets::reader(&step.tables, &step.context.options)
        .values(&config)
        .is_ok()
    {
        return Ok(config);
    }
    secrets::with_current_versions(step, &config)
}

/// Whether the client must retry. Agents reconnect after a failover or a change of their offer, which must neither fail
/// a run nor make a build skip their host.
pub(crate) fn must_wait(step: &Step<'_>, command: &Command, reply: &Reply) -> bool {
    let Command::Temporary(command) = command else {
        return false;
    };
    let chooses_hosts = match &command.kind {
        TemporaryKind::Build(_) => true,
        TemporaryKind::Incoming(task) => task.host.is_none(),
        TemporaryKind::Move {
            is_source_dead: true,
            ..
        } => return false,
        // No copy task has started. If the source host is only reconnecting, the pin would move without the data.
        TemporaryKind::Move { .. } => step.tables.job(&command.key).is_none(),
        _ => false,
    };
    (chooses_hosts || reply.code != ReplyCode::Ok)
        && step.context.connections.is_incomplete(&step.tables)
}

/// Rejects a command that would add tasks under the key of temporary ones.
pub(crate) fn reject_change(tables: &Tables, command: &Command) -> Option<Reply> {
    let job = match command {
        Command::AddInstances { job, .. } | Command::RestartShards { job, .. } => job,
        Command::CreateJob { job, .. } | Command::ScheduleCronJob { job, .. } => &job.key,
        Command::Update(UpdateCommand::Start { request, .. }) => &request.config.job,
        _ => return None,
    };
    let parent = tables.job(job)?.parent()?;
    Some(Reply::invalid(format!(
        "{job} is a temporary task of job {parent}, and can only be killed."
    )))
}

pub(crate) fn check_limit(step: &Step<'_>, role: &str, is_build: bool) -> Result<(), Reply> {
    let tables = &step.tables;
    let jobs = tables.temporary_jobs().filter(|it| it.role() == role);
    let tasks = jobs.filter_map(|it| tables.active_tasks_of_job(it).next());
    let mut alike = tasks.filter(|it| builds::is_build(it) == is_build);
    let Some(last) = alike.nth(PER_ROLE_MAX - 1) else {
        return Ok(());
    };
    let what = if is_build { "builds" } else { "runs" };
    Err(Reply::invalid(format!(
        "Role {role} has reached the limit of {PER_ROLE_MAX} concurrent {what}. Wait for one to end, or end one with \
         'aurora job killall {}/{}'. 'aurora status' lists them.",
        step.context.options.cluster,
        last.job()
    )))
}

pub(crate) fn launch(
    step: &mut Step<'_>,
    config: &Arc<TaskConfig>,
    instance: InstanceId,
    host: &AgentHost,
    reason: Reason,
) -> Result<(), Reply> {
    // Ignore the ports of strays here: the agent detects a port that one still holds.
    let ports = free_ports(step, config, host, &Strays::default());
    let exhausted = || Reply::invalid(format!("Host {} has too few free ports.", host.host));
    let ports = ports.ok_or_else(exhausted)?;
    step.add_tasks(config, [instance].into_iter(), reason);
    if let Some(task) = step.tables.active_instance(&config.job, instance).cloned() {
        step.assign(&task, &host.agent, &host.host, ports);
        data::issue(step, &task);
    }
    Ok(())
}

/// Returns why a host cannot run a task, regardless of its free resources and of limit constraints.
fn veto(config: &TaskConfig, host: &AgentHost) -> Option<String> {
    if let Some(reason) = host.profile.state.obstacle() {
        return Some(reason);
    }
    let need = Resources::default();
    let rejection = mismatch(&Demand { config, need }, &host.candidate(), None)?;
    Some(rejection.explain(config.job.role(), &host.host))
}

pub(crate) fn connected(connections: &Connections) -> impl Iterator<Item = &AgentHost> {
    let hosts = connections.hosts.values().map(Arc::as_ref);
    hosts.filter(|it| it.connected)
}

/// Returns the hosts on which one of the instances may start.
pub(crate) fn build_hosts<'c>(
    tables: &Tables,
    connections: &'c Connections,
    config: &TaskConfig,
    instances: impl IntoIterator<Item = InstanceId>,
) -> Vec<&'c AgentHost> {
    let pins = instances.into_iter().map(|it| tables.pin_for(config, it));
    let pins: Option<Vec<_>> = pins.collect();
    let mut hosts: Vec<_> = match pins.filter(|_| !config.runtime.is_per_host) {
        Some(pins) => (pins.into_iter())
            .filter_map(|pin| pinned_among(pin, tables, |it| connections.get(it)))
            .collect(),
        None => connected(connections).collect(),
    };
    hosts.retain(|it| veto(config, it).is_none());
    hosts.sort_by_key(|it| (&it.host, &it.agent));
    hosts.dedup_by(|a, b| a.agent == b.agent);
    hosts
}

/// Never guesses among several instances with data, since the command may overwrite it.
fn choose_instance(
    tables: &Tables,
    job: &JobConfiguration,
    wanted: Option<InstanceId>,
) -> Result<InstanceId, String> {
    let mut known = tables.active_instances(&job.key);
    known.extend(tables.data().of_job(&job.key).map(|it| it.instance));
    known.extend(0..job.instance_count);
    if let Some(wanted) = wanted {
        let found = known.get(&wanted).copied();
        return found.ok_or_else(|| format!("it has no instance {wanted}"));
    }
    known.retain(|it| tables.pin_for(&job.task, *it).is_some());
    let first = known.first().copied().unwrap_or(0);
    if known.len() > 1 {
        let name = job.key.name();
        return Err(format!(
            "several instances have data; specify one, such as {name}/{first}"
        ));
    }
    Ok(first)
}

/// Returns the host of the instance's data. Without data, prefers one that already has the job's image and build.
fn run_host<'c>(
    tables: &Tables,
    connections: &'c Connections,
    job: &JobConfiguration,
    config: &TaskConfig,
    instance: InstanceId,
) -> Result<&'c AgentHost, String> {
    let executor = config.executor.as_ref().and_then(|it| it.name.as_deref());
    if let Some(other) = executor.filter(|it| *it != EXECUTOR) {
        return Err(format!("it uses the executor {other}"));
    }
    if incoming::is_installing(tables, config, instance) {
        return Err("its data is being restored or moved".to_owned());
    }
    check_shared(tables, config, instance).map_err(|it| it.to_string())?;
    let mut hosts: Vec<_> = match tables.pin_for(config, instance) {
        Some(pin) => {
            let away = || format!("its data is on host {}, which is not connected", pin.host);
            vec![pinned_among(pin, tables, |it| connections.get(it)).ok_or_else(away)?]
        }
        None => connected(connections).collect(),
    };
    let own = tables.active_instance(&job.key, instance).into_iter();
    let preferred = (own.chain(tables.tasks_of_job(&job.key))).find_map(|it| it.agent.as_ref());
    let pins = |host: &AgentHost| incoming::pins_on(tables, &job.key, host);
    let is_pinning = config.runtime.creates_data_of_parent();
    hosts.sort_by_key(|it| {
        let is_unlinked = connections.unlinked.contains(&it.agent);
        (
            is_unlinked,
            is_pinning.then(|| pins(it)),
            Some(&it.agent) != preferred,
        )
    });
    first_suitable(hosts, &job.task, config)
}

/// Returns the first host that can run a temporary task of `job`.
pub(crate) fn first_suitable<'c>(
    hosts: Vec<&'c AgentHost>,
    job: &TaskConfig,
    config: &TaskConfig,
) -> Result<&'c AgentHost, String> {
    let constrained = TaskConfig {
        constraints: job.constraints.clone(),
        ..config.clone()
    };
    let mut first_veto = None;
    for host in hosts {
        let Some(reason) = veto(&constrained, host) else {
            return Ok(host);
        };
        first_veto.get_or_insert_with(|| format!("host {}: {reason}", host.host));
    }
    Err(first_veto.unwrap_or_else(|| "no host is connected".to_owned()))
}

impl Engine {
    /// Removes the tasks of the builds and runs that have ended, except the latest ones of each job.
    pub(crate) fn prune_temporary_tasks(&mut self, now: Now) {
        let is_expired = |task: &Arc<ScheduledTask>| {
            let at = task.last_event_at().unwrap_or_default();
            task.status.is_terminal()
                && self.context.ages.of(now, at) >= timeouts::TEMPORARY_JOB_RETENTION
        };
        let tables = &self.head;
        let records = builds::records(tables);
        let mut histories: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for key in tables.temporary_jobs() {
            if let Some(last) = tables.tasks_of_job(key).max_by_key(|it| it.last_event_at()) {
                let group = (tables.owning_job(key), builds::is_build(last));
                histories.entry(group).or_default().push(last);
            }
        }
        let mut tasks = Vec::new();
        for ((job, _), mut history) in histories {
            let exists = tables
                .job_record(job)
                .is_some_and(|it| *it.state() != JobState::Killed);
            let kept = if exists { HISTORY_PER_JOB } else { 0 };
            history.sort_by_key(|it| Reverse(it.last_event_at()));
            // Keep no history of probes: placement after a later drain would prefer hosts by their outdated results.
            let (probes, history): (Vec<_>, Vec<_>) = history
                .into_iter()
                .partition(|it| it.config.runtime.kind() == TaskKind::Probe);
            for key in history.iter().skip(kept).chain(&probes).map(|it| it.job()) {
                if !records.contains(key) && tables.tasks_of_job(key).all(is_expired) {
                    tasks.extend(tables.tasks_of_job(key).cloned());
                }
            }
        }
        if !tasks.is_empty() {
            self.run_step(now, |step| tasks.iter().for_each(|it| step.remove(it)));
        }
    }
}
