//! Commands for secrets, resolution of their versions in submitted jobs, and removal of unused versions.

use crate::command::{Command, SecretCommand, UpdateCommand};
use crate::step::Step;
use crate::{Engine, EngineOptions, timeouts};
use aurora_base::clock::Now;
use aurora_model::{JobKey, ScheduleStatus, ScheduledTask, SecretRef, TaskConfig};
use aurora_policy::placement::PendingReason;
use aurora_storage::secrets::{SecretId, SecretReader, StoredSecret};
use aurora_storage::{JobRecord, JobVersion, Op, Reply, ReplyCode, Tables};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of secrets per role and environment.
const SECRETS_MAX: usize = 500;

pub(crate) fn reader<'a>(tables: &'a Tables, options: &'a EngineOptions) -> SecretReader<'a> {
    let cipher = options.secret_cipher.as_deref();
    tables.secrets().reader(cipher, &options.cluster)
}

/// Points the secrets of a configuration at their current versions, and sets the times of its files. Fails if a
/// secret is unavailable.
pub(crate) fn with_current_versions(
    step: &Step<'_>,
    config: &Arc<TaskConfig>,
) -> Result<Arc<TaskConfig>, Reply> {
    let mut config = Arc::clone(config);
    let resolved = reader(&step.tables, &step.context.options).resolve(&mut config);
    resolved.map_err(|messages| Reply::invalid(messages.join("\n")))?;
    super::file_times::assign(step, &mut config);
    Ok(config)
}

/// Like [`with_current_versions`], but keeps each version in `kept` that is still stored. The last one wins.
pub(crate) fn with_versions_of(
    step: &Step<'_>,
    config: &Arc<TaskConfig>,
    kept: &[&TaskConfig],
) -> Result<Arc<TaskConfig>, Reply> {
    let mut config = with_current_versions(step, config)?;
    let job = config.job.clone();
    let kept = kept.iter().flat_map(|it| it.runtime.secret_refs());
    let stored = kept.filter(|it| is_stored(&step.tables, &job, it));
    copy_versions(&mut config, stored);
    super::file_times::assign(step, &mut config);
    Ok(config)
}

/// Gives the secrets of a configuration the versions of those `sources` that have their names.
pub(crate) fn copy_versions<'s>(
    config: &mut Arc<TaskConfig>,
    sources: impl Iterator<Item = &'s SecretRef>,
) {
    let versions = BTreeMap::from_iter(sources.map(|it| (&it.name, it.version)));
    let runtime = &mut Arc::make_mut(config).runtime;
    for secret in runtime
        .secrets
        .values_mut()
        .chain(&mut runtime.named_secrets)
    {
        secret.version = *versions.get(&secret.name).unwrap_or(&secret.version);
    }
}

fn is_stored(tables: &Tables, job: &JobKey, secret: &SecretRef) -> bool {
    let versions = tables.secrets().versions(&SecretId::of(job, &secret.name));
    versions.iter().any(|it| it.version == secret.version)
}

/// Rejects a stored configuration whose secret values are unavailable. Its tasks would silently get the latest values.
pub(crate) fn check_deployed_values(step: &Step<'_>, config: &TaskConfig) -> Result<(), Reply> {
    let (job, options) = (&config.job, &step.context.options);
    let values = reader(&step.tables, options).values(config);
    values.map_err(|messages| Reply::invalid(messages.join("\n")))?;
    let Some(lost) = config
        .runtime
        .secret_refs()
        .find(|it| !is_stored(&step.tables, job, it))
    else {
        return Ok(());
    };
    Err(Reply::invalid(format!(
        "The earlier value of secret {} is no longer stored. To give the job the latest values, run: aurora restart \
         --new-secrets {}/{job}",
        SecretId::of(job, &lost.name),
        options.cluster
    )))
}

/// Applies [`with_current_versions`] to the job that a command submits, if any.
pub(crate) fn resolve<'c>(
    step: &Step<'_>,
    command: &'c Command,
) -> Result<Cow<'c, Command>, Reply> {
    let submitted = match command {
        Command::CreateJob { job, .. } | Command::ScheduleCronJob { job, .. } => &job.task,
        Command::Update(UpdateCommand::Start { request, .. }) => &request.config,
        _ => return Ok(Cow::Borrowed(command)),
    };
    if !submitted.runtime.has_secrets()
        && submitted.notify.is_none()
        && submitted.runtime.files.is_empty()
    {
        return Ok(Cow::Borrowed(command));
    }
    let config = with_current_versions(step, submitted)?;
    let mut command = command.clone();
    match &mut command {
        Command::CreateJob { job, .. } | Command::ScheduleCronJob { job, .. } => job.task = config,
        Command::Update(UpdateCommand::Start { request, .. }) => request.config = config,
        _ => {}
    }
    Ok(Cow::Owned(command))
}

pub(crate) fn run(step: &mut Step<'_>, command: &SecretCommand) -> Result<Reply, Reply> {
    match command {
        SecretCommand::Set(secret) => set(step, secret),
        SecretCommand::Remove(id) => remove(step, id),
    }
}

fn set(step: &mut Step<'_>, secret: &Arc<StoredSecret>) -> Result<Reply, Reply> {
    let (id, secrets) = (&secret.id, step.tables.secrets());
    let current = secrets.current(id).map_or(0, |it| it.version);
    // The version is part of the ciphertext's associated data, so it cannot be corrected here.
    if secret.version != current + 1 {
        let message = format!("Secret {id} was changed concurrently; run the command again.");
        return Err(Reply::with(ReplyCode::Error, message));
    }
    let is_sibling =
        |it: &&Arc<StoredSecret>| it.id.role == id.role && it.id.environment == id.environment;
    if current == 0 && secrets.all().filter(is_sibling).count() >= SECRETS_MAX {
        return Err(Reply::invalid(format!(
            "{}/{} has reached the limit of {SECRETS_MAX} secrets; remove unused ones with 'aurora secret remove'.",
            id.role, id.environment
        )));
    }
    step.apply(Op::SetSecret(crate::hosts::keys::reseal(step, secret)));
    for op in unused_versions(&step.tables, step.now) {
        step.apply(op);
    }
    Ok(Reply::ok())
}

fn remove(step: &mut Step<'_>, id: &SecretId) -> Result<Reply, Reply> {
    let versions = step.tables.secrets().versions(id).to_vec();
    if versions.is_empty() {
        return Err(Reply::invalid(format!("Secret {id} does not exist.")));
    }
    if let Some(uses) = step.tables.secret_uses([id.role.as_str()]).get(id) {
        let jobs: BTreeSet<String> = uses.iter().map(|(job, _)| job.to_string()).collect();
        return Err(Reply::invalid(format!(
            "Secret {id} is used by {}. First deploy these jobs without it, or run 'aurora remove JOB'.",
            Vec::from_iter(jobs).join(", ")
        )));
    }
    versions.iter().for_each(|it| step.apply(removal(it)));
    Ok(Reply::ok())
}

fn removal(secret: &StoredSecret) -> Op {
    let (id, version) = (secret.id.clone(), secret.version);
    Op::RemoveSecret { id, version }
}

/// Returns ops that remove the superseded versions that no task can start with anymore.
fn unused_versions(tables: &Tables, now: Now) -> Vec<Op> {
    let superseded: Vec<_> = tables.secrets().superseded().collect();
    if superseded.is_empty() {
        return Vec::new();
    }
    let mut uses = tables.secret_uses(superseded.iter().map(|it| it.id.role.as_str()));
    for record in tables.stored_records() {
        for version in startable_versions(tables, record, now) {
            for secret in version.job.task.runtime.secret_refs() {
                let jobs = uses.entry(SecretId::of(record.key(), &secret.name));
                jobs.or_default()
                    .insert((record.key().clone(), secret.version));
            }
        }
    }
    let unused = superseded.into_iter().filter(|secret| {
        let mut jobs = uses.get(&secret.id).into_iter().flatten();
        !jobs.any(|(_, version)| *version == secret.version)
    });
    unused.map(|it| removal(it)).collect()
}

/// Returns the versions of a job that a start, a run, a revert or a rollback may run with their own secret values.
fn startable_versions<'r>(
    tables: &Tables,
    record: &'r JobRecord,
    now: Now,
) -> impl Iterator<Item = &'r Arc<JobVersion>> {
    let is_recent = |at| now.wall.since(at) < timeouts::REPLACED_SECRET_RETENTION;
    let current = record.current();
    let is_new = is_recent(current.created) || tables.updates().active_of(record.key()).is_some();
    let previous = is_new.then(|| record.previous_good()).flatten();
    // A later job of a deploy may still fail, which rolls the earlier jobs back to their old secret values.
    let is_undoable = record
        .last_change()
        .is_some_and(|it| !it.is_superseded && is_recent(it.at));
    let earlier = record.earlier_version().filter(|_| is_undoable);
    [Some(current), previous, earlier].into_iter().flatten()
}

impl Engine {
    /// Removes the superseded versions that are no longer used.
    pub(crate) fn prune_secrets(&mut self, now: Now) {
        let ops = unused_versions(&self.head, now);
        if !ops.is_empty() {
            self.run_step(now, |step| ops.into_iter().for_each(|op| step.apply(op)));
        }
    }

    /// Returns the pending reasons if tasks with this configuration lack a secret.
    pub(crate) fn unavailable_secrets(&self, config: &TaskConfig) -> Option<Vec<PendingReason>> {
        let messages = reader(&self.head, &self.context.options)
            .values(config)
            .err()?;
        Some(messages.into_iter().map(PendingReason::Text).collect())
    }
}

/// Whether the task's agent may have accepted the task without passing the secrets to an executor yet.
pub(crate) fn may_lack_secrets(task: &ScheduledTask) -> bool {
    task.status == ScheduleStatus::Starting && task.config.runtime.has_secrets()
}
