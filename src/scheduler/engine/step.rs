//! A step is a transaction: its changes are made on a clone of the head and are applied or discarded as a whole.

use super::data;
use super::hosts::{drain_overlap, maintenance};
use super::jobs::job_counters::JobCounters;
use super::jobs::per_host::Connections;
use super::options::EngineOptions;
use super::tasks::readiness::ReadinessUpdate;
use super::updates::{ProbeResults, Pulses};
use super::versions;
use crate::TaskChange;
use crate::command::SlaRequest;
use crate::command::SubmitError;
use arcstr::ArcStr;
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_base::rng::Rng;
use aurora_model::{
    AgentId, Cause, Exit, InstanceKey, JobKey, NamedPorts, ScheduleStatus, ScheduledTask,
    TaskConfig, TaskEvent, TaskId, UNSECURE,
};
use aurora_policy::age::{Ages, is_ahead};
use aurora_policy::lifecycle::{self, Effect, Outcome, TransitionContext};
use aurora_storage::Reply;
use aurora_storage::{Op, Tables};
use foldhash::HashMap;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// An outgoing message. It is held back until the changes that caused it are learned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outgoing {
    /// A task has changed.
    Changed(TaskChange),
    Acknowledge {
        agent: AgentId,
        task: TaskId,
        sequence: u64,
    },
    QueryCoordinator(Box<SlaRequest>),
    Kill {
        agent: AgentId,
        task: TaskId,
    },
    /// The order is built on release, for the agent's session at that time.
    Launch {
        task: TaskId,
    },
    Readiness(ReadinessUpdate),
    /// The orders are built on release, for the directories that are still being removed at that time.
    RemoveData(InstanceKey),
    Reply {
        token: u64,
        result: Result<Reply, SubmitError>,
    },
    /// A restore is complete.
    Restored,
}

impl Outgoing {
    /// The reply to a command that was processed.
    pub(super) fn reply(token: u64, reply: Reply) -> Self {
        let result = Ok(reply);
        Self::Reply { token, result }
    }
}

/// The details of a task event.
#[derive(Clone, Debug, Default)]
pub(super) struct Reason {
    pub(super) cause: Option<Cause>,
    pub(super) message: Option<ArcStr>,
    pub(super) actor: Option<ArcStr>,
    pub(super) exit: Option<Exit>,
    pub(super) failed_process: Option<ArcStr>,
}

impl Reason {
    pub(super) fn new(cause: Cause, message: impl Into<ArcStr>) -> Self {
        Self {
            message: Some(message.into()),
            ..cause.into()
        }
    }

    /// Names the user who requested the change, unless authentication is off.
    pub(super) fn by(self, user: &str) -> Self {
        let actor = (user != UNSECURE).then(|| user.into());
        Self { actor, ..self }
    }
}

impl From<Cause> for Reason {
    fn from(cause: Cause) -> Self {
        Self {
            cause: Some(cause),
            ..Self::default()
        }
    }
}

/// The state that steps use besides the tables.
#[derive(Debug)]
pub(super) struct StepContext {
    pub(super) options: Arc<EngineOptions>,
    pub(super) rng: Rng,
    /// The feature level of the log.
    pub(super) level: u32,
    /// The state of the agents when the latest command started.
    pub(super) connections: Connections,
    /// The services with a process in a crash loop: the task's configuration, and when the report expires.
    pub(super) process_loops: BTreeMap<JobKey, (Arc<TaskConfig>, Instant)>,
    /// For each job, the version whose HTTP requests have been failing since its deploy.
    pub(super) failing_versions: BTreeMap<JobKey, u32>,
    pub(super) probe_results: ProbeResults,
    /// Time of each update's last pulse.
    pub(super) pulses: Pulses,
    pub(super) drain_holds: crate::view::DrainHolds,
    /// When a client last said that it waits for a build, by the key of its tasks.
    pub(super) build_heartbeats: BTreeMap<JobKey, Instant>,
    /// Unknown tasks that are running while the tables contain no job, most likely because a new log has replaced a
    /// lost one. They are left running until a backup is restored.
    pub(super) unknown_tasks: BTreeMap<TaskId, AgentId>,
    /// Whether an operator has requested that unknown tasks be killed.
    pub(super) kills_unknown: bool,
    pub(super) counters: HashMap<Cow<'static, str>, i64>,
    pub(super) job_counters: JobCounters,
    /// Computes the age of stored timestamps.
    pub(super) ages: Ages,
    /// The size of a backward clock step that cron has not handled yet.
    pub(super) set_back: Option<Duration>,
}

impl StepContext {
    /// Records the current time.
    pub(super) fn observe_clock(&mut self, now: Now) {
        self.set_back = self.ages.observe(now).max(self.set_back);
    }

    /// Returns an error if `needed` exceeds the log's feature level.
    pub(super) fn reject_above_level(&self, subject: &str, needed: u32) -> Option<Reply> {
        let level = self.level;
        (needed > level).then(|| {
            Reply::invalid(format!(
                "{subject} needs feature level {needed}, but the cluster is at level {level}. Upgrade all \
                 schedulers, then run 'sudo aurora-log raise-level' on one of them. After that, the upgrade \
                 cannot be rolled back."
            ))
        })
    }

    pub(super) fn count(&mut self, counter: &'static str, by: u64) {
        self.add(Cow::Borrowed(counter), by);
    }

    /// Increments a counter whose name is built at run time, such as a per-rack one. Per-job counters use `count_job`.
    pub(super) fn count_for(&mut self, counter: String, by: u64) {
        self.add(Cow::Owned(counter), by);
    }

    fn add(&mut self, counter: Cow<'static, str>, by: u64) {
        let sum = self.counters.entry(counter).or_default();
        *sum = sum.saturating_add(i64::try_from(by).unwrap_or(i64::MAX));
    }
}

/// Changes that are applied or discarded atomically.
#[derive(Debug)]
pub(super) struct Step<'a> {
    pub(super) now: Now,
    pub(super) context: &'a mut StepContext,
    pub(super) tables: Tables,
    pub(super) ops: Vec<Op>,
    pub(super) outbox: Vec<Outgoing>,
    pub(super) changes: Vec<TaskChange>,
}

/// The result of a successful step.
#[derive(Debug)]
pub(super) struct StepResult {
    pub(super) tables: Tables,
    pub(super) ops: Vec<Op>,
    pub(super) outbox: Vec<Outgoing>,
    pub(super) changes: Vec<TaskChange>,
}

impl<'a> Step<'a> {
    pub(super) fn new(now: Now, context: &'a mut StepContext, head: &Tables) -> Self {
        Self::on(now, context, head.clone())
    }

    /// Starts a step that must be applied. It takes ownership of the head until then, so that nodes that earlier steps
    /// of the batch copied are modified in place.
    pub(super) fn in_place(now: Now, context: &'a mut StepContext, head: &mut Tables) -> Self {
        Self::on(now, context, std::mem::take(head))
    }

    fn on(now: Now, context: &'a mut StepContext, tables: Tables) -> Self {
        context.observe_clock(now);
        Self {
            now,
            context,
            tables,
            ops: Vec::new(),
            outbox: Vec::new(),
            changes: Vec::new(),
        }
    }

    pub(super) fn done(mut self) -> StepResult {
        versions::follow_batch_tasks(&mut self);
        StepResult {
            tables: self.tables,
            ops: self.ops,
            outbox: self.outbox,
            changes: self.changes,
        }
    }

    /// Runs a part of the step, and discards its changes if it fails.
    pub(super) fn attempt(
        &mut self,
        part: impl FnOnce(&mut Self) -> Result<(), Reply>,
    ) -> Result<(), Reply> {
        let tables = self.tables.clone();
        let ops = self.ops.len();
        let outbox = self.outbox.len();
        let changes = self.changes.len();
        part(self).inspect_err(|_| {
            self.tables = tables;
            self.ops.truncate(ops);
            self.outbox.truncate(outbox);
            self.changes.truncate(changes);
        })
    }

    /// Applies an op, which must be consistent with the step's tables.
    pub(super) fn apply(&mut self, op: Op) {
        let mut left = None;
        let applied = self.tables.apply_observed(&op, &mut |before, after| {
            let there = |task: &&Arc<ScheduledTask>| task.status.is_assigned();
            if after.as_ref().filter(there).is_none() {
                left = before
                    .as_ref()
                    .filter(there)
                    .and_then(|task| task.host.clone());
            }
            self.changes.push(TaskChange { before, after });
        });
        applied.expect("a step's ops are consistent with its tables");
        self.ops.push(op);
        if let Some(host) = left {
            maintenance::left(self, &host);
        }
    }

    /// Returns the age of a stored timestamp.
    pub(super) fn age(&self, at: Timestamp) -> Duration {
        self.context.ages.of(self.now, at)
    }

    /// Creates an event at the current time. It is never earlier than the task's last event, unless that one came from
    /// an incorrect clock.
    pub(super) fn event(
        &self,
        task: Option<&ScheduledTask>,
        status: ScheduleStatus,
        reason: Reason,
    ) -> TaskEvent {
        let last = task
            .and_then(ScheduledTask::last_event_at)
            .unwrap_or_default();
        let at = if is_ahead(self.now, last) {
            self.now.wall
        } else {
            self.now.wall.max(last)
        };
        TaskEvent {
            at,
            status,
            message: reason.message,
            cause: reason.cause,
            actor: reason.actor,
            exit: reason.exit,
            failed_process: reason.failed_process,
            scheduler: Some(self.context.options.scheduler.clone()),
        }
    }

    /// Adds pending tasks that share a configuration.
    pub(super) fn add_tasks(
        &mut self,
        config: &Arc<TaskConfig>,
        instances: impl Iterator<Item = u32>,
        reason: Reason,
    ) {
        let fresh = |i| (i, TaskId::fresh(&config.job, i, &mut self.context.rng));
        let tasks: Vec<_> = instances.map(fresh).collect();
        let event = self.event(None, ScheduleStatus::Pending, reason);
        self.apply(Op::AddTasks {
            config: Arc::clone(config),
            tasks,
            event,
        });
    }

    /// Assigns a pending task to an agent.
    pub(super) fn assign(
        &mut self,
        task: &Arc<ScheduledTask>,
        agent: &AgentId,
        host: &ArcStr,
        ports: NamedPorts,
    ) {
        if task.config.runtime.own_data().next().is_some() {
            data::pin(self, task, agent, host);
        }
        let event = self.event(Some(task), ScheduleStatus::Assigned, Reason::default());
        self.apply(Op::Assign {
            task: task.id.clone(),
            agent: agent.clone(),
            host: host.clone(),
            ports,
            event,
        });
        let task = task.id.clone();
        self.outbox.push(Outgoing::Launch { task });
    }

    /// Transitions a task and applies the side effects that its lifecycle requires.
    pub(super) fn transition(
        &mut self,
        id: &TaskId,
        to: ScheduleStatus,
        reason: Reason,
    ) -> Outcome {
        let before = self.tables.task(id).cloned();
        let facts = before
            .as_deref()
            .map(TransitionContext::of)
            .unwrap_or_default();
        let verdict = lifecycle::decide(before.as_ref().map(|t| t.status), Some(to), facts);
        let illegal = [Outcome::Illegal, Outcome::IllegalWithSideEffects];
        if illegal.contains(&verdict.outcome) {
            self.context
                .count("scheduler_illegal_task_state_transitions", 1);
        }
        let Some(before) = before else {
            return verdict.outcome;
        };
        let failed = verdict.effects.contains(&Effect::IncrementFailures);
        for effect in verdict.effects {
            match effect {
                // Part of what SaveState stores.
                Effect::IncrementFailures => {}
                Effect::SaveState => {
                    self.save(&before, to, reason.clone(), failed);
                    if to == ScheduleStatus::Finished {
                        data::incoming::follow_finished(self, &before);
                    } else if to.is_stopping() {
                        drain_overlap::cancel(self, &before);
                    }
                }
                Effect::Reschedule if before.config.runtime.temporary.is_some() => {}
                Effect::Reschedule => self.reschedule(&before),
                Effect::TransitionToLost => {
                    let why = "Action performed on partitioned task, marking as LOST.";
                    self.transition(id, ScheduleStatus::Lost, Reason::new(Cause::AgentLost, why));
                }
                Effect::Kill => self.kill(&before),
                Effect::Delete => self.remove(&before),
            }
        }
        verdict.outcome
    }

    pub(super) fn remove(&mut self, task: &Arc<ScheduledTask>) {
        self.apply(Op::RemoveTask {
            task: task.id.clone(),
        });
    }

    /// Adds an event without a state change, such as startup progress. Skips it if the message repeats the last one.
    /// An event without a message ends the step that the last one described.
    pub(super) fn note(&mut self, task: &Arc<ScheduledTask>, reason: Reason) {
        let last = task
            .events
            .last()
            .and_then(|event| event.message.as_deref());
        if reason.message.as_deref() != last {
            self.save(task, task.status, reason, false);
        }
    }

    fn save(
        &mut self,
        before: &Arc<ScheduledTask>,
        to: ScheduleStatus,
        reason: Reason,
        failed: bool,
    ) {
        let event = self.event(Some(before), to, reason);
        let task = before.id.clone();
        self.apply(Op::SetStatus {
            task,
            event,
            failed,
        });
    }

    /// Sends a kill order to the task's agent, if it has one.
    pub(super) fn kill(&mut self, task: &ScheduledTask) {
        if let Some(agent) = task.agent.clone() {
            let task = task.id.clone();
            self.outbox.push(Outgoing::Kill { agent, task });
        }
    }

    /// Replaces a terminated task with a new one.
    fn reschedule(&mut self, before: &Arc<ScheduledTask>) {
        // Reload the task to include the event that was just saved.
        let ended = self.tables.task(&before.id).unwrap_or(before).clone();
        self.context.count_restart(&ended);
        if drain_overlap::hand_over(self, &ended)
            || drain_overlap::has_crashed_in_watch(&self.tables, &ended)
        {
            return;
        }
        let flapping = self.context.options.flapping;
        let tables = &self.tables;
        let find = |id: &TaskId| tables.task(id).cloned();
        let penalty = flapping.penalty(&ended, find, &|at| self.age(at));
        let (status, message) = if penalty.is_zero() {
            (ScheduleStatus::Pending, "Rescheduled".to_owned())
        } else {
            (ScheduleStatus::Throttled, flapping.message(&ended, penalty))
        };
        let task = TaskId::fresh(ended.job(), ended.instance, &mut self.context.rng);
        let event = self.event(
            Some(&ended),
            status,
            Reason::new(Cause::Reschedule, message),
        );
        self.apply(Op::ReplaceTask {
            ancestor: ended.id.clone(),
            task,
            event,
        });
    }
}
