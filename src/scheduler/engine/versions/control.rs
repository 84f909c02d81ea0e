//! The commands that revert, restart, scale, stop, start and remove a job.

use super::{
    adopt, application, apply, record_cron, record_update, set_outcome, set_state, submit,
};
use crate::command::{JobAction, JobCommand, UpdateChange, UpdateCommand, UpdateRequest};
use crate::commands::{check_kept_workdir, check_quota, check_size, kill_temporary_tasks};
use crate::jobs::{cron_runs, expose, per_host, secrets};
use crate::step::{Reason, Step};
use crate::updates;
use aurora_model::{
    Cause, CronJob, CronOutcome, InstanceId, InstanceRange, JobConfiguration, JobKey,
    ScheduleStatus, TaskConfig, UpdateKey, UpdateSettings, UpdateStrategy,
};
use aurora_policy::update::is_same_config;
use aurora_storage::{
    JobKind, JobRecord, JobState, JobVersion, Op, Reply, ReplyCode, ReplyResult, Tables, VersionOp,
    VersionOutcome,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Runs a command on an existing job.
pub(crate) fn run(step: &mut Step<'_>, command: &JobCommand) -> Result<Reply, Reply> {
    let JobCommand { job, action, user } = command;
    super::progress::clear_undone_changes(step, job);
    let Some(record) = adopt(step, job) else {
        // The first deploy of a job builds before it creates the record.
        let has_tasks = step.tables.temporary_tasks_of(job).next().is_some();
        if has_tasks && matches!(action, JobAction::Stop | JobAction::Remove) {
            return finish_stop(step, job, user, format!("Job {job} is not deployed"));
        }
        return Err(super::no_such_job(job));
    };
    match *action {
        JobAction::Revert(number) => revert(step, &record, number, user),
        JobAction::Restart => restart(step, &record, user),
        JobAction::Scale(count) => scale(step, &record, count, user),
        JobAction::Stop => stop(step, &record, user),
        JobAction::Start => start(step, &record, user),
        JobAction::ApplySecrets => super::new_secrets::apply(step, &record, user),
        JobAction::Remove => {
            super::progress::handle_job_removal(step, job);
            remove(step, &record, user)
        }
    }
}

pub(super) fn ok(message: String) -> Result<Reply, Reply> {
    Ok(Reply::with(ReplyCode::Ok, message))
}

pub(super) fn check_not_updating(step: &Step<'_>, job: &JobKey) -> Result<(), Reply> {
    if step.tables.updates().active_of(job).is_none() {
        return Ok(());
    }
    let message = format!(
        "Job {job} is being updated. Wait for the update to finish, or stop it with 'aurora update rollback' or \
         'aurora update abort'."
    );
    Err(Reply::with(ReplyCode::JobUpdatingError, message))
}

/// Rejects a new update unless it can take over from the active update, if there is one.
pub(super) fn check_replaceable(step: &Step<'_>, job: &JobKey) -> Result<(), Reply> {
    match step.tables.updates().active_of(job) {
        Some(update) if update.is_replaceable() => Ok(()),
        _ => check_not_updating(step, job),
    }
}

/// Whether a job has neither a schedule nor an instance that is meant to run.
pub(super) fn is_idle(step: &Step<'_>, job: &JobKey) -> bool {
    step.tables.cron_job(job).is_none() && step.tables.active_instances(job).is_empty()
}

/// Returns the configuration that a revert to `target` deploys. The job keeps its secret values, unless they are all
/// that the revert can change.
fn reverted_config(
    step: &Step<'_>,
    current: &JobVersion,
    target: &JobVersion,
) -> Result<Arc<TaskConfig>, Reply> {
    let mut own = Arc::clone(&target.job.task);
    // A version from before feature level 10 must not open the ports that the job has closed since. It does need those
    // for which the job has got a public `Expose`.
    let runtime = &current.job.task.runtime;
    let mut public = runtime
        .expose
        .iter()
        .filter(|it| it.is_public)
        .filter_map(|it| it.target);
    let is_kept = |target| own.runtime.targets().any(|it| it == target);
    if runtime.closes_other_ports && own.runtime.is_isolated() && public.all(is_kept) {
        Arc::make_mut(&mut own).runtime.closes_other_ports = true;
    }
    let own = &own;
    if !differs_only_in_secrets(current, target) {
        return secrets::with_versions_of(step, own, &[own, &current.job.task]);
    }
    let config = secrets::with_versions_of(step, own, &[own])?;
    let lost = target
        .job
        .task
        .runtime
        .secret_refs()
        .zip(config.runtime.secret_refs())
        .filter(|(old, new)| old != new);
    let names = BTreeSet::from_iter(lost.map(|(old, _)| &old.name));
    if names.is_empty() {
        return Ok(config);
    }
    let (key, cluster) = (&target.job.key, &step.context.options.cluster);
    let mut reply = Reply::invalid(format!(
        "Version {} of {key} differs only in secret values, which are no longer stored. Specify another version, or \
         set the earlier values and apply them.",
        target.number
    ));
    let set = |name| {
        format!(
            "Run: aurora secret set {cluster}/{}/{}/{name}",
            key.role(),
            key.environment()
        )
    };
    reply.messages.extend(names.into_iter().map(set));
    reply
        .messages
        .push(format!("Run: aurora restart --new-secrets {cluster}/{key}"));
    Err(reply)
}

pub(super) fn revert(
    step: &mut Step<'_>,
    record: &JobRecord,
    number: Option<u32>,
    user: &str,
) -> Result<Reply, Reply> {
    let (key, current) = (record.key(), record.current());
    if current.kind() == JobKind::Batch {
        return Err(Reply::invalid(format!(
            "Job {key} is a batch job. Only services and cron jobs can be reverted."
        )));
    }
    let number = number.or_else(|| unfinished_rollback(&step.tables, record));
    let is_repeat = current.reverts_to != 0 && number.is_none_or(|it| it == current.reverts_to);
    if let Some(update) = step.tables.updates().active_of(key)
        && is_repeat
        && current.update.as_ref() == Some(&update.key().id)
    {
        let message = format!("Already reverting {key} to version {}.", current.reverts_to);
        return ok(message).map(|it| it.with_result(ReplyResult::Update(update.key().clone())));
    }
    check_replaceable(step, key)?;
    if is_repeat && number.is_none() && current.is_good {
        return Err(Reply::invalid(format!(
            "Job {key} was already reverted to version {}. To revert it again, specify a version.",
            current.reverts_to
        )));
    }
    let target = revert_target(record, number)?;
    if number.is_none() {
        super::failures::check_default_target(step, record, target.number)?;
    }
    let job = JobConfiguration {
        instance_count: current.job.instance_count,
        task: reverted_config(step, current, target)?,
        ..target.job.clone()
    };
    let active = step.tables.active_instances(key).len() as u32;
    check_kept_workdir(&job.task, job.instance_count.max(active))?;
    let number = target.number;
    if current.kind() == JobKind::Service && !is_idle(step, key) {
        let settings = revert_settings(&step.tables, record, target);
        let instances = step.tables.active_instances(key);
        let count = instances.len() as u32;
        let message = format!("Revert to version {number}");
        let Some(update) = start_update_to(step, &job.task, &instances, settings, message, user)?
        else {
            return Err(nothing_to_revert(key, number));
        };
        record_update(step, &update, count, number);
        let reply = ok(format!("Reverting {key} to version {number}."))?;
        return Ok(reply.with_result(ReplyResult::Update(update)));
    }
    if current.matches(&job) {
        return Err(nothing_to_revert(key, number));
    }
    if step.tables.cron_job(key).is_some() {
        cron_runs::schedule(step, &job, true)?;
        record_cron(step, key, user, number);
        return ok(format!("Reverted {key} to version {number}."));
    }
    expose::check_kept_ports(&step.tables, &job.task)
        .map_err(|it| Reply::invalid(it.to_string()))?;
    let version = JobVersion {
        settings: target.settings.clone(),
        reverts_to: number,
        ..JobVersion::new(job, user, step.now.wall, VersionOutcome::Deployed)
    };
    submit(step, version);
    ok(format!(
        "Reverted {key} to version {number}. The job is not running and was not started."
    ))
}

/// Returns the target's settings, without overlap if a running version was deployed without it.
pub(super) fn revert_settings(
    tables: &Tables,
    record: &JobRecord,
    target: &JobVersion,
) -> UpdateSettings {
    let current = record.current();
    let settings = target.settings.as_ref().or(current.settings.as_ref());
    let mut settings = settings.map_or_else(|| default_settings(&target.job.task), Clone::clone);
    // After an unfinished rollback, a version that is newer than the current one is running too.
    let must_run_alone = record.versions().iter().any(|version| {
        version.number >= current.number
            && version.settings.iter().any(|it| !it.overlap)
            && is_running(tables, version)
    });
    if must_run_alone && settings.overlap {
        (settings.overlap, settings.switch) = (false, false);
        settings.ignores_traffic = false;
        // The batch of a switch would stop all instances at once.
        settings.strategy = UpdateStrategy::Queue { group_size: 1 };
    }
    settings
}

fn is_running(tables: &Tables, version: &JobVersion) -> bool {
    let mut tasks = tables.active_tasks_of_job(&version.job.key);
    tasks.any(|task| is_same_config(&version.job.task, &task.config))
}

/// Whether two versions of a job are equal, apart from the values of their secrets.
pub(super) fn differs_only_in_secrets(one: &JobVersion, other: &JobVersion) -> bool {
    let mut job = other.job.clone();
    secrets::copy_versions(&mut job.task, one.job.task.runtime.secret_refs());
    one.matches(&job)
}

fn nothing_to_revert(key: &JobKey, number: u32) -> Reply {
    Reply::invalid(format!(
        "Job {key} already has the configuration of version {number}."
    ))
}

fn revert_target(record: &JobRecord, number: Option<u32>) -> Result<&JobVersion, Reply> {
    let (key, current) = (record.key(), record.current());
    let Some(number) = number else {
        let message = format!(
            "Job {key} has no good version before version {}. Name one of those that 'aurora job versions' lists.",
            current.number
        );
        return record
            .previous_good()
            .map(Arc::as_ref)
            .ok_or_else(|| Reply::invalid(message));
    };
    match record.version(number) {
        Some(version) if version.kind() == current.kind() => Ok(version),
        Some(_) => Err(Reply::invalid(format!(
            "Version {number} of {key} is a different kind of job. Deploy it from its job file."
        ))),
        None => {
            let kept = record.versions().iter().map(|it| it.number.to_string());
            let kept = kept.collect::<Vec<_>>().join(", ");
            Err(Reply::invalid(format!(
                "Job {key} has no version {number}. Its versions are {kept}."
            )))
        }
    }
}

/// Returns the current version if it is good, but a rollback to it has left instances on a newer one.
pub fn unfinished_rollback(tables: &Tables, record: &JobRecord) -> Option<u32> {
    let current = record.current();
    let versions = record.versions().iter();
    let mut newer = versions.filter(|it| it.number > current.number && !it.matches(&current.job));
    let is_left = current.is_good && newer.any(|it| is_running(tables, it));
    is_left.then_some(current.number)
}

/// Replaces the tasks of a service with equal ones. No version is recorded.
fn restart(step: &mut Step<'_>, record: &JobRecord, user: &str) -> Result<Reply, Reply> {
    let key = record.key();
    check_not_updating(step, key)?;
    let not_running = || Reply::invalid(format!("Job {key} is not a running service."));
    let tasks = step.tables.active_tasks_of_job(key);
    let kept = tasks.filter(|it| it.config.is_service && it.status != ScheduleStatus::Killing);
    let mut configs = Vec::from_iter(kept.map(|it| Arc::clone(&it.config)));
    configs.dedup_by(|a, b| Arc::ptr_eq(a, b));
    let latest = configs.iter().max_by_key(|it| it.restart_id);
    let mut config = Arc::clone(latest.ok_or_else(not_running)?);
    if !configs.iter().all(|it| is_same_config(it, &config)) {
        return Err(Reply::invalid(format!(
            "The instances of {key} run different versions. Deploy or revert the job, or run 'aurora restart {key}'."
        )));
    }
    Arc::make_mut(&mut config).restart_id += 1;
    let settings = record.current().settings.clone();
    let mut settings = settings.unwrap_or_else(|| default_settings(&config));
    settings.max_failed_instances = 0;
    // Only a switch keeps old tasks to return to. Any other rollback would just restart working instances again.
    settings.rollback_on_failure = settings.switch;
    if !settings.switch {
        settings.strategy = UpdateStrategy::Queue { group_size: 1 };
    }
    let instances = step.tables.active_instances(key);
    let update = start_update_to(
        step,
        &config,
        &instances,
        settings,
        "Restart".to_owned(),
        user,
    )?;
    let result = ReplyResult::Update(update.ok_or_else(not_running)?);
    ok(format!("Restarting {key}.")).map(|it| it.with_result(result))
}

/// Starts an update of `instances` to `config`. Returns `None` if they already run it.
pub(super) fn start_update_to(
    step: &mut Step<'_>,
    config: &Arc<TaskConfig>,
    instances: &BTreeSet<InstanceId>,
    mut settings: UpdateSettings,
    message: String,
    user: &str,
) -> Result<Option<UpdateKey>, Reply> {
    let (count, end) = (
        instances.len() as u32,
        instances.last().map_or(0, |it| it + 1),
    );
    let has_gaps = count != end && !config.runtime.is_per_host;
    settings.only = InstanceRange::of(instances.iter().copied().filter(|_| has_gaps));
    // The service that pulsed the original update does not know about this one.
    settings.block_if_no_pulses_after_ms = 0;
    settings.guarded.get_or_insert(true);
    settings.sla_aware &= config.sla_policy.is_some();
    let command = UpdateCommand::Start {
        request: Box::new(UpdateRequest {
            config: Arc::clone(config),
            instance_count: end,
            settings,
            metadata: BTreeSet::new(),
        }),
        message: Some(message),
        user: user.to_owned(),
    };
    let reply = updates::run(step, &command)?;
    let Some(ReplyResult::Update(key)) = reply.result else {
        return Ok(None);
    };
    Ok(Some(key))
}

/// Returns the job file's default settings, for a service that has never been updated.
fn default_settings(config: &TaskConfig) -> UpdateSettings {
    let is_exposed = !config.runtime.expose.is_empty();
    UpdateSettings {
        min_wait_in_running_ms: if is_exposed { 2_000 } else { 45_000 },
        ..UpdateSettings::default()
    }
}

fn scale(step: &mut Step<'_>, record: &JobRecord, count: u32, user: &str) -> Result<Reply, Reply> {
    let (key, current) = (record.key(), record.current());
    if current.job.task.runtime.is_per_host {
        return Err(per_host::fixed_count(key));
    }
    let rejection = match (current.kind(), count) {
        (JobKind::Batch, _) => "is a batch job. Only services and cron jobs can be scaled",
        (JobKind::Cron, 0) => {
            "is a cron job and needs at least one instance. 'aurora job stop' suspends it"
        }
        (JobKind::Cron | JobKind::Service, _) => "",
    };
    if !rejection.is_empty() {
        return Err(Reply::invalid(format!("Job {key} {rejection}.")));
    }
    check_not_updating(step, key)?;
    if count > 0 {
        check_size(step, 0, count)?;
        check_kept_workdir(&current.job.task, count)?;
        let mut version = JobVersion::clone(current);
        version.job.instance_count = count;
        if version != **current {
            apply(step, VersionOp::Put(Arc::new(version)));
        }
    }
    if let JobState::Stopped { instances, cron } = record.state()
        && count > 0
    {
        let instances = instances.iter().flat_map(|range| range.instances());
        let instances = InstanceRange::of(resized(&instances.collect(), count));
        let cron = cron.clone();
        set_state(step, key, JobState::Stopped { instances, cron });
        return ok(format!(
            "Job {key} is stopped. Its instance count is now {count}."
        ));
    }
    if let Some(cron) = step.tables.cron_job(key).cloned() {
        let job = JobConfiguration {
            instance_count: count,
            ..JobConfiguration::clone(&cron.job)
        };
        cron_runs::schedule(step, &job, true)?;
    } else if current.kind() == JobKind::Service {
        scale_service(step, current, count, user)?;
    }
    ok(format!("The instance count of {key} is now {count}."))
}

fn scale_service(
    step: &mut Step<'_>,
    current: &JobVersion,
    count: u32,
    user: &str,
) -> Result<(), Reply> {
    let key = &current.job.key;
    let have = step.tables.active_instances(key);
    let want = resized(&have, count);
    let reason = |cause| Reason::new(cause, format!("Scaled to {count} by {user}")).by(user);
    let surplus = have.difference(&want).copied();
    kill_instances(step, key, surplus, &reason(Cause::Kill));
    if count == 0 {
        set_state(step, key, JobState::ScaledToZero);
        return Ok(());
    }
    if have.is_empty() {
        secrets::check_deployed_values(step, &current.job.task)?;
    }
    add(
        step,
        &current.job.task,
        &(&want - &have),
        reason(Cause::AddInstances),
    )?;
    set_state(step, key, JobState::Active);
    Ok(())
}

/// Drops the highest instances, or adds the lowest free ones, until there are `count`.
fn resized(instances: &BTreeSet<InstanceId>, count: u32) -> BTreeSet<InstanceId> {
    let free = (0..).filter(|instance| !instances.contains(instance));
    let candidates = instances.iter().copied().chain(free);
    candidates.take(count as usize).collect()
}

pub(super) fn kill_instances(
    step: &mut Step<'_>,
    job: &JobKey,
    instances: impl Iterator<Item = InstanceId>,
    reason: &Reason,
) {
    for instance in instances {
        if let Some(task) = step.tables.active_instance(job, instance).cloned() {
            step.transition(&task.id, ScheduleStatus::Killing, reason.clone());
        }
    }
}

fn add(
    step: &mut Step<'_>,
    config: &Arc<TaskConfig>,
    instances: &BTreeSet<InstanceId>,
    reason: Reason,
) -> Result<(), Reply> {
    let job = &config.job;
    let is_taken = |instance: &&InstanceId| step.tables.active_instance(job, **instance).is_some();
    if let Some(instance) = instances.iter().find(is_taken) {
        return Err(Reply::invalid(format!(
            "Instance {instance} of {job} is still stopping. Retry when it has exited."
        )));
    }
    if !instances.is_empty() {
        check_quota(step, config, instances.len() as u32)?;
        step.add_tasks(config, instances.iter().copied(), reason);
    }
    Ok(())
}

pub(super) fn stop(step: &mut Step<'_>, record: &JobRecord, user: &str) -> Result<Reply, Reply> {
    let key = record.key();
    let update = step.tables.updates().active_of(key).cloned();
    if update.is_none() && is_idle(step, key) {
        let is_stopped = step.tables.is_stopped(record);
        let state = if is_stopped {
            "already stopped"
        } else {
            "not running"
        };
        return finish_stop(step, key, user, format!("Job {key} is {state}"));
    }
    // An unfinished update is discarded, so that the job restarts with its last working configuration.
    let mut instances = step.tables.instances_after_update(key, false);
    if instances.is_empty() {
        instances = step.tables.instances_after_update(key, true);
    }
    let mut message = format!("Stopped {key}");
    if let Some(update) = update {
        let abort = UpdateCommand::Change {
            key: update.key().clone(),
            change: UpdateChange::Abort,
            message: Some("The job was stopped.".to_owned()),
            user: user.to_owned(),
        };
        updates::run(step, &abort)?;
        super::discard_update(step, update.key());
        message = format!("Aborted the active update and stopped {key}");
    }
    let cron = suspend_cron_entry(step, key);
    let instances = InstanceRange::of(instances);
    set_state(step, key, JobState::Stopped { instances, cron });
    let active = step.tables.active_instances(key);
    kill_instances(step, key, active.into_iter(), &stop_reason(user));
    finish_stop(step, key, user, message)
}

/// Stops every job that runs, or that could start by itself.
pub(crate) fn stop_all(step: &mut Step<'_>, user: &str) {
    let tables = step.tables.clone();
    let mut jobs = BTreeSet::from_iter(tables.jobs().map(|it| tables.owning_job(it)));
    jobs.extend(tables.cron_jobs().map(|it| &it.job.key));
    jobs.extend(tables.stored_records().map(|it| it.key()));
    for job in jobs {
        let Some(record) = adopt(step, job) else {
            continue;
        };
        // An active update can always be aborted.
        drop(stop(step, &record, user));
        // `stop` leaves a per-host job without tasks active, so it would start as soon as a matching host joins.
        if per_host::is_per_host(&tables, job) && *record.state() == JobState::Active {
            let instances = InstanceRange::of(tables.active_instances(job));
            set_state(
                step,
                job,
                JobState::Stopped {
                    instances,
                    cron: None,
                },
            );
        }
    }
}

fn stop_reason(user: &str) -> Reason {
    Reason::new(Cause::Kill, format!("Stopped by {user}")).by(user)
}

/// Ends a job's builds and runs, and completes `message` with the other jobs that still use its data.
fn finish_stop(
    step: &mut Step<'_>,
    job: &JobKey,
    user: &str,
    mut message: String,
) -> Result<Reply, Reply> {
    let users = step.tables.data_users(job).into_iter();
    let others = users
        .map(|it| step.tables.owning_job(it))
        .filter(|it| *it != job);
    let others: BTreeSet<_> = others.map(ToString::to_string).collect();
    if !others.is_empty() {
        let others = Vec::from_iter(others).join(", ");
        message = format!("{message}, but its data is still in use by {others}");
    }
    let (tables, connections) = (&step.tables, &step.context.connections);
    let find = |agent: &_| connections.get(agent);
    let away = tables
        .data()
        .of_job(job)
        .find(|pin| crate::data::pinned_among(pin, tables, find).is_none());
    if let Some(pin) = away {
        message = format!(
            "{message}. Host {} is unreachable, so a task there may still use its data",
            pin.host
        );
    }
    match kill_temporary_tasks(step, job, &stop_reason(user)) {
        0 => ok(format!("{message}.")),
        _ => ok(format!("{message}. Ended its builds and runs.")),
    }
}

/// Ends a job. Like that of a killed job, its record stays until its last task is pruned.
pub(super) fn remove(step: &mut Step<'_>, record: &JobRecord, user: &str) -> Result<Reply, Reply> {
    let key = record.key();
    stop(step, record, user)?;
    set_state(step, key, JobState::Killed);
    crate::data::handle_job_removal(step, record);
    application::set_application(step, record, None);
    // A deploy skips a batch job that has succeeded. Forget the success now, so that a removed job runs again whether
    // or not its record has been pruned.
    for version in record.versions() {
        if version.kind() == JobKind::Batch && version.is_good {
            super::failures::set_good(step, JobVersion::clone(version), false);
        }
    }
    if step.tables.data().of_job(key).next().is_none() {
        return ok(format!("Removed {key}."));
    }
    let cluster = &step.context.options.cluster;
    ok(format!(
        "Removed {key}. Its data stays; to delete it, run 'aurora data remove {cluster}/{key}'."
    ))
}

/// Removes the job's cron entry and returns it, with its open runs cancelled.
fn suspend_cron_entry(step: &mut Step<'_>, job: &JobKey) -> Option<Arc<CronJob>> {
    let mut cron = CronJob::clone(step.tables.cron_job(job)?);
    for run in cron.runs.iter_mut().filter(|run| run.outcome.is_open()) {
        run.outcome = CronOutcome::Cancelled;
    }
    step.apply(Op::RemoveCronJob { job: job.clone() });
    Some(Arc::new(cron))
}

/// Restores the cron entry of a stopped job. Runs that were due in the meantime are skipped.
pub(super) fn restore_cron_entry(step: &mut Step<'_>, record: &JobRecord) {
    if let JobState::Stopped {
        cron: Some(cron), ..
    } = record.state()
    {
        step.apply(Op::SetCronJob(Arc::new(CronJob {
            cursor: step.now.wall,
            version: (step.tables.version() + 1).max(cron.version + 1),
            ..CronJob::clone(cron)
        })));
    }
}

pub(super) fn start(step: &mut Step<'_>, record: &JobRecord, user: &str) -> Result<Reply, Reply> {
    let (key, current) = (record.key(), record.current());
    if !is_idle(step, key) || step.tables.updates().active_of(key).is_some() {
        return ok(format!("Job {key} is already started."));
    }
    let is_done = current.outcome == VersionOutcome::Succeeded
        && step.tables.jobs_with_stale_data(record).is_empty();
    let mut instances = match record.state() {
        JobState::ScaledToZero if current.job.task.runtime.is_per_host => BTreeSet::new(),
        JobState::ScaledToZero => {
            return Err(Reply::invalid(format!(
                "Job {key} is scaled to zero. Set its instance count with 'aurora job scale'."
            )));
        }
        JobState::Stopped { instances, .. } => {
            let instances = instances.iter().flat_map(|range| range.instances());
            instances.collect()
        }
        JobState::Active | JobState::Killed if is_done => {
            return ok(format!("Job {key} has already succeeded."));
        }
        JobState::Active | JobState::Killed => {
            if current.kind() == JobKind::Batch {
                set_outcome(step, current, VersionOutcome::InProgress);
                application::handle_batch_run(step, key);
            }
            (0..current.job.instance_count).collect()
        }
    };
    let job = &current.job;
    secrets::check_deployed_values(step, &job.task)?;
    if job.task.runtime.is_per_host {
        instances = per_host::instances(&step.tables, &step.context.connections, &job.task);
    }
    if current.kind() == JobKind::Cron {
        restore_cron_entry(step, record);
        cron_runs::schedule(step, job, false)?;
    } else {
        let reason = Reason::new(Cause::CreateJob, format!("Started by {user}")).by(user);
        add(step, &job.task, &instances, reason)?;
    }
    set_state(step, key, JobState::Active);
    let mut reply = ok(format!("Started version {} of {key}.", current.number))?;
    if secrets::with_current_versions(step, &job.task)
        .is_ok_and(|it| !is_same_config(&it, &job.task))
    {
        let cluster = &step.context.options.cluster;
        reply.messages.push(format!(
            "It keeps its secret values. To apply the newer ones, run: aurora restart --new-secrets {cluster}/{key}"
        ));
    }
    Ok(reply)
}
