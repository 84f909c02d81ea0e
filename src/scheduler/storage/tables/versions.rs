//! The table of job records, and the queries that combine it with tasks and updates.

use super::Tables;
use super::trie::Keyed;
use crate::UpdateRecord;
use crate::op::ApplyError;
use crate::versions::{JobKind, JobRecord, JobState, JobVersion, VersionOp, VersionOutcome};
use aurora_base::{frame, tagged::Encoder};
use aurora_model::{
    CronJob, ExposedPort, InstanceId, InstanceRange, JobKey, ScheduleStatus, TaskConfig,
    UpdateStatus,
};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Keyed for JobRecord {
    fn key(&self) -> &str {
        JobRecord::key(self).sort_key()
    }
}

impl Tables {
    pub fn stored_record(&self, job: &JobKey) -> Option<&Arc<JobRecord>> {
        self.records.get(job.sort_key())
    }

    /// Returns all stored records, ordered by key.
    pub fn stored_records(&self) -> impl Iterator<Item = &Arc<JobRecord>> {
        self.records.iter()
    }

    /// Returns the record of a job. For a job from before feature level 3, it is derived from the other tables.
    pub fn job_record(&self, job: &JobKey) -> Option<Arc<JobRecord>> {
        let stored = self.stored_record(job).cloned();
        stored.or_else(|| JobRecord::implied(self, job).map(Arc::new))
    }

    /// Returns an opaque value that changes when a job is deployed, reverted, scaled, stopped or removed, and when a
    /// batch run ends. It is empty for an unknown job. It is derived, so that it exists at every feature level.
    pub fn revision(&self, job: &JobKey) -> String {
        let Some(record) = self.job_record(job) else {
            return String::new();
        };
        let (newest, current) = (record.newest().number, record.current());
        // The revision must not change during a rollback, or it would invalidate the plan of a
        // deploy that waits for it.
        let count = match record.state() {
            // Use a constant for a per-host job, so that a host that joins or leaves does not
            // invalidate a deploy's plan.
            JobState::Active if current.job.task.runtime.is_per_host => Some(1),
            JobState::Active => Some(self.desired_count(&record)),
            JobState::ScaledToZero => Some(0),
            JobState::Stopped { .. } | JobState::Killed => None,
        };
        let outcome = (current.kind() == JobKind::Batch).then_some(current.outcome);
        let is_killed = *record.state() == JobState::Killed;
        let mut bytes = Encoder::message(vec![is_killed.into()]).finish(&current.job);
        bytes = Encoder::message(bytes).finish(&count);
        bytes = Encoder::message(bytes).finish(&outcome);
        if let Some(application) = record.application() {
            bytes.push(application.is_explicit.into());
            bytes.extend(application.confirmations.to_le_bytes());
            bytes.extend(application.name.bytes());
        }
        format!(
            "{newest}.{}.{:08x}",
            current.number,
            frame::checksum(&bytes)
        )
    }

    /// Returns the jobs of a batch job's application whose data lacks the effect of its last run.
    pub fn jobs_with_stale_data<'t>(&self, record: &'t JobRecord) -> Vec<&'t JobKey> {
        let Some(own) = record
            .application()
            .filter(|_| *record.state() != JobState::Killed)
        else {
            return Vec::new();
        };
        let is_in_application = |job: &&JobKey| {
            let application = self.stored_record(job).and_then(|it| it.application());
            application.is_some_and(|it| it.name == own.name)
        };
        own.replaced_data.iter().filter(is_in_application).collect()
    }

    /// Returns the message of a version's deploy. A version from before feature level 8 has it only as long as its
    /// update is kept.
    pub fn version_message<'a>(&'a self, version: &'a JobVersion) -> Option<&'a str> {
        if version.message.is_some() || version.reverts_to != 0 {
            return version.message.as_deref();
        }
        let mut updates = self.updates.of_job(&version.job.key);
        let update = updates.find(|it| version.update.as_ref() == Some(&it.key().id))?;
        update.events().iter().next()?.message.as_deref()
    }

    /// Returns the instances with an active task that is not being killed.
    pub fn active_instances(&self, job: &JobKey) -> BTreeSet<InstanceId> {
        let tasks = self.active_tasks_of_job(job);
        let kept = tasks.filter(|task| task.status != ScheduleStatus::Killing);
        kept.map(|task| task.instance).collect()
    }

    /// Returns the instances that a service will have once its active update, if any, completes in this direction.
    pub fn instances_after_update(&self, job: &JobKey, is_forward: bool) -> BTreeSet<InstanceId> {
        let mut instances = self.active_instances(job);
        if let Some(update) = self.updates.active_of(job).map(|it| it.update()) {
            instances.retain(|instance| !update.affects(*instance));
            if is_forward {
                instances.extend(update.desired.iter().flat_map(|it| it.instances()));
            } else {
                instances.extend(update.initial.iter().flat_map(|it| it.instances()));
            }
        }
        instances
    }

    /// Whether an update with `switch` has only its watch left: every instance that stays runs the new version.
    pub fn is_serving(&self, record: &UpdateRecord) -> bool {
        let update = record.update();
        let Some(desired) = &update.desired else {
            return false;
        };
        let is_switched = |instance| {
            let task = self.active_instance(&update.key.job, instance);
            task.is_some_and(|it| {
                it.status == ScheduleStatus::Running && it.config == desired.config
            })
        };
        update.settings.switch
            && record.status() == UpdateStatus::RollingForward
            && desired.instances().all(is_switched)
    }

    /// Whether a job is stopped. It keeps that state during an update, in case of a rollback.
    pub fn is_stopped(&self, record: &JobRecord) -> bool {
        matches!(record.state(), JobState::Stopped { .. })
            && self.updates.active_of(record.key()).is_none()
    }

    /// Returns the cron entry of a stopped job, which is restored when the job is started.
    pub fn stopped_cron_job(&self, job: &JobKey) -> Option<&Arc<CronJob>> {
        match self.stored_record(job)?.state() {
            JobState::Stopped { cron, .. } if self.cron_job(job).is_none() => cron.as_ref(),
            _ => None,
        }
    }

    /// Returns the desired number of instances of a job; for a stopped job, the number after it is started.
    pub fn desired_count(&self, record: &JobRecord) -> u32 {
        let (job, current) = (record.key(), record.current());
        let update = self.updates.active_of(job);
        match (current.kind(), record.state()) {
            (JobKind::Batch | JobKind::Cron, _) => current.job.instance_count,
            (JobKind::Service, JobState::Stopped { instances, .. }) if update.is_none() => {
                instances.iter().map(InstanceRange::count).sum::<u64>() as u32
            }
            (JobKind::Service, _) => {
                let outcome = update.map(|it| VersionOutcome::of_update(it.status()));
                let is_forward = outcome != Some(VersionOutcome::RolledBack);
                self.instances_after_update(job, is_forward).len() as u32
            }
        }
    }

    /// Returns every configuration that is running or may still start: [`Self::live_configs`] and all retained
    /// versions. May contain duplicates.
    pub fn referenced_configs(&self) -> impl Iterator<Item = &Arc<TaskConfig>> {
        let versions = self.records.iter().flat_map(|record| record.versions());
        self.live_configs()
            .chain(versions.map(|version| &version.job.task))
    }

    /// Returns the configurations that start without a deploy or a revert: those of active tasks, active updates in
    /// both directions, cron jobs, and jobs that are stopped or scaled to zero. May contain duplicates.
    pub fn live_configs(&self) -> impl Iterator<Item = &Arc<TaskConfig>> {
        let ids = self.jobs.iter();
        let ids = ids.flat_map(|job| job.active_ids());
        let mut last = None;
        let tasks = ids
            .filter_map(|id| self.task(id).map(|task| &task.config))
            .filter(move |config| last.replace(Arc::as_ptr(config)) != Some(Arc::as_ptr(config)));
        let updates = self.updates.active().map(|record| record.update());
        let updates = updates.flat_map(|update| update.initial.iter().chain(&update.desired));
        let records = self.records.iter();
        let paused = records.filter(|it| it.is_idle());
        tasks
            .chain(updates.map(|group| &group.config))
            .chain(self.cron_jobs.values().map(|cron| &cron.job.task))
            .chain(paused.map(|record| &record.current().job.task))
    }

    /// Returns the encoded size of the configurations in a role's stored versions.
    pub fn version_bytes(&self, role: &str) -> u64 {
        self.version_bytes.get(role).copied().unwrap_or(0)
    }

    /// Returns the size of the stored versions that `op` adds, replaces or removes.
    fn affected_bytes(&self, op: &VersionOp) -> u64 {
        let is_affected = |it: &&Arc<JobVersion>| match op {
            VersionOp::Put(version) => it.number == version.number,
            VersionOp::Evict { number, .. } => it.number == *number,
            _ => matches!(op, VersionOp::Remove { .. }),
        };
        let size = |it: &Arc<JobVersion>| Encoder::message(Vec::new()).finish(&it.job).len() as u64;
        let sum = |it: &Arc<JobRecord>| it.versions().iter().filter(is_affected).map(size).sum();
        self.stored_record(op.job()).map_or(0, sum)
    }

    pub(super) fn apply_version_op(&mut self, op: &VersionOp) -> Result<(), ApplyError> {
        let (key, role) = (op.job().sort_key(), op.job().role());
        let unaffected = self
            .version_bytes(role)
            .saturating_sub(self.affected_bytes(op));
        match (op, self.records.get_mut(key)) {
            (VersionOp::Remove { .. }, _) => drop(self.records.remove(key)),
            (_, Some(record)) => Arc::make_mut(record).apply(op),
            (VersionOp::Put(version), None) => {
                let record = JobRecord::new(Arc::clone(version));
                self.records.insert(Arc::new(record));
            }
            (_, None) => return Err(ApplyError::UnknownJob(op.job().clone())),
        }
        match unaffected + self.affected_bytes(op) {
            0 => self.version_bytes.remove(role),
            bytes => self.version_bytes.insert(role.to_owned(), bytes),
        };
        self.index_port_holder(op.job());
        Ok(())
    }

    fn index_port_holder(&mut self, job: &JobKey) {
        let config = self.stored_record(job).and_then(|record| {
            let current = record.current();
            let is_scheduled =
                current.kind() == JobKind::Cron && *record.state() == JobState::Active;
            let has_ports = !current.job.task.runtime.expose.is_empty();
            (has_ports && (record.is_idle() || is_scheduled)).then(|| Arc::clone(&current.job.task))
        });
        if self.port_holders.get(job) == config.as_ref() {
            return;
        }
        match config {
            Some(config) => self.port_holders.insert(job.clone(), config),
            None => self.port_holders.remove(job),
        };
    }

    /// Returns the ports of jobs that are stopped, scaled to zero or on a cron schedule.
    pub fn kept_ports(&self) -> impl Iterator<Item = (&JobKey, &ExposedPort)> {
        let keepers = self.port_holders.iter();
        keepers.flat_map(|(job, config)| config.runtime.expose.iter().map(move |it| (job, it)))
    }

    /// Whether [`Self::kept_ports`] is known to be the same as in an earlier version of these tables.
    pub fn keeps_same_ports(&self, earlier: &Self) -> bool {
        self.port_holders.ptr_eq(&earlier.port_holders)
    }
}
