//! Applies a step: adds its changes to the open batch and updates the in-memory state.

use super::expiry::has_timer;
use super::step::{Outgoing, Step, StepResult};
use super::timers::Timer;
use super::{Engine, FULL_BATCH};
use crate::{TaskChange, timeouts};
use aurora_base::clock::Now;
use aurora_model::{InstanceConfig, ScheduleStatus, ScheduledTask};
use aurora_storage::{Op, UpdateOp, VersionOp};
use std::sync::Arc;

/// Above this number of groups, freed capacity triggers no early retries.
pub(super) const MAX_RETRIED_GROUPS: usize = 1_000;

impl Engine {
    /// Runs `change` as one step and applies it.
    pub(super) fn run_step(&mut self, now: Now, change: impl FnOnce(&mut Step<'_>)) {
        let mut step = Step::new(now, &mut self.context, &self.head);
        change(&mut step);
        let done = step.done();
        self.apply_step(now, done);
    }

    /// Applies a step: its tables become the head, and its changes are added to the open batch.
    pub(super) fn apply_step(&mut self, now: Now, done: StepResult) {
        // Drop the step: the restore takes the next table version,
        // and a second entry with that version would corrupt the log.
        if self.is_restoring() {
            return;
        }
        self.head = done.tables;
        self.leader
            .limit_counts
            .follow(&self.head, &done.ops, &done.changes);
        for op in &done.ops {
            if let Op::SetHost(host) = op {
                self.leader.hosts.set_mode(&host.host, host.mode);
            }
            if let Op::SetRemovedHost(record) = op {
                self.retire_agents(record);
            }
            if matches!(op, Op::SetDataPin(_) | Op::RemoveDataPin { .. }) {
                self.on_capacity_freed(now);
            }
            if let Op::SetDataPin(pin) = op {
                self.survey_soon(now, &pin.agent);
                self.survey_copies(now, &pin.job, pin.instance);
            }
            if let Op::RemoveDataPin { job, instance } = op {
                self.survey_copies(now, job, *instance);
            }
            if let Op::Update(op) = op {
                let pulses = &mut self.context.pulses;
                self.leader.updates.follow_op(&self.head, op, pulses);
            }
            if let Op::SetSecret(_) = op {
                self.leader
                    .pending
                    .retry_soon(now.mono, timeouts::FREED_CAPACITY_RETRY_MAX);
            }
            if let Op::SetMaintenance(request) = op {
                let host = request.host.clone();
                self.leader.timers.set(now.mono, Timer::Drain { host });
            }
        }
        self.open.weight += done.ops.iter().map(weight).sum::<usize>();
        self.follow_cron_ops(now, &done.ops);
        self.open.ops.extend(done.ops);
        self.open.outbox.extend(done.outbox);
        for change in &done.changes {
            self.follow(now, change);
            self.follow_holds(change);
            self.follow_launches(now, change);
            self.leader.per_host.follow(change);
            self.leader.updates.follow_task(change);
            self.follow_probed_task(change);
        }
        self.follow_cron_tasks(now, &done.changes);
        let changes = done.changes.into_iter().map(Outgoing::Changed);
        self.open.outbox.extend(changes);
        if self.open.weight >= FULL_BATCH {
            self.seal();
        }
    }

    fn follow(&mut self, now: Now, change: &TaskChange) {
        let is = |task: &Option<Arc<ScheduledTask>>, what: fn(ScheduleStatus) -> bool| {
            task.as_ref().is_some_and(|task| what(task.status))
        };
        let (before, after) = (&change.before, &change.after);
        let pending: fn(ScheduleStatus) -> bool = |s| s == ScheduleStatus::Pending;
        if let Some(task) = before.as_ref().or(after.as_ref()) {
            if is(before, has_timer) {
                self.leader.timers.cancel(&task.id);
            }
            if is(before, pending)
                && !is(after, pending)
                && let Some(group) = self.leader.pending.remove(task)
            {
                let agent = after.as_ref().and_then(|task| task.agent.as_ref());
                self.release_group_reservations(now, group, agent);
            }
        }
        if let Some(index) = self.leader.preemption.index() {
            index.change(before.as_deref(), after.as_deref());
        }
        if is(before, ScheduleStatus::is_assigned) != is(after, ScheduleStatus::is_assigned)
            && let Some(agent) = before
                .iter()
                .chain(after)
                .find_map(|task| task.agent.as_ref())
        {
            if is(before, ScheduleStatus::is_assigned) {
                self.leader.hosts.touch(agent);
                self.on_capacity_freed(now);
            } else if !is(before, pending) {
                // Placement attempts record their own placements.
                self.leader.hosts.record_placement(agent);
            }
        }
        if let Some(task) = after {
            self.count_termination(before.as_deref().map(|task| task.status), task);
            if is(after, pending) && !is(before, pending) {
                let soon = self.context.options.first_schedule_delay;
                self.leader.pending.add(now.mono, task, soon);
            }
            self.set_task_timer(now, task);
            if crate::jobs::builds::is_build(task) {
                self.review_builds_soon(now);
            }
        }
    }

    /// Counts a failed or lost task by job, and a lost task also by its host's attributes.
    fn count_termination(&mut self, before: Option<ScheduleStatus>, task: &ScheduledTask) {
        let status = task.status;
        let ends = [ScheduleStatus::Failed, ScheduleStatus::Lost].contains(&status);
        if !ends || before == Some(status) || task.config.runtime.temporary.is_some() {
            return;
        }
        let name = format!("tasks_{status}_{}", task.job());
        self.context.count_job(task.job(), name, 1);
        if status == ScheduleStatus::Failed {
            return;
        }
        let host = task.host.as_ref().and_then(|host| self.head.host(host));
        let Some(host) = host.cloned() else {
            return;
        };
        for attribute in &host.attributes {
            let kind = attribute.name.as_str();
            if ["rack", "dedicated"].contains(&kind) {
                for value in &attribute.values {
                    let name = format!("tasks_lost_{kind}_{}", value.replace('*', "_"));
                    self.context.count_for(name, 1);
                }
            }
        }
    }

    /// Shortens the backoff of pending groups after capacity was freed.
    ///
    /// Runs at most once per second, and not at all if many groups are pending, since it would add work to every task
    /// termination.
    pub(super) fn on_capacity_freed(&mut self, now: Now) {
        if now.mono.since(self.leader.last_retry_soon) >= timeouts::FREED_CAPACITY_RETRY_MAX
            && self.leader.pending.len() <= MAX_RETRIED_GROUPS
        {
            self.leader.last_retry_soon = now.mono;
            self.leader
                .pending
                .retry_soon(now.mono, timeouts::FREED_CAPACITY_RETRY_MAX);
        }
    }
}

/// Estimates the encoded size of an op, in bytes.
fn weight(op: &Op) -> usize {
    match op {
        Op::AddTasks { config, tasks, .. } => {
            1_000 + config.executor_data_len() + 150 * tasks.len()
        }
        Op::SetReply { response, .. } => {
            400 + response
                .reply
                .messages
                .iter()
                .map(String::len)
                .sum::<usize>()
        }
        Op::SetCronJob(cron) => 1_000 + cron.job.task.executor_data_len() + 100 * cron.runs.len(),
        Op::SetSecret(secret) => 400 + secret.sealed.len(),
        Op::Update(op) => updates_weight(op),
        Op::Version(VersionOp::Put(version)) => 1_000 + version.job.task.executor_data_len(),
        _ => 400,
    }
}

fn updates_weight(op: &UpdateOp) -> usize {
    match op {
        UpdateOp::Event { .. } | UpdateOp::Remove { .. } => 400,
        UpdateOp::InstanceEvents { events, .. } => 200 + 20 * events.len(),
        UpdateOp::Start { update, .. } => {
            let groups = update.initial.iter().chain(&update.desired);
            let data = |group: &InstanceConfig| {
                1_000 + group.config.executor_data_len() + 10 * group.instances.len()
            };
            let metadata = update.metadata.iter();
            let metadata: usize = metadata.map(|m| m.key.len() + m.value.len() + 10).sum();
            1_000 + metadata + groups.map(data).sum::<usize>()
        }
    }
}
