//! Frozen copies of job updates.

use super::config::JobKeyV1;
use super::pool::{Reader, invalid};
use crate::reply::ReplyResult;
use crate::stored::StoredError;
use crate::updates::UpdateOp;
use aurora_base::clock::Timestamp;
use aurora_model::{
    InstanceConfig, InstanceRange, InstanceUpdateEvent, JobUpdate, Metadata, PulseStatus,
    UpdateAction, UpdateEvent, UpdateKey, UpdateSettings, UpdateStatus, UpdateStrategy,
};
use serde::Deserialize;
use std::sync::Arc;

#[derive(Debug, Deserialize)]
pub(super) struct UpdateKeyV1(JobKeyV1, String);

#[derive(Debug, Deserialize)]
pub(super) struct UpdateEventV1 {
    at_ms: i64,
    status: u8,
    user: u32,
    message: u32,
}

#[derive(Debug, Deserialize)]
pub(super) struct InstanceEventV1 {
    instance: u32,
    at_ms: i64,
    action: u8,
    message: u32,
}

#[derive(Debug, Deserialize)]
struct InstanceConfigV1 {
    config: u32,
    instances: Vec<(u32, u32)>,
}

#[derive(Debug, Deserialize)]
enum StrategyV1 {
    Batch(i32, bool),
    Queue(i32),
    VariableBatch(Vec<i32>, bool),
}

#[derive(Debug, Deserialize)]
struct SettingsV1 {
    strategy: StrategyV1,
    max_per_instance_failures: i32,
    max_failed_instances: i32,
    min_wait_in_running_ms: i32,
    rollback_on_failure: bool,
    only: Vec<(u32, u32)>,
    block_if_no_pulses_after_ms: i32,
    sla_aware: bool,
    group_size: i32,
    wait_for_batch_completion: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct UpdateV1 {
    key: UpdateKeyV1,
    user: String,
    metadata: Vec<(String, String)>,
    initial: Vec<InstanceConfigV1>,
    desired: Option<InstanceConfigV1>,
    settings: SettingsV1,
}

#[derive(Debug, Deserialize)]
pub(super) enum UpdateOpV1 {
    Event {
        key: UpdateKeyV1,
        event: UpdateEventV1,
    },
    InstanceEvents {
        key: UpdateKeyV1,
        events: Vec<InstanceEventV1>,
    },
    Remove {
        key: UpdateKeyV1,
    },
    Start {
        update: UpdateV1,
        event: UpdateEventV1,
    },
}

#[derive(Debug, Deserialize)]
pub(super) enum ReplyResultV1 {
    Pulse { finished: bool },
    Update(UpdateKeyV1),
}

impl UpdateKeyV1 {
    fn into_model(self) -> Result<UpdateKey, StoredError> {
        Ok(UpdateKey {
            job: self.0.into_model()?,
            id: self.1.into(),
        })
    }
}

impl ReplyResultV1 {
    pub(super) fn into_model(self) -> Result<ReplyResult, StoredError> {
        Ok(match self {
            Self::Pulse { finished: true } => ReplyResult::Pulse(PulseStatus::Finished),
            Self::Pulse { finished: false } => ReplyResult::Pulse(PulseStatus::Ok),
            Self::Update(key) => ReplyResult::Update(key.into_model()?),
        })
    }
}

fn ranges_model(ranges: Vec<(u32, u32)>) -> Result<Vec<InstanceRange>, StoredError> {
    let range = |(first, last)| {
        if first <= last {
            Ok(InstanceRange { first, last })
        } else {
            Err(invalid("instance range", format!("{first}-{last}")))
        }
    };
    ranges.into_iter().map(range).collect()
}

impl SettingsV1 {
    fn into_model(self) -> Result<UpdateSettings, StoredError> {
        Ok(UpdateSettings {
            strategy: match self.strategy {
                StrategyV1::Batch(group_size, autopause) => UpdateStrategy::Batch {
                    group_size,
                    autopause,
                },
                StrategyV1::Queue(group_size) => UpdateStrategy::Queue { group_size },
                StrategyV1::VariableBatch(group_sizes, autopause) => {
                    UpdateStrategy::VariableBatch {
                        group_sizes,
                        autopause,
                    }
                }
            },
            max_per_instance_failures: self.max_per_instance_failures,
            max_failed_instances: self.max_failed_instances,
            min_wait_in_running_ms: self.min_wait_in_running_ms,
            rollback_on_failure: self.rollback_on_failure,
            only: ranges_model(self.only)?,
            block_if_no_pulses_after_ms: self.block_if_no_pulses_after_ms,
            sla_aware: self.sla_aware,
            group_size: self.group_size,
            wait_for_batch_completion: self.wait_for_batch_completion,
            // Each setting that was added later defaults to the behavior from before it existed.
            ..UpdateSettings::default()
        })
    }
}

impl Reader {
    pub(super) fn update_op(&self, op: UpdateOpV1) -> Result<UpdateOp, StoredError> {
        Ok(match op {
            UpdateOpV1::Event { key, event } => UpdateOp::Event {
                key: key.into_model()?,
                event: self.update_event(&event)?,
            },
            UpdateOpV1::InstanceEvents { key, events } => {
                let events: Result<_, _> = events.iter().map(|e| self.instance_event(e)).collect();
                UpdateOp::InstanceEvents {
                    key: key.into_model()?,
                    events: events?,
                }
            }
            UpdateOpV1::Remove { key } => UpdateOp::Remove {
                key: key.into_model()?,
            },
            UpdateOpV1::Start { update, event } => UpdateOp::Start {
                update: Arc::new(self.update(update)?),
                event: self.update_event(&event)?,
            },
        })
    }

    fn update(&self, update: UpdateV1) -> Result<JobUpdate, StoredError> {
        let pair = |(key, value)| Metadata { key, value };
        let initial: Result<_, _> = update
            .initial
            .into_iter()
            .map(|group| self.instances(group))
            .collect();
        Ok(JobUpdate {
            key: update.key.into_model()?,
            user: update.user,
            metadata: update.metadata.into_iter().map(pair).collect(),
            initial: initial?,
            desired: update
                .desired
                .map(|group| self.instances(group))
                .transpose()?,
            settings: update.settings.into_model()?,
            old_probe: None,
        })
    }

    fn instances(&self, group: InstanceConfigV1) -> Result<InstanceConfig, StoredError> {
        Ok(InstanceConfig {
            config: self.config(group.config)?,
            instances: ranges_model(group.instances)?,
        })
    }

    fn update_event(&self, event: &UpdateEventV1) -> Result<UpdateEvent, StoredError> {
        let status = UpdateStatus::from_number(i32::from(event.status));
        Ok(UpdateEvent {
            at: Timestamp(event.at_ms),
            status: status.ok_or_else(|| invalid("update status", event.status))?,
            user: self.optional(event.user)?,
            message: self.optional(event.message)?,
            failure: None,
            waits_for_build: false,
        })
    }

    fn instance_event(&self, event: &InstanceEventV1) -> Result<InstanceUpdateEvent, StoredError> {
        let action = UpdateAction::from_number(i32::from(event.action));
        Ok(InstanceUpdateEvent {
            instance: event.instance,
            at: Timestamp(event.at_ms),
            action: action.ok_or_else(|| invalid("update action", event.action))?,
            message: self.optional(event.message)?,
        })
    }
}
