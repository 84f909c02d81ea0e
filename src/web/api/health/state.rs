//! The state of a job and its causes. Commands, pages, metrics and problems only render it.

use super::{domains, failed_hosts, instances, one_line, outcomes, requests};
use crate::expose::blocked_port;
use aurora_base::clock::Timestamp;
use aurora_engine::view::{PendingReasons, View};
use aurora_model::{
    InstanceId, JobCondition, JobKey, ProblemKey, ProblemKind, ScheduleStatus, ScheduledTask,
    Subject,
};
use aurora_scheduler::usage::Usage;
use aurora_storage::{JobKind, JobRecord, JobState, Tables, UpdateRecord, VersionOutcome};
use aurora_thrift::api::{self, JobProblemKind};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of tasks that one scan visits.
pub(super) const VISITED_MAX: usize = 20_000;

/// Why a job needs attention, most specific first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CauseKind {
    /// No host can listen on this exposed port.
    PortUnavailable(u16),
    /// Some hosts cannot listen on this exposed port.
    PortBlocked(u16),
    /// Instances have no host.
    Pending,
    /// The batch job failed.
    RunFailed,
    /// The last run of the cron job failed.
    CronFailed,
    /// This many scheduled runs were not started.
    CronMissed(u32),
    /// Instances, or processes within them, keep failing.
    CrashLoop,
    /// Instances failed before they were ready, or have been starting for too long.
    NeverReady,
    /// Instances, or processes within them, failed recently and have not been stable since.
    Restarted,
    /// The host of an instance is unreachable.
    Unreachable,
    /// The HTTP requests to the service are failing.
    RequestsFailing,
    /// An update is active.
    Updating,
    /// The host of a replacement is unreachable. Another task still represents its instance.
    ReplacementUnreachable,
    /// The latest update was rolled back, failed or was aborted.
    UpdateFailed,
    /// Instances do not run the current version, and no update is active.
    MixedVersions,
    /// Running instances fail a check.
    Unready,
    /// Instances are on their way to running.
    Starting,
    /// No task is meant to run, but one may do so on an unreachable host.
    StopUnconfirmed,
    /// No task is meant to run, and some have yet to exit.
    Stopping,
    /// A process of a new task exited successfully and ran again, which may be intended.
    ProcessRepeats,
    /// A domain is not served, or has no valid certificate.
    Domain,
    /// All instances run on one host, and a restart would spread them.
    NotSpread,
    /// The job has failed on some hosts, and works on another.
    FailsOnHost,
}

impl CauseKind {
    /// Whether the instances with this cause do not serve, and are not merely starting.
    pub(super) fn is_missing(self) -> bool {
        matches!(
            self,
            Self::Pending | Self::NeverReady | Self::Unreachable | Self::Unready
        )
    }

    fn is_failure(self) -> bool {
        matches!(
            self,
            Self::RunFailed
                | Self::CronFailed
                | Self::CrashLoop
                | Self::NeverReady
                | Self::Restarted
        )
    }
}

/// One reason why a job needs attention.
#[derive(Clone, Debug)]
pub struct JobCause {
    /// The class of the cause.
    pub kind: CauseKind,
    /// One line that anyone who may read job states may see.
    pub summary: String,
    /// One line that may quote a task, so the read policy applies.
    pub detail: Option<String>,
    /// The affected instances.
    pub instances: BTreeSet<InstanceId>,
    /// The task whose output explains a failure.
    pub task: Option<Arc<ScheduledTask>>,
    /// The failed process, if that task is still active.
    pub process: Option<String>,
    /// Whether the cause does not show that the current version is at fault. Such a cause must not fail a deploy.
    pub is_external: bool,
    /// Whether an instance has failed often enough for a crash loop.
    pub(super) is_loop: bool,
    pub(super) update: Option<Arc<UpdateRecord>>,
}

impl JobCause {
    pub(super) fn new(kind: CauseKind, summary: &str) -> Self {
        Self {
            kind,
            summary: one_line(summary),
            detail: None,
            instances: BTreeSet::new(),
            task: None,
            process: None,
            is_external: false,
            is_loop: false,
            update: None,
        }
    }

    pub(super) fn external_if(mut self, is_external: bool) -> Self {
        self.is_external = is_external;
        self
    }

    pub(super) fn with_detail(mut self, detail: Option<&str>) -> Self {
        self.detail = detail.map(one_line).filter(|it| !it.is_empty());
        self
    }

    /// Sets the failed task, and its last message as the detail.
    pub(super) fn with_task(mut self, task: &Arc<ScheduledTask>) -> Self {
        self.task = Some(Arc::clone(task));
        self.with_detail(task.events.last().and_then(|it| it.message.as_deref()))
    }

    /// Returns the summary and, if the reader may see it, the detail.
    pub fn message(&self, shows_detail: bool) -> String {
        match self.detail.as_ref().filter(|_| shows_detail) {
            Some(detail) => one_line(&format!("{}: {detail}", self.summary)),
            None => self.summary.clone(),
        }
    }
}

/// The state of one job.
#[derive(Clone, Debug)]
pub struct JobHealth {
    /// The state in one word.
    pub condition: JobCondition,
    /// At most one of each kind, most specific first.
    pub causes: Vec<JobCause>,
    /// Number of instances with an active task, except the `excused` ones.
    pub active: usize,
    /// The instances of a per-host job that do not count, because their hosts have failed.
    pub(crate) excused: BTreeSet<InstanceId>,
    /// Number of those that are pending, unreachable or not ready, and not merely starting.
    pub missing: usize,
    /// Whether the job is meant to run.
    pub(crate) lifecycle: api::JobState,
}

impl JobHealth {
    /// Whether the job is meant to run, and at least part of it does not. Batch jobs are meant to queue.
    pub fn is_failing(&self, record: &JobRecord) -> bool {
        let is_waiting = self.condition == JobCondition::Pending;
        self.condition <= JobCondition::Degraded
            || is_waiting && record.current().kind() == JobKind::Service
    }

    /// Derives the state as if the job had no domain.
    pub(crate) fn ignore_domains(&mut self, record: &JobRecord) {
        let mut own = self.clone();
        own.causes.retain(|it| it.kind != CauseKind::Domain);
        self.condition = condition(record, &own);
    }

    pub fn cause(&self, kind: CauseKind) -> Option<&JobCause> {
        self.causes.iter().find(|it| it.kind == kind)
    }

    /// Returns the causes that are failures of tasks or processes.
    pub fn failures(&self) -> impl Iterator<Item = &JobCause> {
        self.causes.iter().filter(|it| it.kind.is_failure())
    }

    /// Returns the instances that have those causes.
    pub fn failing(&self) -> BTreeSet<InstanceId> {
        let instances = self.failures().flat_map(|it| &it.instances);
        instances.copied().collect()
    }
}

/// The inputs from which job states are computed.
#[derive(Debug)]
pub struct JobStates<'a> {
    pub(super) now: Timestamp,
    pub(super) tables: &'a Tables,
    pub(super) view: &'a View,
    pub(super) usage: &'a Usage,
    pub(super) pending: PendingReasons<'a>,
    /// The open problems. Some causes have a different threshold for clearing than for starting.
    open: BTreeSet<ProblemKey>,
    /// If set, all other instances count as running and ready.
    pub(super) suspects: Option<BTreeMap<&'a JobKey, instances::Suspects>>,
}

impl<'a> JobStates<'a> {
    /// Creates states that visit every active task of a job.
    pub fn new(
        now: Timestamp,
        tables: &'a Tables,
        view: &'a View,
        usage: &'a Usage,
        open: impl IntoIterator<Item = ProblemKey>,
    ) -> Self {
        Self {
            now,
            tables,
            view,
            usage,
            pending: view.pending_reasons(),
            open: open.into_iter().collect(),
            suspects: None,
        }
    }

    /// Prepares for a pass over all jobs. A large cluster is searched through its indexes, not task by task.
    #[must_use]
    pub fn for_all_jobs(mut self) -> Self {
        if self.tables.task_count() > VISITED_MAX {
            self.suspects = Some(instances::suspects(&self));
        }
        self
    }

    pub fn keys(&self) -> BTreeSet<&'a JobKey> {
        let tables = self.tables;
        (tables.jobs())
            .chain(tables.cron_jobs().map(|cron| &cron.job.key))
            .chain(tables.updates().active().map(|update| &update.key().job))
            .chain(tables.stored_records().map(|record| record.key()))
            .collect()
    }

    /// Returns the state of the job with this key. An unknown job counts as killed, unless its first deploy builds.
    pub fn of_key(&self, job: &JobKey) -> JobHealth {
        if let Some(record) = self.tables.job_record(job) {
            return self.of(&record);
        }
        let tasks = self.tables.temporary_tasks_of(job);
        let is_building = tasks
            .filter(|it| it.status.is_active() && it.status != ScheduleStatus::Killing)
            .any(|it| it.config.runtime.kind().prepares_host());
        let (condition, lifecycle) = if is_building {
            (JobCondition::Deploying, api::JobState::Active)
        } else {
            (JobCondition::Killed, api::JobState::Killed)
        };
        JobHealth {
            condition,
            causes: Vec::new(),
            active: 0,
            excused: BTreeSet::new(),
            missing: 0,
            lifecycle,
        }
    }

    pub fn of(&self, record: &JobRecord) -> JobHealth {
        let lifecycle = self.lifecycle(record);
        let excused = instances::excused(self, record);
        let (mut causes, missing) = match lifecycle {
            api::JobState::Stopped | api::JobState::Succeeded => (Vec::new(), 0),
            api::JobState::Killed => (Vec::from_iter(outcomes::of_update(self, record, false)), 0),
            api::JobState::Active | api::JobState::Failed => self.causes(record, &excused),
        };
        let is_stopped = matches!(lifecycle, api::JobState::Stopped | api::JobState::Killed);
        if is_stopped || *record.state() == JobState::ScaledToZero {
            causes.extend(instances::stopping(self, record.key()));
        }
        causes.sort_by_key(|it| it.kind);
        let tasks = self.tables.job(record.key());
        let mut health = JobHealth {
            condition: JobCondition::Healthy,
            causes,
            active: tasks.map_or(0, |it| it.active_count()) - excused.len(),
            excused,
            missing,
            lifecycle,
        };
        health.condition = condition(record, &health);
        health
    }

    /// Whether a task is known to be running. Nothing is known about one on an unreachable host.
    pub fn is_running(&self, task: &ScheduledTask) -> bool {
        task.status == ScheduleStatus::Running && !instances::is_cut_off(self, task)
    }

    pub(super) fn is_open(&self, kind: ProblemKind, job: &JobKey) -> bool {
        self.open.contains(&(kind, Subject::Job(job.clone())))
    }

    fn lifecycle(&self, record: &JobRecord) -> api::JobState {
        let (tables, key, current) = (self.tables, record.key(), record.current());
        let mut tasks = tables.active_tasks_of_job(key);
        let is_active = tasks.any(|task| task.status != ScheduleStatus::Killing)
            || tables.cron_job(key).is_some()
            || tables.updates().active_of(key).is_some();
        match (record.state(), current.kind(), current.outcome) {
            _ if is_active => api::JobState::Active,
            (JobState::Stopped { .. }, ..) => api::JobState::Stopped,
            (JobState::ScaledToZero, ..) => api::JobState::Active,
            (JobState::Active, JobKind::Batch, VersionOutcome::Succeeded) => {
                api::JobState::Succeeded
            }
            (JobState::Active, JobKind::Batch, VersionOutcome::Failed) => api::JobState::Failed,
            (JobState::Active | JobState::Killed, ..) => api::JobState::Killed,
        }
    }

    /// Returns the causes of a job that is meant to run, and the number of missing instances.
    fn causes(&self, record: &JobRecord, excused: &BTreeSet<InstanceId>) -> (Vec<JobCause>, usize) {
        let (mut causes, missing) = instances::causes(self, record, excused);
        let is_mixed = causes.iter().any(|it| it.kind == CauseKind::MixedVersions);
        causes.extend(outcomes::of_update(self, record, is_mixed));
        causes.extend(outcomes::of_runs(self, record));
        causes.extend(requests::cause(self, record));
        // No problem has this cause, and a pass over a large cluster must not read the history of every job.
        if self.suspects.is_none() {
            causes.extend(failed_hosts::cause(self.now, self.tables, record));
        }
        causes.extend(domains::unreachable_domain_cause(self, record));
        let runtime = &record.current().job.task.runtime;
        for exposed in &runtime.expose {
            if let Some((kind, message)) =
                blocked_port(self.view, exposed.port, runtime.has_private_network())
            {
                let kind = match kind {
                    JobProblemKind::PortUnavailable => CauseKind::PortUnavailable(exposed.port),
                    _ => CauseKind::PortBlocked(exposed.port),
                };
                causes.push(JobCause::new(kind, &message));
            }
        }
        (causes, missing)
    }
}

/// Returns the most severe condition that a cause implies.
fn condition(record: &JobRecord, health: &JobHealth) -> JobCondition {
    use {CauseKind as K, JobCondition as C};
    let is_down = health.missing >= health.active;
    let implied = health.causes.iter().filter_map(|cause| match cause.kind {
        K::CrashLoop => Some(C::CrashLoop),
        K::NeverReady => Some(C::NeverReady),
        K::RunFailed | K::CronFailed | K::CronMissed(_) => Some(C::Failed),
        // Waiting for room is normal for a batch job, so it is pending rather than degraded.
        K::Pending if is_down || record.current().kind() == JobKind::Batch => Some(C::Pending),
        K::PortUnavailable(_) => Some(C::Down),
        K::Unreachable | K::Unready if is_down => Some(C::Down),
        K::Pending | K::PortBlocked(_) | K::Unreachable | K::Unready => Some(C::Degraded),
        K::RequestsFailing => Some(C::Failing),
        // During a first deploy, the domain is expected to have no certificate yet.
        K::Domain if health.cause(K::Updating).is_some() => None,
        K::Domain => Some(C::Degraded),
        K::Updating | K::ReplacementUnreachable => Some(C::Deploying),
        K::MixedVersions => Some(C::MixedVersions),
        K::Restarted => Some(C::Recovering),
        K::Starting => Some(C::Starting),
        K::StopUnconfirmed | K::Stopping => Some(C::Stopping),
        // A failed first deploy leaves no tasks. Show the job as failed, because no user has killed it.
        K::UpdateFailed if health.lifecycle == api::JobState::Killed => Some(C::Failed),
        K::UpdateFailed | K::ProcessRepeats | K::NotSpread | K::FailsOnHost => None,
    });
    implied.min().unwrap_or(match health.lifecycle {
        api::JobState::Active if *record.state() == JobState::ScaledToZero => C::ScaledToZero,
        api::JobState::Active if health.active == 0 => C::Scheduled,
        api::JobState::Active => C::Healthy,
        api::JobState::Stopped => C::Stopped,
        api::JobState::Succeeded => C::Succeeded,
        api::JobState::Failed => C::Failed,
        api::JobState::Killed => C::Killed,
    })
}
