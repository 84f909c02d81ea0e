//! Frozen copies of records and ops.

use super::config::{JobKeyV1, ResourcesV1};
use super::cron::{CronJobV1, CronRunV1};
use super::maintenance::MaintenanceV1;
use super::pool::{PoolV1, Reader, invalid};
use super::update::{ReplyResultV1, UpdateOpV1};
use crate::op::{Leader, Op};
use crate::reply::{CachedReply, Reply, ReplyCode};
use crate::stored::{Chunk, Interner, Record, StoredError};
use aurora_base::clock::Timestamp;
use aurora_base::tagged::DecodeError;
use aurora_model::{
    AgentId, Attribute, HostAttributes, MaintenanceMode, ScheduleStatus, ScheduledTask, TaskEvent,
    TaskId,
};
use serde::Deserialize;
use std::sync::Arc;

/// Marks a framework ID that is the fingerprint of the agent key.
const AGENT_KEY_PREFIX: &str = "agents-";

#[derive(Debug, Deserialize)]
struct RecordV1<'a> {
    kind: KindV1,
    #[serde(borrow)]
    pool: PoolV1<'a>,
    #[serde(borrow)]
    ops: Vec<OpV1<'a>>,
}

#[derive(Debug, Deserialize)]
enum KindV1 {
    Ops {
        term: u64,
        version: u64,
    },
    Snapshot {
        version: u64,
        attempt: u64,
        index: u32,
        last: bool,
    },
}

#[derive(Debug, Deserialize)]
struct EventV1 {
    at_ms: i64,
    status: u8,
    message: u32,
    scheduler: u32,
}

#[derive(Debug, Deserialize)]
struct TaskV1<'a> {
    id: &'a str,
    config: u32,
    instance: u32,
    status: u8,
    failure_count: i32,
    times_partitioned: i32,
    #[serde(borrow)]
    ancestor: Option<&'a str>,
    agent: u32,
    host: u32,
    ports: Vec<(String, u16)>,
    events: Vec<EventV1>,
}

#[derive(Debug, Deserialize)]
struct HostV1 {
    host: String,
    agent: String,
    attributes: Vec<(String, Vec<String>)>,
    mode: u8,
}

#[derive(Debug, Deserialize)]
enum OpV1<'a> {
    AddTasks {
        config: u32,
        #[serde(borrow)]
        tasks: Vec<(u32, &'a str)>,
        event: EventV1,
    },
    Assign {
        task: &'a str,
        agent: u32,
        host: u32,
        ports: Vec<(String, u16)>,
        event: EventV1,
    },
    ForgetAnswers {
        before_ms: i64,
    },
    RemoveCronJob {
        job: JobKeyV1,
    },
    RemoveTask {
        task: &'a str,
    },
    ReplaceTask {
        ancestor: &'a str,
        task: &'a str,
        event: EventV1,
    },
    #[serde(borrow)]
    RestoreTask(TaskV1<'a>),
    SetAnswer {
        request: String,
        at_ms: i64,
        code: u8,
        messages: Vec<String>,
        result: Option<ReplyResultV1>,
    },
    SetCronJob(CronJobV1),
    SetFrameworkId(String),
    SetHost(HostV1),
    SetQuota {
        role: String,
        quota: ResourcesV1,
    },
    SetStatus {
        task: &'a str,
        event: EventV1,
        failed: bool,
    },
    SetLeader {
        term: u64,
        http: String,
        agents: String,
    },
    RemoveMaintenance {
        host: String,
    },
    SetMaintenance(MaintenanceV1),
    Update(UpdateOpV1),
    NoteCronRun {
        job: JobKeyV1,
        run: CronRunV1,
        cursor_ms: i64,
    },
}

pub(in crate::stored) fn decode(
    bytes: &[u8],
    interner: Option<&mut Interner>,
) -> Result<Record, StoredError> {
    let (record, rest) =
        postcard::take_from_bytes::<RecordV1<'_>>(bytes).map_err(|_| DecodeError::Scalar)?;
    if !rest.is_empty() {
        return Err(DecodeError::Invalid("trailing bytes").into());
    }
    let reader = Reader::new(record.pool, interner)?;
    let ops = convert_all(record.ops, |op| reader.op(op))?;
    Ok(match record.kind {
        KindV1::Ops { term, version } => Record::Ops { term, version, ops },
        KindV1::Snapshot {
            version,
            attempt,
            index,
            last,
        } => Record::Snapshot(Chunk {
            version,
            attempt,
            index,
            last,
            ops,
        }),
    })
}

/// Converts into a `Vec` without spare capacity, which `collect` does not guarantee for results.
fn convert_all<S, T>(
    stored: Vec<S>,
    convert: impl Fn(S) -> Result<T, StoredError>,
) -> Result<Vec<T>, StoredError> {
    let mut all = Vec::with_capacity(stored.len());
    for one in stored {
        all.push(convert(one)?);
    }
    Ok(all)
}

impl Reader {
    fn event(&self, event: EventV1) -> Result<TaskEvent, StoredError> {
        Ok(aurora_model::v1::with_details(TaskEvent {
            message: self.optional(event.message)?,
            scheduler: self.optional(event.scheduler)?,
            ..TaskEvent::new(Timestamp(event.at_ms), status(event.status)?)
        }))
    }

    fn task(&self, task: TaskV1<'_>) -> Result<ScheduledTask, StoredError> {
        Ok(ScheduledTask {
            id: TaskId::new(task.id),
            config: self.config(task.config)?,
            instance: task.instance,
            status: status(task.status)?,
            failure_count: task.failure_count,
            times_partitioned: task.times_partitioned,
            is_secondary: false,
            ancestor: task.ancestor.map(TaskId::new),
            agent: self.optional(task.agent)?.map(AgentId::from),
            host: self.optional(task.host)?,
            ports: task.ports.into_iter().collect(),
            events: convert_all(task.events, |event| self.event(event))?,
        })
    }

    fn op(&self, op: OpV1<'_>) -> Result<Op, StoredError> {
        Ok(match op {
            OpV1::AddTasks {
                config,
                tasks,
                event,
            } => Op::AddTasks {
                config: self.config(config)?,
                tasks: tasks.iter().map(|(i, id)| (*i, TaskId::new(id))).collect(),
                event: self.event(event)?,
            },
            OpV1::Assign {
                task,
                agent,
                host,
                ports,
                event,
            } => self.assign(task, (agent, host), ports, event)?,
            OpV1::ForgetAnswers { before_ms } => Op::ForgetReplies {
                before: Timestamp(before_ms),
            },
            OpV1::RemoveCronJob { job } => Op::RemoveCronJob {
                job: job.into_model()?,
            },
            OpV1::RemoveTask { task } => Op::RemoveTask {
                task: TaskId::new(task),
            },
            OpV1::ReplaceTask {
                ancestor,
                task,
                event,
            } => self.replace_task(ancestor, task, event)?,
            OpV1::RestoreTask(task) => Op::RestoreTask(Arc::new(self.task(task)?)),
            OpV1::SetAnswer {
                request,
                at_ms,
                code,
                messages,
                result,
            } => Op::SetReply {
                request,
                response: reply_model(at_ms, code, messages, result)?,
            },
            OpV1::SetCronJob(job) => Op::SetCronJob(Arc::new(job.into_model(self)?)),
            OpV1::SetFrameworkId(id) => framework_id(id),
            OpV1::SetHost(host) => Op::SetHost(Arc::new(host_model(host)?)),
            OpV1::SetQuota { role, quota } => Op::SetQuota {
                role,
                quota: quota.into_model(),
            },
            OpV1::SetStatus {
                task,
                event,
                failed,
            } => self.set_status(task, event, failed)?,
            OpV1::SetLeader { term, http, agents } => Op::SetLeader(Leader { term, http, agents }),
            OpV1::RemoveMaintenance { host } => Op::RemoveMaintenance { host },
            OpV1::SetMaintenance(request) => Op::SetMaintenance(Arc::new(request.into_model())),
            OpV1::Update(op) => Op::Update(self.update_op(op)?),
            OpV1::NoteCronRun {
                job,
                run,
                cursor_ms,
            } => note_cron_run(job, run, cursor_ms)?,
        })
    }

    fn assign(
        &self,
        task: &str,
        (agent, host): (u32, u32),
        ports: Vec<(String, u16)>,
        event: EventV1,
    ) -> Result<Op, StoredError> {
        Ok(Op::Assign {
            task: TaskId::new(task),
            agent: AgentId::from(self.text(agent)?),
            host: self.text(host)?,
            ports: ports.into_iter().collect(),
            event: self.event(event)?,
        })
    }

    fn replace_task(&self, ancestor: &str, task: &str, event: EventV1) -> Result<Op, StoredError> {
        Ok(Op::ReplaceTask {
            ancestor: TaskId::new(ancestor),
            task: TaskId::new(task),
            event: self.event(event)?,
        })
    }

    fn set_status(&self, task: &str, event: EventV1, failed: bool) -> Result<Op, StoredError> {
        Ok(Op::SetStatus {
            task: TaskId::new(task),
            event: self.event(event)?,
            failed,
        })
    }
}

fn framework_id(id: String) -> Op {
    match id.strip_prefix(AGENT_KEY_PREFIX) {
        Some(fingerprint) => Op::SetAgentKey(fingerprint.to_owned()),
        None => Op::SetFrameworkId(id),
    }
}

fn note_cron_run(job: JobKeyV1, run: CronRunV1, cursor_ms: i64) -> Result<Op, StoredError> {
    Ok(Op::NoteCronRun {
        job: job.into_model()?,
        run: run.into_model(),
        cursor: Timestamp(cursor_ms),
    })
}

fn reply_model(
    at_ms: i64,
    code: u8,
    messages: Vec<String>,
    result: Option<ReplyResultV1>,
) -> Result<CachedReply, StoredError> {
    Ok(CachedReply {
        at: Timestamp(at_ms),
        reply: Reply {
            code: reply_code(code)?,
            messages,
            result: result.map(ReplyResultV1::into_model).transpose()?,
        },
    })
}

fn status(number: u8) -> Result<ScheduleStatus, StoredError> {
    let status = ScheduleStatus::from_number(i32::from(number));
    status.ok_or_else(|| invalid("task state", number))
}

fn reply_code(number: u8) -> Result<ReplyCode, StoredError> {
    Ok(match number {
        0 => ReplyCode::Ok,
        1 => ReplyCode::InvalidRequest,
        2 => ReplyCode::JobUpdatingError,
        3 => ReplyCode::Error,
        other => return Err(invalid("reply code", other)),
    })
}

fn host_model(host: HostV1) -> Result<HostAttributes, StoredError> {
    let attribute = |(name, values): (String, Vec<String>)| Attribute {
        name,
        values: values.into_iter().collect(),
    };
    Ok(HostAttributes {
        host: host.host,
        agent: AgentId::new(&host.agent),
        attributes: host.attributes.into_iter().map(attribute).collect(),
        mode: match host.mode {
            0 => MaintenanceMode::None,
            1 => MaintenanceMode::Scheduled,
            2 => MaintenanceMode::Draining,
            3 => MaintenanceMode::Drained,
            other => return Err(invalid("maintenance mode", other)),
        },
    })
}
