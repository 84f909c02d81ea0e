//! Snapshots: a point-in-time copy of the tables, split into chunks that interleave with other entries.
//!
//! The engine proposes one chunk at a time, and the next once the log has learned it, so that a change never waits
//! behind more than one chunk. `cargo bench --bench storage` measures that delay.

use super::Tables;
use super::trie::Trie;
use crate::data::DataPins;
use crate::op::Op;
use crate::removed_hosts::RemovedHosts;
use crate::reply::CachedReply;
use crate::secrets::{SecretId, Secrets};
use crate::stored::Chunk;
use crate::updates::{Cursor, Updates};
use crate::versions::JobRecord;
use aurora_model::{HostAttributes, InstanceKey, JobKey, ScheduledTask, TaskConfig, TaskId};
use imbl::OrdMap;
use std::mem::discriminant;
use std::ops::Bound;
use std::sync::Arc;

/// Maximum number of tasks, hosts or replies in a chunk. A change may have to wait for a chunk to be built and written,
/// so all chunks are kept similar in size.
const PER_CHUNK: usize = 500;

/// Size of task configurations at which a chunk ends. Far below the log's maximum entry size.
const CONFIG_BYTES_PER_CHUNK: usize = 2 << 20;

/// The next part of the tables to write. The parts are written in this order.
#[derive(Debug)]
enum Next {
    Leader,
    /// The hosts after this one.
    Hosts(Option<String>),
    /// The removed hosts after this one.
    RemovedHosts(Option<String>),
    /// The data pins after this one.
    Pins(Option<InstanceKey>),
    /// Quotas, cron jobs, invitations, keys and alerts.
    Roles,
    /// The secrets after this one.
    Secrets(Option<SecretId>),
    /// The cached replies after this request.
    Replies(Option<String>),
    /// Maintenance requests.
    Maintenance,
    /// The job records after this one.
    Records(Option<JobKey>),
    /// The tasks after this one.
    Tasks(Option<TaskId>),
    Updates(Cursor),
    Nothing,
}

/// Splits tables into chunks, one at a time. The tables are shared, not copied.
#[derive(Debug)]
pub struct Snapshot {
    tables: Arc<Tables>,
    attempt: u64,
    index: u32,
    next: Next,
}

impl Snapshot {
    /// Starts a snapshot of `tables`. `attempt` distinguishes it from other snapshots of the same version.
    pub fn new(tables: Arc<Tables>, attempt: u64) -> Self {
        Self {
            tables,
            attempt,
            index: 0,
            next: Next::Leader,
        }
    }

    /// Returns the next chunk, or `None` after the last.
    pub fn next_chunk(&mut self) -> Option<Chunk> {
        if matches!(self.next, Next::Nothing) {
            return None;
        }
        let mut ops = Vec::new();
        while ops.len() < PER_CHUNK && !matches!(self.next, Next::Nothing) {
            let next = std::mem::replace(&mut self.next, Next::Nothing);
            let kind = discriminant(&next);
            self.next = self.take(next, &mut ops);
            // An unfinished part means that the chunk is full. Updates start a new chunk, since their cursor has its
            // own limit.
            if discriminant(&self.next) == kind || matches!(self.next, Next::Updates(_)) {
                break;
            }
        }
        let chunk = Chunk {
            version: self.tables.version(),
            attempt: self.attempt,
            index: self.index,
            last: matches!(self.next, Next::Nothing),
            ops,
        };
        self.index += 1;
        Some(chunk)
    }

    /// Adds as much of the part `next` as fits, and returns the part that follows.
    ///
    /// A new table does not compile until it is named below and used, so snapshots and backups cannot omit it.
    #[deny(unused_variables)]
    #[expect(clippy::too_many_lines, reason = "it names every table")]
    fn take(&self, next: Next, ops: &mut Vec<Op>) -> Next {
        let Tables {
            framework_id,
            agent_key,
            leader,
            hosts,
            quotas,
            cron_jobs,
            cached_replies: responses,
            maintenance,
            tasks,
            updates,
            secrets,
            records,
            data,
            removed_hosts,
            keys,
            restore,
            invitations,
            alerts,
            cluster_backup,
            settings,
            // In the header of every record.
            version: _,
            level: _,
            // Indexes, which loading rebuilds.
            jobs: _,
            agents: _,
            by_host: _,
            ended: _,
            counts: _,
            reply_ages: _,
            exposed: _,
            port_holders: _,
            temporary: _,
            version_bytes: _,
        } = &*self.tables;
        match next {
            Next::Leader => {
                take_identity(framework_id.as_deref(), agent_key.as_deref(), ops);
                ops.extend(leader.iter().map(|it| Op::SetLeader((**it).clone())));
                ops.extend((!restore.is_empty()).then(|| Op::SetRestore(Arc::clone(restore))));
                ops.extend(cluster_backup.to_op());
                ops.extend(settings.values().cloned().map(Op::SetSetting));
                Next::Hosts(None)
            }
            Next::Hosts(after) => take_hosts(hosts, after, ops),
            Next::RemovedHosts(after) => take_removed_hosts(removed_hosts, after, ops),
            Next::Pins(after) => take_pins(data, after, ops),
            Next::Roles => {
                let quotas = quotas.iter().map(|(role, quota)| (role.clone(), *quota));
                ops.extend(quotas.map(|(role, quota)| Op::SetQuota { role, quota }));
                ops.extend(cron_jobs.values().cloned().map(Op::SetCronJob));
                ops.extend(invitations.values().cloned().map(Op::SetInvitation));
                ops.extend(keys.all().cloned().map(Op::SetHostKey));
                ops.extend(keys.rotation().cloned().map(Op::SetRotation));
                ops.extend(alerts.values().cloned().map(Op::SetAlert));
                Next::Secrets(None)
            }
            Next::Secrets(after) => take_secrets(secrets, after, ops),
            Next::Replies(after) => take_replies(responses, after.as_deref(), ops),
            Next::Maintenance => {
                ops.extend(maintenance.values().cloned().map(Op::SetMaintenance));
                Next::Records(None)
            }
            Next::Records(after) => take_records(records, after.as_ref(), ops),
            Next::Tasks(after) => match take_tasks(tasks, after.as_ref(), ops) {
                Some(last) => Next::Tasks(Some(last)),
                None if updates.count() == 0 => Next::Nothing,
                None => Next::Updates(Cursor::default()),
            },
            Next::Updates(cursor) => take_updates(updates, cursor, ops),
            Next::Nothing => Next::Nothing,
        }
    }
}

fn take_identity(framework_id: Option<&str>, agent_key: Option<&str>, ops: &mut Vec<Op>) {
    ops.extend(framework_id.map(|id| Op::SetFrameworkId(id.to_owned())));
    ops.extend(agent_key.map(|key| Op::SetAgentKey(key.to_owned())));
}

/// Adds at least one row, until the chunk is full. Returns the key to continue after, if it is full.
fn fill<'a, K: Clone + 'a>(
    ops: &mut Vec<Op>,
    rows: impl Iterator<Item = (&'a K, Op)>,
) -> Option<K> {
    for (key, op) in rows {
        ops.push(op);
        if ops.len() >= PER_CHUNK {
            return Some(key.clone());
        }
    }
    None
}

/// Like [`fill`], but also limits the size of the task configurations.
fn take_tasks(
    tasks: &Trie<ScheduledTask>,
    after: Option<&TaskId>,
    ops: &mut Vec<Op>,
) -> Option<TaskId> {
    let mut rest = tasks.iter_after(after.map(TaskId::as_str)).peekable();
    let mut bytes = 0;
    let mut config: Option<&Arc<TaskConfig>> = None;
    while let Some(task) = rest.next() {
        // The instances of a job are adjacent and share their configuration.
        if config.is_none_or(|config| !Arc::ptr_eq(config, &task.config)) {
            bytes += task.config.executor_data_len();
            config = Some(&task.config);
        }
        ops.push(Op::RestoreTask(Arc::clone(task)));
        if ops.len() >= PER_CHUNK || bytes >= CONFIG_BYTES_PER_CHUNK {
            return rest.peek().map(|_| task.id.clone());
        }
    }
    None
}

fn take_hosts(hosts: &Trie<HostAttributes>, after: Option<String>, ops: &mut Vec<Op>) -> Next {
    let rest = hosts.iter_after(after.as_deref());
    let rest = rest.map(|it| (&it.host, Op::SetHost(Arc::clone(it))));
    fill(ops, rest).map_or(Next::RemovedHosts(None), |last| Next::Hosts(Some(last)))
}

fn take_removed_hosts(hosts: &RemovedHosts, after: Option<String>, ops: &mut Vec<Op>) -> Next {
    let rest = hosts.after(after);
    let rest = rest.map(|(host, record)| (host, Op::SetRemovedHost(Arc::clone(record))));
    fill(ops, rest).map_or(Next::Pins(None), |last| Next::RemovedHosts(Some(last)))
}

fn take_pins(pins: &DataPins, after: Option<InstanceKey>, ops: &mut Vec<Op>) -> Next {
    let rest = pins.after(after);
    let rest = rest.map(|(key, pin)| (key, Op::SetDataPin(Arc::clone(pin))));
    fill(ops, rest).map_or(Next::Roles, |last| Next::Pins(Some(last)))
}

fn take_records(records: &Trie<JobRecord>, after: Option<&JobKey>, ops: &mut Vec<Op>) -> Next {
    let mut bytes = 0;
    for record in records.iter_after(after.map(JobKey::sort_key)) {
        let versions = record.versions().iter();
        bytes += versions
            .map(|it| it.job.task.executor_data_len())
            .sum::<usize>();
        ops.extend(record.ops().map(Op::Version));
        if ops.len() >= PER_CHUNK || bytes >= CONFIG_BYTES_PER_CHUNK {
            return Next::Records(Some(record.key().clone()));
        }
    }
    Next::Tasks(None)
}

fn take_replies(
    replies: &OrdMap<String, Arc<CachedReply>>,
    after: Option<&str>,
    ops: &mut Vec<Op>,
) -> Next {
    let from = after.map_or(Bound::Unbounded, Bound::Excluded);
    let rest = replies.range::<_, str>((from, Bound::Unbounded));
    let rest = rest.map(|(key, response)| {
        let (request, response) = (key.clone(), (**response).clone());
        (key, Op::SetReply { request, response })
    });
    fill(ops, rest).map_or(Next::Maintenance, |last| Next::Replies(Some(last)))
}

/// Adds secrets until the chunk is full by count or by size, and returns the part that follows.
fn take_secrets(secrets: &Secrets, after: Option<SecretId>, ops: &mut Vec<Op>) -> Next {
    let mut bytes = 0;
    for (id, versions) in secrets.after(after) {
        bytes += versions.iter().map(|it| it.sealed.len()).sum::<usize>();
        ops.extend(versions.iter().cloned().map(Op::SetSecret));
        if ops.len() >= PER_CHUNK || bytes >= CONFIG_BYTES_PER_CHUNK {
            return Next::Secrets(Some(id.clone()));
        }
    }
    Next::Replies(None)
}

fn take_updates(updates: &Updates, mut cursor: Cursor, ops: &mut Vec<Op>) -> Next {
    let mut portion = Vec::new();
    let is_last = cursor.next_chunk(updates, &mut portion);
    ops.extend(portion.into_iter().map(Op::Update));
    if is_last {
        Next::Nothing
    } else {
        Next::Updates(cursor)
    }
}
