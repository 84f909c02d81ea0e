//! Frozen copies of cron jobs and their runs.

use super::config::JobKeyV1;
use super::pool::{Reader, invalid};
use crate::stored::StoredError;
use aurora_base::clock::Timestamp;
use aurora_model::{
    CronCollisionPolicy, CronJob, CronOutcome, CronRun, CronTrigger, JobConfiguration,
};
use serde::Deserialize;
use std::sync::Arc;

#[derive(Debug, Deserialize)]
pub(super) struct CronJobV1 {
    key: JobKeyV1,
    owner: Option<String>,
    schedule: Option<String>,
    collision_policy: u8,
    config: u32,
    instances: u32,
    zone: String,
    version: u64,
    cursor_ms: i64,
    runs: Vec<CronRunV1>,
}

#[derive(Debug, Deserialize)]
pub(super) struct CronRunV1 {
    number: u64,
    user: Option<String>,
    at_ms: i64,
    decided_ms: i64,
    outcome: OutcomeV1,
}

#[derive(Debug, Deserialize)]
enum OutcomeV1 {
    Cancelled,
    Ended {
        started_ms: i64,
        ended_ms: i64,
        failed: u32,
    },
    Missed {
        first_ms: i64,
        count: u32,
    },
    Overtaken,
    Started {
        at_ms: i64,
        instances: u32,
    },
    Waiting,
    WouldOverlap,
}

impl CronJobV1 {
    pub(super) fn into_model(self, reader: &Reader) -> Result<CronJob, StoredError> {
        let job = JobConfiguration {
            key: self.key.into_model()?,
            owner: self.owner,
            cron_schedule: self.schedule,
            cron_collision_policy: match self.collision_policy {
                0 => CronCollisionPolicy::KillExisting,
                1 => CronCollisionPolicy::CancelNew,
                2 => CronCollisionPolicy::RunOverlap,
                other => return Err(invalid("collision policy", other)),
            },
            task: reader.config(self.config)?,
            instance_count: self.instances,
            cron_timezone: None,
        };
        Ok(CronJob {
            job: Arc::new(job),
            zone: self.zone.into(),
            version: self.version,
            cursor: Timestamp(self.cursor_ms),
            runs: self.runs.into_iter().map(CronRunV1::into_model).collect(),
        })
    }
}

impl CronRunV1 {
    pub(super) fn into_model(self) -> CronRun {
        CronRun {
            number: self.number,
            trigger: self.user.map_or(CronTrigger::Schedule, CronTrigger::User),
            at: Timestamp(self.at_ms),
            decided: Timestamp(self.decided_ms),
            unplaced: 0,
            is_of_round: false,
            outcome: match self.outcome {
                OutcomeV1::Cancelled => CronOutcome::Cancelled,
                OutcomeV1::Ended {
                    started_ms,
                    ended_ms,
                    failed,
                } => CronOutcome::Ended {
                    started: Timestamp(started_ms),
                    ended: Timestamp(ended_ms),
                    failed,
                },
                OutcomeV1::Missed { first_ms, count } => CronOutcome::Missed {
                    first: Timestamp(first_ms),
                    count,
                },
                OutcomeV1::Overtaken => CronOutcome::Overtaken,
                OutcomeV1::Started { at_ms, instances } => CronOutcome::Started {
                    at: Timestamp(at_ms),
                    instances,
                },
                OutcomeV1::Waiting => CronOutcome::Waiting,
                OutcomeV1::WouldOverlap => CronOutcome::WouldOverlap,
            },
        }
    }
}
