//! The rules of an update with `switch`, whose replacements start and take over as one batch.

use super::Updater;
use super::guard::{Group, availabilities};
use crate::update::{Availability, Direction, JobView};
use aurora_model::{InstanceId, ScheduledTask};
use std::time::Duration;

impl Updater {
    /// If a new task has taken over and then lost its host, returns for how long the new version has been up on
    /// another host. That instance then decides the outcome, since a lost host says nothing about a version.
    pub(super) fn uptime_elsewhere(
        &self,
        task: &ScheduledTask,
        job: &impl JobView,
    ) -> Option<Duration> {
        if !self.switches || self.direction == Direction::Back {
            return None;
        }
        // The old version still represents this instance.
        if task.is_secondary || !self.is_target(task) {
            return None;
        }
        let has_no_host = self.is_displaced(task, job) && !job.will_place(task);
        if !has_no_host && job.availability(task) != Availability::Unknown {
            return None;
        }
        let others = job
            .active_tasks()
            .filter(|other| self.is_target(other) && job.availability(other) == Availability::Up);
        others
            .filter_map(|other| other.last_event_at())
            .min()
            .map(|at| job.age(at))
    }

    /// Whether a task that has lost its host counts as done, because its version has passed the watch on another.
    pub(super) fn has_passed_elsewhere(&self, task: &ScheduledTask, job: &impl JobView) -> bool {
        let Some(uptime) = self.uptime_elsewhere(task, job) else {
            return false;
        };
        if uptime < self.min_wait {
            return false;
        }
        // An agent that is only restarting may still report a crash or failed requests.
        !job.expects_agent(task) && !job.waits_for_reports()
    }

    /// Returns up to `slots` idle instances, as far as the hosts have room for their replacements.
    pub(super) fn switch_group(&self, slots: usize, job: &impl JobView) -> Group {
        debug_assert!(self.switches, "only a switch sizes its batches by room");
        let idle = self.instances.idle().iter().copied();
        let has_replacement = |id: &InstanceId| job.has_replacement(*id);
        // Instances that already have a replacement go first. In a rollback, that returns traffic
        // to the standbys at once.
        let prepared: Vec<_> = idle.clone().filter(has_replacement).collect();
        if !prepared.is_empty() {
            return Group::of(prepared);
        }
        // The replacements of a batch take over together, so no instance joins a batch that has begun.
        if slots == 0 || !self.instances.working().is_empty() {
            return Group::default();
        }
        let mut kept: Vec<_> = idle.filter(|id| self.target(*id).is_some()).collect();
        let Some(target) = kept.first().and_then(|id| self.target(*id)) else {
            // Only surplus instances are left.
            return self.guarded_group(slots, job);
        };
        let wanted = slots.min(kept.len());
        let room = job.room(target, wanted);
        if job.is_freeing_room() {
            // More replacements may fit once the old tasks have stopped.
            if room < wanted {
                return Group::default();
            }
            // Wait for the previous batch's old tasks even if there is room: the batch size also limits how many extra
            // tasks hold database connections.
            if self.instances.is_any_touched() {
                return Group::default();
            }
        }
        let states = availabilities(job);
        let state = |id: &InstanceId| states.get(id).copied().unwrap_or(Availability::Down);
        kept.sort_by_key(state);
        let down = kept.partition_point(|id| state(id) == Availability::Down);
        if room <= down {
            // Instances that are down need all the room, if any. Update one at a time, stopping the
            // old task first if needed.
            return self.guarded_group(1, job);
        }
        kept.truncate(room);
        Group::of(kept)
    }
}
