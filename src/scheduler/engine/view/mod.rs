//! The scheduler's in-memory state, as published for the web UI, the API and metrics.

mod agents;
mod amounts;
mod build;
mod fit;
mod forecast;
mod lost;
mod replacement;
mod single_host;

pub use crate::data::seed::{can_seed, last_task_not_copied, seed_task};
pub use crate::data::survey::{Copies, Survey};
pub use crate::hosts::drain_guard::{DrainHold, DrainHolds};
pub use crate::placement::failed_hosts::{FailedHost, FailedHosts, drain_rejection};
pub use agents::AgentViews;
pub use amounts::MaxResources;
pub use fit::Remedy;
pub use forecast::Forecast;

use aurora_base::clock::Instant;
use aurora_model::{
    AgentId, AgentProfile, AgentSession, Attribute, JobKey, MaintenanceMode, Ports, RequestExample,
    Resources, ScheduledTask, TaskConfig, TaskId, UpdateKey,
};
use aurora_policy::placement::{PendingReason, Rejection};
use aurora_protocol::routes::{BlockedPort, ContactReport};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The scheduler's lifecycle stage, with upstream's names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lifecycle {
    /// Leading and scheduling.
    Active,
    /// Shut down.
    Dead,
    /// Not started.
    #[default]
    Idle,
    /// Leading, and waiting for agents or a Mesos master.
    LeaderAwaitingRegistration,
    /// Opening the log.
    PreparingStorage,
    /// The log is open, and the scheduler is waiting to be elected.
    StoragePrepared,
}

impl Lifecycle {
    /// All stages, in chronological order.
    pub const ALL: [Self; 6] = [
        Self::Idle,
        Self::PreparingStorage,
        Self::StoragePrepared,
        Self::LeaderAwaitingRegistration,
        Self::Active,
        Self::Dead,
    ];

    /// Returns the uppercase name, as in `scheduler_lifecycle_<name>`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Active => "ACTIVE",
            Self::Dead => "DEAD",
            Self::Idle => "IDLE",
            Self::LeaderAwaitingRegistration => "LEADER_AWAITING_REGISTRATION",
            Self::PreparingStorage => "PREPARING_STORAGE",
            Self::StoragePrepared => "STORAGE_PREPARED",
        }
    }
}

impl fmt::Display for Lifecycle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Pending tasks that share a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingGroup {
    /// The task configuration.
    pub config: Arc<TaskConfig>,
    /// The tasks, in placement order.
    pub tasks: Vec<TaskId>,
    /// The backoff before the next attempt.
    pub penalty: Duration,
    /// The reasons why the closest host was rejected; empty if none was evaluated.
    pub reasons: Vec<PendingReason>,
}

/// The scheduler's current view of a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentView {
    pub agent: AgentId,
    /// The agent's current session.
    pub session: AgentSession,
    /// The host name.
    pub host: String,
    pub connected: bool,
    /// The host's attributes.
    pub attributes: Vec<Attribute>,
    pub mode: MaintenanceMode,
    /// The total resources offered to tasks.
    pub total: Resources,
    /// The offered ports, including those in use.
    pub ports: Ports,
    /// The free resources, after executor overhead.
    pub free: Resources,
    /// The free revocable resources.
    pub revocable: Resources,
    /// The agent's state and capabilities.
    pub profile: AgentProfile,
}

/// The state of a replica whose release is too old for the log. It accepts entries, but neither applies them nor leads.
pub const OUTDATED: &str = "OUTDATED";

/// The state of a replica whose scheduler the agents would reject. It accepts and applies entries, but does not lead.
pub const WRONG_KEY: &str = "VOTING, but this scheduler must not lead: its agent.key does not match the agents' key; see its log";

/// The state of a replica whose cluster a restore has replaced. It neither votes nor leads.
pub const STOOD_DOWN: &str = "STOOD_DOWN";

/// The scheduler's state for the web UI and metrics. Published at most a few times per second.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The lifecycle stage.
    pub lifecycle: Lifecycle,
    /// The state of the log replica, such as `EMPTY` or `VOTING`; [`OUTDATED`] if a newer release has written the log.
    pub replica: &'static str,
    /// The reason why this scheduler must not lead and the remedy, if operator action is needed.
    pub obstacle: Option<Arc<str>>,
    /// The leader's `host:port` for clients, if one is known.
    pub leader: Option<String>,
    /// The pending task groups.
    pub pending: Vec<PendingGroup>,
    /// All hosts that this leader has seen.
    pub agents: AgentViews,
    /// Until this time, an agent that is missing from `agents` may still be reconnecting after a failover.
    pub reconnect_deadline: Instant,
    /// When each agent last disconnected from this leader.
    pub disconnects: imbl::OrdMap<AgentId, Instant>,
    /// Exposed ports that agents cannot serve, as they last reported.
    pub blocked_ports: BTreeMap<AgentId, Vec<BlockedPort>>,
    /// Whether hosts are meant to close task ports.
    pub closes_task_ports: bool,
    /// The exposed ports whose task port each agent cannot close.
    pub open_ports: BTreeMap<AgentId, Vec<BlockedPort>>,
    /// The latest report of each agent in this term.
    pub contacts: Arc<BTreeMap<AgentId, ContactReport>>,
    /// The data directories that each connected agent last reported.
    pub data_surveys: imbl::OrdMap<AgentId, Arc<Survey>>,
    /// Predicts placements and the replies to commands; `None` before the first view of the engine.
    pub forecast: Option<Forecast>,
    /// Why tasks stay on draining hosts.
    pub drain_holds: DrainHolds,
    /// The readiness of running tasks.
    pub readiness: Arc<crate::Readiness>,
    /// Whether agents follow a later leader, and none this one.
    pub is_outranked: bool,
    /// Running tasks that are unknown to a log without jobs, with their agents.
    pub unknown_tasks: BTreeMap<TaskId, AgentId>,
    /// For each job, examples of the failed requests that caused an update to fail. Only callers who may read the job's
    /// logs may see them.
    pub failed_requests: imbl::OrdMap<JobKey, (UpdateKey, Vec<RequestExample>)>,
    /// The results of the tasks' first probes.
    pub probe_results: imbl::OrdMap<JobKey, imbl::OrdMap<TaskId, aurora_model::ProbeResult>>,
    /// Counters and gauges, with upstream's names.
    pub counters: BTreeMap<String, i64>,
    /// Number of tasks per job that this scheduler has replaced after they failed, exited or were lost.
    pub job_restarts: Arc<BTreeMap<JobKey, u64>>,
}

impl View {
    /// Returns a task's pending reasons, joined by commas; empty if none is known.
    #[cfg(test)]
    pub(crate) fn pending_reason(&self, task: &ScheduledTask) -> String {
        self.pending_reasons().without_amounts(task)
    }

    /// Indexes the pending reasons for repeated lookups.
    pub fn pending_reasons(&self) -> PendingReasons<'_> {
        let mut by_job: BTreeMap<&JobKey, Vec<&PendingGroup>> = BTreeMap::new();
        for group in &self.pending {
            by_job.entry(&group.config.job).or_default().push(group);
        }
        let most = OnceLock::new();
        PendingReasons {
            view: self,
            by_job,
            most,
        }
    }

    /// Returns the only host, if this is the trial cluster of `aurora quickstart`.
    pub fn quickstart_host(&self) -> Option<&AgentView> {
        // Checking the count first avoids listing the hosts of a large cluster.
        let only = (self.agents.connected() == 1).then(|| self.agents.first())??;
        only.profile.is_quickstart.then_some(only)
    }

    /// Returns the most that a task can request. Visits every host.
    pub fn max_resources(&self) -> MaxResources {
        MaxResources::among(self.agents.iter(), self.overhead())
    }

    fn overhead(&self) -> Resources {
        let options = self.forecast.as_ref().map(|it| &it.options);
        options.map(|it| it.executor_overhead).unwrap_or_default()
    }
}

/// Pending reasons, indexed by job.
#[derive(Debug)]
pub struct PendingReasons<'a> {
    view: &'a View,
    by_job: BTreeMap<&'a JobKey, Vec<&'a PendingGroup>>,
    most: OnceLock<MaxResources>,
}

impl PendingReasons<'_> {
    /// The reasons why a task is pending, followed by the amounts; empty if none is known.
    pub fn of(&self, task: &ScheduledTask) -> String {
        let reasons = PendingReason::join(self.group(task).map_or(&[], |it| &it.reasons), ", ");
        match self.amounts(task) {
            Some(amounts) => format!("{reasons} ({amounts})"),
            None => reasons,
        }
    }

    /// The reasons in upstream's words, joined by commas.
    pub fn without_amounts(&self, task: &ScheduledTask) -> String {
        let reasons = self.group(task).map(|it| &it.reasons[..]);
        PendingReason::join(reasons.unwrap_or_default(), ",")
    }

    /// The requested and the free amounts of the resources that a pending task lacks.
    pub fn amounts(&self, task: &ScheduledTask) -> Option<String> {
        let (view, group, need) = (self.view, self.group(task)?, task.config.resources);
        let Some(pin) = view.forecast.as_ref().and_then(|it| it.tables.pin_of(task)) else {
            let most = self.most.get_or_init(|| view.max_resources());
            return most.explain_all(&group.reasons, &need);
        };
        // A pinned task can run only on the host of its data, so report that host's free resources.
        let is_open = |it: &&AgentView| it.connected && it.mode == MaintenanceMode::None;
        let host = view
            .agents
            .iter()
            .filter(is_open)
            .find(|it| pin.accepts(&it.agent, &it.host, it.profile.is_clone))?;
        let free = host
            .free
            .minus(view.overhead())
            .max_each(Resources::default());
        let reasons = Rejection::Short { need, free }.reasons();
        MaxResources { total: need, free }.explain_all(&reasons, &need)
    }

    fn group(&self, task: &ScheduledTask) -> Option<&PendingGroup> {
        let mut groups = self.by_job.get(task.job())?.iter().copied();
        if task.config.runtime.data.is_empty() {
            groups.find(|it| Arc::ptr_eq(&it.config, &task.config) || it.config == task.config)
        } else {
            groups.find(|it| it.tasks.first() == Some(&task.id))
        }
    }
}
