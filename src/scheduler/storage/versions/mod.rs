//! Job versions: the configurations that a job has had, and whether it is stopped.

mod deploys;
mod implied;

pub use deploys::{DeployedChange, EarlierState, PendingChange, UndoneJob};

use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};
use aurora_model::{
    CronJob, InstanceRange, JobConfiguration, JobKey, UpdateSettings, UpdateStatus,
};
use aurora_policy::update::is_same_config;
use std::collections::BTreeSet;
use std::sync::Arc;

/// One configuration of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobVersion {
    /// The version number within the job, starting at 1.
    pub number: u32,
    /// Time of submission.
    pub created: Timestamp,
    /// The user who submitted it.
    pub user: String,
    /// The configuration, with its most recent instance count.
    pub job: JobConfiguration,
    /// The settings of the last update to this version.
    pub settings: Option<UpdateSettings>,
    /// The ID of the update that determines its outcome.
    pub update: Option<Arc<str>>,
    /// The version that a rollback of that update returns to; 0 if there is none.
    pub replaces: u32,
    /// The version that a revert copied; 0 if it is not a revert.
    pub reverts_to: u32,
    /// The outcome of its latest deployment or run.
    pub outcome: VersionOutcome,
    /// Whether it was ever deployed or run successfully.
    pub is_good: bool,
    /// The user's description of the deploy that created this version.
    pub message: Option<String>,
    /// Whether the version's HTTP requests were failing from its deploy until it was replaced.
    pub has_failed_requests: bool,
}

impl JobVersion {
    /// Creates a version without a number; the number is assigned when it is recorded.
    pub fn new(
        job: JobConfiguration,
        user: &str,
        created: Timestamp,
        outcome: VersionOutcome,
    ) -> Self {
        Self {
            number: 0,
            created,
            user: user.to_owned(),
            job,
            settings: None,
            update: None,
            replaces: 0,
            reverts_to: 0,
            outcome,
            is_good: outcome.is_good(),
            message: None,
            has_failed_requests: false,
        }
    }

    /// Whether `job` equals this version, ignoring the instance count and the submitter.
    pub fn matches(&self, job: &JobConfiguration) -> bool {
        let own = &self.job;
        let same_schedule = own.cron_schedule == job.cron_schedule
            && (own.cron_schedule.is_none()
                || own.cron_timezone == job.cron_timezone
                    && own.cron_collision_policy == job.cron_collision_policy);
        same_schedule && is_same_config(&own.task, &job.task)
    }

    pub fn kind(&self) -> JobKind {
        match (&self.job.cron_schedule, self.job.task.is_service) {
            (Some(_), _) => JobKind::Cron,
            (None, true) => JobKind::Service,
            (None, false) => JobKind::Batch,
        }
    }
}

/// The kind of a job, which determines how its tasks are started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobKind {
    /// Tasks are restarted whenever they exit.
    Service,
    /// Tasks run once.
    Batch,
    /// Tasks run on a schedule.
    Cron,
}

impl JobKind {
    /// Returns the name that pages and metrics show.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Service => "service",
            Self::Batch => "batch",
            Self::Cron => "cron",
        }
    }
}

/// The outcome of deploying or running a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionOutcome {
    /// Its update is active, or its batch run has instances left.
    InProgress,
    /// The service was created or updated, or the cron job was scheduled.
    Deployed,
    /// All instances of the batch job finished.
    Succeeded,
    /// Its update was rolled back, or is rolling back.
    RolledBack,
    /// Its update failed without a rollback, or an instance of the batch job failed.
    Failed,
    /// A user aborted its update or killed its batch run.
    Aborted,
}

impl VersionOutcome {
    /// Returns the outcome of a version whose update has this status.
    pub fn of_update(status: UpdateStatus) -> Self {
        use UpdateStatus as S;
        match status {
            S::RollingForward | S::RollForwardPaused | S::RollForwardAwaitingPulse => {
                Self::InProgress
            }
            S::RollingBack | S::RollBackPaused | S::RollBackAwaitingPulse | S::RolledBack => {
                Self::RolledBack
            }
            S::RolledForward => Self::Deployed,
            S::Aborted => Self::Aborted,
            S::Error | S::Failed => Self::Failed,
        }
    }

    /// Whether the outcome is a success.
    pub fn is_good(self) -> bool {
        matches!(self, Self::Deployed | Self::Succeeded)
    }
}

/// The state of a job as last requested by a user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum JobState {
    /// Its tasks and its cron entry determine what runs.
    #[default]
    Active,
    /// A service that was scaled to zero instances.
    ScaledToZero,
    /// Stopped until it is started again.
    Stopped {
        /// The instances to start. Their IDs matter, because data directories belong to them.
        instances: Vec<InstanceRange>,
        /// The suspended entry of a cron job, with its time zone and its runs.
        cron: Option<Arc<CronJob>>,
    },
    /// Killed or descheduled. The record is removed after the job's last task.
    Killed,
}

/// The application that deployed a job. Its name is unique only within the job's role and environment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Application {
    /// An identifier.
    pub name: String,
    /// Whether the job file sets the name. Otherwise it is the file's name, which unrelated files may share.
    pub is_explicit: bool,
    /// For a batch job, the jobs of its role and environment whose data was replaced since its latest run started.
    pub replaced_data: BTreeSet<JobKey>,
    /// Counts the deploys that found the job unchanged, so that they too invalidate older plans.
    pub confirmations: u32,
    /// Time of the last of those deploys.
    pub confirmed_at: Option<Timestamp>,
    /// The last deploy that has changed the job, once one of them had an ID.
    pub last_change: Option<DeployedChange>,
    /// For a batch job, the end of its last successful run.
    pub succeeded_at: Option<Timestamp>,
    /// When the first of the jobs in `replaced_data` lost the effect of the batch job's last successful run.
    pub replaced_at: Option<Timestamp>,
    pub pending: Option<PendingChange>,
}

/// The versions and the state of one job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobRecord {
    /// Oldest first; never empty.
    versions: Vec<Arc<JobVersion>>,
    current: u32,
    state: JobState,
    application: Option<Application>,
}

impl JobRecord {
    pub(crate) fn new(version: Arc<JobVersion>) -> Self {
        Self {
            current: version.number,
            versions: vec![version],
            state: JobState::Active,
            application: None,
        }
    }

    pub fn key(&self) -> &JobKey {
        &self.newest().job.key
    }

    /// Returns the retained versions, oldest first.
    pub fn versions(&self) -> &[Arc<JobVersion>] {
        &self.versions
    }

    /// Returns the version with this number, if it is retained.
    pub fn version(&self, number: u32) -> Option<&Arc<JobVersion>> {
        self.versions.iter().find(|it| it.number == number)
    }

    /// Returns the version with the highest number.
    pub fn newest(&self) -> &Arc<JobVersion> {
        self.versions
            .last()
            .expect("a record has at least one version")
    }

    /// Returns the version that is running, is being deployed, or would be started.
    pub fn current(&self) -> &Arc<JobVersion> {
        self.version(self.current).unwrap_or(self.newest())
    }

    /// Returns when the job claimed a domain, if its current version has it. Of two jobs, the later claim wins.
    pub fn domain_claimed_at(&self, domain: &str) -> Option<Timestamp> {
        let current = self.current();
        let domains = &current.job.task.runtime.domains;
        domains.contains(domain).then_some(current.created)
    }

    /// Returns the version that a revert selects by default.
    pub fn previous_good(&self) -> Option<&Arc<JobVersion>> {
        self.earlier_good_versions().next()
    }

    /// Like [`Self::previous_good`], but skips the versions whose HTTP requests were failing.
    pub fn previous_working_version(&self) -> Option<&Arc<JobVersion>> {
        self.earlier_good_versions()
            .find(|it| !it.has_failed_requests)
    }

    /// Returns the good versions that differ from the current one and precede it, newest first.
    fn earlier_good_versions(&self) -> impl Iterator<Item = &Arc<JobVersion>> {
        let current = self.current();
        self.versions.iter().rev().filter(move |it| {
            let is_older = it.number < current.number && it.kind() == current.kind();
            is_older && it.is_good && !it.matches(&current.job)
        })
    }

    pub fn state(&self) -> &JobState {
        &self.state
    }

    /// Whether the job is meant to have no tasks until someone starts or scales it.
    pub fn is_idle(&self) -> bool {
        matches!(
            self.state,
            JobState::Stopped { .. } | JobState::ScaledToZero
        )
    }

    /// Returns the application that last deployed the job.
    pub fn application(&self) -> Option<&Application> {
        self.application.as_ref()
    }

    /// Returns the role, the environment and the name that identify the job's application.
    pub fn application_key(&self) -> Option<[&str; 3]> {
        let job = self.key();
        Some([job.role(), job.environment(), &self.application()?.name])
    }

    /// Returns when a batch job has last succeeded. For runs before feature level 8, it is only a lower bound.
    pub fn last_success(&self) -> Option<Timestamp> {
        let application = self.application()?;
        let good = self.versions.iter().filter(|it| it.is_good);
        let has_succeeded = self.current().outcome == VersionOutcome::Succeeded;
        let last_change = application.last_change.iter().filter(|_| has_succeeded);
        let starts = good.map(|it| it.created).chain(last_change.map(|it| it.at));
        starts.chain(application.succeeded_at).max()
    }

    /// Returns the operations that recreate this record.
    pub fn ops(&self) -> impl Iterator<Item = VersionOp> {
        let job = || self.key().clone();
        let (number, state) = (self.current, &self.state);
        let current =
            (self.versions.len() > 1).then(|| VersionOp::SetCurrent { job: job(), number });
        let state = (*state != JobState::Active).then(|| VersionOp::SetState {
            job: job(),
            state: state.clone(),
        });
        let versions = self.versions.iter().cloned().map(VersionOp::Put);
        let application = self
            .application
            .is_some()
            .then(|| VersionOp::SetApplication {
                job: job(),
                application: self.application.clone().map(Box::new),
            });
        versions.chain(current).chain(state).chain(application)
    }

    pub(crate) fn apply(&mut self, op: &VersionOp) {
        let versions = &mut self.versions;
        let index = |number: u32| versions.binary_search_by_key(&number, |it| it.number);
        match op {
            VersionOp::Put(version) => match index(version.number) {
                Ok(index) => versions[index] = Arc::clone(version),
                Err(index) => versions.insert(index, Arc::clone(version)),
            },
            VersionOp::SetOutcome {
                number, outcome, ..
            } => {
                if let Ok(index) = index(*number) {
                    let version = Arc::make_mut(&mut versions[index]);
                    version.outcome = *outcome;
                    version.is_good |= outcome.is_good();
                }
            }
            VersionOp::SetCurrent { number, .. } => self.current = *number,
            VersionOp::SetState { state, .. } => self.state = state.clone(),
            VersionOp::SetApplication { application, .. } => {
                self.application = application.as_deref().cloned();
            }
            VersionOp::Evict { number, .. } if versions.len() > 1 => {
                versions.retain(|it| it.number != *number);
            }
            VersionOp::Evict { .. } | VersionOp::Remove { .. } => {}
        }
    }
}

/// A change to a job's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VersionOp {
    /// Adds or replaces a version. The first one creates the record and is current.
    Put(Arc<JobVersion>),
    SetOutcome {
        job: JobKey,
        number: u32,
        outcome: VersionOutcome,
    },
    /// Selects the current version.
    SetCurrent { job: JobKey, number: u32 },
    /// Sets the job's state.
    SetState { job: JobKey, state: JobState },
    /// Sets or clears the job's application.
    SetApplication {
        job: JobKey,
        /// The new value.
        application: Option<Box<Application>>,
    },
    /// Removes a version, unless it is the only one.
    Evict { job: JobKey, number: u32 },
    /// Removes the record.
    Remove { job: JobKey },
}

impl VersionOp {
    /// Returns the job whose record is changed.
    pub fn job(&self) -> &JobKey {
        match self {
            Self::Put(version) => &version.job.key,
            Self::SetOutcome { job, .. }
            | Self::SetCurrent { job, .. }
            | Self::SetState { job, .. }
            | Self::SetApplication { job, .. }
            | Self::Evict { job, .. }
            | Self::Remove { job } => job,
        }
    }
}

tagged_struct! {
    JobVersion {
        0 number, 1 created, 2 user, 3 job, 4 settings, 5 update, 6 replaces, 7 reverts_to,
        8 outcome, 9 is_good, 10 message since 8, 11 has_failed_requests since 9,
    }
    Application {
        0 name, 1 is_explicit, 2 replaced_data, 3 confirmations, 4 last_change since 7, 5 confirmed_at since 7,
        6 succeeded_at since 8, 7 replaced_at since 8, 8 pending since 8,
    }
}
tagged_enum! {
    VersionOutcome { 0 InProgress, 1 Deployed, 2 Succeeded, 3 RolledBack, 4 Failed, 5 Aborted }
    JobState { 0 Active, 1 ScaledToZero, 2 Stopped { 0 instances, 1 cron }, 3 Killed }
    VersionOp {
        0 Put(version),
        1 SetOutcome { 0 job, 1 number, 2 outcome },
        2 SetCurrent { 0 job, 1 number },
        3 SetState { 0 job, 1 state },
        4 Evict { 0 job, 1 number },
        5 Remove { 0 job },
        6 SetApplication { 0 job, 1 application } since 6,
    }
}
