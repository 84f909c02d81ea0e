//! Holds an update back until the hosts have its `Build`, whichever client started it.

use super::super::Engine;
use super::{add_event, next_event, set_status, set_status_after};
use crate::jobs::builds::{Builds, started};
use crate::tasks::temporary::build_hosts;
use aurora_base::clock::Now;
use aurora_model::{ScheduleStatus, TaskConfig, UpdateFailure, UpdateFailureCause, UpdateStatus};
use aurora_policy::temporary::has_same_build;
use aurora_storage::{Tables, UpdateRecord};

/// Whether the hosts must have the build of `new` before the update continues.
fn needs_build_first(
    tables: &Tables,
    record: &UpdateRecord,
    new: &TaskConfig,
    was_waiting: bool,
) -> bool {
    if !new.runtime.has_build() {
        return false;
    }
    // A rollback does not need the new build.
    if record.status() != UpdateStatus::RollingForward {
        return false;
    }
    // An update waits for the build only before it changes its first instance.
    if !record.instance_events().is_empty() {
        return false;
    }
    let update = record.update();
    // An update that only adds instances stops no task, so the new tasks can wait for the build themselves.
    if update.initial.is_empty() {
        return false;
    }
    // Once the update waits, it must record the end of the wait, even if the drain that required the build is over.
    if was_waiting {
        return true;
    }
    for old in &update.initial {
        if !has_same_build(&old.config, new) {
            return true;
        }
        // Other constraints may select hosts that have never needed this build.
        if old.config.constraints != new.constraints {
            return true;
        }
    }
    // The replacement of a task on a host in maintenance starts on another host, which may lack the build.
    tables
        .active_tasks_of_job(&record.key().job)
        .filter(|task| update.affects(task.instance))
        .filter_map(|task| task.host.as_ref())
        .any(|host| tables.maintenance(host).is_some())
}

impl Engine {
    /// Returns whether the update must skip this turn. If the build has failed, it is rolled back with no task changed.
    pub(super) fn hold_for_build(&mut self, now: Now, record: &UpdateRecord) -> bool {
        let (key, update, status) = (record.key(), record.update(), record.status());
        let last = record.events().last();
        let was_waiting = last.is_some_and(|it| it.waits_for_build);
        let Some(desired) = &update.desired else {
            return false;
        };
        if !needs_build_first(&self.head, record, &desired.config, was_waiting) {
            return false;
        }
        self.context.connections = self.connections(now);
        let (config, connections) = (&desired.config, &self.context.connections);
        let hosts = build_hosts(&self.head, connections, config, desired.instances());
        let builds = Builds::of(&self.head, config);
        // A failure from before this update does not count, since the user may have fixed its cause.
        let progress = builds.progress(&hosts, |it| {
            it.status == ScheduleStatus::Finished || started(it) >= Some(record.created())
        });
        let is_waiting = !progress.pending.is_empty() || connections.is_incomplete(&self.head);
        self.run_step(now, |step| {
            if let Some(failure) = &progress.failure {
                let message = format!("no task was stopped; {failure}");
                let failure = Some(UpdateFailure {
                    cause: UpdateFailureCause::BuildFailed,
                    instance: desired.instances().next().unwrap_or_default(),
                    task: None,
                });
                let status = UpdateStatus::RollingBack;
                return set_status_after(step, key, status, None, Some(&message), failure);
            }
            builds.start(step, config, &progress.pending);
            // The event at the end of the wait also restarts the update's progress deadline.
            match (was_waiting, is_waiting) {
                (false, true) => {
                    let mut event =
                        next_event(step, key, status, None, Some("Waiting for the build."));
                    event.waits_for_build = true;
                    add_event(step, key, event);
                }
                (true, false) => set_status(step, key, status, None, Some("Finished waiting.")),
                _ => {}
            }
        });
        is_waiting || was_waiting || progress.failure.is_some()
    }
}
