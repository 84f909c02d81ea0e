//! Keeps a task on a draining host until its replacement can start on another.
//!
//! The scheduler predicts the placement. Whether a host has the user, the image, the files and the build is known only
//! there, so the [temporary task](crate::jobs::builds) of a build finds that out.

use super::drain_overlap::{self, Progress};
use super::rename::is_former_name;
use crate::jobs::builds::{Builds, cause, started};
use crate::jobs::secrets;
use crate::step::Step;
use crate::tasks::temporary::{build_hosts, connected};
use crate::view::Forecast;
use crate::{Engine, timeouts};
use aurora_base::clock::{Now, Timestamp};
use aurora_model::{
    Capability, Cause, JobKey, MaintenanceMode, ScheduleStatus, ScheduledTask, TaskConfig, TaskId,
};
use aurora_policy::maintenance::remaining_ms;
use aurora_policy::placement::AgentHost;
use aurora_protocol::usage::STABLE_RUN;
use aurora_storage::{Op, Reply, Tables, UpdateOp};
use imbl::OrdMap;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of hosts that are probed at once, so that a large cluster does not pull an image everywhere.
const TARGETS_MAX: usize = 5;

/// Why a drain keeps the tasks of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DrainHold {
    /// Other hosts are running the build, or it has failed for this reason.
    Build(Option<String>),
    /// Other hosts are being probed.
    Probe,
    /// Tasks that are already moving may need the same resources.
    Turn,
    /// The replacement is starting beside the task.
    Replacement,
    /// No other host could start the replacement, for this reason.
    Blocked(String),
}

impl DrainHold {
    /// Returns the reason if waiting alone will not help. It may quote a task.
    pub fn failure(&self) -> Option<&str> {
        match self {
            Self::Build(Some(reason)) | Self::Blocked(reason) => Some(reason),
            Self::Build(None) | Self::Probe | Self::Replacement | Self::Turn => None,
        }
    }
}

/// What the latest attempt to drain each host has found.
#[derive(Clone, Debug, Default)]
pub struct DrainHolds(OrdMap<String, BTreeMap<JobKey, DrainHold>>);

impl DrainHolds {
    pub(super) fn set(&mut self, host: &str, holds: BTreeMap<JobKey, DrainHold>) {
        self.0.insert(host.to_owned(), holds);
    }

    /// Returns why a task stays on its host, if that is draining.
    pub fn of(&self, tables: &Tables, task: &ScheduledTask) -> Option<&DrainHold> {
        let request = tables.maintenance(task.host.as_ref()?)?;
        let hold = self.0.get(&request.host)?.get(task.job());
        hold.filter(|_| request.timeout_secs > 0 && task.status == ScheduleStatus::Running)
    }

    /// Rejects an update that would stop a blocked task. Neither it nor its rollback could use the draining host.
    pub(crate) fn check_ops(&self, tables: &Tables, ops: &[Op]) -> Result<(), Reply> {
        for op in ops {
            let Op::Update(UpdateOp::Start { update, .. }) = op else {
                continue;
            };
            for task in tables.active_tasks_of_job(&update.key.job) {
                let is_replaced = update.desired_config(task.instance).is_some();
                if is_replaced && matches!(self.of(tables, task), Some(DrainHold::Blocked(_))) {
                    let (instance, host) =
                        (task.instance, task.host.as_deref().unwrap_or_default());
                    return Err(Reply::invalid(format!(
                        "Instance {instance} might not start again: {host} is draining, and no other host can start \
                         it. Fix the cause that 'aurora doctor' gives, or run 'sudo aurora host activate {host}' first."
                    )));
                }
            }
        }
        Ok(())
    }
}

/// Whether a task replaces one on a draining host.
pub(crate) fn follows_drain(tables: &Tables, task: &ScheduledTask) -> bool {
    let ancestor = task.ancestor.as_ref().and_then(|it| tables.task(it));
    let mut events = task
        .events
        .iter()
        .chain(ancestor.into_iter().flat_map(|it| &it.events));
    events.any(|it| it.cause == Some(Cause::Drain))
}

/// Whether a drain replaces the task on another host.
fn is_movable(tables: &Tables, task: &ScheduledTask) -> bool {
    let runtime = &task.config.runtime;
    runtime.temporary.is_none()
        && !runtime.is_per_host
        && !task.is_secondary
        && !tables.is_pinned(task)
}

/// Decides for one step which tasks must stay.
pub(super) struct DrainGuard {
    forecast: Forecast,
    /// The drained tasks of all hosts whose replacements have yet to be placed.
    moving: Vec<Arc<TaskConfig>>,
    /// The tasks whose replacements have started beside them.
    overlapping: BTreeMap<TaskId, Progress>,
}

impl Engine {
    /// Returns `None` on Mesos, whose offers predict nothing, and for a cluster's only host, which is drained in order
    /// to stop its tasks.
    pub(super) fn drain_guard(&self, now: Now) -> Option<DrainGuard> {
        let (tables, forecast) = (&self.head, self.forecast());
        let mut hosts = tables.hosts().filter(|it| !is_former_name(tables, it));
        let uses_mesos = self.context.options.agent_reconnect_timeout.is_none();
        if uses_mesos || hosts.nth(1).is_none() {
            return None;
        }
        let is_moving = |task: &ScheduledTask| {
            tables
                .active_instance(task.job(), task.instance)
                .is_some_and(|active| {
                    if active.ancestor.as_ref() == Some(&task.id) {
                        return !active.status.is_assigned() && forecast.will_place(active);
                    }
                    task.status == ScheduleStatus::Draining
                })
        };
        let drained = tables
            .hosts()
            .filter(|it| it.mode >= MaintenanceMode::Draining);
        let tasks = drained.flat_map(|it| tables.tasks_on_host(&it.host));
        let (mut moving, mut overlapping) = (Vec::new(), BTreeMap::new());
        for task in tasks.filter(|it| is_movable(tables, it)) {
            let progress = self.move_progress(now, task);
            let new = drain_overlap::replacement(tables, task.job(), task.instance);
            let needs_room = matches!(progress, Some(Progress::Waiting(_)))
                && new.is_some_and(|it| it.agent.is_none());
            if needs_room || is_moving(task) {
                moving.push(Arc::clone(&task.config));
            }
            overlapping.extend(progress.map(|it| (task.id.clone(), it)));
        }
        Some(DrainGuard {
            forecast,
            moving,
            overlapping,
        })
    }
}

impl DrainGuard {
    /// Returns why a task must stay, and starts the builds or probes that it waits for.
    pub(super) fn hold(&self, step: &mut Step<'_>, task: &ScheduledTask) -> Option<DrainHold> {
        let (config, since) = (&*task.config, unforced_since(step, task)?);
        if task.status != ScheduleStatus::Running || !is_movable(&step.tables, task) {
            return None;
        }
        if let Some(Progress::Waiting(hold)) = self.overlapping.get(&task.id) {
            return Some(hold.clone());
        }
        if let Some(hold) = drain_overlap::hold(step, task, since) {
            return Some(hold);
        }
        if let Err(messages) = secrets::reader(&step.tables, &step.context.options).values(config) {
            return Some(DrainHold::Blocked(Vec::from_iter(messages).join(", ")));
        }
        if let Some(reason) = failing_replacement(step, task, since) {
            return Some(DrainHold::Blocked(reason));
        }
        let (connections, builds) = (
            step.context.connections.clone(),
            Builds::of(&step.tables, config),
        );
        let mut hosts = Vec::from_iter(
            connected(&connections).filter(|it| it.mode < MaintenanceMode::Draining),
        );
        // Try hosts whose last build or probe failed after the others, the oldest attempt first.
        hosts.sort_by_key(|it| {
            let failed = builds
                .latest(&it.agent)
                .filter(|it| it.status != ScheduleStatus::Finished);
            (
                failed.and_then(started),
                it.mode,
                !builds.is_ready(&it.agent),
            )
        });
        let targets = match self.forecast.replacement_hosts(task, &hosts, TARGETS_MAX) {
            Ok(targets) => targets,
            Err(_) if self.forecast.is_saturated(config, &hosts) => {
                // A host that is about to reconnect may have room.
                return connections
                    .is_incomplete(&step.tables)
                    .then_some(DrainHold::Turn);
            }
            Err(reason) => return Some(DrainHold::Blocked(reason)),
        };
        let hold = if config.runtime.has_build() {
            await_build(step, &builds, task, since)
        } else {
            await_probes(step, &builds, config, &targets, since)
        };
        let is_contended =
            |host: &&AgentHost| self.forecast.is_contended(host, config, &self.moving);
        hold.or_else(|| targets.iter().any(is_contended).then_some(DrainHold::Turn))
    }

    /// Returns whether the task's replacement has proved itself beside it. Kills one that has failed.
    pub(super) fn end_watch(&self, step: &mut Step<'_>, task: &ScheduledTask) -> bool {
        let progress = self.overlapping.get(&task.id);
        if let Some(Progress::Rejected(description)) = progress {
            drain_overlap::reject(step, task, description);
        }
        matches!(progress, Some(Progress::Ready))
    }

    /// Whether the task's replacement is to start before the task stops.
    pub(super) fn starts_beside(&self, step: &Step<'_>, task: &ScheduledTask) -> bool {
        unforced_since(step, task).is_some()
            && drain_overlap::applies_to(step, task)
            && self.forecast.has_room(&task.config, 1)
    }

    /// Records that this step has drained a task.
    pub(super) fn record_drain(&mut self, tables: &Tables, task: &ScheduledTask) {
        if is_movable(tables, task) {
            self.moving.push(Arc::clone(&task.config));
        }
    }
}

/// Returns when the drain of the task's host began, unless it has timed out.
fn unforced_since(step: &Step<'_>, task: &ScheduledTask) -> Option<Timestamp> {
    let request = step.tables.maintenance(task.host.as_ref()?)?;
    (remaining_ms(request, &|at| step.age(at)) > 0).then_some(request.created)
}

/// Describes another instance of the job that has failed elsewhere since the drain began, and has not recovered.
fn failing_replacement(step: &Step<'_>, task: &ScheduledTask, since: Timestamp) -> Option<String> {
    step.tables
        .active_tasks_of_job(task.job())
        .find_map(|other| {
            let failed = step.tables.task(other.ancestor.as_ref()?)?;
            if failed.status != ScheduleStatus::Failed
                || failed.host == task.host
                || started(failed) < Some(since)
            {
                return None;
            }
            if other.status == ScheduleStatus::Running
                && step.age(other.last_event_at()?) >= STABLE_RUN
            {
                return None;
            }
            Some(format!(
                "instance {} has failed on {}; see 'aurora logs'",
                other.instance,
                failed.host.as_ref()?
            ))
        })
}

/// An outcome from before the drain may be useless: hosts are often drained in turn to upgrade their distribution.
fn is_current(attempt: &ScheduledTask, since: Timestamp) -> bool {
    match attempt.status {
        ScheduleStatus::Finished => attempt.last_event_at() >= Some(since),
        // A failure for a missing user is outdated: a host that still lacked the user would not be a candidate.
        _ => started(attempt) >= Some(since) && cause(attempt) != Some(Cause::MissingUser),
    }
}

fn await_build(
    step: &mut Step<'_>,
    builds: &Builds,
    task: &ScheduledTask,
    since: Timestamp,
) -> Option<DrainHold> {
    let connections = &step.context.connections;
    let hosts = build_hosts(&step.tables, connections, &task.config, [task.instance]);
    let progress = builds.progress(&hosts, |it| is_current(it, since));
    let is_waiting = !progress.pending.is_empty() || connections.is_incomplete(&step.tables);
    builds.start(step, &task.config, &progress.pending);
    (is_waiting || progress.failure.is_some()).then_some(DrainHold::Build(progress.failure))
}

/// One suitable host is enough, because placement prefers it. A Mesos agent cannot be probed, and counts as suitable.
fn await_probes(
    step: &mut Step<'_>,
    probes: &Builds,
    config: &TaskConfig,
    targets: &[&AgentHost],
    since: Timestamp,
) -> Option<DrainHold> {
    let delay = (step.age(since) / 4).clamp(
        timeouts::DRAIN_PROBE_RETRY_MIN,
        timeouts::DRAIN_PROBE_RETRY_MAX,
    );
    let (mut untried, mut due, mut failures) = (Vec::new(), Vec::new(), Vec::new());
    let capable = targets.iter().filter(|it| it.supports(Capability::Probes));
    for AgentHost { agent, .. } in capable {
        let Some(latest) = probes.latest(agent).filter(|it| is_current(it, since)) else {
            untried.push(agent.clone());
            continue;
        };
        failures.extend(probes.failure(agent).map(|it| (agent, it)));
        if step.age(latest.last_event_at().unwrap_or_default()) >= delay {
            due.push(agent.clone());
        }
    }
    if !untried.is_empty() {
        probes.start(step, config, &untried);
        return Some(DrainHold::Probe);
    }
    if failures.len() < targets.len() {
        return None;
    }
    probes.start(step, config, &due);
    failures
        .into_iter()
        .min()
        .map(|(_, reason)| DrainHold::Blocked(reason))
}
