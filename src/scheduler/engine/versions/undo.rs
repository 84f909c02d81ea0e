//! Undoes a deploy in one step, after its failure or as a revert.

use super::{control, failures, progress, restore};
use crate::command::{DeployFailure, UndoCommand};
use crate::commands;
use crate::step::Step;
use aurora_model::{InstanceRange, JobKey, UpdateStatus};
use aurora_policy::update::InjectedBug;
use aurora_storage::{DeployedChange, JobKind, JobRecord, Reply, ReplyResult, Tables, UndoneJob};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const SUPERSEDED_REASON: &str = "another deploy or command has taken over";
const AFTER_BATCH_REASON: &str = "a batch job has run";
const ONLY_SERVER_REASON: &str =
    "the domain needs this version until its former job serves it again";
const REMOVED_REASON: &str =
    "it was removed; if the earlier versions need it, deploy the earlier file";
const AHEAD_REASON: &str =
    "an earlier deploy changed it and did not finish, so the versions may be mixed now";
const UNRELATED_REASON: &str = "this deploy did not change the job that failed";

/// Rolls each job back to its state before the deploy, or reports why that is not possible.
pub(crate) fn undo(step: &mut Step<'_>, command: &UndoCommand) -> Result<Reply, Reply> {
    let tables = step.tables.clone();
    let deploy = Deploy::from_recorded_changes(&tables, command);
    let common = command
        .failure
        .as_ref()
        .and_then(|it| deploy.obstacle_to_all_rollbacks(&tables, it));
    let mut reply = Reply::ok();
    let mut results = Vec::new();
    // A job releases a domain only after the former owner has claimed it again, so roll back the former owners first.
    let mut order = Vec::from_iter(deploy.changes.values());
    order.sort_by_cached_key(|it| deploy.former_domain_owners(it).next().is_some());
    for changed in order {
        let mut owners = deploy.former_domain_owners(changed);
        let is_needed = owners.any(|it| !has_earlier_domains(&step.tables, it));
        let obstacle = common.or(is_needed.then_some(ONLY_SERVER_REASON));
        match &command.failure {
            Some(_) if changed.is_batch() => {}
            Some(failure) => results.push(deploy.roll_back(step, changed, failure, obstacle)),
            // A rejection discards the whole step: a partial undo would leave a mix of versions that has never run.
            None => results.push(deploy.revert(step, changed, obstacle, &mut reply)?),
        }
    }
    for job in command.failure.iter().flat_map(|it| &it.changed) {
        if command.jobs.contains(job) && !deploy.changes.contains_key(job) {
            results.push(skipped_job(job, SUPERSEDED_REASON));
        }
    }
    if command.failure.is_none() {
        results.extend(deploy.jobs_outside_revert(&tables));
    }
    results.sort_by_cached_key(|result| command.jobs.iter().position(|it| *it == result.job));
    let has_obstacle = |text| results.iter().any(|it| it.obstacle.as_deref() == text);
    if common != Some(SUPERSEDED_REASON) && (command.failure.is_some() || has_obstacle(None)) {
        deploy.prevent_continuation(step, &tables);
    }
    if has_obstacle(Some(AFTER_BATCH_REASON)) {
        let remedy = "If their previous version still works with the data, run \"aurora revert\".";
        reply.messages.push(remedy.to_owned());
    } else if has_obstacle(Some(ONLY_SERVER_REASON)) {
        let remedy =
            "Once the former job has the domain again, revert or remove the job that took it over.";
        reply.messages.push(remedy.to_owned());
    } else if has_obstacle(Some(UNRELATED_REASON)) {
        let remedy = "If their new version is the cause, run \"aurora revert\".";
        reply.messages.push(remedy.to_owned());
    }
    Ok(reply.with_result(ReplyResult::Undo(results)))
}

/// Whether a job has the domains that it had before its last deploy again. An update that is still restoring them may
/// fail.
fn has_earlier_domains(tables: &Tables, job: &JobKey) -> bool {
    let Some(record) = tables.stored_record(job) else {
        return false;
    };
    let current = record.current();
    let earlier = record.earlier_version();
    current.outcome.is_good()
        && !tables.active_instances(job).is_empty()
        && earlier.is_some_and(|it| {
            it.job
                .task
                .runtime
                .domains
                .is_subset(&current.job.task.runtime.domains)
        })
}

fn undone_job(job: &JobKey, version: u32) -> UndoneJob {
    UndoneJob {
        job: job.clone(),
        version,
        update: None,
        is_rollback: false,
        obstacle: None,
    }
}

fn skipped_job(job: &JobKey, obstacle: &str) -> UndoneJob {
    UndoneJob {
        obstacle: Some(obstacle.to_owned()),
        ..undone_job(job, 0)
    }
}

/// A job whose last change was made by the deploy that is being undone.
struct ChangedJob<'a> {
    record: &'a JobRecord,
    change: &'a DeployedChange,
    /// The status of the update that the change has started.
    status: Option<UpdateStatus>,
}

impl ChangedJob<'_> {
    fn is_batch(&self) -> bool {
        self.record.current().kind() == JobKind::Batch
    }

    /// Whether the job has data, which the new version may have changed in a way that the old version cannot read.
    fn has_data(&self) -> bool {
        !self.record.current().job.task.runtime.data.is_empty()
    }

    fn is_rolled_back(&self) -> bool {
        matches!(
            self.status,
            Some(UpdateStatus::RolledBack | UpdateStatus::RollingBack)
        )
    }

    /// Whether a user, an update coordinator or a newer deploy has taken control of the job.
    fn is_taken_over(&self) -> bool {
        use UpdateStatus::{Aborted, RollBackPaused, RollForwardAwaitingPulse, RollForwardPaused};
        let is_superseded = self.change.is_superseded && !InjectedBug::UndoLaterChanges.is_on();
        is_superseded
            || matches!(
                self.status,
                Some(Aborted | RollBackPaused | RollForwardAwaitingPulse | RollForwardPaused)
            )
    }

    /// Returns the version to which a revert of the deploy takes the job.
    fn revert_target(&self) -> Result<u32, &'static str> {
        let current = self.record.current();
        // If the earlier state had not passed its watch period, use the version that a rollback would return to.
        let earlier = self.change.earlier.as_ref().filter(|it| !it.was_updating);
        if self.is_batch() {
            return Err("what a batch job has done, such as a migration, cannot be undone");
        }
        if self.change.version == 0 {
            return Err("that deploy only scaled or started it, without a new version");
        }
        // A job that has only got new secret values since the deploy has not gone back.
        let deployed = self.record.version(self.change.version);
        let Some(deployed) = deployed.filter(|it| control::differs_only_in_secrets(current, it))
        else {
            return Err("it has already gone back");
        };
        let target = self
            .record
            .version(earlier.map_or(deployed.replaces, |it| it.version));
        let Some(target) = target.filter(|it| it.kind() == current.kind()) else {
            return Err("it has no earlier version");
        };
        if self.has_data() {
            return Err("its data may not fit the earlier version; name the job to revert it");
        }
        Ok(target.number)
    }
}

/// A deploy as the tables have recorded it before its undo.
struct Deploy<'a> {
    command: &'a UndoCommand,
    changes: BTreeMap<&'a JobKey, ChangedJob<'a>>,
}

impl<'a> Deploy<'a> {
    fn from_recorded_changes(tables: &'a Tables, command: &'a UndoCommand) -> Self {
        // Another role could have used the same deploy ID.
        let roles = BTreeSet::from_iter(command.jobs.iter().map(JobKey::role));
        let mut changes = BTreeMap::new();
        for record in tables.stored_records() {
            if let Some(change) = record.last_change()
                && change.deploy.as_ref() == Some(&command.id)
                && roles.contains(record.key().role())
            {
                let mut updates = tables.updates().of_job(record.key());
                let update = updates.find(|it| change.update.as_ref() == Some(&it.key().id));
                let status = update.map(|it| it.status());
                changes.insert(
                    record.key(),
                    ChangedJob {
                        record,
                        change,
                        status,
                    },
                );
            }
        }
        Self { command, changes }
    }

    /// Lists the jobs that a revert does not cover, although they were in a different state when the earlier versions
    /// ran.
    fn jobs_outside_revert(&self, tables: &Tables) -> Vec<UndoneJob> {
        let mut found = BTreeMap::new();
        let mut starts = BTreeMap::new();
        for ChangedJob { record, change, .. } in self.changes.values() {
            for job in &change.removed_since {
                found.insert(job, REMOVED_REASON);
            }
            if let Some(since) = change.earlier.as_ref().and_then(|it| it.behind_since) {
                let start = starts.entry(record.application_key()).or_insert(since);
                *start = since.min(*start);
            }
        }
        for record in tables.stored_records() {
            if let Some(start) = starts.get(&record.application_key())
                && !self.changes.contains_key(record.key())
                && record.has_advanced_since(*start)
            {
                found.insert(record.key(), AHEAD_REASON);
            }
        }
        Vec::from_iter(
            found
                .into_iter()
                .map(|(job, reason)| skipped_job(job, reason)),
        )
    }

    /// Reverts one job if the rules allow it, and adds the messages to `reply`.
    fn revert(
        &self,
        step: &mut Step<'_>,
        changed: &ChangedJob<'_>,
        obstacle: Option<&str>,
        reply: &mut Reply,
    ) -> Result<UndoneJob, Reply> {
        let record = changed.record;
        let job = changed.record.key();
        if !self.command.jobs.contains(job) {
            return Ok(skipped_job(job, "it is not in the file"));
        }
        let version = match (changed.revert_target(), obstacle) {
            (_, Some(obstacle)) | (Err(obstacle), _) => return Ok(skipped_job(job, obstacle)),
            (Ok(version), None) => version,
        };
        let deployed = record.version(changed.change.version);
        if deployed.is_some_and(|it| !it.matches(&record.current().job)) {
            let cluster = &step.context.options.cluster;
            return Err(Reply::invalid(format!(
                "Job {job} has got new secret values since that deploy, so a revert could mean either change. Name \
                 the job: 'aurora revert {cluster}/{job}' brings back the earlier values, and a number after it \
                 chooses a version."
            )));
        }
        if record
            .version(version)
            .is_some_and(|it| control::differs_only_in_secrets(record.current(), it))
        {
            return Ok(skipped_job(
                job,
                "that deploy only changed the values of its secrets",
            ));
        }
        failures::check_default_target(step, record, version)?;
        self.roll_back_to_version(step, changed, version, |step| {
            let done = control::revert(step, record, Some(version), &self.command.user)?;
            reply.messages.extend(done.messages);
            Ok(())
        })
    }

    /// Rolls one job of a failed deploy back to its earlier state, if the rules allow it.
    fn roll_back(
        &self,
        step: &mut Step<'_>,
        changed: &ChangedJob<'_>,
        failure: &DeployFailure,
        obstacle: Option<&str>,
    ) -> UndoneJob {
        let record = changed.record;
        let job = changed.record.key();
        let Some(earlier) = &changed.change.earlier else {
            return skipped_job(job, "they were deployed below feature level 8");
        };
        if changed.is_taken_over() {
            return skipped_job(job, SUPERSEDED_REASON);
        }
        if changed.is_rolled_back() {
            let instances = InstanceRange::of(step.tables.instances_after_update(job, false));
            if earlier.was_updating
                && (record.current().number != earlier.version || instances != earlier.instances)
            {
                return skipped_job(
                    job,
                    "the previous version had not passed its watch, so the one before it runs instead",
                );
            }
            let update = changed.change.update.clone();
            return UndoneJob {
                update,
                is_rollback: true,
                ..undone_job(job, earlier.version)
            };
        }
        if !self.command.jobs.contains(job) {
            return skipped_job(
                job,
                "of their update_config, or because they were not selected",
            );
        }
        if matches!(
            changed.status,
            Some(UpdateStatus::Error | UpdateStatus::Failed)
        ) {
            return skipped_job(job, "their update ended without a complete rollback");
        }
        if changed.has_data() {
            return skipped_job(job, "of their data");
        }
        if let Some(obstacle) = obstacle {
            return skipped_job(job, obstacle);
        }
        let cause = format!("{} failed in the same deploy", failure.job.name());
        let result = self.roll_back_to_version(step, changed, earlier.version, |step| {
            restore::restore(step, record, earlier, &cause, &self.command.user)
        });
        result.unwrap_or_else(|it| {
            skipped_job(job, &format!("of an error ({})", it.messages.join(" ")))
        })
    }

    /// Returns the reason, if any, why none of the jobs can be rolled back.
    fn obstacle_to_all_rollbacks(
        &self,
        tables: &Tables,
        failure: &DeployFailure,
    ) -> Option<&'static str> {
        let own = self.changes.get(&failure.job);
        let last = tables
            .stored_record(&failure.job)
            .and_then(|it| it.last_change());
        let is_taken_over = match own {
            Some(changed) => changed.is_taken_over(),
            None if failure.changed.contains(&failure.job) => true,
            // A concurrent deploy changed the failed job first, and relies on the new versions of the other jobs.
            None => {
                last.is_some_and(|last| self.changes.values().any(|it| it.change.at <= last.at))
            }
        };
        let has_batch = self
            .changes
            .values()
            .any(|it| it.is_batch() || it.change.follows_batch);
        if is_taken_over {
            Some(SUPERSEDED_REASON)
        } else if failure.has_run_batch || has_batch && !InjectedBug::UndoAcrossBatch.is_on() {
            Some(AFTER_BATCH_REASON)
        } else {
            (own.is_none() && failure.is_unchanged).then_some(UNRELATED_REASON)
        }
    }

    /// Returns the jobs from which the deploy has moved a domain to `new`.
    fn former_domain_owners(&self, new: &ChangedJob<'_>) -> impl Iterator<Item = &JobKey> {
        let domains = &new.record.current().job.task.runtime.domains;
        let records = self.changes.values().map(|it| it.record);
        let owners = records.filter(|record| {
            let kept = &record.current().job.task.runtime.domains;
            let earlier = record.earlier_version();
            earlier.is_some_and(|it| {
                it.job
                    .task
                    .runtime
                    .domains
                    .difference(kept)
                    .any(|it| domains.contains(it))
            })
        });
        owners.map(JobRecord::key)
    }

    /// Rolls one job back to `version`. A rejection leaves the step as it was.
    fn roll_back_to_version(
        &self,
        step: &mut Step<'_>,
        changed: &ChangedJob<'_>,
        version: u32,
        action: impl FnOnce(&mut Step<'_>) -> Result<(), Reply>,
    ) -> Result<UndoneJob, Reply> {
        let job = changed.record.key();
        if let Some(reason) = self.command.rejections.get(job) {
            return Err(Reply::invalid(reason));
        }
        step.attempt(|step| {
            let before = step.tables.clone();
            let first = step.ops.len();
            action(step)?;
            commands::check_ops(step, &before, first, &self.command.jobs)
        })?;
        let update = step.tables.updates().active_of(job);
        let update = update.map(|it| Arc::clone(&it.key().id));
        Ok(UndoneJob {
            is_rollback: update.is_some() && update == changed.change.update,
            update,
            ..undone_job(job, version)
        })
    }

    /// Prevents later deploys from continuing this deploy, in each application in which the caller may revert a job.
    fn prevent_continuation(&self, step: &mut Step<'_>, before: &Tables) {
        let UndoCommand {
            jobs, rejections, ..
        } = self.command;
        let permitted = jobs.iter().filter(|it| !rejections.contains_key(it));
        let permitted = BTreeSet::from_iter(
            permitted.filter_map(|it| before.stored_record(it)?.application_key()),
        );
        let mut ended = BTreeSet::new();
        for (job, changed) in &self.changes {
            let Some(application) = changed
                .record
                .application_key()
                .filter(|it| permitted.contains(it))
            else {
                continue;
            };
            progress::supersede_last_change(step, job);
            // The application's other jobs cannot be found through a job that the undo has removed.
            let is_member = step
                .tables
                .stored_record(job)
                .is_some_and(|it| it.application().is_some());
            if is_member && ended.insert(application) {
                progress::end_deploy(step, job, self.command.failure.is_some());
            }
        }
    }
}
