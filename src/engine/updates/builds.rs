//! Holds an update back until the hosts have its `Build`, whichever client started it.

use super::super::Engine;
use super::{add_event, next_event, set_status, set_status_after};
use crate::jobs::builds::{Builds, started};
use crate::tasks::temporary::build_hosts;
use aurora_base::clock::Now;
use aurora_domain::temporary::has_same_build;
use aurora_model::{ScheduleStatus, UpdateFailure, UpdateFailureCause, UpdateStatus};
use aurora_storage::UpdateRecord;

impl Engine {
    /// Returns whether the update must skip this turn. If the build has failed, it is rolled back with no task changed.
    pub(super) fn hold_for_build(&mut self, now: Now, record: &UpdateRecord) -> bool {
        let (key, update, status) = (record.key(), record.update(), record.status());
        let last = record.events().last();
        let was_waiting = last.is_some_and(|it| it.waits_for_build);
        let mut hosts = self
            .head
            .active_tasks_of_job(&key.job)
            .filter(|it| update.affects(it.instance))
            .filter_map(|it| it.host.as_ref());
        let mut must_move = || hosts.any(|it| self.head.maintenance(it).is_some());
        let desired = update.desired.as_ref().filter(|new| {
            new.config.runtime.has_build()
                && status == UpdateStatus::RollingForward
                && record.instance_events().is_empty()
                && (update.initial.iter()).any(|old| {
                    !has_same_build(&old.config, &new.config)
                        || old.config.constraints != new.config.constraints
                        || was_waiting
                        || must_move()
                })
        });
        drop(hosts);
        let Some(desired) = desired else {
            return false;
        };
        self.context.connections = self.connections(now);
        let (config, connections) = (&desired.config, &self.context.connections);
        let hosts = build_hosts(&self.head, connections, config, desired.instances());
        let builds = Builds::of(&self.head, config);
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
            // The second event also restarts the progress deadline.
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
