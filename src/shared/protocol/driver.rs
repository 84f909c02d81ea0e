//! The interface between the scheduler and the hosts that run tasks.
//!
//! The scheduler sends [`DriverCommand`]s and receives [`DriverEvent`]s, and has no other access to the hosts. A driver
//! makes no decisions: it delivers orders, at least once where possible, and reports the results. Delivery is never
//! assumed: after a restart the scheduler sends [`DriverCommand::Reconcile`].

use crate::data::{DataOrder, DataReport};
use crate::housekeeping::Housekeeping;
use crate::routes::{BlockedPort, ContactReport, RouteTable};
use crate::usage::{HostMemory, ProcessFailure, UsageSink};
use aurora_base::clock::Timestamp;
use aurora_model::settings::SettingValues;
use aurora_model::{
    AgentId, AgentProfile, AgentSession, Attribute, HostAttributes, LaunchOrder, Ports, Resources,
    ScheduledTask, TaskId, TaskReport, TaskTraffic,
};
use std::sync::Arc;

/// The label of a Mesos status update in which our executor reports an exit status.
pub const EXIT_STATUS_LABEL: &str = "org.apache.aurora.exit_status";
/// The label in which our executor reports the signal that terminated a process.
pub const EXIT_SIGNAL_LABEL: &str = "org.apache.aurora.exit_signal";
/// The label in which our executor names the process that failed a task.
pub const FAILED_PROCESS_LABEL: &str = "org.apache.aurora.failed_process";

/// The resources that a host offers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentOffer {
    pub agent: AgentId,
    /// The agent's current session, for which launches are planned.
    pub session: AgentSession,
    /// The host name.
    pub host: String,
    /// The total resources that the host offers to tasks, including those in use. `ports` is the number of ports.
    ///
    /// The scheduler subtracts what it has assigned, so that nothing is allocated twice.
    pub total: Resources,
    /// The ports available to tasks.
    pub ports: Ports,
    /// The host attributes.
    pub attributes: Vec<Attribute>,
    /// The agent's state and capabilities.
    pub profile: AgentProfile,
}

/// A command from the scheduler to a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DriverCommand {
    /// Confirm that reports were stored. The agent may discard them, and the tasks whose reports were terminal.
    Acknowledge {
        /// The agent that sent them.
        agent: AgentId,
        /// The tasks and the sequence numbers of their reports.
        reports: Vec<(TaskId, u64)>,
    },
    /// List or delete data directories.
    Data { agent: AgentId, order: DataOrder },
    /// Kill a task. Unknown tasks are reported as lost.
    Kill {
        /// The agent that runs the task.
        agent: AgentId,
        task: TaskId,
    },
    /// Start a task.
    Launch {
        agent: AgentId,
        /// The session that the launch was planned for. If the session has changed, the launch is dropped, and the
        /// [`DriverEvent::AgentUp`] of the new session does not list this task.
        session: AgentSession,
        /// The task to launch.
        order: Box<LaunchOrder>,
        /// The scheduler's record of the task.
        task: Arc<ScheduledTask>,
    },
    /// Report these tasks again. Tasks unknown to the agent are reported as lost. An empty list requests all tasks.
    Reconcile {
        agent: AgentId,
        /// The tasks that the scheduler expects on the agent.
        tasks: Vec<TaskId>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DriverEvent {
    /// An agent's connection has closed, so orders cannot reach it. `AgentUp` or `AgentDown` follows.
    AgentDisconnected(AgentId),
    /// An agent is unreachable. Its tasks may still be running.
    AgentDown {
        agent: AgentId,
        /// The session that ended.
        session: AgentSession,
    },
    /// A host's offer has changed, or the host is reachable again. This carries no task states; changed tasks are
    /// reported separately.
    AgentOffers(AgentOffer),
    /// An agent has connected, or has changed its offer.
    ///
    /// `tasks` lists all its tasks, including terminal ones whose reports have not been acknowledged.
    AgentUp {
        offer: AgentOffer,
        /// The latest report of each of its tasks.
        tasks: Vec<TaskReport>,
    },
    /// All exposed ports that an agent cannot serve.
    BlockedPorts {
        agent: AgentId,
        /// Replaces its previous list.
        ports: Vec<BlockedPort>,
    },
    /// Replaces the agent's previous report.
    Contacts {
        agent: AgentId,
        report: ContactReport,
    },
    /// The reply to a [`DriverCommand::Data`].
    Data {
        agent: AgentId,
        /// The reply.
        report: DataReport,
    },
    /// The driver has failed for this reason, and the scheduler must exit.
    Failed(String),
    /// The scheduler needs a framework ID that the log does not hold yet.
    FrameworkNeeded {
        /// The previous ID, if any. It is no longer usable, and all its tasks were terminated with it.
        instead_of: Option<String>,
    },
    /// Reports, for some jobs, which version's HTTP requests are failing.
    FailingVersions(crate::usage::FailingVersions),
    /// A host has measured its memory.
    Memory { agent: AgentId, memory: HostMemory },
    /// An agent was rejected, because it has accepted a later term than this one.
    Outranked(AgentId),
    /// Processes have failed recently within tasks that keep running. The same failure may be reported repeatedly.
    ProcessFailures {
        /// The reporting agent.
        agent: AgentId,
        /// The latest failure of each such task.
        failures: Vec<(TaskId, ProcessFailure)>,
    },
    /// This scheduler can now use the hosts.
    Registered,
    /// Another scheduler has taken over the hosts for this reason, and this one must exit.
    Replaced(String),
    /// A status update for a task.
    Status {
        /// The reporting agent.
        agent: AgentId,
        report: TaskReport,
    },
    /// A task's host is unreachable. The task may still be running.
    TaskUnreachable {
        /// The agent that runs the task.
        agent: AgentId,
        task: TaskId,
        /// A human-readable reason.
        message: Option<String>,
    },
    /// The latest requests that a host has forwarded to the tasks of watched updates.
    Traffic {
        agent: AgentId,
        /// Replaces its previous counts.
        counts: Vec<TaskTraffic>,
    },
    /// Maintenance of a host has been scheduled or cancelled.
    Unavailable {
        /// The host name.
        host: String,
        /// The start of the maintenance, or `None` if it was cancelled.
        from: Option<Timestamp>,
    },
    /// This scheduler cannot reach the hosts. Their tasks keep running.
    Unregistered,
}

/// A task that holds resources on a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownTask {
    /// The host's agent.
    pub agent: AgentId,
    pub task: TaskId,
    /// The non-revocable and revocable resources that the task holds, including its executor's overhead.
    pub needs: [Resources; 2],
    pub ports: Vec<u16>,
}

/// The hosts and tasks in the log at the start of a term.
#[derive(Clone, Debug, Default)]
pub struct KnownWork {
    /// All hosts that have ever been seen.
    pub hosts: Vec<HostAttributes>,
    /// The tasks on these hosts.
    pub tasks: Vec<KnownTask>,
}

/// The scheduler's handle to a driver. Events arrive on a bounded channel that the driver's constructor returns.
///
/// No method blocks. A command for a host that is disconnected or cannot keep up is dropped, and the scheduler
/// reconciles on the host's next [`DriverEvent::AgentUp`]. Commands to one host are executed in order, so a `Reconcile`
/// after a `Launch` reveals whether the launch arrived.
pub trait Driver: Send + Sync {
    /// Executes `command` if this scheduler is the leader.
    fn command(&self, command: DriverCommand);

    /// Provides the hosts and tasks in the log, just before [`Driver::lead`]. Drivers whose agents report their full
    /// state ignore it.
    fn recall(&self, _known: &dyn Fn() -> KnownWork) {}

    /// Starts a term as the leader: orders now carry `term`, and agents may connect.
    ///
    /// Every agent reconnects and is announced by [`DriverEvent::AgentUp`]. Undelivered events from an earlier term are
    /// dropped.
    fn lead(&self, term: u64);

    /// Sets the peer address (`host:port`) of another leader, if known. Agents that connect here are redirected to it.
    fn set_leader(&self, leader: Option<String>);

    /// Replaces the route table for the rest of the term. Every agent that supports routes receives it before any later
    /// command, and again whenever it connects. The driver fills in the addresses of backends.
    fn set_routes(&self, _table: Arc<RouteTable>) {}

    /// Replaces the settings for agents, which receive them before any later command, and whenever they connect.
    fn set_settings(&self, _values: Arc<SettingValues>) {}

    /// Replaces the inputs of the agents' periodic work. Agents receive each change, and the latest when they connect.
    fn set_housekeeping(&self, _inputs: Arc<Housekeeping>) {}

    /// Passes the usage reports of agents to `sink` from now on, if the driver has any.
    fn collect_usage(&self, _sink: Arc<dyn UsageSink>) {}

    /// Requests a usage report from one agent, or from all.
    fn request_usage(&self, _agent: Option<&AgentId>) {}

    /// Ends the term as the leader, and disconnects the agents.
    fn step_down(&self);
}
