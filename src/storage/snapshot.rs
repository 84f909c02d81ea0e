//! Snapshots: the tables of one moment, cut into chunks that fit between other entries.
//!
//! The engine proposes one chunk at a time, and the next when the log has learned it, so that a change never
//! waits behind more than one. `cargo bench --bench storage` measures that wait.

use super::op::Op;
use super::stored::Chunk;
use super::tables::Tables;
use super::updates::Cursor;
use aurora_model::{TaskConfig, TaskId};
use std::mem::discriminant;
use std::sync::Arc;

/// Most tasks, machines or answers in a chunk. A change may have to wait until one is made and written, so none
/// is much longer than the others.
const PER_CHUNK: usize = 500;

/// Bytes of task descriptions after which a chunk ends: far below the longest entry of the log.
const CONFIG_BYTES_PER_CHUNK: usize = 2 << 20;

/// The next part of the tables. The parts follow each other in this order.
#[derive(Debug)]
enum Next {
    /// The leader.
    Leader,
    /// The machines after this one.
    Hosts(Option<String>),
    /// Quotas and cron jobs.
    Roles,
    /// The answers after this request.
    Answers(Option<String>),
    /// Orders to drain.
    Orders,
    /// The tasks after this one.
    Tasks(Option<TaskId>),
    Updates(Cursor),
    Nothing,
}

/// Cuts tables into chunks, one at a time. The tables are shared, not copied.
#[derive(Debug)]
pub struct Snapshot {
    tables: Arc<Tables>,
    attempt: u64,
    index: u32,
    next: Next,
}

impl Snapshot {
    /// Starts a snapshot of `tables`. `attempt` tells it from others of the same tables.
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
            // A part that is not done has filled the chunk. Updates begin a new one, as their cursor has a
            // limit of its own.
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

    /// Adds the part `next`, as far as there is room, and returns the part that follows.
    fn take(&self, next: Next, ops: &mut Vec<Op>) -> Next {
        match next {
            Next::Leader => self.take_leader(ops),
            Next::Hosts(after) => self.take_hosts(after.as_deref(), ops),
            Next::Roles => self.take_roles(ops),
            Next::Answers(after) => self.take_answers(after.as_deref(), ops),
            Next::Orders => {
                let requests = self.tables.maintenance_requests();
                ops.extend(requests.map(|request| Op::SetMaintenance(Arc::clone(request))));
                Next::Tasks(None)
            }
            Next::Tasks(after) => self.take_tasks(after.as_ref(), ops),
            Next::Updates(cursor) => self.take_updates(cursor, ops),
            Next::Nothing => Next::Nothing,
        }
    }

    fn take_leader(&self, ops: &mut Vec<Op>) -> Next {
        let id = self.tables.framework_id();
        ops.extend(id.map(|id| Op::SetFrameworkId(id.to_owned())));
        let leader = self.tables.leader();
        ops.extend(leader.map(|leader| Op::SetLeader((**leader).clone())));
        Next::Hosts(None)
    }

    fn take_hosts(&self, after: Option<&str>, ops: &mut Vec<Op>) -> Next {
        let room = PER_CHUNK.saturating_sub(ops.len());
        let hosts = self.tables.hosts_after(after).take(room);
        ops.extend(hosts.map(|host| Op::SetHost(Arc::clone(host))));
        match ops.last() {
            Some(Op::SetHost(host)) if ops.len() >= PER_CHUNK => {
                Next::Hosts(Some(host.host.clone()))
            }
            _ => Next::Roles,
        }
    }

    fn take_roles(&self, ops: &mut Vec<Op>) -> Next {
        ops.extend(self.tables.quotas().map(|(role, quota)| Op::SetQuota {
            role: role.clone(),
            quota: *quota,
        }));
        let cron_jobs = self.tables.cron_jobs();
        ops.extend(cron_jobs.map(|job| Op::SetCronJob(Arc::clone(job))));
        Next::Answers(None)
    }

    fn take_answers(&self, after: Option<&str>, ops: &mut Vec<Op>) -> Next {
        let room = PER_CHUNK.saturating_sub(ops.len());
        let answers = self.tables.answers_after(after).take(room);
        ops.extend(answers.map(|(request, answer)| Op::SetAnswer {
            request: request.clone(),
            answer: (**answer).clone(),
        }));
        match ops.last() {
            Some(Op::SetAnswer { request, .. }) if ops.len() >= PER_CHUNK => {
                Next::Answers(Some(request.clone()))
            }
            _ => Next::Orders,
        }
    }

    fn take_tasks(&self, after: Option<&TaskId>, ops: &mut Vec<Op>) -> Next {
        let mut rest = self.tables.tasks_after(after).peekable();
        let (mut room, mut bytes) = (PER_CHUNK.saturating_sub(ops.len()), 0);
        let mut config: Option<&Arc<TaskConfig>> = None;
        while room > 0
            && bytes < CONFIG_BYTES_PER_CHUNK
            && let Some(task) = rest.next()
        {
            // Instances of a job are neighbours and share their description.
            if config.is_none_or(|config| !Arc::ptr_eq(config, &task.config)) {
                let executor = task.config.executor.as_ref();
                let data = executor.and_then(|executor| executor.data.as_ref());
                bytes += data.map_or(0, String::len);
                config = Some(&task.config);
            }
            room -= 1;
            ops.push(Op::RestoreTask(Arc::clone(task)));
        }
        match ops.last() {
            Some(Op::RestoreTask(task)) if rest.peek().is_some() => {
                Next::Tasks(Some(task.id.clone()))
            }
            _ if self.tables.updates().count() == 0 => Next::Nothing,
            _ => Next::Updates(Cursor::default()),
        }
    }

    fn take_updates(&self, mut cursor: Cursor, ops: &mut Vec<Op>) -> Next {
        let mut updates = Vec::new();
        let is_last = cursor.portion(self.tables.updates(), &mut updates);
        ops.extend(updates.into_iter().map(Op::Update));
        if is_last {
            Next::Nothing
        } else {
            Next::Updates(cursor)
        }
    }
}
