//! Chooses the next instances of a guarded update, so that no more are down than the batch size allows.

use super::{Direction, Updater};
use crate::update::strategy::next_group;
use crate::update::{Availability, InjectedBug, JobView};
use aurora_model::{InstanceId, ScheduleStatus, ScheduledTask};
use std::collections::{BTreeMap, BTreeSet};

/// The instances to start next.
#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) instances: Vec<InstanceId>,
    /// An instance that is down, and because of which the group is smaller than the strategy allows.
    pub(super) blocker: Option<InstanceId>,
}

impl Updater {
    /// Returns up to `slots` idle instances, or more if none of them is serving.
    pub(super) fn guarded_group(&self, slots: usize, job: &impl JobView) -> Group {
        // A task that is being killed needs its replacement now, even if its host has not received the order.
        let of_task = |task: &ScheduledTask| match task.status {
            ScheduleStatus::Killing => Availability::Down,
            _ => job.availability(task),
        };
        let states: BTreeMap<_, _> = job
            .active_tasks()
            .map(|it| (it.instance, of_task(it)))
            .collect();
        let state = |i: &InstanceId| states.get(i).copied().unwrap_or(Availability::Down);
        let mut idle = Vec::from(self.idle.clone());
        if self.starts_together() {
            // Rolling back a creation leaves nothing to keep available.
            let is_free = |i: &InstanceId| self.only_adds || state(i) == Availability::Down;
            let instances: Vec<_> = idle.iter().copied().filter(is_free).collect();
            if instances.len() > slots {
                return Group {
                    instances,
                    blocker: None,
                };
            }
        }
        if !InjectedBug::UpdateInOrder.is_on() {
            idle.sort_by_key(state);
        }
        // The user has chosen to tolerate the failed instances.
        let is_down = |i: &InstanceId| state(i) != Availability::Up && !self.failed.contains(i);
        let down = states.keys().copied().filter(is_down);
        let mut down: BTreeSet<_> = down.chain(self.working.iter().copied()).collect();
        if InjectedBug::IgnoreDownInstances.is_on() {
            down.clear();
        }
        let mut group = Group::default();
        for instance in idle.into_iter().take(slots) {
            let is_exempt = match state(&instance) {
                Availability::Down => true,
                // The user has asked for fewer instances.
                Availability::Unknown | Availability::Up => self.target(instance).is_none(),
            };
            let others = down.len() - usize::from(down.contains(&instance));
            if !is_exempt && others >= self.batch_size() {
                group.blocker = down.into_iter().find(|it| *it != instance);
                break;
            }
            down.insert(instance);
            group.instances.push(instance);
        }
        group
    }

    /// Whether a task must keep running, because it serves and its replacement would fit no host.
    pub(super) fn must_keep(&self, task: &ScheduledTask, job: &impl JobView) -> bool {
        let target = self.target(task.instance);
        self.is_guarded
            && self.direction == Direction::Forward
            && !self.is_target(task)
            && job.availability(task) == Availability::Up
            && target.is_some_and(|it| !job.can_replace(task, it))
    }

    /// Whether a task's agent must reconnect first, because only then is it known whether the replacement fits.
    pub(super) fn must_await_agent(&self, task: &ScheduledTask, job: &impl JobView) -> bool {
        self.is_guarded
            && self.direction == Direction::Forward
            && self.target(task.instance).is_some()
            && job.expects_agent(task)
    }

    /// Whether a failed update must go on, because it has stopped a task that nothing else would replace.
    pub(super) fn must_finish_replacing(&self, job: &impl JobView) -> bool {
        let is_vacant = |instance: &InstanceId| {
            let task = job.active_task(*instance);
            self.target(*instance).is_some()
                && task.is_none_or(|it| it.status == ScheduleStatus::Killing)
        };
        self.is_guarded
            && !self.rolls_back
            && self.working.iter().any(is_vacant)
            && !InjectedBug::AbandonInstances.is_on()
    }

    /// Whether all instances that are new or down start at once: the members of a quorum only become ready together.
    ///
    /// This applies only at the start, because such members also turn unready together whenever they elect a leader.
    fn starts_together(&self) -> bool {
        let is_canary = self.pauses() && !self.only_adds;
        self.touched.is_empty() && !is_canary && !InjectedBug::StartInBatches.is_on()
    }

    /// Returns the number of instances that the strategy currently allows to be down.
    pub fn batch_size(&self) -> usize {
        let forward = self.direction == Direction::Forward;
        let left = self.idle.len() + self.working.len();
        next_group(&self.strategy, forward, self.batched, left, 0)
    }
}
