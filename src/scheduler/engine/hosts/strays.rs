//! Strays are tasks that are still running on a reconnecting agent although the scheduler no longer expects them.
//!
//! A healthy stray whose replacement was never placed is reinstated. Any other is killed, and until it has exited it
//! holds its resources and keeps its job off that host. A run that has ended meanwhile is reinstated only to take its
//! result.
//!
//! Nothing is stored: a new leader places no task on an agent until that agent has listed its tasks.

use crate::Engine;
use crate::placement::capacity::{is_revocable, needs};
use crate::placement::limit_counts::count_limits;
use crate::placement::revocable::Revocable;
use crate::step::{Reason, Step};
use aurora_base::clock::Now;
use aurora_model::{
    AgentId, Cause, JobKey, Resources, ScheduleStatus, ScheduledTask, TaskId, TaskReport, TaskState,
};
use aurora_policy::lifecycle;
use aurora_policy::placement::{AgentHost, Demand, evaluate};
use aurora_policy::update::InjectedBug;
use aurora_storage::{Op, Tables};
use std::collections::BTreeMap;
use std::iter::successors;
use std::sync::Arc;

/// The strays of one agent. The value is `None` for a task that is not in the tables.
pub(crate) type AgentStrays = BTreeMap<TaskId, Option<Arc<ScheduledTask>>>;

/// The strays that were killed and have not exited yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Strays(BTreeMap<AgentId, AgentStrays>);

impl Strays {
    /// Replaces the strays of an agent.
    pub(crate) fn set(&mut self, agent: &AgentId, strays: AgentStrays) {
        if strays.is_empty() {
            self.0.remove(agent);
        } else {
            self.0.insert(agent.clone(), strays);
        }
    }

    fn on(&self, agent: &AgentId) -> impl Iterator<Item = &Option<Arc<ScheduledTask>>> {
        self.0.get(agent).into_iter().flat_map(BTreeMap::values)
    }

    /// Whether tasks of `job` must stay off the agent. An unknown stray may belong to any job.
    pub(crate) fn blocks(&self, agent: &AgentId, job: &JobKey) -> bool {
        self.on(agent)
            .any(|stray| stray.as_ref().is_none_or(|task| task.job() == job))
    }

    /// The agents that tasks of `job` must stay off.
    pub(crate) fn blocked(&self, job: &JobKey) -> impl Iterator<Item = &AgentId> {
        self.0.keys().filter(move |agent| self.blocks(agent, job))
    }

    pub(crate) fn contains(&self, agent: &AgentId, task: &TaskId) -> bool {
        self.0.get(agent).is_some_and(|it| it.contains_key(task))
    }

    /// The resources that strays hold on an agent.
    pub(crate) fn held(&self, agent: &AgentId, overhead: Resources) -> Resources {
        let tasks = self.on(agent).flatten();
        let held = tasks.map(|task| needs(&task.config, overhead));
        held.fold(Resources::default(), Resources::plus)
    }

    /// Whether a stray holds this port on an agent.
    pub(crate) fn has_port(&self, agent: &AgentId, port: u16) -> bool {
        let mut tasks = self.on(agent).flatten();
        tasks.any(|task| task.ports.values().any(|held| *held == port))
    }
}

impl Engine {
    /// Releases what an exited task held, if it was a stray.
    pub(crate) fn release_stray(&mut self, now: Now, agent: &AgentId, task: &TaskId) {
        let Some(mut strays) = self.leader.strays.0.remove(agent) else {
            return;
        };
        if strays.remove(task).is_some() {
            self.resume_removals(agent);
            self.leader.hosts.touch(agent);
            let soon = self.context.options.first_schedule_delay;
            self.leader.pending.retry_soon(now.mono, soon);
        }
        self.leader.strays.set(agent, strays);
    }
}

/// Whether a report is about a live task that the tables do not expect on this agent.
pub(crate) fn is_stray(tables: &Tables, agent: &AgentId, report: &TaskReport) -> bool {
    let is_expected =
        |task: &Arc<ScheduledTask>| task.status.is_assigned() && task.agent.as_ref() == Some(agent);
    !report.state.is_terminal() && !tables.task(&report.task).is_some_and(is_expected)
}

/// Whether `task` is an unplaced replacement that is dropped if its ancestor turns out to be alive.
pub(crate) fn yields_to_ancestor(tables: &Tables, task: &ScheduledTask) -> bool {
    let ancestor = task.ancestor.as_ref().and_then(|id| tables.task(id));
    // A second event records a restart request.
    task.status == ScheduleStatus::Pending
        && task.events.len() == 1
        && ancestor.is_some_and(|ancestor| lifecycle::is_presumed_lost(ancestor))
}

/// Returns the reported task and its replacement, if the task was given up on this agent and can still be taken back.
fn reinstatable(
    tables: &Tables,
    agent: &AgentId,
    report: &TaskReport,
) -> Option<(ScheduledTask, Arc<ScheduledTask>)> {
    let task = tables.task(&report.task)?;
    if task.agent.as_ref() != Some(agent) || !lifecycle::is_presumed_lost(task) {
        return None;
    }
    let replacement = tables.active_instance(task.job(), task.instance)?;
    // Earlier replacements may have gone to hosts that were cut off as well.
    let ancestor = |it: &ScheduledTask| tables.task(it.ancestor.as_ref()?);
    let mut lost = successors(ancestor(replacement), |it| ancestor(it))
        .take_while(|it| lifecycle::is_presumed_lost(it));
    (yields_to_ancestor(tables, replacement) && lost.any(|it| it.id == task.id))
        .then(|| (ScheduledTask::clone(task), Arc::clone(replacement)))
}

/// Makes a stray RUNNING again and drops its replacement, if that is possible.
pub(crate) fn reinstate(
    step: &mut Step<'_>,
    revocable: &Revocable,
    agent_host: &AgentHost,
    report: &TaskReport,
) {
    if report.state == TaskState::Running
        && let Some((mut task, replacement)) = reinstatable(&step.tables, &agent_host.agent, report)
        && fits(step, revocable, agent_host, &task)
    {
        task.host = Some(agent_host.host.clone());
        take_back(step, &task, &replacement);
    }
}

/// Makes a lost run RUNNING again if `report` has its result, so that its unplaced replacement does not repeat it.
pub(crate) fn reinstate_for_result(step: &mut Step<'_>, agent: &AgentId, report: &TaskReport) {
    if matches!(report.state, TaskState::Failed | TaskState::Finished)
        && let Some((mut task, replacement)) = reinstatable(&step.tables, agent, report)
        && !task.config.is_service
        && !InjectedBug::DropLateResults.is_on()
    {
        // Other tasks may have its ports by now.
        task.ports.clear();
        take_back(step, &task, &replacement);
    }
}

fn take_back(step: &mut Step<'_>, task: &ScheduledTask, replacement: &Arc<ScheduledTask>) {
    let (Some(agent), Some(host)) = (task.agent.clone(), task.host.clone()) else {
        return;
    };
    step.remove(replacement);
    let reason = "Its agent reconnected before a replacement was placed.";
    let reason = Reason::new(Cause::AgentReconnected, reason);
    step.apply(Op::Assign {
        task: task.id.clone(),
        agent,
        host,
        ports: task.ports.clone(),
        event: step.event(Some(task), ScheduleStatus::Running, reason),
    });
}

/// Whether the task could be placed on the host now, with its existing ports.
fn fits(
    step: &Step<'_>,
    revocable: &Revocable,
    agent_host: &AgentHost,
    task: &ScheduledTask,
) -> bool {
    let (tables, options, config) = (&step.tables, &step.context.options, &*task.config);
    let demand = Demand::new(config, options.executor_overhead);
    let host = agent_host.candidate();
    let limits = count_limits(tables, config);
    let free = || revocable.free_for(tables, agent_host, is_revocable(config, options), options);
    let load = tables.load(&agent_host.agent);
    let is_taken = |port: &u16| load.is_some_and(|load| load.has_port(*port));
    evaluate(&demand, &host, limits.as_ref(), free).is_none() && !task.ports.values().any(is_taken)
}
