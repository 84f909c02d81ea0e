//! The state of each instance of an update.
//!
//! ```text
//!   ┌──── gives up its turn ────┐
//!   ▼                           │
//! Idle ──────────────────▶ Working ──▶ Failed
//!   │                       │  ▲
//!   │                       ▼  │ its task fails, or its host returns
//!   └── needs no change ──▶ Done, Skipped, Unchanged
//! ```

use aurora_base::clock::Instant;
use aurora_model::{InstanceId, TaskConfig, TaskId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// How far the update of one instance has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Its turn has not come yet.
    Idle,
    /// Its task is being replaced or watched.
    Working {
        /// Whether it waits for something that may happen without an event, such as a deadline.
        is_polled: bool,
        /// The time since which its task has fit no host.
        unplaceable_since: Option<Instant>,
    },
    /// It has reached its target. A guarded update still counts its failures.
    Done,
    /// It had its target before its turn.
    Unchanged,
    /// Its task was left stopping on a failed host. It needs a new one if that host returns.
    Skipped,
    /// It has exceeded its failure limit.
    Failed,
}

impl Stage {
    /// A working instance that has yet to be evaluated.
    pub(super) const WAITING: Self = Self::Working {
        is_polled: true,
        unplaceable_since: None,
    };

    pub(super) fn is_working(self) -> bool {
        matches!(self, Self::Working { .. })
    }

    fn can_become(self, next: Self) -> bool {
        match (self, next) {
            (Self::Failed, _) => false,
            (Self::Working { .. }, Self::Unchanged) => false,
            (Self::Working { .. }, _) | (_, Self::Working { .. }) => true,
            (Self::Idle, Self::Skipped | Self::Unchanged) => true,
            (Self::Skipped, Self::Done) => true,
            (Self::Idle | Self::Done | Self::Unchanged | Self::Skipped, _) => false,
        }
    }
}

/// One instance.
#[derive(Clone, Debug)]
pub(super) struct Instance {
    /// `None` if it is to be removed.
    pub(super) target: Option<Arc<TaskConfig>>,
    stage: Stage,
    /// The number of its failures, and the task of the last one.
    pub(super) failures: Option<(u32, TaskId)>,
    /// The number of its tasks that were lost with their hosts.
    pub(super) losses: u32,
    /// Whether its turn has started since the update was last resumed.
    is_touched: bool,
}

impl Instance {
    pub(super) fn new(target: Option<Arc<TaskConfig>>, stage: Stage, is_touched: bool) -> Self {
        Self {
            target,
            stage,
            failures: None,
            losses: 0,
            is_touched,
        }
    }

    pub(super) fn failure_count(&self) -> u32 {
        self.failures.as_ref().map_or(0, |(count, _)| *count)
    }
}

/// All instances of an update. The other fields are indexes, so that a turn does not visit every instance.
#[derive(Clone, Debug, Default)]
pub(super) struct Instances {
    all: BTreeMap<InstanceId, Instance>,
    /// In the order of their turns.
    idle: VecDeque<InstanceId>,
    working: BTreeSet<InstanceId>,
    failed_count: usize,
    is_any_touched: bool,
}

impl Instances {
    /// Adds an instance, whose turn comes after those of the others.
    pub(super) fn push(&mut self, id: InstanceId, instance: Instance) {
        match instance.stage {
            Stage::Idle => self.idle.push_back(id),
            Stage::Working { .. } => drop(self.working.insert(id)),
            Stage::Failed => self.failed_count += 1,
            Stage::Done | Stage::Skipped | Stage::Unchanged => {}
        }
        self.is_any_touched |= instance.is_touched;
        let previous = self.all.insert(id, instance);
        assert!(previous.is_none(), "instance {id} was added twice");
    }

    pub(super) fn get(&self, id: InstanceId) -> Option<&Instance> {
        self.all.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: InstanceId) -> Option<&mut Instance> {
        self.all.get_mut(&id)
    }

    /// Returns `None` if the instance is not part of the update.
    pub(super) fn stage(&self, id: InstanceId) -> Option<Stage> {
        self.get(id).map(|instance| instance.stage)
    }

    /// Moves an instance to another stage. One that becomes idle again has the next turn.
    ///
    /// # Panics
    ///
    /// The instance is not part of the update, or the module's diagram has no such transition.
    pub(super) fn set_stage(&mut self, id: InstanceId, next: Stage) {
        let instance = self.all.get_mut(&id).expect("the update has the instance");
        let previous = std::mem::replace(&mut instance.stage, next);
        assert!(
            previous.can_become(next),
            "instance {id} cannot go from {previous:?} to {next:?}"
        );
        if previous == Stage::Idle {
            let position = self.idle.iter().position(|idle| *idle == id);
            self.idle
                .remove(position.expect("an idle instance is in the queue"));
            instance.is_touched |= next.is_working();
            self.is_any_touched |= next.is_working();
        }
        self.working.remove(&id);
        match next {
            Stage::Idle => self.idle.push_front(id),
            Stage::Working { .. } => drop(self.working.insert(id)),
            Stage::Failed => self.failed_count += 1,
            Stage::Done | Stage::Skipped | Stage::Unchanged => {}
        }
        debug_assert!(
            self.idle.len() + self.working.len() + self.failed_count <= self.all.len(),
            "an instance is in at most one index"
        );
    }

    pub(super) fn idle(&self) -> &VecDeque<InstanceId> {
        &self.idle
    }

    pub(super) fn working(&self) -> &BTreeSet<InstanceId> {
        &self.working
    }

    pub(super) fn failed_count(&self) -> usize {
        self.failed_count
    }

    /// Whether the turn of this instance has started since the update was last resumed.
    pub(super) fn is_touched(&self, id: InstanceId) -> bool {
        self.get(id).is_some_and(|instance| instance.is_touched)
    }

    pub(super) fn is_any_touched(&self) -> bool {
        self.is_any_touched
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn idle(count: InstanceId) -> Instances {
        let mut instances = Instances::default();
        (0..count).for_each(|id| instances.push(id, Instance::new(None, Stage::Idle, false)));
        instances
    }

    #[test]
    fn indexes_follow_the_stages() {
        let mut instances = idle(4);
        instances.set_stage(0, Stage::Unchanged);
        assert!(!instances.is_any_touched());
        (1..4).for_each(|id| instances.set_stage(id, Stage::WAITING));
        instances.set_stage(1, Stage::Failed);
        instances.set_stage(3, Stage::Idle);
        assert_eq!(*instances.idle(), [3]);
        assert_eq!(*instances.working(), BTreeSet::from([2]));
        assert_eq!(instances.failed_count(), 1);
        assert!(instances.is_touched(3) && !instances.is_touched(0));
    }

    #[test]
    #[should_panic(expected = "instance 0 cannot go from Failed to Working")]
    fn failed_instance_stays_failed() {
        let mut instances = idle(1);
        for stage in [Stage::WAITING, Stage::Failed, Stage::WAITING] {
            instances.set_stage(0, stage);
        }
    }
}
