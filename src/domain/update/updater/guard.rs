//! Chooses the next instances of a guarded update, so that no more are down than the batch size allows.

use super::instances::Stage;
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

impl Group {
    pub(super) fn of(instances: Vec<InstanceId>) -> Self {
        Self {
            instances,
            blocker: None,
        }
    }
}

pub(super) fn states(job: &impl JobView) -> BTreeMap<InstanceId, Availability> {
    // A task that is being killed needs its replacement now, even if its host has not received the order.
    let of_task = |task: &ScheduledTask| match task.status {
        ScheduleStatus::Killing => Availability::Down,
        _ => job.availability(task),
    };
    job.active_tasks()
        .filter(|it| !job.is_on_failed_host(it))
        .map(|it| (it.instance, of_task(it)))
        .collect()
}

impl Updater {
    /// Returns up to `slots` idle instances, or more if none of them is serving.
    pub(super) fn guarded_group(&self, slots: usize, job: &impl JobView) -> Group {
        let states = states(job);
        let state = |i: &InstanceId| states.get(i).copied().unwrap_or(Availability::Down);
        let mut idle = Vec::from(self.instances.idle().clone());
        if self.starts_together() {
            // Rolling back a creation leaves nothing to keep available.
            let is_free = |i: &InstanceId| self.only_adds || state(i) == Availability::Down;
            let instances: Vec<_> = idle.iter().copied().filter(is_free).collect();
            if instances.len() > slots {
                return Group::of(instances);
            }
        }
        if !InjectedBug::UpdateInOrder.is_on() {
            idle.sort_by_key(state);
        }
        let mut down = self.down(&states);
        let mut group = Group::default();
        for instance in idle.into_iter().take(slots) {
            if !self.may_go_down(instance, state(&instance), &down, job) {
                group.blocker = down.into_iter().find(|it| *it != instance);
                break;
            }
            down.insert(instance);
            group.instances.push(instance);
        }
        group
    }

    /// Returns the instances that count against the batch size.
    fn down(&self, states: &BTreeMap<InstanceId, Availability>) -> BTreeSet<InstanceId> {
        if InjectedBug::IgnoreDownInstances.is_on() {
            return BTreeSet::new();
        }
        // The user has chosen to tolerate the failed instances.
        let mut down = self.instances.working().clone();
        for (instance, state) in states {
            if *state != Availability::Up && self.instances.stage(*instance) != Some(Stage::Failed)
            {
                down.insert(*instance);
            }
        }
        down
    }

    /// Whether an instance may stop while those in `down` are down.
    fn may_go_down(
        &self,
        instance: InstanceId,
        state: Availability,
        down: &BTreeSet<InstanceId>,
        job: &impl JobView,
    ) -> bool {
        if self.target(instance).is_some() {
            let others = down.len() - usize::from(down.contains(&instance));
            return state == Availability::Down || others < self.batch_size();
        }
        // The user has asked for fewer instances, but expects the remaining ones to serve.
        let is_surplus =
            |i: &InstanceId| self.instances.get(*i).is_some_and(|it| it.target.is_none());
        let needs_room = |i: &InstanceId| {
            let tasks = job.active_task(instance).zip(job.active_task(*i));
            tasks.is_some_and(|(surplus, it)| {
                it.status == ScheduleStatus::Pending
                    && it.config.runtime.data.is_empty()
                    && !job.will_place(&it)
                    && job.can_replace(&surplus, &it.config)
            })
        };
        state != Availability::Up
            || self.direction == Direction::Back
            || down.iter().all(is_surplus)
            // One at a time, because the room of the first may be enough.
            || down.iter().all(|i| *i == instance || needs_room(i))
    }

    /// Whether an instance that is about to be stopped must give up its turn, because others went down while it waited.
    pub(super) fn must_yield(&self, instance: InstanceId, job: &impl JobView) -> bool {
        let task = job.active_task(instance).filter(|_| self.is_guarded);
        task.is_some_and(|task| {
            !job.has_replacement(instance)
                && !self.may_go_down(
                    instance,
                    job.availability(&task),
                    &self.down(&states(job)),
                    job,
                )
                && !InjectedBug::StopAfterOthers.is_on()
        })
    }

    /// Whether a task must keep running, because it serves and its replacement could not.
    pub(super) fn must_keep(&self, task: &ScheduledTask, job: &impl JobView) -> bool {
        let target = self.target(task.instance);
        self.is_guarded
            && self.direction == Direction::Forward
            && !self.is_target(task)
            && job.availability(task) == Availability::Up
            && target.is_some_and(|it| !job.can_replace(task, it))
    }

    /// Whether a task's agent must reconnect first, because only then is it known whether the task may stop.
    pub(super) fn must_await_agent(&self, task: &ScheduledTask, job: &impl JobView) -> bool {
        self.is_guarded
            && self.direction == Direction::Forward
            && job.expects_agent(task)
            && !job.has_replacement(task.instance)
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
            && self.instances.working().iter().any(is_vacant)
            && !InjectedBug::AbandonInstances.is_on()
    }

    /// Whether all instances that are new or down start at once: the members of a quorum only become ready together.
    ///
    /// This applies only at the start, because such members also turn unready together whenever they elect a leader.
    fn starts_together(&self) -> bool {
        let is_canary = self.pauses() && !self.only_adds;
        !self.instances.is_any_touched() && !is_canary && !InjectedBug::StartInBatches.is_on()
    }

    /// Returns the number of instances that the strategy currently allows to be down.
    fn batch_size(&self) -> usize {
        // Its strategy counts replacements, and usually covers all instances.
        if self.switches {
            return 1;
        }
        let forward = self.direction == Direction::Forward;
        let left = self.instances.idle().len() + self.instances.working().len();
        next_group(&self.strategy, forward, self.batched, left, 0)
    }
}
