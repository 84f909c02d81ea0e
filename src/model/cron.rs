//! Cron jobs as the scheduler stores them: the template, how far its schedule has been handled, and
//! the latest runs.

use super::job::JobConfiguration;
use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};
use std::sync::Arc;

/// How many of a job's latest runs are remembered.
pub(crate) const CRON_RUNS_KEPT: usize = 20;

/// Missed instants are counted up to here.
pub const MISSED_COUNTED: u32 = 1_000;

/// A cron job with its schedule and its latest runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CronJob {
    /// The job and its schedule.
    pub job: Arc<JobConfiguration>,
    /// The time zone of the schedule: the cluster's when the job was first scheduled.
    pub zone: Arc<str>,
    /// Rises when the schedule changes, and when a clock that was ahead is set back.
    pub version: u64,
    /// Every scheduled time up to this one has been handled. Never goes back within a version.
    pub cursor: Timestamp,
    /// The latest runs, oldest first: at most [`CRON_RUNS_KEPT`], unless more are still open.
    pub runs: Vec<CronRun>,
}

/// A run of a cron job, or the decision not to run it: for one scheduled time, for several that
/// were missed, or for a user's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CronRun {
    /// Its number among the job's runs, from one.
    pub number: u64,
    /// The reason for it.
    pub trigger: CronTrigger,
    /// The scheduled time (the last one if several were missed), or the time of the request.
    pub at: Timestamp,
    /// When it was decided.
    pub decided: Timestamp,
    /// Its outcome.
    pub outcome: CronOutcome,
    /// How many of its instances were still waiting for a host when the next run replaced it.
    pub unplaced: u32,
}

impl CronRun {
    /// The feature level from which `unplaced` is stored.
    pub const UNPLACED_LEVEL: u32 = 4;
}

/// The reason for a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CronTrigger {
    /// The job's schedule.
    Schedule,
    /// A request of this user.
    User(String),
}

/// The outcome of a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CronOutcome {
    /// Not started: the previous run was still active, and the policy is CANCEL_NEW.
    Cancelled,
    /// Its tasks were started and all have ended.
    Ended {
        /// When its tasks were started.
        started: Timestamp,
        /// When the last of them had ended.
        ended: Timestamp,
        /// How many instances did not end FINISHED.
        failed: u32,
    },
    /// Not started: no scheduler led at these times, and they are too old to catch up on.
    Missed {
        /// The first of them.
        first: Timestamp,
        /// How many, up to [`MISSED_COUNTED`].
        count: u32,
    },
    /// Not started: an earlier run still waits for the tasks before it to end.
    Overtaken,
    /// Its tasks were started.
    Started {
        /// When.
        at: Timestamp,
        /// How many.
        instances: u32,
    },
    /// Starts once the previous run, which is being killed, has ended.
    Waiting,
    /// Not started: the previous run was still active, and runs must not overlap.
    WouldOverlap,
}

impl CronOutcome {
    /// The name in upper case, like a task's state.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Cancelled => "CANCELLED",
            Self::Ended { failed: 0, .. } => "FINISHED",
            Self::Ended { .. } => "FAILED",
            Self::Missed { .. } => "MISSED",
            Self::Overtaken => "OVERTAKEN",
            Self::Started { .. } => "STARTED",
            Self::Waiting => "WAITING",
            Self::WouldOverlap => "WOULD_OVERLAP",
        }
    }

    /// Whether the run has yet to start or to end.
    pub fn is_open(&self) -> bool {
        matches!(self, Self::Started { .. } | Self::Waiting)
    }
}

impl CronJob {
    /// The number of the next run.
    pub fn next_number(&self) -> u64 {
        self.runs.last().map_or(1, |run| run.number + 1)
    }

    /// The run that waits for the one before it to end.
    pub fn waiting(&self) -> Option<&CronRun> {
        let waits = |run: &&CronRun| run.outcome == CronOutcome::Waiting;
        self.runs.iter().find(waits)
    }

    /// The runs that have yet to start or to end.
    pub fn open_runs(&self) -> impl Iterator<Item = &CronRun> {
        self.runs.iter().filter(|run| run.outcome.is_open())
    }

    /// Adds or replaces a run. If there are too many, forgets the oldest that has ended.
    pub fn note(&mut self, run: CronRun) {
        match self.runs.iter_mut().find(|old| old.number == run.number) {
            Some(old) => *old = run,
            None => self.runs.push(run),
        }
        while self.runs.len() > CRON_RUNS_KEPT {
            // The last one stays, as the next number follows from it.
            let older = &self.runs[..self.runs.len() - 1];
            let Some(oldest) = older.iter().position(|run| !run.outcome.is_open()) else {
                break;
            };
            self.runs.remove(oldest);
        }
    }
}

tagged_struct! {
    CronJob { 0 job, 1 zone, 2 version, 3 cursor, 4 runs }
    CronRun { 0 number, 1 trigger, 2 at, 3 decided, 4 outcome, 5 unplaced since 4 }
}
tagged_enum! {
    CronTrigger { 0 Schedule, 1 User(user) }
    CronOutcome {
        0 Cancelled,
        1 Ended { 0 started, 1 ended, 2 failed },
        2 Missed { 0 first, 1 count },
        3 Overtaken,
        4 Started { 0 at, 1 instances },
        5 Waiting,
        6 WouldOverlap,
    }
}
