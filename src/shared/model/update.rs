//! Job updates: instructions, states and events.

use super::job::JobKey;
use super::task::{InstanceId, Metadata, TaskConfig, TaskId};
use arcstr::ArcStr;
use aurora_base::clock::Timestamp;
use aurora_base::tagged::{DecodeError, Decoder, Encoder, Tagged};
use aurora_base::{tagged_enum, tagged_struct};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The unique key of an update. Keys sort by job first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UpdateKey {
    /// The job being updated.
    pub job: JobKey,
    /// Distinguishes the updates of a job.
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

/// The state of an update. The discriminants match upstream's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum UpdateStatus {
    /// Instances are being moved to the new configuration.
    RollingForward = 0,
    /// Instances are being restored to their previous configuration.
    RollingBack = 1,
    /// Paused while rolling forward.
    RollForwardPaused = 2,
    /// Paused while rolling back.
    RollBackPaused = 3,
    /// Completed successfully.
    RolledForward = 4,
    /// Rollback completed.
    RolledBack = 5,
    /// Aborted by a user, without a rollback.
    Aborted = 6,
    /// Stopped by an internal scheduler error.
    Error = 7,
    /// Too many instances failed.
    Failed = 8,
    /// Waiting for a pulse while rolling forward.
    RollForwardAwaitingPulse = 9,
    /// Waiting for a pulse while rolling back.
    RollBackAwaitingPulse = 10,
}

impl UpdateStatus {
    /// All states, in numeric order.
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

    /// Returns the state with this Thrift number.
    pub fn from_number(number: i32) -> Option<Self> {
        let index = usize::try_from(number).ok()?;
        Self::ALL.get(index).copied()
    }

    /// Returns the Thrift number.
    pub fn number(self) -> i32 {
        i32::from(self as u8)
    }

    /// Returns the uppercase name.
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

    /// Whether the update is waiting for a pulse.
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

/// The kind of an instance event in an update. The discriminants match upstream's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum UpdateAction {
    /// The instance is stable on the new configuration.
    Updated = 1,
    /// The instance is stable on its previous configuration.
    RolledBack = 2,
    /// The instance is being updated.
    Updating = 3,
    /// The instance is being rolled back.
    RollingBack = 4,
    /// The instance exceeded its failure limit on the new configuration.
    UpdateFailed = 5,
    /// The instance exceeded its failure limit on its previous configuration.
    RollbackFailed = 6,
}

impl UpdateAction {
    /// All actions, in numeric order.
    pub const ALL: [Self; 6] = [
        Self::Updated,
        Self::RolledBack,
        Self::Updating,
        Self::RollingBack,
        Self::UpdateFailed,
        Self::RollbackFailed,
    ];

    /// Returns the action with this Thrift number.
    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|a| a.number() == number)
    }

    /// Returns the Thrift number.
    pub fn number(self) -> i32 {
        i32::from(self as u8)
    }

    /// Returns the uppercase name.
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

/// The response to a pulse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PulseStatus {
    /// The update is active and accepted the pulse.
    Ok,
    /// The update is no longer active or does not require pulses.
    Finished,
}

/// An inclusive range of instances. Never inverted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InstanceRange {
    pub first: InstanceId,
    /// The last instance, inclusive.
    pub last: InstanceId,
}

impl InstanceRange {
    /// Returns the ranges that cover exactly these instances.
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

    /// Returns the number of instances.
    pub fn count(&self) -> u64 {
        u64::from(self.last) - u64::from(self.first) + 1
    }

    /// Whether the range contains `instance`.
    pub fn contains(&self, instance: InstanceId) -> bool {
        (self.first..=self.last).contains(&instance)
    }

    /// Iterates over the instances in order.
    pub fn instances(self) -> impl Iterator<Item = InstanceId> {
        self.first..=self.last
    }
}

/// A set of instances that share a task configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceConfig {
    /// The task configuration.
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

    /// Whether the set contains `instance`.
    pub fn contains(&self, instance: InstanceId) -> bool {
        self.instances.iter().any(|range| range.contains(instance))
    }

    /// Iterates over the instances.
    pub fn instances(&self) -> impl Iterator<Item = InstanceId> + '_ {
        self.instances.iter().flat_map(|range| range.instances())
    }
}

/// The strategy that limits how many instances are updated at a time.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum UpdateStrategy {
    /// Fixed-size batches, one at a time.
    Batch {
        /// Instances per batch.
        group_size: i32,
        /// Whether the update pauses after each batch.
        autopause: bool,
    },
    /// A sliding window of instances.
    Queue {
        /// Maximum number of concurrent instance updates.
        group_size: i32,
    },
    /// Batches of different sizes; the last one repeats.
    VariableBatch {
        /// The size of each batch.
        group_sizes: Vec<i32>,
        /// Whether the update pauses after each batch.
        autopause: bool,
    },
}

/// The pacing and failure thresholds of an update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateSettings {
    /// The batching strategy.
    pub strategy: UpdateStrategy,
    /// Number of task failures tolerated before an instance counts as failed.
    pub max_per_instance_failures: i32,
    /// Number of failed instances tolerated before the update fails.
    pub max_failed_instances: i32,
    /// How long an instance must stay up, in milliseconds.
    pub min_wait_in_running_ms: i32,
    /// Whether a failed update is rolled back.
    pub rollback_on_failure: bool,
    /// Restricts the update to these instances. Empty means all.
    pub only: Vec<InstanceRange>,
    /// Maximum interval between pulses, in milliseconds. Zero or less disables pulses.
    pub block_if_no_pulses_after_ms: i32,
    /// Whether instances are killed only when the job's SLA policy allows it.
    pub sla_aware: bool,
    /// `updateGroupSize` as submitted. Apache Aurora's clients read it.
    pub group_size: i32,
    /// `waitForBatchCompletion` as submitted. Apache Aurora's clients read it.
    pub wait_for_batch_completion: bool,
    /// Whether the update protects the job's availability. `None` if the user did not choose, so that a revert can.
    pub guarded: Option<bool>,
    /// How long the update waits without progress before it fails.
    pub progress_deadline_secs: Option<u32>,
    /// Whether a replacement must be ready before the old task is stopped.
    pub overlap: bool,
    /// Whether the replacements of a batch take over together as soon as they are ready, and the old tasks stay as a
    /// standby during the watch. Implies `overlap` and `guarded`.
    pub switch: bool,
    /// Whether the update passes whatever the new version does with its requests, and with the page that is probed.
    pub ignores_traffic: bool,
}

impl Default for UpdateSettings {
    /// Returns the defaults of a job file.
    fn default() -> Self {
        Self {
            strategy: UpdateStrategy::Queue { group_size: 1 },
            max_per_instance_failures: 0,
            max_failed_instances: 0,
            min_wait_in_running_ms: 45_000,
            rollback_on_failure: true,
            only: Vec::new(),
            block_if_no_pulses_after_ms: 0,
            sla_aware: false,
            group_size: 1,
            wait_for_batch_completion: false,
            guarded: None,
            progress_deadline_secs: None,
            overlap: false,
            switch: false,
            ignores_traffic: false,
        }
    }
}

impl UpdateSettings {
    /// Whether a new task gets the traffic during its watch, and is judged by it.
    pub fn watches_traffic(&self) -> bool {
        self.switch && !self.ignores_traffic
    }

    /// Whether a new task fails if its probe has lost the page that the old one had.
    pub fn judges_probe(&self) -> bool {
        self.is_guarded() && !self.ignores_traffic
    }

    /// The progress deadline of a guarded update that specifies none.
    const DEFAULT_DEADLINE_SECS: u32 = 300;

    /// Whether the update protects the job's availability.
    pub fn is_guarded(&self) -> bool {
        self.guarded == Some(true)
    }

    /// Returns how long a new task must stay running.
    pub fn min_wait(&self) -> Duration {
        Duration::from_millis(u64::try_from(self.min_wait_in_running_ms).unwrap_or(0))
    }

    /// Returns the progress deadline, or `None` if the update waits indefinitely.
    pub fn progress_deadline(&self) -> Option<Duration> {
        let default = self.is_guarded().then_some(Self::DEFAULT_DEADLINE_SECS);
        let secs = self.progress_deadline_secs.or(default)?;
        Some(Duration::from_secs(secs.into()))
    }
}

/// Why the scheduler gave up on an update or on its rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateFailureCause {
    /// A task terminated although no stop was requested.
    TaskExited,
    /// A task fits no host.
    Unplaceable,
    /// A task did not become ready within the progress deadline.
    NotReady,
    /// The host that an instance needs cannot be reached.
    HostUnreachable,
    /// An instance stayed down for the progress deadline, and stopping another would have exceeded the batch size.
    InstanceDown,
    /// A process kept failing within a running task.
    CrashLoop,
    /// The new `Build` failed on a host, before any instance was changed.
    BuildFailed,
    /// The new version failed clearly more of its requests than the old one.
    FailedRequests,
}

/// The failure that ended an update or its rollback.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateFailure {
    /// The kind of failure.
    pub cause: UpdateFailureCause,
    /// The instance that caused it.
    pub instance: InstanceId,
    /// The instance's task. It may have been removed since.
    pub task: Option<TaskId>,
}

/// The immutable instructions of an update. Progress is recorded in events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobUpdate {
    pub key: UpdateKey,
    /// The user who started the update.
    pub user: String,
    /// User-supplied metadata.
    pub metadata: BTreeSet<Metadata>,
    /// The previous configurations of the instances that are changed or removed.
    pub initial: Vec<InstanceConfig>,
    /// The new configuration of the instances that are changed or added; `None` if the update only removes instances.
    pub desired: Option<InstanceConfig>,
    pub settings: UpdateSettings,
    /// The probe result of the previous version, if the leader knew it. No agent reports it again once the old tasks
    /// have stopped.
    pub old_probe: Option<crate::ProbeResult>,
}

impl JobUpdate {
    /// Whether the update affects `instance`.
    pub fn affects(&self, instance: InstanceId) -> bool {
        let mut groups = self.initial.iter().chain(&self.desired);
        groups.any(|group| group.contains(instance))
    }

    /// Returns the configuration that a rollback restores, or `None` if the update adds or skips the instance.
    pub fn initial_config(&self, instance: InstanceId) -> Option<&Arc<TaskConfig>> {
        let group = self.initial.iter().find(|group| group.contains(instance))?;
        Some(&group.config)
    }

    /// Returns the new configuration, or `None` if the update removes or skips the instance.
    pub fn desired_config(&self, instance: InstanceId) -> Option<&Arc<TaskConfig>> {
        let group = self.desired.as_ref()?;
        group.contains(instance).then_some(&group.config)
    }
}

/// A change of an update's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateEvent {
    /// Time of the change.
    pub at: Timestamp,
    /// The new state.
    pub status: UpdateStatus,
    /// The user who requested the change.
    pub user: Option<ArcStr>,
    /// The reason for the change.
    pub message: Option<ArcStr>,
    /// The failure that made the scheduler roll back or give up.
    pub failure: Option<UpdateFailure>,
    /// Whether the update is held back from this event on, until the hosts have its `Build`.
    pub waits_for_build: bool,
}

impl UpdateEvent {
    /// Creates an event without details.
    pub fn new(at: Timestamp, status: UpdateStatus) -> Self {
        Self {
            at,
            status,
            user: None,
            message: None,
            failure: None,
            waits_for_build: false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceUpdateEvent {
    pub instance: InstanceId,
    /// Time of the event.
    pub at: Timestamp,
    /// The kind of event.
    pub action: UpdateAction,
    /// Additional detail.
    pub message: Option<ArcStr>,
}

tagged_struct! {
    UpdateKey { 0 job, 1 id }
    InstanceConfig { 0 config, 1 instances }
    UpdateSettings {
        0 strategy, 1 max_per_instance_failures, 2 max_failed_instances, 3 min_wait_in_running_ms,
        4 rollback_on_failure, 5 only, 6 block_if_no_pulses_after_ms, 7 sla_aware, 8 group_size,
        9 wait_for_batch_completion, 10 guarded since 6, 11 progress_deadline_secs since 6, 12 overlap since 6,
        13 switch since 7, 14 ignores_traffic since 7,
    }
    JobUpdate { 0 key, 1 user, 2 metadata, 3 initial, 4 desired, 5 settings, 6 old_probe since 10 }
    UpdateEvent { 0 at, 1 status, 2 user, 3 message, 4 failure since 6, 5 waits_for_build since 6 }
    UpdateFailure { 0 cause, 1 instance, 2 task }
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
    UpdateFailureCause {
        0 TaskExited, 1 Unplaceable, 2 NotReady, 3 HostUnreachable, 4 InstanceDown, 5 CrashLoop, 6 BuildFailed,
        7 FailedRequests since 7,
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
    fn numbers_and_instance_ranges_round_trip() {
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
