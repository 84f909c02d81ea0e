//! The events in the history of a task.

use super::status::ScheduleStatus;
use arcstr::ArcStr;
use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};

/// A change of a task's state.
///
/// Feature level 1 does not store `cause`, `actor` and `exit`; [`crate::v1`] recovers what it can. Replicas may
/// therefore disagree about them, and scheduling decisions must not depend on them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskEvent {
    /// Time of the change.
    pub at: Timestamp,
    /// The new state.
    pub status: ScheduleStatus,
    /// An explanation for display. Never parsed.
    pub message: Option<ArcStr>,
    /// The host of the scheduler that recorded it.
    pub scheduler: Option<ArcStr>,
    /// The trigger; `None` for normal progress such as placement.
    pub cause: Option<Cause>,
    /// The user who requested it.
    pub actor: Option<ArcStr>,
    /// How the process that decided the outcome exited.
    pub exit: Option<Exit>,
    /// The process that failed the task, unless several did.
    pub failed_process: Option<ArcStr>,
}

impl TaskEvent {
    /// Creates an event without details.
    pub fn new(at: Timestamp, status: ScheduleStatus) -> Self {
        Self {
            at,
            status,
            message: None,
            scheduler: None,
            cause: None,
            actor: None,
            exit: None,
            failed_process: None,
        }
    }

    /// Whether its cause is one of [`Cause::REJECTIONS`]. Those are stored only at levels that store causes, so all
    /// replicas agree on this.
    pub fn is_rejection(&self) -> bool {
        self.cause.is_some_and(|it| Cause::REJECTIONS.contains(&it))
    }
}

/// The trigger of a [`TaskEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// A user added instances.
    AddInstances,
    /// The task's agent is unreachable, or no longer has the task.
    AgentLost,
    /// The agent reconnected, possibly under another host name.
    AgentReconnected,
    /// The agent reported a state.
    AgentReport,
    /// A user created the job.
    CreateJob,
    /// A cron run replaces the previous one.
    CronCollision,
    /// A cron run started.
    CronRun,
    /// The host is being drained.
    Drain,
    /// The task failed its probe or its requests, unlike the one that it was to replace in a drain.
    FailedRequests,
    /// An operator forced the state.
    Forced,
    /// A user killed the task.
    Kill,
    /// The host does not have the role's user, so the task never started.
    MissingUser,
    /// A port of the task was not available on its host, so the task never started.
    PortConflict,
    /// The task's resources are needed by another task.
    Preemption,
    /// The task replaces one that terminated.
    Reschedule,
    /// A user restarted the task.
    Restart,
    /// The task stayed in a transient state for too long.
    Timeout,
    /// A job update or its rollback.
    Update,
}

impl Cause {
    /// The causes with which a host rejects a task before it starts. They do not count as failures of the job.
    pub const REJECTIONS: [Self; 2] = [Self::MissingUser, Self::PortConflict];

    /// Returns the name used in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::AddInstances => "ADD_INSTANCES",
            Self::AgentLost => "AGENT_LOST",
            Self::AgentReconnected => "AGENT_RECONNECTED",
            Self::AgentReport => "AGENT_REPORT",
            Self::CreateJob => "CREATE_JOB",
            Self::CronCollision => "CRON_COLLISION",
            Self::CronRun => "CRON_RUN",
            Self::Drain => "DRAIN",
            Self::FailedRequests => "FAILED_REQUESTS",
            Self::Forced => "FORCED",
            Self::Kill => "KILL",
            Self::MissingUser => "MISSING_USER",
            Self::PortConflict => "PORT_CONFLICT",
            Self::Preemption => "PREEMPTION",
            Self::Reschedule => "RESCHEDULE",
            Self::Restart => "RESTART",
            Self::Timeout => "TIMEOUT",
            Self::Update => "UPDATE",
        }
    }
}

/// How a process exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// The process exited with this status.
    Status(u8),
    /// The process was killed by this signal.
    Signal(u8),
}

impl Exit {
    /// The exit status, unless a signal terminated the process.
    pub fn status(self) -> Option<u8> {
        match self {
            Self::Status(status) => Some(status),
            Self::Signal(_) => None,
        }
    }

    /// The signal that terminated the process.
    pub fn signal(self) -> Option<u8> {
        match self {
            Self::Status(_) => None,
            Self::Signal(signal) => Some(signal),
        }
    }
}

tagged_struct! {
    TaskEvent { 0 at, 1 status, 2 message, 3 scheduler, 4 cause, 5 actor, 6 exit, 7 failed_process since 6 }
}
tagged_enum! {
    Cause {
        0 AddInstances, 1 AgentLost, 2 AgentReconnected, 3 AgentReport, 4 CreateJob, 5 CronCollision,
        6 CronRun, 7 Drain, 8 Forced, 9 Kill, 10 Preemption, 11 Reschedule, 12 Restart, 13 Timeout,
        14 Update, 15 MissingUser since 3, 16 PortConflict since 4, 17 FailedRequests since 10,
    }
    Exit { 0 Status(status), 1 Signal(signal) }
}
