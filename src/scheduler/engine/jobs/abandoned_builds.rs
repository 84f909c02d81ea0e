//! Ends the builds that nothing needs any more.

use super::builds::{config_to_keep_built, is_build, started};
use crate::step::{Reason, Step};
use crate::{Engine, timeouts};
use aurora_base::clock::Now;
use aurora_model::{Cause, JobKey, ScheduleStatus, ScheduledTask, TaskConfig};
use aurora_policy::temporary::{BUILD_HOST_GRACE, has_same_build};
use aurora_storage::Tables;

/// Records that a client waits for the tasks under `key`.
pub(crate) fn renew(step: &mut Step<'_>, key: &JobKey, job: &JobKey) {
    if step.tables.owning_job(key) == job {
        step.context
            .build_heartbeats
            .insert(key.clone(), step.now.mono);
    }
}

/// Whether the job runs, schedules or is being updated to a configuration with this build.
fn is_used(tables: &Tables, job: &JobKey, build: &TaskConfig) -> bool {
    let current = tables
        .stored_record(job)
        .and_then(|it| config_to_keep_built(tables, it));
    let update = tables.updates().active_of(job);
    let desired = update.and_then(|it| Some(&*it.update().desired.as_ref()?.config));
    let running = tables.active_tasks_of_job(job).map(|it| &*it.config);
    let mut all = current.into_iter().chain(desired).chain(running);
    all.any(|it| has_same_build(it, build))
}

impl Engine {
    /// Ends the builds that nothing needs, and schedules the next review if any build is active.
    pub(super) fn end_abandoned_builds(&mut self, now: Now) {
        let tables = self.head.clone();
        self.context
            .build_heartbeats
            .retain(|key, _| tables.active_tasks_of_job(key).next().is_some());
        let active = tables
            .temporary_jobs()
            .flat_map(|it| tables.active_tasks_of_job(it));
        for task in active.filter(|it| is_build(it)) {
            self.review_builds_soon(now);
            let (status, reason) = if self.is_left_behind(now, task) {
                (
                    ScheduleStatus::Lost,
                    Reason::new(
                        Cause::AgentLost,
                        "The host is unreachable. It gets the build when it returns.",
                    ),
                )
            } else if task.status != ScheduleStatus::Killing
                && !self.is_awaited(now, task)
                && !is_used(&tables, tables.owning_job(task.job()), &task.config)
            {
                (
                    ScheduleStatus::Killing,
                    Reason::new(Cause::Kill, "No deploy waits for this build any more."),
                )
            } else {
                continue;
            };
            self.run_step(now, |step| {
                step.transition(&task.id, status, reason);
            });
        }
    }

    /// Whether a task's host is disconnected, and another one has the result.
    fn is_left_behind(&self, now: Now, task: &ScheduledTask) -> bool {
        let host_of = |it: &ScheduledTask| self.leader.hosts.get(it.agent.as_ref()?);
        // Only the results of steps can be copied from another host.
        if !task.config.runtime.has_build_steps() {
            return false;
        }
        if host_of(task).is_some_and(|it| it.connected) {
            return false;
        }
        let left = task
            .agent
            .as_ref()
            .and_then(|it| self.leader.disconnects.get(it));
        // The agent may only be restarting.
        if left.is_some_and(|at| now.mono.since(*at) < BUILD_HOST_GRACE) {
            return false;
        }
        let platform = |it| {
            Some(
                host_of(it)?
                    .profile
                    .platform
                    .name(task.config.container.has_image()),
            )
        };
        // A result for x86 is of no use to an ARM host, so a host of another platform gets more time to return.
        let is_overdue = !self.expects_agents(now);
        let mut finished = self
            .head
            .tasks_of_job(task.job())
            .filter(|it| it.status == ScheduleStatus::Finished);
        if is_overdue {
            return finished.next().is_some();
        }
        let needed = platform(task);
        needed.is_some() && finished.any(|it| platform(it) == needed)
    }

    /// A deploy that was interrupted and repeated waits for the build of its first attempt.
    fn is_awaited(&self, now: Now, task: &ScheduledTask) -> bool {
        let all = self
            .head
            .temporary_tasks_of(self.head.owning_job(task.job()));
        let mut active = all.filter(|it| it.status.is_active() && is_build(it));
        self.has_client(now, task)
            || active.any(|it| has_same_build(&it.config, &task.config) && self.has_client(now, it))
    }

    fn has_client(&self, now: Now, task: &ScheduledTask) -> bool {
        if let Some(at) = self.context.build_heartbeats.get(task.job()) {
            return now.mono.since(*at) < timeouts::BUILD_CLIENT_SILENCE;
        }
        // Recognize a client's build by its cause and not by its actor, which an anonymous client does not set.
        if task.events.first().and_then(|it| it.cause) != Some(Cause::CreateJob) {
            return false;
        }
        let age = self.context.ages.of(now, started(task).unwrap_or_default());
        // The build or this leader is so new that the client's first heartbeat may not have arrived.
        age.min(now.mono.since(self.leader.leading_since)) < timeouts::BUILD_CLIENT_SILENCE
    }
}
