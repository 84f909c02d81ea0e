//! What a deploy records with each job, so that it can be continued and undone.

use super::{JobKind, JobRecord, JobState, JobVersion, VersionOutcome};
use aurora_base::clock::Timestamp;
use aurora_base::tagged_struct;
use aurora_model::{InstanceRange, JobKey};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What a deploy did to one of its jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeployedChange {
    /// The ID of the deploy, which is the same for all its jobs. Only some clients send one.
    pub deploy: Option<String>,
    pub at: Timestamp,
    /// The version that the deploy added, or 0 if the deploy only scaled, started or ran the job.
    pub version: u32,
    /// The state of the job before the deploy.
    pub earlier: Option<EarlierState>,
    /// The ID of the update that the deploy started.
    pub update: Option<Arc<str>>,
    /// Whether a later command or deploy has taken control of the job.
    pub is_superseded: bool,
    /// The last job that the deploy has yet to create. Such a job has no record for a [`PendingChange`].
    pub missing_job: Option<JobKey>,
    /// The jobs that were removed from the application while this was its last change, as by `--prune`.
    pub removed_since: BTreeSet<JobKey>,
    /// Whether the deploy had run a batch job before this change. Another deploy may overwrite the batch job's own
    /// record of that run.
    pub follows_batch: bool,
}

/// The state of a job before a deploy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EarlierState {
    /// The job's version at that time, or 0 if the job did not exist.
    pub version: u32,
    /// The instance count of `version`. A deploy can change the count without adding a version.
    pub count: u32,
    pub state: JobState,
    /// The instances of a running service.
    pub instances: Vec<InstanceRange>,
    /// Whether another deploy's update was still active. A rollback then returns to the state before that other deploy.
    pub was_updating: bool,
    /// The start of the first deploy that had planned to change the job, and had not done so yet.
    pub behind_since: Option<Timestamp>,
}

/// Marks a job that a deploy has planned to change, until that change has succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingChange {
    /// The ID of the deploy that planned the change, if the deploy has an ID.
    pub deploy: Option<String>,
    /// Whether the deploy can be continued, because it has not been undone.
    pub is_open: bool,
    /// The start of the first deploy that planned the change and did not complete it.
    pub planned_at: Timestamp,
}

/// What the undo of a deploy does with one job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndoneJob {
    pub job: JobKey,
    /// The version that the job returns to, or 0 if there is none.
    pub version: u32,
    /// The ID of the update that returns the job to `version`.
    pub update: Option<Arc<str>>,
    /// Whether `update` is the deploy's own update, which is rolling back.
    pub is_rollback: bool,
    /// Why the job is not rolled back, as a clause that follows "because".
    pub obstacle: Option<String>,
}

impl JobRecord {
    pub fn last_change(&self) -> Option<&DeployedChange> {
        self.application()?.last_change.as_ref()
    }

    pub fn pending_change(&self) -> Option<&PendingChange> {
        self.application()?.pending.as_ref()
    }

    /// Returns the version that the job had before its last deploy.
    pub fn earlier_version(&self) -> Option<&Arc<JobVersion>> {
        let earlier = self.version(self.last_change()?.earlier.as_ref()?.version);
        // The name of a batch job that has ended can be reused by a new job of any kind.
        earlier.filter(|it| it.kind() != JobKind::Batch)
    }

    /// Whether the job has a version from `time` or later, or a batch job has succeeded since.
    pub fn has_advanced_since(&self, time: Timestamp) -> bool {
        let mut version = self.current();
        if version.kind() == JobKind::Batch {
            return self.last_success() >= Some(time);
        }
        while version.reverts_to != 0 {
            let Some(original) = self.version(version.reverts_to) else {
                return false;
            };
            version = original;
        }
        version.created >= time && self.current().outcome != VersionOutcome::RolledBack
    }
}

tagged_struct! {
    DeployedChange {
        0 deploy, 1 at, 2 version, 3 earlier since 8, 4 update since 8, 5 is_superseded since 8, 6 missing_job since 8,
        7 removed_since since 8, 8 follows_batch since 8,
    }
    EarlierState { 0 version, 1 count, 2 state, 3 instances, 4 was_updating, 5 behind_since }
    PendingChange { 0 deploy, 1 planned_at, 2 is_open }
    UndoneJob { 0 job, 1 version, 2 update, 3 is_rollback, 4 obstacle }
}
