//! Timer handlers.

use super::Engine;
use super::step::Reason;
use super::tasks::stops;
use super::timers::{TaskTimer, Timer};
use aurora_base::clock::Now;
use aurora_model::{Cause, ScheduleStatus, ScheduledTask, StopMode, TaskId};
use std::time::Duration;

use crate::timeouts;

impl Engine {
    /// Sets the timer that a task's state requires.
    pub(super) fn set_task_timer(&mut self, now: Now, task: &ScheduledTask) {
        use ScheduleStatus as S;
        let options = &self.context.options;
        let start_limit = now.mono + options.transient_timeout;
        let limit = start_limit + task.config.runtime.stop_timeout();
        let age = |at| self.context.ages.of(now, at);
        let since = || age(task.last_event_at().unwrap_or_default());
        let (at, reason) = match task.status {
            S::Assigned => (start_limit, TaskTimer::TimedOut),
            S::Preempting | S::Restarting | S::Draining => (limit, TaskTimer::TimedOut),
            S::Killing => {
                let limit = match stops::stop_mode(&self.head, task) {
                    Some(StopMode::FinishTransfers) => limit + StopMode::TRANSFERS_MAX,
                    Some(StopMode::CloseConnections) | None => limit,
                };
                let delay = options
                    .kill_retry
                    .next(Duration::ZERO, &mut self.context.rng);
                let at = (now.mono + delay).min(limit);
                (at, TaskTimer::Kill { delay, limit })
            }
            S::Partitioned => {
                let policy = task.config.partition_policy;
                if policy.is_some_and(|policy| !policy.reschedule) {
                    return;
                }
                let secs = policy.map_or(0, |policy| policy.delay_secs);
                let delay = Duration::from_secs(u64::try_from(secs).unwrap_or(0));
                let rest = delay.saturating_sub(since());
                (now.mono + rest, TaskTimer::Partitioned)
            }
            S::Throttled => {
                let find = |id: &TaskId| self.head.task(id).cloned();
                let ended = task.ancestor.as_ref().and_then(find);
                let penalty = ended.map(|ended| options.flapping.penalty(&ended, find, &age));
                let penalty = penalty.unwrap_or_default();
                let rest = penalty.saturating_sub(since());
                let ms = u64::try_from(penalty.as_millis()).unwrap_or(u64::MAX);
                self.context.count("task_throttle_ms_total", ms);
                self.context.count("task_throttle_events", 1);
                (now.mono + rest, TaskTimer::Throttled)
            }
            S::Failed | S::Finished | S::Init | S::Killed | S::Lost => return,
            S::Pending | S::Running | S::Starting => return,
        };
        let task = task.id.clone();
        self.leader.timers.set(at, Timer::Task { task, reason });
    }

    pub(super) fn expire(&mut self, now: Now, timer: Timer) {
        self.context.count("async_tasks_completed", 1);
        match timer {
            Timer::Affinity { instance } => self.reservation_for_instance_expires(now, &instance),
            Timer::Agent { agent, session } => self.agent_gone(now, &agent, session),
            Timer::Builds => self.review_builds(now),
            Timer::FirstRoutes => self.leader.routes.stop_awaiting_all(),
            Timer::Reconnect => self.reconnect_timeout_expires(),
            Timer::Housekeeping => {
                let pause = if self.housekeeping(now) {
                    timeouts::PRUNE_CONTINUE_DELAY
                } else {
                    timeouts::HOUSEKEEPING_INTERVAL
                };
                self.leader
                    .timers
                    .set(now.mono + pause, Timer::Housekeeping);
            }
            Timer::Reconcile => {
                let batch_size = self.context.options.reconcile_batch;
                let takes = self.reconcile(now, batch_size);
                let interval = self.context.options.reconcile.1.max(takes);
                self.leader
                    .timers
                    .set(now.mono + interval, Timer::Reconcile);
            }
            Timer::ReconcileMore { tasks, batch_size } => {
                self.reconcile_some(now, tasks, batch_size)
            }
            Timer::Offers => {
                self.leader
                    .timers
                    .set(now.mono + timeouts::OFFER_INTERVAL, Timer::Offers);
                if self.receives_host_events {
                    let connected = self.leader.hosts.connected() as u64;
                    self.context.count("scheduler_resource_offers", connected);
                }
            }
            Timer::Survey { agent } => self.request_survey(now, agent),
            Timer::Pause { agent } => self.pause_ends(now, &agent),
            Timer::PruneUpdates => {
                let interval = if self.prune_updates(now) {
                    timeouts::PRUNE_CONTINUE_DELAY
                } else {
                    self.context.options.update_pruning_interval
                };
                self.leader
                    .timers
                    .set(now.mono + interval, Timer::PruneUpdates);
            }
            Timer::Snapshot => {
                let interval = self.context.options.snapshot_interval;
                self.leader.timers.set(now.mono + interval, Timer::Snapshot);
                self.begin_snapshot();
            }
            Timer::Task { task, reason } => self.expire_task(now, &task, reason),
            Timer::Drain { host } => self.drain_one(now, &host),
            Timer::Unavailable { host } => self.drain_unavailable(now, &host),
            Timer::DrainPace => self.pace_drains(now),
            Timer::Maintenance => self.poll_maintenance(now),
            Timer::Preemption => self.search_slots(now),
            Timer::ReconcileImplicitly => {
                let interval = self.context.options.reconcile_implicitly.1;
                self.leader
                    .timers
                    .set(now.mono + interval, Timer::ReconcileImplicitly);
                self.reconcile_implicitly();
            }
            Timer::Reservation { agent } => self.reservation_expires(now, &agent),
        }
    }

    fn expire_task(&mut self, now: Now, id: &TaskId, why: TaskTimer) {
        let (to, reason) = match why {
            TaskTimer::Kill { delay, limit } if now.mono < limit => {
                let delay = self
                    .context
                    .options
                    .kill_retry
                    .next(delay, &mut self.context.rng);
                let at = (now.mono + delay).min(limit);
                let (task, why) = (id.clone(), TaskTimer::Kill { delay, limit });
                self.leader
                    .timers
                    .set(at, Timer::Task { task, reason: why });
                self.context.count("task_kill_retries", 1);
                return self.run_step(now, |step| {
                    if let Some(task) = step.tables.task(id).cloned() {
                        step.kill(&task);
                    }
                });
            }
            TaskTimer::Kill { .. } | TaskTimer::TimedOut => {
                self.context.count("timed_out_tasks", 1);
                let why = Reason::new(Cause::Timeout, "Task timed out");
                (ScheduleStatus::Lost, why)
            }
            TaskTimer::Partitioned => {
                let why = Reason::new(Cause::AgentLost, "Task partitioned for too long.");
                (ScheduleStatus::Lost, why)
            }
            TaskTimer::Throttled => (ScheduleStatus::Pending, Reason::default()),
        };
        self.run_step(now, |step| {
            step.transition(id, to, reason);
        });
    }
}

/// Whether [`Engine::set_task_timer`] may have set a timer for a task in this state.
pub(super) fn has_timer(status: ScheduleStatus) -> bool {
    use ScheduleStatus as S;
    match status {
        S::Assigned | S::Draining | S::Killing | S::Partitioned | S::Preempting => true,
        S::Restarting | S::Throttled => true,
        S::Failed | S::Finished | S::Init | S::Killed | S::Lost => false,
        S::Pending | S::Running | S::Starting => false,
    }
}
