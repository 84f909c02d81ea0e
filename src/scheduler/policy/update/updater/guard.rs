//! Chooses the next instances of a guarded update, so that no more are down than the batch size allows.

use super::instances::Stage;
use super::{Direction, Updater};
use crate::update::strategy::free_slots;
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

pub(super) fn availabilities(job: &impl JobView) -> BTreeMap<InstanceId, Availability> {
    // A KILLING task counts as down even if its host has not received the order, so that it is replaced first.
    let of_task = |task: &ScheduledTask| match task.status {
        ScheduleStatus::Killing => Availability::Down,
        _ => job.availability(task),
    };
    job.active_tasks()
        .filter(|task| !job.is_on_failed_host(task))
        .map(|task| (task.instance, of_task(task)))
        .collect()
}

/// Whether the task of instance `waiting` can be placed only if that of `surplus` stops.
fn needs_room_of(waiting: InstanceId, surplus: InstanceId, job: &impl JobView) -> bool {
    let (Some(surplus), Some(waiting)) = (job.active_task(surplus), job.active_task(waiting))
    else {
        return false;
    };
    if waiting.status != ScheduleStatus::Pending {
        return false;
    }
    // A task with data needs the host of that data, so room elsewhere does not help.
    if !waiting.config.runtime.data.is_empty() {
        return false;
    }
    !job.will_place(&waiting) && job.can_replace(&surplus, &waiting.config)
}

impl Updater {
    /// Returns up to `slots` idle instances, or more if none of them is serving.
    pub(super) fn guarded_group(&self, slots: usize, job: &impl JobView) -> Group {
        debug_assert!(slots > 0, "a full batch needs no group");
        let states = availabilities(job);
        let state = |i: &InstanceId| states.get(i).copied().unwrap_or(Availability::Down);
        let mut idle = Vec::from(self.instances.idle().clone());
        if self.starts_together() {
            // If the update only adds instances, even its rollback stops nothing that served before.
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
                group.blocker = down.into_iter().find(|other| *other != instance);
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
        // Failed instances are left out, because `max_failed_instances` allows the update to go on without them.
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
        // Stopping an instance that is already down costs nothing.
        if state == Availability::Down {
            return true;
        }
        if self.target(instance).is_some() {
            let others = down.len() - usize::from(down.contains(&instance));
            return others < self.batch_size();
        }
        // The instance is to be removed. No capacity is lost if it is unreachable, or if the failed update added it.
        if state == Availability::Unknown || self.direction == Direction::Back {
            return true;
        }
        // When scaling down, remove a serving instance once all instances that will remain are up.
        if down.iter().all(|other| self.is_surplus(*other)) {
            return true;
        }
        // The remaining ones may be pending for lack of room. Surplus instances then stop one at a time, because the
        // room of the first may be enough.
        down.iter()
            .all(|other| *other == instance || needs_room_of(*other, instance, job))
    }

    /// Whether the update removes an instance.
    fn is_surplus(&self, id: InstanceId) -> bool {
        self.instances
            .get(id)
            .is_some_and(|instance| instance.target.is_none())
    }

    /// Whether an instance that is about to be stopped must give up its turn, because others went down while it waited.
    pub(super) fn must_yield(&self, instance: InstanceId, job: &impl JobView) -> bool {
        if !self.is_guarded || InjectedBug::StopAfterOthers.is_on() {
            return false;
        }
        let Some(task) = job.active_task(instance) else {
            return false;
        };
        // The replacement takes over, so the instance does not go down.
        if job.has_replacement(instance) {
            return false;
        }
        let down = self.down(&availabilities(job));
        !self.may_go_down(instance, job.availability(&task), &down, job)
    }

    /// Whether a task must keep running, because it serves and its replacement could not.
    pub(super) fn must_keep(&self, task: &ScheduledTask, job: &impl JobView) -> bool {
        if !self.is_guarded_forward() || self.is_target(task) {
            return false;
        }
        // A task that does not serve is not worth keeping.
        if job.availability(task) != Availability::Up {
            return false;
        }
        // An instance that is being removed needs no replacement.
        let Some(target) = self.target(task.instance) else {
            return false;
        };
        !job.can_replace(task, target)
    }

    /// Whether a task's agent must reconnect first, because only then is it known whether the task may stop.
    pub(super) fn must_await_agent(&self, task: &ScheduledTask, job: &impl JobView) -> bool {
        if !self.is_guarded_forward() {
            return false;
        }
        // With a replacement, the instance serves whatever the agent reports.
        job.expects_agent(task) && !job.has_replacement(task.instance)
    }

    /// Whether a failed update must go on, because it has stopped a task that nothing else would replace.
    pub(super) fn must_finish_replacing(&self, job: &impl JobView) -> bool {
        if !self.is_guarded || InjectedBug::AbandonInstances.is_on() {
            return false;
        }
        // The rollback starts a task for every stopped instance.
        if self.rolls_back {
            return false;
        }
        let is_vacant = |instance: &InstanceId| {
            if self.target(*instance).is_none() {
                return false;
            }
            let task = job.active_task(*instance);
            task.is_none_or(|task| task.status == ScheduleStatus::Killing)
        };
        self.instances.working().iter().any(is_vacant)
    }

    /// Whether all instances that are new or down start at once: the members of a quorum only become ready together.
    ///
    /// This applies only at the start, because such members also turn unready together whenever they elect a leader.
    fn starts_together(&self) -> bool {
        if self.instances.is_any_touched() || InjectedBug::StartInBatches.is_on() {
            return false;
        }
        // With `autopause`, the user wants to inspect a small first batch beside the old version.
        let is_canary = self.pauses() && !self.only_adds;
        !is_canary
    }

    /// Returns the number of instances that the strategy currently allows to be down.
    fn batch_size(&self) -> usize {
        // The batch size of a switch counts replacements and usually covers all instances, so allow only one down.
        if self.switches {
            return 1;
        }
        let forward = self.direction == Direction::Forward;
        let left = self.instances.idle().len() + self.instances.working().len();
        free_slots(&self.strategy, forward, self.batched, left, 0)
    }
}
