//! Job updates: their instructions, their states and their events.

use super::job::JobKey;
use super::task::{InstanceId, Metadata, TaskConfig};
use arcstr::ArcStr;
use aurora_base::clock::Timestamp;
use aurora_base::tagged::{DecodeError, Decoder, Encoder, Tagged};
use aurora_base::{tagged_enum, tagged_struct};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// The key of an update, never given to another. Keys sort by job first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UpdateKey {
    /// The job that is updated.
    pub job: JobKey,
    /// Tells the updates of a job apart.
    pub id: Arc<str>,
}

impl fmt::Display for UpdateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.job, self.id)
    }
}

impl fmt::Debug for UpdateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The state of an update, by upstream's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum UpdateStatus {
    /// Instances get the new description.
    RollingForward = 0,
    /// Instances get their former description back.
    RollingBack = 1,
    /// Paused on its way forward.
    RollForwardPaused = 2,
    /// Paused on its way back.
    RollBackPaused = 3,
    /// Done.
    RolledForward = 4,
    /// Undone.
    RolledBack = 5,
    /// Ended by a user, without a rollback.
    Aborted = 6,
    /// Ended by an error of the scheduler.
    Error = 7,
    /// Too many instances failed.
    Failed = 8,
    /// Waits for a pulse on its way forward.
    RollForwardAwaitingPulse = 9,
    /// Waits for a pulse on its way back.
    RollBackAwaitingPulse = 10,
}

impl UpdateStatus {
    /// All of them, in the order of their numbers.
    pub const ALL: [Self; 11] = [
        Self::RollingForward,
        Self::RollingBack,
        Self::RollForwardPaused,
        Self::RollBackPaused,
        Self::RolledForward,
        Self::RolledBack,
        Self::Aborted,
        Self::Error,
        Self::Failed,
        Self::RollForwardAwaitingPulse,
        Self::RollBackAwaitingPulse,
    ];

    /// The state of this number.
    pub fn from_number(number: i32) -> Option<Self> {
        let index = usize::try_from(number).ok()?;
        Self::ALL.get(index).copied()
    }

    /// Upstream's number.
    pub fn number(self) -> i32 {
        i32::from(self as u8)
    }

    /// The name in upper case.
    pub fn name(self) -> &'static str {
        match self {
            Self::RollingForward => "ROLLING_FORWARD",
            Self::RollingBack => "ROLLING_BACK",
            Self::RollForwardPaused => "ROLL_FORWARD_PAUSED",
            Self::RollBackPaused => "ROLL_BACK_PAUSED",
            Self::RolledForward => "ROLLED_FORWARD",
            Self::RolledBack => "ROLLED_BACK",
            Self::Aborted => "ABORTED",
            Self::Error => "ERROR",
            Self::Failed => "FAILED",
            Self::RollForwardAwaitingPulse => "ROLL_FORWARD_AWAITING_PULSE",
            Self::RollBackAwaitingPulse => "ROLL_BACK_AWAITING_PULSE",
        }
    }

    /// Whether the update may still change its job.
    pub fn is_active(self) -> bool {
        !matches!(
            self,
            Self::RolledForward | Self::RolledBack | Self::Aborted | Self::Error | Self::Failed
        )
    }

    /// Whether instances are being changed.
    pub fn is_rolling(self) -> bool {
        matches!(self, Self::RollingForward | Self::RollingBack)
    }

    /// Whether it waits for a pulse.
    pub fn is_awaiting_pulse(self) -> bool {
        matches!(
            self,
            Self::RollForwardAwaitingPulse | Self::RollBackAwaitingPulse
        )
    }
}

impl fmt::Display for UpdateStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An event of an instance in an update, by upstream's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum UpdateAction {
    /// It runs the new description and stays up.
    Updated = 1,
    /// It runs its former description and stays up.
    RolledBack = 2,
    /// It is given the new description.
    Updating = 3,
    /// It is given its former description.
    RollingBack = 4,
    /// It failed too often under the new description.
    UpdateFailed = 5,
    /// It failed too often under its former description.
    RollbackFailed = 6,
}

impl UpdateAction {
    /// All of them, in the order of their numbers.
    pub const ALL: [Self; 6] = [
        Self::Updated,
        Self::RolledBack,
        Self::Updating,
        Self::RollingBack,
        Self::UpdateFailed,
        Self::RollbackFailed,
    ];

    /// The action of this number.
    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|a| a.number() == number)
    }

    /// Upstream's number.
    pub fn number(self) -> i32 {
        i32::from(self as u8)
    }

    /// The name in upper case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Updated => "INSTANCE_UPDATED",
            Self::RolledBack => "INSTANCE_ROLLED_BACK",
            Self::Updating => "INSTANCE_UPDATING",
            Self::RollingBack => "INSTANCE_ROLLING_BACK",
            Self::UpdateFailed => "INSTANCE_UPDATE_FAILED",
            Self::RollbackFailed => "INSTANCE_ROLLBACK_FAILED",
        }
    }
}

impl fmt::Display for UpdateAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The answer to a pulse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PulseStatus {
    /// The update is active and has taken the pulse.
    Ok,
    /// There is no such update any more, or it needs no pulses.
    Finished,
}

/// Instances from the first to the last, both among them. Never inverted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InstanceRange {
    /// The first.
    pub first: InstanceId,
    /// The last.
    pub last: InstanceId,
}

impl InstanceRange {
    /// The ranges that hold exactly these instances.
    pub fn of(instances: impl IntoIterator<Item = InstanceId>) -> Vec<Self> {
        let all: BTreeSet<InstanceId> = instances.into_iter().collect();
        let mut ranges: Vec<Self> = Vec::new();
        for instance in all {
            match ranges.last_mut() {
                Some(range) if range.last.checked_add(1) == Some(instance) => range.last = instance,
                _ => ranges.push(Self {
                    first: instance,
                    last: instance,
                }),
            }
        }
        ranges
    }

    /// How many instances it holds.
    pub fn count(&self) -> u64 {
        u64::from(self.last) - u64::from(self.first) + 1
    }

    /// Whether it holds this instance.
    pub fn contains(&self, instance: InstanceId) -> bool {
        (self.first..=self.last).contains(&instance)
    }

    /// Its instances, in order.
    pub fn instances(self) -> impl Iterator<Item = InstanceId> {
        self.first..=self.last
    }
}

/// Instances that share a description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceConfig {
    /// Their description.
    pub config: Arc<TaskConfig>,
    /// The instances; never empty.
    pub instances: Vec<InstanceRange>,
}

impl InstanceConfig {
    /// The number of instances.
    pub fn count(&self) -> u32 {
        let count: u64 = self.instances.iter().map(InstanceRange::count).sum();
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    /// Whether this instance is among them.
    pub fn contains(&self, instance: InstanceId) -> bool {
        self.instances.iter().any(|range| range.contains(instance))
    }

    /// Its instances.
    pub fn instances(&self) -> impl Iterator<Item = InstanceId> + '_ {
        self.instances.iter().flat_map(|range| range.instances())
    }
}

/// How many instances are updated at a time.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum UpdateStrategy {
    /// One batch after the other.
    Batch {
        /// Instances per batch.
        group_size: i32,
        /// Whether the update pauses after each batch.
        autopause: bool,
    },
    /// Up to a number at any time.
    Queue {
        /// Instances at a time.
        group_size: i32,
    },
    /// Batches of different sizes; the last one repeats.
    VariableBatch {
        /// Instances of each batch.
        group_sizes: Vec<i32>,
        /// Whether the update pauses after each batch.
        autopause: bool,
    },
}

/// How an update proceeds and when it gives up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateSettings {
    /// How many instances are updated at a time.
    pub strategy: UpdateStrategy,
    /// How often an instance may fail before it counts as failed.
    pub max_per_instance_failures: i32,
    /// How many instances may fail before the update fails.
    pub max_failed_instances: i32,
    /// How long an instance must stay up, in milliseconds.
    pub min_wait_in_running_ms: i32,
    /// Whether an update that fails is rolled back.
    pub rollback_on_failure: bool,
    /// The only instances it may touch; all if empty.
    pub only: Vec<InstanceRange>,
    /// The longest time between two pulses, in milliseconds; zero or less if none are needed.
    pub block_if_no_pulses_after_ms: i32,
    /// Whether instances are taken down only as far as the job's SLA policy allows.
    pub sla_aware: bool,
    /// `updateGroupSize` as the client gave it, which older clients read.
    pub group_size: i32,
    /// `waitForBatchCompletion` as the client gave it, which older clients read.
    pub wait_for_batch_completion: bool,
}

/// An update as it was started. It never changes: its progress is told by events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobUpdate {
    /// Its key.
    pub key: UpdateKey,
    /// Who started it.
    pub user: String,
    /// Keys and values that its user attached.
    pub metadata: BTreeSet<Metadata>,
    /// The old descriptions of the instances that change or go.
    pub initial: Vec<InstanceConfig>,
    /// The new description of the instances that change or come; `None` if all only go.
    pub desired: Option<InstanceConfig>,
    /// How it proceeds.
    pub settings: UpdateSettings,
}

impl JobUpdate {
    /// Whether it changes this instance.
    pub fn names(&self, instance: InstanceId) -> bool {
        let mut groups = self.initial.iter().chain(&self.desired);
        groups.any(|group| group.contains(instance))
    }
}

/// A change of an update's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateEvent {
    /// When.
    pub at: Timestamp,
    /// The new state.
    pub status: UpdateStatus,
    /// Who asked for it.
    pub user: Option<ArcStr>,
    /// Why.
    pub message: Option<ArcStr>,
}

/// An event of an instance in an update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceUpdateEvent {
    /// The instance.
    pub instance: InstanceId,
    /// When.
    pub at: Timestamp,
    /// The event.
    pub action: UpdateAction,
    /// More about it.
    pub message: Option<ArcStr>,
}

tagged_struct! {
    UpdateKey { 0 job, 1 id }
    InstanceConfig { 0 config, 1 instances }
    UpdateSettings {
        0 strategy, 1 max_per_instance_failures, 2 max_failed_instances, 3 min_wait_in_running_ms,
        4 rollback_on_failure, 5 only, 6 block_if_no_pulses_after_ms, 7 sla_aware, 8 group_size,
        9 wait_for_batch_completion,
    }
    JobUpdate { 0 key, 1 user, 2 metadata, 3 initial, 4 desired, 5 settings }
    UpdateEvent { 0 at, 1 status, 2 user, 3 message }
    InstanceUpdateEvent { 0 instance, 1 at, 2 action, 3 message }
}
tagged_enum! {
    UpdateStatus {
        0 RollingForward, 1 RollingBack, 2 RollForwardPaused, 3 RollBackPaused, 4 RolledForward,
        5 RolledBack, 6 Aborted, 7 Error, 8 Failed, 9 RollForwardAwaitingPulse, 10 RollBackAwaitingPulse,
    }
    UpdateAction {
        1 Updated, 2 RolledBack, 3 Updating, 4 RollingBack, 5 UpdateFailed, 6 RollbackFailed,
    }
    PulseStatus { 0 Ok, 1 Finished }
    UpdateStrategy {
        0 Batch { 0 group_size, 1 autopause },
        1 Queue { 0 group_size },
        2 VariableBatch { 0 group_sizes, 1 autopause },
    }
}

impl Tagged for InstanceRange {
    fn encode(&self, out: &mut Encoder) {
        out.scalar(&(self.first, self.last));
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let (first, last) = input.scalar()?;
        let range = (first <= last).then_some(Self { first, last });
        range.ok_or(DecodeError::Invalid("range of instances"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_lead_back_and_ranges_hold_what_they_were_made_of() {
        for status in UpdateStatus::ALL {
            assert_eq!(UpdateStatus::from_number(status.number()), Some(status));
        }
        for action in UpdateAction::ALL {
            assert_eq!(UpdateAction::from_number(action.number()), Some(action));
        }
        assert_eq!(UpdateStatus::from_number(-1), None);
        assert_eq!(
            UpdateStatus::ALL.iter().filter(|s| s.is_active()).count(),
            6
        );
        let ranges = InstanceRange::of([7, 1, 2, 3, u32::MAX]);
        let pairs: Vec<_> = ranges.iter().map(|r| (r.first, r.last)).collect();
        assert_eq!(pairs, [(1, 3), (7, 7), (u32::MAX, u32::MAX)]);
        assert_eq!(ranges.iter().map(InstanceRange::count).sum::<u64>(), 5);
    }
}
