//! Stored cron jobs: the template, the schedule cursor and the run history.

use super::job::JobConfiguration;
use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};
use std::sync::Arc;

/// Number of runs kept in a job's history.
pub(crate) const CRON_RUNS_KEPT: usize = 20;

/// Upper limit for the count of missed runs.
pub const MISSED_COUNT_MAX: u32 = 1_000;

/// A cron job with its schedule and its latest runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CronJob {
    /// The job and its schedule.
    pub job: Arc<JobConfiguration>,
    /// The time zone of the schedule: the cluster's when the job was first scheduled.
    pub zone: Arc<str>,
    /// Incremented when the schedule changes or the clock is set back after running ahead.
    pub version: u64,
    /// All scheduled times up to this one have been handled. Monotonic within a version.
    pub cursor: Timestamp,
    /// The latest runs, oldest first: at most [`CRON_RUNS_KEPT`], unless more are still open.
    pub runs: Vec<CronRun>,
}

/// A run of a cron job, or the decision not to run it: for one scheduled time, for several that
/// were missed, or for a user's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CronRun {
    /// The run's sequence number within the job, starting at 1.
    pub number: u64,
    pub trigger: CronTrigger,
    /// The scheduled time (the last one if several were missed), or the time of the request.
    pub at: Timestamp,
    /// Time of the decision to start or skip the run.
    pub decided: Timestamp,
    pub outcome: CronOutcome,
    /// Number of instances that were still pending when the next run replaced this one.
    pub unplaced: u32,
    /// Whether a user has started this run as part of a round of backups.
    pub is_of_round: bool,
}

/// The trigger of a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CronTrigger {
    /// The job's schedule.
    Schedule,
    /// A request by the given user.
    User(String),
}

/// The outcome of a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CronOutcome {
    /// Not started: the previous run was still active, and the policy is CANCEL_NEW.
    Cancelled,
    /// All tasks of the run have terminated.
    Ended {
        /// Time at which the tasks were created.
        started: Timestamp,
        /// Time at which the last task terminated.
        ended: Timestamp,
        /// Number of instances whose final state is not FINISHED.
        failed: u32,
    },
    /// Not started: there was no leader at the scheduled times, and they are too old to catch up on.
    Missed {
        /// The first missed time.
        first: Timestamp,
        /// Number of missed runs, capped at [`MISSED_COUNT_MAX`].
        count: u32,
    },
    /// Not started: an earlier run is still waiting for its predecessor's tasks to terminate.
    Overtaken,
    /// The run's tasks were created.
    Started {
        /// The start time.
        at: Timestamp,
        /// Number of instances.
        instances: u32,
    },
    /// Starts once the previous run, which is being killed, has terminated.
    Waiting,
    /// Not started: the previous run was still active, and runs must not overlap.
    WouldOverlap,
}

impl CronOutcome {
    /// Returns the name in uppercase, like that of a task state.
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

    /// Whether the run is waiting or active.
    pub fn is_open(&self) -> bool {
        matches!(self, Self::Started { .. } | Self::Waiting)
    }
}

impl CronJob {
    /// Returns the number of the next run.
    pub fn next_number(&self) -> u64 {
        self.runs.last().map_or(1, |run| run.number + 1)
    }

    /// Returns the run that is waiting for its predecessor to terminate.
    pub fn waiting(&self) -> Option<&CronRun> {
        let waits = |run: &&CronRun| run.outcome == CronOutcome::Waiting;
        self.runs.iter().find(waits)
    }

    /// Returns the waiting and active runs.
    pub fn open_runs(&self) -> impl Iterator<Item = &CronRun> {
        self.runs.iter().filter(|run| run.outcome.is_open())
    }

    /// Adds or replaces a run. Evicts the oldest completed runs if the history is full.
    pub fn record_run(&mut self, run: CronRun) {
        match self.runs.iter_mut().find(|old| old.number == run.number) {
            Some(old) => *old = run,
            None => self.runs.push(run),
        }
        while self.runs.len() > CRON_RUNS_KEPT {
            // Keep the last run, because the next number is derived from it.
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
    CronRun { 0 number, 1 trigger, 2 at, 3 decided, 4 outcome, 5 unplaced since 4, 6 is_of_round since 9 }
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
