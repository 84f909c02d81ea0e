//! Agent connections, disconnections and task reports.
//!
//! An agent that reconnects with a new session keeps its tasks: its own durable state records which are running and
//! which have terminated. If it does not know a task that was assigned to it, the launch order was lost and is resent
//! for the new session. This cannot start the task twice, because an agent rejects ids that it has already seen. The
//! task becomes LOST only if the host can no longer run it. The order of a starting task with secrets is resent too,
//! because a restarted agent no longer has their values.

use super::strays::{self, AgentStrays};
use super::{rename, restored};
use crate::Engine;
use crate::data;
use crate::jobs::secrets::may_lack_secrets;
use crate::placement::capacity::{is_revocable, needs};
use crate::placement::revocable::Revocable;
use crate::step::{Outgoing, Reason, Step, StepResult};
use crate::tasks::readiness::ReadinessUpdate;
use crate::timers::Timer;
use aurora_base::clock::Now;
use aurora_model::{
    AgentId, AgentSession, AgentState, Cause, HostAttributes, Resources, ScheduleStatus,
    ScheduledTask, TaskId, TaskReport, TaskState,
};
use aurora_policy::placement::{AgentHost, missing_user_reason};
use aurora_protocol::driver::{AgentOffer, KnownTask, KnownWork};
use aurora_storage::{AgentLoad, Op, Tables};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Engine {
    /// Updates a host's resources, for drivers that report its tasks individually.
    pub(crate) fn agent_offers(&mut self, now: Now, offer: AgentOffer) {
        let agent_host = self.agent_host(offer);
        let mut step = Step::new(now, &mut self.context, &self.head);
        store_host(&mut step, &agent_host);
        let rules = step.context.options.revocable;
        self.leader.revocable.set(&agent_host, rules);
        let done = step.done();
        self.put_host(now, agent_host, done, &[]);
    }

    fn agent_host(&mut self, mut offer: AgentOffer) -> AgentHost {
        self.context.count("scheduler_resource_offers", 1);
        let previous = self.leader.hosts.get(&offer.agent);
        if previous.map(|it| it.profile.link_port) != Some(offer.profile.link_port) {
            self.leader.routes.invalidate();
        }
        let known = self.head.host(&offer.host);
        // The agent keeps its tasks, but nothing else fits.
        if offer.profile.state != AgentState::Ready {
            (offer.total, offer.ports) = Default::default();
        }
        AgentHost {
            agent: offer.agent,
            session: offer.session,
            host: offer.host.as_str().into(),
            total: offer.total,
            ports: offer.ports,
            attributes: offer.attributes,
            mode: known.map(|host| host.mode).unwrap_or_default(),
            connected: true,
            profile: offer.profile,
        }
    }

    pub(crate) fn agent_up(&mut self, now: Now, offer: AgentOffer, reports: &[TaskReport]) {
        self.leader.outranked = None;
        let mut agent_host = self.agent_host(offer);
        let mut step = Step::new(now, &mut self.context, &self.head);
        restored::replace_original(&mut step, &self.leader.hosts, &agent_host);
        self.leader
            .host_names
            .connect(&mut step, &self.leader.hosts, &mut agent_host);
        store_host(&mut step, &agent_host);
        let agent = &agent_host.agent;
        let missing = missing_tasks(&self.head, agent, reports);
        let (needs_review, strays) = handle_reports(&mut step, &agent_host, reports);
        let needs_review = needs_review || !missing.is_empty();
        if needs_review {
            rename::move_tasks(&mut step, &agent_host);
        }
        let rules = step.context.options.revocable;
        self.leader.revocable.set(&agent_host, rules);
        let strays = handle_strays(&mut step, &self.leader.revocable, &agent_host, &strays);
        self.leader.strays.set(agent, strays);
        let left = self
            .leader
            .revocable
            .left(&step.tables, &agent_host, &step.context.options);
        for task in missing {
            let has_capacity = left.is_sound() && !self.leader.strays.blocks(agent, task.job());
            if !recover(&mut step, &agent_host, &task, has_capacity) {
                continue;
            }
            // A launch that is still waiting for the log is sent once it is learned.
            if is_assigned_in(&self.committed, &task.id) {
                let task = task.id.clone();
                step.outbox.push(Outgoing::Launch { task });
            }
        }
        for report in reports.iter().filter(|it| it.state == TaskState::Starting) {
            let task = step.tables.task(&report.task);
            if task.is_some_and(|it| it.agent.as_ref() == Some(agent) && may_lack_secrets(it)) {
                let task = report.task.clone();
                step.outbox.push(Outgoing::Launch { task });
            }
        }
        if needs_review {
            reclaim_revocable(&mut step, &self.leader.revocable, &agent_host);
        }
        data::agent_up(&mut step, &agent_host, reports);
        let (agent, done) = (agent.clone(), step.done());
        self.put_host(now, agent_host, done, reports);
        self.sync_data(&agent);
        self.survey_soon(now, &agent);
        self.review_builds_soon(now);
    }

    /// Applies the step that registered a host, and offers the host to pending groups.
    fn put_host(
        &mut self,
        now: Now,
        agent_host: AgentHost,
        done: StepResult,
        reports: &[TaskReport],
    ) {
        let known = self.leader.hosts.get(&agent_host.agent);
        let was_unlinked = self.leader.unlinked.remove(&agent_host.agent).is_some();
        let has_changed = was_unlinked || known != Some(&agent_host);
        if known.is_none_or(|known| known.session != agent_host.session) {
            self.reset_backoff(&agent_host.agent);
        }
        if let Some(index) = self.leader.preemption.index() {
            index.set_host(&agent_host);
        }
        let agent = agent_host.agent.clone();
        self.leader.hosts.put(agent_host);
        self.apply_step(now, done);
        self.record_readiness(&agent, reports);
        if has_changed {
            let soon = self.context.options.first_schedule_delay;
            self.leader.pending.retry_soon(now.mono, soon);
        }
    }

    pub(crate) fn agent_down(&mut self, now: Now, agent: &AgentId, session: AgentSession) {
        if self
            .leader
            .hosts
            .get(agent)
            .is_some_and(|m| m.session == session && m.connected)
        {
            self.context.count("offers_rescinded", 1);
            self.disconnect(agent);
            self.leader.disconnected_at = now.mono;
            self.leader.disconnects.insert(agent.clone(), now.mono);
            self.watch_agent(now, agent.clone(), Some(session));
            self.queue_readiness(ReadinessUpdate::Unreachable(agent.clone()));
        }
    }

    /// Withdraws a host from placement, preemption and surveys.
    pub(super) fn disconnect(&mut self, agent: &AgentId) {
        self.leader.hosts.disconnect(agent);
        self.leader.surveys.latest.remove(agent);
        if let Some(index) = self.leader.preemption.index() {
            index.disconnect(agent);
        }
    }

    /// Starts the grace period after which a disconnected agent counts as unreachable.
    pub(crate) fn watch_agent(&mut self, now: Now, agent: AgentId, session: Option<AgentSession>) {
        let at = now.mono + self.context.options.unreachable_agent_grace;
        self.leader.timers.set(at, Timer::Agent { agent, session });
    }

    /// Marks an agent's tasks as PARTITIONED after its grace period.
    ///
    /// An ASSIGNED task cannot enter that state. It is lost now, or at its own timeout if it may not be replaced yet.
    pub(crate) fn agent_gone(&mut self, now: Now, agent: &AgentId, session: Option<AgentSession>) {
        let agent_host = self.leader.hosts.get(agent);
        if agent_host.is_some_and(|m| m.connected || Some(m.session) != session) {
            return;
        }
        self.context.count("slaves_lost", 1);
        let tasks: Vec<_> = self.head.tasks_on_agent(agent).cloned().collect();
        self.run_step(now, |step| {
            for task in tasks {
                let to = match task.status {
                    ScheduleStatus::Assigned if may_replace_at_once(&task) => ScheduleStatus::Lost,
                    ScheduleStatus::Assigned | ScheduleStatus::Partitioned => continue,
                    _ => ScheduleStatus::Partitioned,
                };
                let reason = Reason::new(Cause::AgentLost, "Its agent cannot be reached.");
                step.transition(&task.id, to, reason);
            }
        });
    }

    pub(crate) fn task_unreachable(
        &mut self,
        now: Now,
        agent: &AgentId,
        task: &TaskId,
        message: Option<String>,
    ) {
        let known = self.head.task(task);
        if known.is_some_and(|task| task.agent.as_ref() == Some(agent)) {
            self.run_step(now, |step| {
                let reason = Reason {
                    message: message.map(Into::into),
                    ..Cause::AgentLost.into()
                };
                step.transition(task, ScheduleStatus::Partitioned, reason);
            });
        }
    }

    /// Returns the hosts and tasks in the log, for a driver that learns about hosts only incrementally.
    pub fn known_work(&self) -> KnownWork {
        let options = &self.context.options;
        let known = |agent: &AgentId, task: &Arc<ScheduledTask>| {
            let all = needs(&task.config, options.executor_overhead);
            let lent = if is_revocable(&task.config, options) {
                options.revocable.part(all)
            } else {
                Resources::default()
            };
            KnownTask {
                agent: agent.clone(),
                task: task.id.clone(),
                needs: [all.minus(lent), lent],
                ports: task.ports.values().copied().collect(),
            }
        };
        let agents = self.head.loaded_agents();
        let tasks = agents.flat_map(|agent| {
            let here = self.head.tasks_on_agent(agent);
            here.map(move |task| known(agent, task))
        });
        KnownWork {
            hosts: self
                .head
                .hosts()
                .map(|host| HostAttributes::clone(host))
                .collect(),
            tasks: tasks.collect(),
        }
    }

    pub(crate) fn status(&mut self, now: Now, agent: &AgentId, report: &TaskReport) {
        let before = self.head.task(&report.task).cloned();
        let mut step = Step::in_place(now, &mut self.context, &mut self.head);
        if before
            .as_ref()
            .is_some_and(|task| confirms_stop(task, agent, report))
        {
            step.outbox.push(acknowledgement(agent, report));
        } else {
            handle_report(&mut step, agent, report);
        }
        data::handle_report(&mut step, agent, report);
        let done = step.done();
        let is_installer = before
            .as_ref()
            .is_some_and(|it| data::incoming::installation(it).is_some());
        if let Some(before) = before.filter(|task| task.agent.as_ref() == Some(agent)) {
            self.update_host_health(now, &before, report);
        }
        self.apply_step(now, done);
        if is_installer && report.state.is_terminal() {
            // A restore or a move sets replaced directories aside under new names.
            // List them, so that they are recorded.
            self.sync_data(agent);
        }
        if report.state.is_terminal() {
            self.release_stray(now, agent, &report.task);
        } else if report.state == TaskState::Running {
            self.record_readiness(agent, std::slice::from_ref(report));
        }
    }
}

/// Whether a task that may have started on an unreachable host can be replaced. A secondary task is meant to run beside
/// another.
fn may_replace_at_once(task: &ScheduledTask) -> bool {
    let policy = task.config.partition_policy;
    task.is_secondary || policy.is_none_or(|it| it.reschedule && it.delay_secs == 0)
}

/// Whether a task that is being killed merely reports that it no longer accepts traffic. This is not an illegal
/// transition.
fn confirms_stop(task: &ScheduledTask, agent: &AgentId, report: &TaskReport) -> bool {
    report.is_unready
        && report.state == TaskState::Running
        && task.agent.as_ref() == Some(agent)
        && task.status.is_stopping()
}

/// Returns the tasks that are assigned to an agent but missing from its reports.
fn missing_tasks(
    tables: &Tables,
    agent: &AgentId,
    reports: &[TaskReport],
) -> Vec<Arc<ScheduledTask>> {
    let has: BTreeSet<&TaskId> = reports.iter().map(|report| &report.task).collect();
    let ids = tables.load(agent).into_iter().flat_map(AgentLoad::tasks);
    let missing = ids.filter(|id| !has.contains(id));
    missing.filter_map(|id| tables.task(id).cloned()).collect()
}

/// Applies the reports of a newly connected agent. Returns whether any task may be revocable or have a different host
/// name, and the reports of strays, which are left to [`handle_strays`].
///
/// After a failover all agents connect at once, each with thousands of known tasks. The table lookup dominates the
/// cost, so each task is looked up only once.
fn handle_reports<'r>(
    step: &mut Step<'_>,
    agent_host: &AgentHost,
    reports: &'r [TaskReport],
) -> (bool, Vec<&'r TaskReport>) {
    let agent = &agent_host.agent;
    let (mut known, mut needs_review, mut strays) = (0, false, Vec::new());
    for report in reports {
        if let Some(task) = known_by(&step.tables, agent, report) {
            known += 1;
            needs_review = needs_review
                || is_revocable(&task.config, &step.context.options)
                || task.host.as_ref() != Some(&agent_host.host);
            step.outbox.push(acknowledgement(agent, report));
        } else if strays::is_stray(&step.tables, agent, report) {
            strays.push(report);
        } else {
            needs_review = true;
            handle_report(step, agent, report);
        }
    }
    step.context.count("scheduler_status_update", known);
    (needs_review, strays)
}

/// Reinstates or kills each stray, and returns those that were killed.
fn handle_strays(
    step: &mut Step<'_>,
    revocable: &Revocable,
    agent_host: &AgentHost,
    reports: &[&TaskReport],
) -> AgentStrays {
    let mut killed = AgentStrays::new();
    for report in reports {
        strays::reinstate(step, revocable, agent_host, report);
        handle_report(step, &agent_host.agent, report);
        let is_spared = step.context.unknown_tasks.contains_key(&report.task);
        if !is_spared && strays::is_stray(&step.tables, &agent_host.agent, report) {
            killed.insert(report.task.clone(), step.tables.task(&report.task).cloned());
        }
    }
    killed
}

/// Handles a task that its agent does not know. Returns `true` if it should be relaunched; otherwise marks it LOST.
fn recover(
    step: &mut Step<'_>,
    agent_host: &AgentHost,
    task: &ScheduledTask,
    has_capacity: bool,
) -> bool {
    let role = task.job().role();
    if task.status == ScheduleStatus::Assigned && agent_host.profile.missing_users.contains(role) {
        let reason = Reason::new(
            Cause::MissingUser,
            missing_user_reason(role, &agent_host.host),
        );
        step.transition(&task.id, ScheduleStatus::Lost, reason);
        return false;
    }
    let mut ports = task.ports.values();
    let is_fixed = |port: u16| task.config.runtime.fixed_ports().any(|it| it == port);
    let has_ports = ports.all(|port| agent_host.ports.contains(*port) || is_fixed(*port));
    let mut cause = Cause::AgentLost;
    let reason = if task.status != ScheduleStatus::Assigned {
        "Its agent does not know the task."
    } else if !has_ports && agent_host.profile.state == AgentState::Ready {
        step.context.count("assigner_launch_failures", 1);
        cause = Cause::PortConflict;
        "Its host no longer offers one of the task's ports."
    } else if !has_capacity || !has_ports {
        step.context.count("assigner_launch_failures", 1);
        "Its host no longer has capacity for the task."
    } else if !agent_host.can_run(&task.config) {
        "Its agent can no longer run the task."
    } else {
        return true;
    };
    step.transition(&task.id, ScheduleStatus::Lost, Reason::new(cause, reason));
    false
}

fn is_assigned_in(tables: &Tables, task: &TaskId) -> bool {
    let task = tables.task(task);
    task.is_some_and(|task| task.status == ScheduleStatus::Assigned)
}

/// Preempts revocable tasks, newest first, until the rest fit into the host's revocable resources.
fn reclaim_revocable(step: &mut Step<'_>, revocable: &Revocable, agent_host: &AgentHost) {
    let options = Arc::clone(&step.context.options);
    let here = step.tables.tasks_on_agent(&agent_host.agent);
    let lent = here.filter(|task| {
        let goes = [ScheduleStatus::Killing, ScheduleStatus::Preempting];
        task.status.is_assigned()
            && !goes.contains(&task.status)
            && is_revocable(&task.config, &options)
    });
    let mut lent: Vec<Arc<ScheduledTask>> = lent.cloned().collect();
    lent.sort_by_key(|task| task.last_event_at());
    let part = |task: &Arc<ScheduledTask>| {
        let needs = needs(&task.config, options.executor_overhead);
        options.revocable.part(needs)
    };
    // Skip tasks that hold no revocable resources, since stopping them would reclaim nothing.
    lent.retain(|task| part(task) != Resources::default());
    let lends = revocable.offered_by(&agent_host.agent);
    let held = lent.iter().map(part);
    let mut held = held.fold(Resources::default(), Resources::plus);
    while !lends.fits(&held) {
        let Some(task) = lent.pop() else {
            return;
        };
        held = held.minus(part(&task));
        let reason = Reason::new(
            Cause::Preemption,
            "Its host has reclaimed revocable resources.",
        );
        step.transition(&task.id, ScheduleStatus::Preempting, reason);
    }
}

/// Stores a host's record if it has changed.
fn store_host(step: &mut Step<'_>, agent_host: &AgentHost) {
    let host = HostAttributes {
        host: agent_host.host.to_string(),
        agent: agent_host.agent.clone(),
        attributes: agent_host.attributes.clone(),
        mode: agent_host.mode,
    };
    if step
        .tables
        .host(&host.host)
        .is_none_or(|known| **known != host)
    {
        step.apply(Op::SetHost(Arc::new(host)));
    }
}

/// Applies a report, and acknowledges it regardless of its content.
fn handle_report(step: &mut Step<'_>, agent: &AgentId, report: &TaskReport) {
    step.context.count("scheduler_status_update", 1);
    if report.state == TaskState::Lost {
        // Mesos' name for an agent as the source of a report.
        step.context.count("task_lost_SOURCE_SLAVE", 1);
    }
    strays::reinstate_for_result(step, agent, report);
    let task = step.tables.task(&report.task).cloned();
    match task.filter(|task| task.agent.as_ref() == Some(agent)) {
        Some(task) => {
            let to = schedule_status(task.status, report.state);
            let cause = if report.has_port_conflict {
                Cause::PortConflict
            } else {
                Cause::AgentReport
            };
            let reason = Reason {
                message: report.message.as_deref().map(Into::into),
                exit: report.exit,
                failed_process: report.failed_process.as_deref().map(Into::into),
                ..cause.into()
            };
            if to == ScheduleStatus::Starting && task.status == to {
                step.note(&task, reason);
            } else {
                step.transition(&report.task, to, reason);
            }
        }
        // Keep it running, since restoring a backup may make it known again.
        None if !report.state.is_terminal()
            && step.tables.is_blank()
            && !step.context.kills_unknown =>
        {
            let (task, agent) = (report.task.clone(), agent.clone());
            step.context.unknown_tasks.insert(task, agent);
        }
        // The task is unknown or not assigned to this agent, so it must not run there.
        None if !report.state.is_terminal() => {
            step.context
                .count("scheduler_illegal_task_state_transitions", 1);
            step.outbox.push(Outgoing::Kill {
                agent: agent.clone(),
                task: report.task.clone(),
            });
        }
        None => {
            step.context.unknown_tasks.remove(&report.task);
        }
    }
    step.outbox.push(acknowledgement(agent, report));
}

pub(super) fn acknowledgement(agent: &AgentId, report: &TaskReport) -> Outgoing {
    Outgoing::Acknowledge {
        agent: agent.clone(),
        task: report.task.clone(),
        sequence: report.sequence,
    }
}

/// Returns the reported task if the report contains no state change.
fn known_by<'a>(
    tables: &'a Tables,
    agent: &AgentId,
    report: &TaskReport,
) -> Option<&'a Arc<ScheduledTask>> {
    let task = tables.task(&report.task)?;
    let is_known = !report.state.is_terminal()
        && task.agent.as_ref() == Some(agent)
        && schedule_status(task.status, report.state) == task.status;
    is_known.then_some(task)
}

/// Maps an agent's task state to the scheduler's.
///
/// The lifecycle has no transition from PARTITIONED to KILLED. The task is gone nonetheless, so it counts as LOST and
/// is rescheduled immediately instead of waiting for its partition policy.
fn schedule_status(from: ScheduleStatus, state: TaskState) -> ScheduleStatus {
    match state {
        TaskState::Failed => ScheduleStatus::Failed,
        TaskState::Finished => ScheduleStatus::Finished,
        TaskState::Killed if from == ScheduleStatus::Partitioned => ScheduleStatus::Lost,
        TaskState::Killed => ScheduleStatus::Killed,
        TaskState::Lost => ScheduleStatus::Lost,
        TaskState::Running => ScheduleStatus::Running,
        TaskState::Starting => ScheduleStatus::Starting,
    }
}
